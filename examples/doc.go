// Package examples has the tests of the example programs, which README.md lists.
//
// These tests share one binary, because linking a broker takes longer than most of them run. A test cannot import a
// main package, so each of these programs keeps its logic in a package below its directory. The tests that the
// documentation presents as models stay beside their programs.
package examples

// Package examples has the tests of the example programs, which README.md lists.
//
// These tests share one binary, because linking a broker takes longer than most of them run. A test cannot import a
// main package, so each of these programs keeps its logic in a package below its directory. A program whose tests start
// no broker keeps them in its own directory.
package examples

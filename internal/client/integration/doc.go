// Package integration tests the client libraries against a broker. The tests share one binary, because linking the
// broker takes longer than most of them run. Tests that need no broker are beside their code.
package integration

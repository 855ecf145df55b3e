// Package integration tests the clients and the HTTP services against a real broker. The tests share one binary,
// because linking the broker takes longer than most of them run. The name of each file starts with its subject. Tests
// that need no broker are beside their code.
package integration

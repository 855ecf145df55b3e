// Package integration tests replication between several replica managers, with the real request handlers and controller
// on a simulated network. The handlers import package replica, so go test would compile them a second time if these
// tests were in its directory.
package integration

// Package process tests the binary from an operator's point of view. The tests start it as a process, stop it with
// signals or kill it, and check its exit codes and messages.
//
// The package contains only tests.
package process

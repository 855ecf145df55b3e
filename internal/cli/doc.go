// Package cli implements the moldau command line: the root command and the commands that manage a node, such as start
// and format. Commands that work with a cluster are in subpackages, such as admin, which build on package cmdline.
//
// Each command is built by a function that receives the Env, and root.go lists all top-level commands. Errors are
// printed once, in this package, with a cause and a hint. The exit code is 0 for success, 1 for a failure, 2 for a
// usage error and 130 for an interrupted command.
//
// The package contains no broker logic, which belongs in package broker.
package cli

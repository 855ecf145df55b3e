// Package clitest runs command-line test scripts against a cluster that the caller provides. Package cli runs them
// against Moldau, and test/interop/compat against Apache Kafka. The output must be the same for both.
//
// A script is a *.txtar file in the format of package testscript. It runs moldau with MOLDAU_BROKERS set, and can use
// the additional commands and conditions that [Run] describes. Output that varies between runs, such as ports,
// timestamps and IDs, is masked with "#" characters of the same length, so that columns keep their widths.
//
// To update the expected output in the scripts, run "go test ./internal/cli -update-scripts".
package clitest

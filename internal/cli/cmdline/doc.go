// Package cmdline contains the code that all commands share:
//
//   - the standard streams and the terminal (Env)
//   - the connection to a cluster and its flags (Connection)
//   - table and JSON output (Output, Table)
//   - errors with a cause and a hint (Usagef, WithHint, Connection.Explain)
//   - confirmation prompts, progress display and shell completion
//
// Results go to standard output, and everything else goes to standard error. By default, output is colored, truncated
// or redrawn only on a terminal. Commands read environment variables and the clock only through Env.
//
// The package depends on no command and on no broker code. It uses the Kafka protocol through franz-go, so it works
// with both Moldau and Apache Kafka. Its counterparts in Apache Kafka are
// org.apache.kafka.server.util.CommandDefaultOptions and CommandLineUtils.
package cmdline

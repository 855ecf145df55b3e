// Package streams has no code. Its subpackages are the runtime of Kafka Streams for Go (ADR 19), which runs in the
// user's program and uses only the Kafka protocol. The public package streams adds Go's types to it.
//
//   - The core task (StreamTask) has the operators. plan describes a topology as data, and compares two versions.
//   - instance (StreamThread) is the shell. It joins the streams group, fetches, restores, commits and serves queries.
//     state keeps the stores of all tasks in one Pebble database. driver is the shell for tests.
//   - planstore keeps the running plan in a topic. admin describes and resets applications for the command line and
//     the console. description converts between plans and the coordinator's topology descriptions.
package streams

// Package compat compares Moldau's responses with Apache Kafka's.
//
// A scenario is a script of raw requests, valid or malformed, in any version. The requests are sent as plain frames,
// because a client library would neither send invalid requests nor expose the whole response. Each scenario runs on
// both brokers, and every field of every response must be equal, with two exceptions:
//   - Values that cannot be equal, such as IDs, timestamps and ports, are masked. The variable masks lists them.
//   - Intentional differences are listed in deviations, each with its reason. An entry that matches no difference fails
//     the test.
//
// APIs that Moldau does not advertise are not compared. Every advertised version of every API, on both listeners, must
// be tested with a request that succeeds and with one that fails (see coverage). In addition, everyByte mutates each
// byte of a request in turn. After all scenarios, both brokers stop and their data directories are compared.
//
// `make compat` runs the comparison and writes the result to docs/internals/kafka-comparison.md. The tests skip
// themselves if Apache Kafka is not installed (KAFKA_LIBS).
//
// The package also runs the command-line test scripts of package cli against Apache Kafka, where they must produce the
// same output as against Moldau.
package compat

// Package scripts compares Moldau's versions of Kafka's scripts, such as kafka-topics.sh, with Apache Kafka's Java
// tools.
//
// Each case is one command line. The Java tool runs it first, and then the moldau binary runs it through a link with
// the script's name. Both use the same cluster of three Moldau nodes. The standard output and the exit code must be
// equal, and so must the first message on the standard error if the case asks for that.
//
// Stack traces are removed from all output. Every other normalization is declared by the case that needs it: masks
// for values that change between two runs, such as timestamps, and sorting where Java prints in hash order.
//
// The tests need Java and Apache Kafka's jars (see package apachekafka) and skip themselves without them. `make
// scripts` downloads the jars and runs the tests. With -v, they log the output of every case.
package scripts

// Package kafkascripts implements the scripts in Apache Kafka's bin directory, such as kafka-topics.sh, without a JVM.
// The binary runs one of them when it is called by that name, with or without ".sh".
//
// Other programs parse the output of these scripts. Their flags, standard output and exit codes therefore follow Kafka
// exactly, including its wording and its inconsistencies. Standard error carries Kafka's message without the stack
// trace, and a hint.
//
// A [script] declares its flags and has a run function, which receives an [invocation]. The invocation holds the parsed
// flags, connects to the cluster and prints. A script calls package admin where that behaves like Kafka's tool, and
// sends requests itself where package admin would validate, wait or correct more than the tool does.
//
// The scripts that are not implemented are in [replacedScripts]. They print what to use instead, and fail.
//
// The corresponding classes of Apache Kafka are in org.apache.kafka.tools. Each script names its class. The console
// tools for records with a schema correspond to Confluent's package io.confluent.kafka.formatter.
package kafkascripts

// Package acls holds the matrix of who may do what: every API, at each listener that has it and
// inside an Envelope, is asked by users who have nothing, everything, each single right, and all
// but each single right.
//
// The files of testdata have the requests, and what Apache Kafka with its StandardAuthorizer
// answers: every error code, the authorized operations, and which things are named or hidden.
// `go test` holds Moldau against them, and fails if it serves an API that has no request there.
// With KAFKA_LIBS it holds Apache Kafka against them too, and
// `go test -run ApacheKafka -rewrite` writes its answers anew.
package acls

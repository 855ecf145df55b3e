// Package acls tests the authorization of every API against Apache Kafka's behavior. Each API is called on every
// listener that serves it, and also inside an Envelope request. The callers are users with no permissions, with all
// permissions, with exactly one permission, and with all permissions but one.
//
// The files in testdata contain the requests and the responses of Apache Kafka with its StandardAuthorizer: the error
// codes, the authorized operations, and the resources that are visible. `go test` compares Moldau with these files, and
// fails if Moldau serves an API that has no request in them. If KAFKA_LIBS is set, it also compares Apache Kafka with
// the files. `go test -run ApacheKafka -rewrite` regenerates the expected responses.
package acls

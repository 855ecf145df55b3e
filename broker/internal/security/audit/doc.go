// Package audit keeps the record of who did what from where, as lines of JSON.
//
// A Trail is told of logins, decisions and changes. It drops what its filter does not want, counts
// what repeats, and hands the rest to its Outlets. Each Outlet has a bounded queue, which one
// goroutine empties into a Sink: a File, or a Topic. No request ever waits for a Sink. What does
// not fit the queue is lost, changes last, and a line in its place says how much.
//
// A line has only what this package picks from a request by name, and so no secret.
//
// Apache Kafka has only the lines of kafka.authorizer.logger.
package audit

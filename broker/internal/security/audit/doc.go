// Package audit writes an audit trail of logins, authorization decisions and changes, as JSON lines.
//
// A Trail receives the events. It drops those that its filter excludes, counts repeated events, and passes the rest to
// its Outlets. Each Outlet has a bounded queue, which one goroutine drains into a Sink (a File or a Topic). Requests
// never wait for a Sink. When a queue is full, lines are dropped, and change events are dropped last. A later line
// reports the number of dropped lines.
//
// A line contains only request fields that this package selects explicitly, so it never contains secrets.
//
// Apache Kafka has only the log lines of kafka.authorizer.logger.
package audit

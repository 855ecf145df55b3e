// Package loglimit rate-limits similar log lines so that they cannot fill the disk.
//
// Handler wraps a slog.Handler. It groups lines by message, because messages are constants and the variable data is in
// the attributes. For each message, a burst of lines is logged, and after that one line per second, which includes the
// number of omitted lines. Once a flood has ended, the remaining count is reported together with the next line of any
// message. Lines about an external party carry an attribute of type Source. For each source, a few lines are logged,
// and after that one line per minute.
//
// Rate limiting starts when the node begins to accept clients. Before that, no client can cause a flood, and all
// startup messages, such as reports of truncated logs, are important. Debug lines are never limited, because the
// operator enabled them deliberately.
//
// Apache Kafka has no equivalent and leaves this to the logging framework.
package loglimit

package network

import "time"

// Observer receives server events for metrics. Its methods are called on the goroutines that serve connections, so they
// must be cheap, must not block, and must be safe for concurrent use.
type Observer interface {
	// ConnectionOpened and ConnectionClosed are each called once for every connection that is served.
	ConnectionOpened(c *Conn)
	ConnectionClosed(c *Conn, reason CloseReason)
	// ConnectionRefused is called when a new connection is rejected because of a limit or quota.
	ConnectionRefused(listener string)
	// AcceptorBlocked reports that a limit prevented the listener from accepting connections for the duration d.
	AcceptorBlocked(listener string, d time.Duration)
	// RequestDone is called when the response of a request has been written or dropped.
	RequestDone(c *Conn, t RequestTimes)
}

// RequestTimes holds the timestamps of one request. They map to Kafka's request metrics as follows:
//   - LocalTime is the time from Received to Handled (or to Responded, if that is earlier), minus Waited.
//   - RemoteTime is Waited plus the time from Handled to Responded.
//   - ResponseQueueTime is the time from Responded to SendStarted.
//   - ResponseSendTime is the time from SendStarted to Sent.
//   - TotalTime is the time from Received to Sent.
//
// There is no request queue.
type RequestTimes struct {
	Key, Version int16
	// FromFollower is true for a Fetch request from a follower, as opposed to a consumer.
	FromFollower                                    bool
	RequestBytes, ResponseBytes                     int64
	Received, Handled, Responded, SendStarted, Sent time.Time
	// Waited is the part of the time between Received and Handled during which the handler was blocked on other
	// components. Throttle is the quota throttle time, during which the server reads no further request from the
	// connection.
	Waited, Throttle time.Duration
}

// CloseReason is the reason why a connection was closed.
type CloseReason int8

// These are the reasons for closing a connection.
const (
	ClosedByClient CloseReason = iota
	ClosedIdle
	ClosedMalformed
	ClosedByHandler
	ClosedIOError
	ClosedShutdown
	ClosedForInterBroker
	ClosedStalled
	ClosedForOpenFiles
	ClosedAuthentication
	// NumCloseReasons is the number of close reasons.
	NumCloseReasons int = iota
)

// String returns the reason's name in logs and metrics.
func (r CloseReason) String() string {
	switch r {
	case ClosedByClient:
		return "client"
	case ClosedIdle:
		return "idle"
	case ClosedMalformed:
		return "malformed"
	case ClosedByHandler:
		return "handler"
	case ClosedIOError:
		return "io_error"
	case ClosedShutdown:
		return "shutdown"
	case ClosedForInterBroker:
		return "inter_broker"
	case ClosedStalled:
		return "stalled"
	case ClosedForOpenFiles:
		return "open_files"
	case ClosedAuthentication:
		return "authentication"
	}
	return "unknown"
}

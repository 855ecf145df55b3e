// Package network serves the connections of Kafka clients: it accepts them
// within the limits, reads request frames, calls the handler, and writes the
// responses in the order of the requests.
//
// Server owns the listeners and limits, Conn one connection, Request one
// request from its frame to its response. A link is a connection's way to its client:
// a socket, which Pollers watch (Linux), or a blocking one for everything else, with TLS on top of either. What stands
// above the link is the same for both.
//
// One goroutine at a time serves a connection (serve.go): it reads, calls the handler, and
// writes, until there is nothing to do; then the connection sleeps, without a goroutine. Whoever
// changes something that it may wait for wakes it: the link when the client has sent or read
// something, whoever answers a request or parks it, a timer, memory that becomes free. To wake
// is always right and never blocks.
//
//	        wake                  a goroutine takes it
//	asleep ──────► woken ──────────────────────────────► awake
//	   ▲             ▲            (it looks again)         │ │
//	   │             └──────────────── wake ───────────────┘ │
//	   └──────────────────── nothing left to do ─────────────┘
//
// Its phases only go forward:
//
//	open ──► draining ──► lingering ──► closing ──► ended
//	     the server    all is       the client has gone,
//	     stops         answered     or close was called in any phase
//
// When a handler has returned, the client's next request is read after the answer, or after
// Request.Park: so a Produce that waits for replicas lets the next one be appended, and one that
// must wait before it appends is not overtaken. Only Produce and Fetch, whose handlers do not
// wait, begin while earlier requests are unanswered; an earlier answer that comes in the middle of such a handler
// is written after it.
//
// What always holds: responses leave in the order of the requests; a goroutine
// that completes a request never waits for the client's socket; what a
// client has not sent is not allocated for; every queue and buffer has a bound,
// and the answer at the bound is back-pressure: the connection is not read. An
// idle connection holds no frame buffer. A client that makes no progress for
// connections.max.idle.ms, in either direction, is closed.
//
// It does not decode bodies (protocol), knows no API beyond that, and does not authenticate.
//
// In Apache Kafka: SocketServer, Acceptor, Processor, ConnectionQuotas,
// RequestChannel, Selector.
package network

// Package network serves the connections of Kafka clients. It accepts connections within the configured limits, reads
// request frames, calls the handler, and writes the responses in request order.
//
// A Server owns the listeners and the limits, a Conn represents one connection, and a Request represents one request
// from its frame to its response. A link is the transport of a connection. It is either a non-blocking socket that is
// registered with Pollers (Linux only) or a portable wrapper around a blocking net.Conn. TLS can be layered on either
// kind, and the code above the link is the same for all of them.
//
// At most one goroutine serves a connection at a time. It reads, calls the handler and writes until no work is left,
// and then the connection becomes idle. The comment at the top of serve.go describes the states of a connection, and
// the comment on Pollers describes how goroutines are assigned to connections.
//
// After a handler has returned, the connection's next request is read only after the response or after Request.Park. A
// Produce request that waits for replicas therefore lets the next batch be appended, while a Produce request that must
// wait before it appends cannot be overtaken. Only Produce and Fetch requests, whose handlers do not block, start while
// earlier requests are still in flight. A response that becomes ready while such a handler runs is written after the
// handler returns.
//
// The package maintains these invariants:
//   - Responses are written in request order.
//   - A goroutine that completes a request never blocks on the client's socket.
//   - Memory is allocated for the bytes that a client has sent, not for the frame size that it has announced.
//   - Every queue and buffer is bounded. At the bound, the server applies back-pressure by not reading the connection.
//   - An idle connection holds no frame buffer.
//   - Requests on different pollers share no lock, unless they are large or request memory is close to its limit.
//   - A connection whose client makes no progress in either direction for connections.max.idle.ms is closed.
//
// The package does not decode request bodies (see package protocol) and does not implement SASL authentication.
//
// The corresponding classes in Apache Kafka are SocketServer, Acceptor, Processor, ConnectionQuotas, RequestChannel and
// Selector.
package network

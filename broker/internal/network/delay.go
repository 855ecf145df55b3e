package network

// These are the roles of a connection in the admission control.
const (
	// roleClient is a client whose requests are not measured. The time spent on them does not count as a delay caused
	// by background work.
	roleClient int32 = iota
	// roleProducer is a client that has appended records. Its delays are measured.
	roleProducer
	// roleBackground is a connection of background work, such as a SQL query. It is served after the others.
	roleBackground
)

// MarkProducer makes background work yield to the connection, unless the connection belongs to such work. Call it only
// after an append, so that a client without permissions cannot slow background work down.
func (c *Conn) MarkProducer() {
	if c.role.Load() == roleClient {
		c.role.CompareAndSwap(roleClient, roleProducer)
	}
}

// MarkBackground records that the connection belongs to the background work of a node. The client must be trusted,
// because the delays that its requests cause lower the share of all background work.
func (c *Conn) MarkBackground() {
	c.ClaimsBackground = false
	c.role.Store(roleBackground)
}

func (c *Conn) isBackground() bool { return c.role.Load() == roleBackground }

// isMeasuring reports whether the admission control needs the delays of requests. It is false on a node without
// background work, and a request then costs nothing more than this check.
func (c *Conn) isMeasuring() bool { return c.server.options.Admission.IsMeasuring() }

// backgroundChunk is about the most bytes that background work receives in one time slice, while the node has
// producers. Sending them takes about 50 µs without TLS.
const backgroundChunk = 128 << 10

// sendsInChunks reports whether backgroundChunk applies to the connection.
func (c *Conn) sendsInChunks() bool {
	return c.isBackground() && c.isMeasuring() && c.server.options.Admission.IsProtecting()
}

package network

import (
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/internal/kafka/protocol"
)

// These are the roles of a connection in the measurement of delays for the admission control.
const (
	// roleClient is a client whose requests are not measured. The time spent on them is no fault of background work.
	roleClient int32 = iota
	// roleProducer is a client whose latest request was a Produce request. Its delays are measured.
	roleProducer
	// roleBackground is a connection of background work, such as a SQL query.
	roleBackground
)

// updateRole derives the connection's role from its latest request.
func (c *Conn) updateRole(header *protocol.Header) {
	role := roleClient
	if c.server.options.IsBackground(header.ClientID) {
		role = roleBackground
	} else if header.Key == int16(kmsg.Produce) {
		role = roleProducer
	}
	if c.role.Load() != role {
		c.role.Store(role)
	}
}

// isMeasuring reports whether the admission control needs the delays of requests. It is false on a node without
// background work, and a request then costs nothing more than this check.
func (c *Conn) isMeasuring() bool { return c.server.options.Admission.IsMeasuring() }

package network

import (
	"math"
	"net/netip"
	"time"
)

// Limits are the configurable bounds of a server. Start from DefaultLimits.
type Limits struct {
	// MaxRequestBytes is socket.request.max.bytes. A larger frame causes its connection to be closed.
	MaxRequestBytes int
	// QueuedMaxRequestBytes is queued.max.request.bytes, the limit on the memory of all in-flight frames. At the limit,
	// the server stops reading from connections. Zero or less means no limit.
	QueuedMaxRequestBytes int64
	// ConnectionsMaxIdle is connections.max.idle.ms. A connection without traffic for this long is closed, unless the
	// client is waiting for a response. Zero or less means no limit.
	ConnectionsMaxIdle time.Duration
	// MaxConnections is max.connections. At the limit, no connection is accepted, except on InterBrokerListener if the
	// server also has other listeners. Zero or less means no limit.
	MaxConnections int
	// OpenFiles limits the connections according to the process's limit on open files.
	OpenFiles OpenFiles
	// InterBrokerListener is the name of the listener that brokers use to connect to each other.
	InterBrokerListener string
	// MaxConnectionsPerIP is max.connections.per.ip. Connections above the limit are closed. Zero rejects all addresses
	// that have no override.
	MaxConnectionsPerIP int
	// MaxConnectionsPerIPOverrides is max.connections.per.ip.overrides, by address.
	MaxConnectionsPerIPOverrides map[netip.Addr]int
	// MaxConnectionCreationRate is max.connection.creation.rate, in connections per second. Above this rate, the
	// acceptor delays new connections. Zero or less means no limit.
	MaxConnectionCreationRate int
	// Listeners holds additional limits by listener name, such as listener.name.x.max.connections.
	Listeners map[string]ListenerLimits
	// SendBufferBytes and ReceiveBufferBytes are socket.send.buffer.bytes and socket.receive.buffer.bytes. They apply
	// to new connections. Zero or less selects the operating system's default.
	SendBufferBytes, ReceiveBufferBytes int
}

// OpenFiles limits the number of file descriptors that Kafka connections may use, so that some remain for files and for
// the HTTP listener. Near the limit, the server closes idle connections. At the limit, it rejects new connections. The
// zero value means no limit.
type OpenFiles struct {
	// Connections is the maximum number of connections.
	Connections int
	// Limit is the process's limit on open files (ulimit -n). It is used only in log messages.
	Limit int
}

// ListenerLimits are the limits of one listener, which apply in addition to the server's limits. Zero means no limit.
type ListenerLimits struct {
	MaxConnections            int
	MaxConnectionCreationRate int
}

// DefaultLimits returns Kafka's default limits.
func DefaultLimits() Limits {
	return Limits{
		MaxRequestBytes:           100 << 20,
		QueuedMaxRequestBytes:     -1,
		ConnectionsMaxIdle:        10 * time.Minute,
		MaxConnections:            math.MaxInt32,
		MaxConnectionsPerIP:       math.MaxInt32,
		MaxConnectionCreationRate: math.MaxInt32,
		SendBufferBytes:           100 << 10,
		ReceiveBufferBytes:        100 << 10,
	}
}

package config

import (
	"math"
	"time"
)

// networkKeys are the configuration keys for listeners and connections.
var networkKeys = []Key{
	{
		Name: "listeners", Type: List, Default: []string{"PLAINTEXT://:9092"}, Validator: listOf{}, Dynamic: PerBroker,
		Doc: "A comma-separated list of the listeners to bind, each as NAME://host:port. " +
			"An empty host binds all interfaces, and port 0 selects a free port. " +
			"A dynamic value must keep the controller and advertised listeners of server.properties.",
	},
	{
		Name: "advertised.listeners", Type: List, Validator: listOf{allowNull: true},
		Doc: "A comma-separated list of the addresses that clients connect to, each as NAME://host:port. " +
			"If not set, the value of listeners is used, with this machine's host name for listeners that bind all " +
			"interfaces.",
	},
	{
		Name:       "listener.security.protocol.map",
		Type:       String,
		Default:    "SASL_SSL:SASL_SSL,PLAINTEXT:PLAINTEXT,SSL:SSL,SASL_PLAINTEXT:SASL_PLAINTEXT",
		Importance: Low,
		Dynamic:    PerBroker,
		Doc: "The security protocol of each listener, as a comma-separated list of NAME:PROTOCOL pairs. " +
			"The protocols are PLAINTEXT, SSL, SASL_PLAINTEXT and SASL_SSL.",
	},
	{
		Name: "socket.send.buffer.bytes", Type: Int, Default: int32(102400),
		Doc: "The size in bytes of each connection's socket send buffer (SO_SNDBUF). " +
			"-1 uses the operating system's default.",
	},
	{
		Name: "socket.receive.buffer.bytes", Type: Int, Default: int32(102400),
		Doc: "The size in bytes of each connection's socket receive buffer (SO_RCVBUF). " +
			"-1 uses the operating system's default.",
	},
	{
		Name: "socket.request.max.bytes", Type: Int, Default: int32(104857600), Validator: atLeast(1),
		Doc: "The maximum size of a request in bytes. A connection that sends a larger request is closed.",
	},
	{
		Name: "socket.listen.backlog.size", Type: Int, Default: int32(50), Validator: atLeast(1), Importance: Medium,
		Doc: "The maximum number of connections waiting to be accepted. The operating system may impose a lower limit.",
	},
	{
		Name:       "max.connections.per.ip",
		Type:       Int,
		Default:    int32(math.MaxInt32),
		Validator:  atLeast(0),
		Importance: Medium,
		Dynamic:    ClusterWide,
		Doc: "The maximum number of connections from one IP address. " +
			"0 rejects all addresses that are not listed in max.connections.per.ip.overrides.",
	},
	{
		Name: "max.connections.per.ip.overrides", Type: String, Default: "", Importance: Medium, Dynamic: ClusterWide,
		Doc: "Connection limits for individual IP addresses or host names, as a comma-separated list of " +
			"address:limit pairs.",
	},
	{
		Name:       "max.connections",
		Type:       Int,
		Default:    int32(math.MaxInt32),
		Validator:  atLeast(0),
		Importance: Medium,
		Dynamic:    ClusterWide,
		Doc: "The maximum number of connections to the broker or, with a listener prefix, to that listener. " +
			"At the limit, connections on other listeners are closed to admit inter-broker connections.",
	},
	{
		Name:       "max.connection.creation.rate",
		Type:       Int,
		Default:    int32(math.MaxInt32),
		Validator:  atLeast(0),
		Importance: Medium,
		Dynamic:    ClusterWide,
		Doc: "The maximum number of new connections per second for the broker or, with a listener prefix, for that " +
			"listener.",
	},
	{
		Name: "connections.max.idle.ms", Type: Long, Default: int64(600000), Importance: Medium,
		Doc: "The idle time in milliseconds after which a connection is closed. A negative value disables the timeout.",
	},
	{
		Name:       "connection.failed.authentication.delay.ms",
		Type:       Int,
		Default:    int32(100),
		Validator:  atLeast(0),
		Importance: Low,
		Doc: "The delay in milliseconds before responding to a failed authentication. " +
			"The delay slows down password guessing.",
	},
	{
		Name: "queued.max.requests", Type: Int, Default: int32(500), Validator: atLeast(1),
		Doc: "The maximum number of queued requests. At the limit, the broker stops reading new requests.",
	},
	{
		Name: "queued.max.request.bytes", Type: Long, Default: int64(-1), Importance: Medium,
		Doc: "The maximum total size in bytes of queued requests. " +
			"At the limit, the broker stops reading new requests. Zero or a negative value means no limit.",
	},
	{
		Name: "num.network.threads", Type: Int, Default: int32(3), Validator: atLeast(1), Dynamic: ClusterWide,
		Doc: "The number of threads that Apache Kafka uses for network I/O.",
	},
}

// NetworkSettings holds the network settings. Each field is named after its configuration key. Negative durations are
// not clamped to zero.
type NetworkSettings struct {
	SocketSendBufferBytes               int           // socket.send.buffer.bytes
	SocketReceiveBufferBytes            int           // socket.receive.buffer.bytes
	SocketRequestMaxBytes               int           // socket.request.max.bytes
	SocketListenBacklogSize             int           // socket.listen.backlog.size
	MaxConnectionsPerIP                 int           // max.connections.per.ip
	MaxConnections                      int           // max.connections
	MaxConnectionCreationRate           int           // max.connection.creation.rate
	ConnectionsMaxIdle                  time.Duration // connections.max.idle.ms
	ConnectionFailedAuthenticationDelay time.Duration // connection.failed.authentication.delay.ms
	QueuedMaxRequestBytes               int64         // queued.max.request.bytes
}

func networkSettings(v values) NetworkSettings {
	return NetworkSettings{
		SocketSendBufferBytes:               v.int("socket.send.buffer.bytes"),
		SocketReceiveBufferBytes:            v.int("socket.receive.buffer.bytes"),
		SocketRequestMaxBytes:               v.int("socket.request.max.bytes"),
		SocketListenBacklogSize:             v.int("socket.listen.backlog.size"),
		MaxConnectionsPerIP:                 v.int("max.connections.per.ip"),
		MaxConnections:                      v.int("max.connections"),
		MaxConnectionCreationRate:           v.int("max.connection.creation.rate"),
		ConnectionsMaxIdle:                  v.duration("connections.max.idle.ms", time.Millisecond),
		ConnectionFailedAuthenticationDelay: v.duration("connection.failed.authentication.delay.ms", time.Millisecond),
		QueuedMaxRequestBytes:               v.int64("queued.max.request.bytes"),
	}
}

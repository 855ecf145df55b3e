package broker

import (
	"context"
	"log/slog"
	"net"

	"moldau.dev/moldau/broker/internal/node"
	"moldau.dev/moldau/internal/nodehooks"
)

// Config specifies the sources of a node's settings and how the node is connected to the program. The zero value is a
// single-node cluster on localhost that stores its data in ./moldau-data.
//
// Settings use the keys of Apache Kafka's server.properties. From highest to lowest precedence, they come from
// Overrides, Environ, and File or Properties. If neither File nor Properties is set, the defaults of a single-node
// cluster apply to the remaining keys.
type Config struct {
	// File is the path of a server.properties file, or empty for none.
	File string
	// Properties maps keys to values, as an alternative to File. Like a file, a non-nil map replaces the defaults of a
	// single-node cluster.
	Properties map[string]string
	// Environ holds environment variables in the form of os.Environ. The KAFKA_* variables and CLUSTER_ID have the same
	// meaning as in Apache Kafka's container image. The node never reads settings from the process's environment
	// itself.
	Environ []string
	// Overrides holds settings in the form key=value. If a key occurs several times, the last value is used.
	Overrides []string

	// Logger receives the node's log. If it is nil, the log is discarded.
	Logger *slog.Logger
	// LogLevel is the level variable of Logger's handler. If it is not nil, clients can change it as the level of the
	// broker logger "root", and can give components other levels. The handler's Handle method may then receive records
	// below its own level.
	LogLevel *slog.LevelVar

	// Listen opens the sockets for the key "listeners". It has the signature of net.ListenConfig.Listen, and may return
	// any stream listener, such as a socket from systemd or an in-memory network. For a listener with port 0, the node
	// advertises the port of the result's address. If Listen is nil, the node uses TCP with socket.listen.backlog.size,
	// and also checks that its advertised addresses are reachable. The HTTP ports always use TCP.
	//
	// During its start, a node may close a socket and call Listen again for the same address.
	Listen func(ctx context.Context, network, address string) (net.Listener, error)
	// Dial opens connections to the listeners of nodes. If it is nil, the node uses TCP.
	Dial func(ctx context.Context, network, address string) (net.Conn, error)
	// Intercept, if not nil, is called for every request on a broker listener before the request is handled. While it
	// blocks, the later requests on the same connection wait. It must be safe for concurrent use, and must return soon
	// after ctx ends. It is meant for testing clients, and adds a small cost to every request.
	Intercept func(ctx context.Context, r *ClientRequest) Interception

	hooksHolder //nolint:unused // Package nodehooks reaches it through a promoted method.
}

// hooksHolder hides the name of the embedded field, through which this module injects a file system and the HTTP
// services.
type hooksHolder = nodehooks.Holder //nolint:unused // Config embeds it.

// internal converts c to the form that package node takes.
func (c Config) internal() node.Config {
	converted := node.Config{
		File:       c.File,
		Properties: c.Properties,
		Environ:    c.Environ,
		Overrides:  c.Overrides,
		Logger:     c.Logger,
		LogLevel:   c.LogLevel,
		Listen:     c.Listen,
		Dial:       c.Dial,
	}
	if c.Intercept != nil {
		converted.Intercept = interceptor(c.Intercept).handle
	}
	return nodehooks.With(converted, nodehooks.Of(c))
}

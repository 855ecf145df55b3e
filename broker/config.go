package broker

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"net"
	"strings"

	"moldau.dev/moldau/broker/internal/storage/checkpoint"
	"moldau.dev/moldau/internal/base/vfs"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/config"
	"moldau.dev/moldau/internal/nodehooks"
)

// Config says where a node takes its settings from. The zero Config is a
// cluster of one on localhost with its data in ./moldau-data.
type Config struct {
	// File is the path of a server.properties; empty for none.
	File string
	// Properties are settings by their keys, instead of a file; nil for none. Like a
	// file they replace the defaults of a cluster of one, which Overrides keep.
	Properties map[string]string
	// Environ are environment variables as os.Environ gives them: KAFKA_* and
	// CLUSTER_ID count as in the official container image. They go before File.
	Environ []string
	// Overrides are settings as key=value; they go before everything else.
	Overrides []string
	// Logger is where the node logs; nil discards.
	Logger *slog.Logger
	// LogLevel is the level of Logger's handler, which clients may then change as
	// that of the broker logger "root"; nil keeps it fixed.
	LogLevel *slog.LevelVar

	// Listen opens the listeners of the key listeners; nil is TCP with
	// socket.listen.backlog.size. It has the form of net.ListenConfig.Listen, and
	// may give anything that carries bytes: a socket of systemd, a network in
	// memory. The port that clients are told for port 0 is read from the
	// listener's address. With it the node does not try to connect to
	// advertised.listeners.
	Listen func(ctx context.Context, network, address string) (net.Listener, error)
	// Dial opens connections to other nodes; nil is that of net.Dialer. It is the
	// counterpart of Listen.
	Dial func(ctx context.Context, network, address string) (net.Conn, error)
	// Intercept, if not nil, sees every request of a client before it is handled,
	// on the goroutine of its connection: while it waits, so do the requests that
	// come after it on that connection. It must return soon after ctx has ended.
	// It is there for tests of clients, and costs every request a little.
	Intercept func(ctx context.Context, r *ClientRequest) Interception
	// Internal is reserved for the packages of this module.
	Internal any

	fs    vfs.FS
	hooks nodehooks.Hooks
}

func (c Config) withDefaults() Config {
	if c.Logger == nil {
		c.Logger = slog.New(slog.DiscardHandler)
	}
	c.hooks, _ = c.Internal.(nodehooks.Hooks)
	c.fs = c.hooks.FS
	if c.fs == nil {
		c.fs = vfs.Default
	}
	return c
}

func (c Config) load() (*config.Static, error) {
	sources := config.Sources{File: c.File, Properties: c.Properties, Environ: c.Environ, Overrides: c.Overrides}
	static, warnings, err := config.Load(sources)
	if err == nil && static.Joins && static.Origin("node.id") == "" && static.Origin("broker.id") == "" {
		sources.Defaults = config.Defaults()
		sources.Defaults["node.id"] = fmt.Sprint(c.joiningID(static.Broker))
		static, warnings, err = config.Load(sources)
	}
	for _, w := range warnings {
		c.Logger.Warn(string(w)) //nolint:sloglint // The warning is the message.
	}
	if static == nil {
		return nil, err
	}
	return static, errors.Join(err, checkSupported(static))
}

// joiningID returns an id to a node that joins a cluster without one: the one it had, or one of
// seven digits by chance. The next free one would be the same for nodes that start together.
func (c Config) joiningID(b *config.Broker) kafka.NodeID {
	for _, dir := range append([]string{b.MetadataDir}, b.LogDirs...) {
		if meta, err := checkpoint.ReadMetaProperties(c.fs, dir); err == nil && meta.NodeID != kafka.NoNode {
			return meta.NodeID
		}
	}
	return 1_000_000 + rand.N[kafka.NodeID](9_000_000) //nolint:gosec // No secret.
}

// checkSupported refuses settings that ask for what this node cannot do, beside those
// keys that config knows to have no effect. To start without them would be worse than not
// to start.
func checkSupported(static *config.Static) error {
	b := static.Broker
	var problems []error
	refuse := func(format string, args ...any) { problems = append(problems, fmt.Errorf(format, args...)) }
	if len(b.CordonedDirs) > 0 {
		refuse("cordoned.log.dirs=%v, set %s, is not supported yet: remove it, or take the directories out of log.dirs", b.CordonedDirs, static.Place("cordoned.log.dirs"))
	}
	return errors.Join(problems...)
}

func roles(b *config.Broker) string {
	var names []string
	if b.IsBroker {
		names = append(names, "broker")
	}
	if b.IsController {
		names = append(names, "controller")
	}
	return strings.Join(names, ",")
}

package node

import (
	"context"
	"log/slog"
	"net"

	"moldau.dev/moldau/broker/internal/network"
	"moldau.dev/moldau/broker/internal/settings"
	"moldau.dev/moldau/internal/base/vfs"
	"moldau.dev/moldau/internal/kafka/config"
	"moldau.dev/moldau/internal/nodehooks"
)

// Config is the internal form of broker.Config, which documents the fields.
type Config struct {
	File               string
	Properties         map[string]string
	Environ, Overrides []string

	Logger   *slog.Logger
	LogLevel *slog.LevelVar

	Listen func(ctx context.Context, network, address string) (net.Listener, error)
	Dial   func(ctx context.Context, network, address string) (net.Conn, error)
	// Intercept, if not nil, sees each request on a broker listener first. It reports whether it has completed the
	// request.
	Intercept func(ctx context.Context, r *network.Request) (isComplete bool)

	nodehooks.Holder
}

// resolvedConfig is a Config with its defaults applied and its settings loaded.
type resolvedConfig struct {
	Config
	hooks   nodehooks.Hooks
	sources config.Sources
	static  *config.Static
}

// resolve applies the defaults and loads the settings. Its errors match ErrInvalidConfig.
func (c Config) resolve() (*resolvedConfig, error) {
	hooks := nodehooks.Of(c)
	if hooks.FS == nil {
		hooks.FS = vfs.Default
	}
	c.Logger = c.logger()
	sources := config.Sources{
		File:        c.File,
		Properties:  c.Properties,
		Environ:     c.Environ,
		Overrides:   c.Overrides,
		MemoryLimit: hooks.MemoryLimit,
	}
	static, err := settings.Load(sources, hooks.FS, c.Logger)
	if err == nil {
		err = checkListenerRacks(static.Broker)
	}
	if err != nil {
		return nil, &classifiedError{ErrInvalidConfig, err}
	}
	return &resolvedConfig{Config: c, hooks: hooks, sources: sources, static: static}, nil
}

// logger returns Logger, or a logger that discards everything if Logger is nil.
func (c Config) logger() *slog.Logger {
	if c.Logger == nil {
		return slog.New(slog.DiscardHandler)
	}
	return c.Logger
}

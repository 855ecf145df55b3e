package network

import (
	"log/slog"
	"strconv"
	"strings"

	"moldau.dev/moldau/broker/internal/base/loglimit"
)

// Blame logs what is wrong with a client, with all that helps to find it: its address, and
// what it has told of itself. loglimit thins the lines out by address. More are further attributes.
func (c *Conn) Blame(message, clientID string, reason error, more ...any) {
	attrs := []any{"error", reason, "listener", c.Listener, "address", loglimit.Source(strings.TrimPrefix(c.ClientHost, "/")), "client.id", clip(clientID)}
	attrs = append(attrs, more...)
	if software := c.Software(); software.Name != "" {
		attrs = append(attrs, "software", software.Name+" "+software.Version)
	}
	c.server.options.Logger.Warn(message, append(attrs, "connection", c.ID)...) //nolint:sloglint // The callers have constants.
}

// maxNameBytes is how much is kept and shown of what a client calls itself, which takes no login.
const maxNameBytes = 256

func clip(name string) string { return strings.Clone(name[:min(len(name), maxNameBytes)]) }

// logShort says that the limit of open files is too low, and the hint.
func (s *Server) logShort(message string, attrs ...any) {
	limit := s.limits.Load().OpenFiles
	attrs = append(attrs, "limit", loglimit.Source("ulimit -n "+strconv.Itoa(limit.Limit)), "connections", limit.Connections,
		"hint", "raise the limit: LimitNOFILE of the systemd unit, --ulimit nofile of the container, ulimit -n of the shell; or look for a client that leaves connections open")
	s.options.Logger.Warn(message, attrs...) //nolint:sloglint // The callers have constants.
}

// logUnreadable is for responses that cannot be sent since their file range
// cannot be read: the client sees a closed connection and tries again.
func (s *Server) logUnreadable(c *Conn, err error) {
	s.options.Logger.Warn("Closing connection whose response cannot be read from its file", slog.String("connection", c.ID), slog.String("listener", c.Listener), slog.Any("error", err))
}

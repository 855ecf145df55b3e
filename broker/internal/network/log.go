package network

import (
	"log/slog"
	"strconv"
	"strings"

	"moldau.dev/moldau/broker/internal/base/loglimit"
	"moldau.dev/moldau/internal/base/atomicptr"
)

// LogClientError logs a warning about a misbehaving client. The line includes the client's address, ID and software so
// that an operator can identify the client, followed by the attributes in more. Package loglimit rate-limits these
// lines per address.
func (c *Conn) LogClientError(message, clientID string, reason error, more ...any) {
	attrs := []any{
		"error", reason, "listener", c.Listener, "address", loglimit.Source(strings.TrimPrefix(c.ClientHost, "/")),
		"client.id", truncateName(clientID),
	}
	attrs = append(attrs, more...)
	if software := c.Software(); software.Name != "" {
		attrs = append(attrs, "software", software.Name+" "+software.Version)
	}
	//nolint:sloglint // All callers pass constant messages.
	c.server.options.Logger.Warn(message, append(attrs, "connection", c.ID)...)
}

// maxNameBytes limits the stored and logged length of a client's ID and software name, which unauthenticated clients
// can set.
const maxNameBytes = 256

func truncateName(name string) string { return strings.Clone(name[:min(len(name), maxNameBytes)]) }

// logOpenFilesLimit logs a warning that the limit on open files is too low, with a hint on how to raise it.
func (s *Server) logOpenFilesLimit(message string, attrs ...any) {
	limit := atomicptr.Load(&s.limits).OpenFiles
	attrs = append(attrs, "limit", loglimit.Source("ulimit -n "+strconv.Itoa(limit.Limit)), "connections",
		limit.Connections,
		"hint", "raise the limit (LimitNOFILE in the systemd unit, --ulimit nofile for a container, ulimit -n in a "+
			"shell), or look for a client that leaks connections")
	s.options.Logger.Warn(message, attrs...) //nolint:sloglint // All callers pass constant messages.
}

// logUnreadable logs that a response could not be sent because its file range is unreadable. The client sees a closed
// connection and retries.
func (s *Server) logUnreadable(c *Conn, err error) {
	s.options.Logger.Warn("Closing connection because the response data cannot be read from its file",
		slog.String("connection", c.ID), slog.String("listener", c.Listener), slog.Any("error", err))
}

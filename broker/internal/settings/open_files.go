package settings

import (
	"fmt"
	"log/slog"

	"moldau.dev/moldau/broker/internal/network"
	"moldau.dev/moldau/broker/internal/storage/segment"
)

// FileLimit is the number of files and connections that the process may have open (ulimit -n), or 0 if there is no
// limit. Its methods divide the limit into fixed shares, so that Kafka clients cannot use up the descriptors that logs
// and health checks need.
type FileLimit int

const (
	// reservedFiles is the number of descriptors for listeners, lock files, the metadata log and connections to other
	// nodes.
	reservedFiles = 32
	// maxHTTPConnections caps the file descriptors that are set aside for HTTP connections. It is enough for monitoring
	// and for the HTTP services.
	maxHTTPConnections = 2048
)

// Logs returns the number of log files that may be open at once.
func (l FileLimit) Logs() int {
	if l <= 0 {
		return segment.DefaultMaxOpen
	}
	return min(int(l)/4, segment.DefaultMaxOpen)
}

// HTTP returns the maximum number of concurrent HTTP connections.
func (l FileLimit) HTTP() int {
	if l <= 0 {
		return maxHTTPConnections
	}
	return min(int(l)/8, maxHTTPConnections)
}

// Connections returns how many connections the broker listeners and the controller listeners may have. The controller
// listeners get an eighth of the file descriptors that remain after logs and HTTP.
func (l FileLimit) Connections() (broker, controller network.OpenFiles) {
	if l <= 0 {
		return network.OpenFiles{}, network.OpenFiles{}
	}
	remaining := int(l) - l.Logs() - l.HTTP() - reservedFiles
	broker = network.OpenFiles{Connections: max(remaining-remaining/8, 1), Limit: int(l)}
	controller = network.OpenFiles{Connections: max(remaining/8, 1), Limit: int(l)}
	return broker, controller
}

// WarnIfTooLow logs a warning if the limit does not allow one open file for each partition.
func (l FileLimit) WarnIfTooLow(partitions int, logger *slog.Logger) {
	if share := l.Logs(); share < segment.DefaultMaxOpen && partitions > share {
		hint := fmt.Sprintf("raise the limit to at least %d with LimitNOFILE in the systemd unit, --ulimit nofile "+
			"for the container, or ulimit -n in the shell", 4*min(partitions, segment.DefaultMaxOpen))
		logger.Warn("The limit of open files is too low for this node's partitions, so it must close and reopen "+
			"files, which is slow", "limit", int(l), "partitions", partitions, "hint", hint)
	}
}

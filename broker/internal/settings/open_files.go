package broker

import (
	"context"
	"fmt"

	"moldau.dev/moldau/broker/internal/api"
	"moldau.dev/moldau/broker/internal/network"
	"moldau.dev/moldau/broker/internal/storage/segment"
	"moldau.dev/moldau/internal/kafka/config"
)

// openFiles is how many files and connections the process may have open (ulimit -n), 0 for
// any number. Each user has a share of its own, so that clients can take them neither from
// the logs nor from who asks for the node's health. Go has raised the soft limit to the hard one.
type openFiles int

const (
	// ownFiles are kept for the node itself: listeners, locks, the metadata log, connections
	// to other nodes.
	ownFiles = 32
	// maxHTTPConnections is enough for everybody who watches a node or uses its services.
	maxHTTPConnections = 2048
)

// logs is the share of the files of logs.
func (o openFiles) logs() int {
	if o <= 0 {
		return segment.DefaultMaxOpen
	}
	return min(int(o)/4, segment.DefaultMaxOpen)
}

// http is the share of the connections to the HTTP ports.
func (o openFiles) http() int {
	if o <= 0 {
		return maxHTTPConnections
	}
	return min(int(o)/8, maxHTTPConnections)
}

// connections is the share of the connections to one kind of listeners: an eighth of what
// is left is for controllers.
func (o openFiles) connections(kind api.Listener) network.OpenFiles {
	if o <= 0 {
		return network.OpenFiles{}
	}
	left := int(o) - o.logs() - o.http() - ownFiles
	share := left / 8
	if kind == api.Broker {
		share = left - share
	}
	return network.OpenFiles{Connections: max(share, 1), Limit: int(o)}
}

// checkOpenFiles says if the limit is too low for the node's partitions: each that is in use
// wants a file, and what is above the share of the logs is closed and opened again.
func (n *Node) checkOpenFiles(context.Context, *config.Static) error {
	share, partitions := n.openFiles.logs(), len(n.logs.Logs())
	if share < segment.DefaultMaxOpen && partitions > share {
		n.logger.Warn("The limit of open files is too low for this node's partitions: it closes files and opens them again, which costs time",
			"limit", int(n.openFiles), "partitions", partitions, "hint", fmt.Sprintf("raise it to %d at least: LimitNOFILE of the systemd unit, --ulimit nofile of the container, ulimit -n of the shell", 4*min(partitions, segment.DefaultMaxOpen)))
	}
	return nil
}

package settings

import (
	"fmt"
	"log/slog"
	"math/rand/v2"

	"moldau.dev/moldau/broker/internal/storage/checkpoint"
	"moldau.dev/moldau/internal/base/vfs"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/config"
)

// Load reads and validates the static configuration of a node, and logs its warnings. It reads fsys only to find the
// ID of a node that joins a cluster without a configured node.id.
func Load(sources config.Sources, fsys vfs.FS, logger *slog.Logger) (*config.Static, error) {
	static, warnings, err := config.Load(sources)
	if err == nil && static.Joins && static.Origin("node.id") == "" && static.Origin("broker.id") == "" {
		sources.Defaults = config.Defaults()
		sources.Defaults["node.id"] = fmt.Sprint(storedOrRandomNodeID(fsys, static.Broker))
		static, warnings, err = config.Load(sources)
	}
	for _, w := range warnings {
		logger.Warn(string(w)) //nolint:sloglint // The warning is the message.
	}
	return static, err
}

// storedOrRandomNodeID returns the node ID in the log directories, or a random seven-digit ID if they have none. The
// lowest free ID would not work, because nodes that start at the same time would all choose it.
func storedOrRandomNodeID(fsys vfs.FS, b *config.Broker) kafka.NodeID {
	for _, dir := range append([]string{b.MetadataDir}, b.LogDirs...) {
		if meta, err := checkpoint.ReadMetaProperties(fsys, dir); err == nil && meta.NodeID != kafka.NoNode {
			return meta.NodeID
		}
	}
	return 1_000_000 + rand.N[kafka.NodeID](9_000_000)
}

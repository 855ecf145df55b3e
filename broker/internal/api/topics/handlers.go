package topics

import (
	"context"
	"log/slog"

	"moldau.dev/moldau/broker/internal/api/request"
	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/internal/kafka"
)

// Handlers serve the topic APIs. Their fields are set once, before serving.
type Handlers struct {
	// Forward hands a request to the active controller.
	Forward request.Handler
	// Image returns the committed metadata of this node.
	Image     func() *metadata.Image
	ClusterID string
	// Creator creates topics that a client asks for without creating them; nil
	// if auto.create.topics.enable is false.
	Creator *Creator
	// MaxPartitions bounds what DescribeTopicPartitions returns at once
	// (max.request.partition.size.limit).
	MaxPartitions int
	// AwaitLeaders, if set, waits a moment while a relevant broker may just have died, until the metadata
	// names the leaders that come after it.
	AwaitLeaders func(ctx context.Context, relevant func(broker kafka.NodeID) bool)
	Logger       *slog.Logger
}

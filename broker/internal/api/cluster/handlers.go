package cluster

import (
	"context"

	"moldau.dev/moldau/broker/internal/api/request"
	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/broker/internal/storage"
	"moldau.dev/moldau/broker/internal/storage/cleaner"
	"moldau.dev/moldau/internal/kafka"
)

// Logs is what this node has on disk.
type Logs interface {
	Dirs() []storage.DirInfo
	AllLogs() (current, future []*storage.Log)
}

// Handlers serve the cluster APIs. Their fields are set once, before serving.
type Handlers struct {
	// Image returns the committed metadata of this node.
	Image     func() *metadata.Image
	ClusterID string
	// ActiveController returns the active controller, kafka.NoNode if there is none.
	ActiveController func() kafka.NodeID
	// Logs and Cleaner are nil on a node that is no broker.
	Logs    Logs
	Cleaner *cleaner.Cleaner
	// AlterLogDir has a replica of this broker move to the log directory with that path.
	AlterLogDir func(tp kafka.TopicPartition, dir string) error
	// Enforced gives metadata whose ACLs are in force; it is nil on a node without an authorizer.
	Enforced func() *metadata.Image
	// Relayed answers the message of a RelayRequest; it is nil on a controller's listener.
	Relayed func(ctx context.Context, rc *request.Context, message []byte) ([]byte, error)
}

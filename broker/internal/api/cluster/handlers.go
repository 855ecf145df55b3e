package cluster

import (
	"moldau.dev/moldau/broker/internal/kraft/probe"
	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/broker/internal/replica/scrub"
	"moldau.dev/moldau/broker/internal/storage"
	"moldau.dev/moldau/broker/internal/storage/cleaner"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/extension/historytag"
	"moldau.dev/moldau/internal/kafka/extension/rpc"
	"moldau.dev/moldau/internal/kafka/extension/storetag"
)

// Logs provides the log directories and partition logs of this node.
type Logs interface {
	Dirs() []storage.DirInfo
	AllLogs() (current, future []*storage.Log)
}

// Handlers serves the cluster APIs. Its fields must not change after serving begins.
type Handlers struct {
	// Image returns the committed metadata of this node.
	Image     func() *metadata.Image
	ClusterID string
	// ActiveController returns the ID of the active controller, or kafka.NoNode if there is none.
	ActiveController func() kafka.NodeID
	// ControllerState returns this controller's response to a probe. It is nil on a broker listener.
	ControllerState func() probe.State
	// Logs, Cleaner and Scrubber are nil on a node without the broker role.
	Logs     Logs
	Cleaner  *cleaner.Cleaner
	Scrubber *scrub.Scrubber
	// Calls holds the private calls that this listener serves in DescribeCluster.
	Calls []rpc.Handler
	// TierStatus returns the status of a tiered partition that this broker leads. It is nil without a store.
	TierStatus func(kafka.TopicPartition) (storetag.PartitionStatus, bool)
	// AlterLogDir starts moving a replica of this broker to the log directory with the path dir.
	AlterLogDir func(tp kafka.TopicPartition, dir string) error
	// EnforcedACLImage returns the metadata image whose ACLs are currently enforced. It is nil on a node without an
	// authorizer.
	EnforcedACLImage func() *metadata.Image
	// History is nil on a controller listener, and on a broker that keeps no history.
	History History
	// Writers returns the clients that have recently written to a topic. It is nil on a controller listener.
	Writers func(topic string) []historytag.Writer
	// Services is nil on a controller listener, and on a broker without HTTP services.
	Services Services
}

package broker

import (
	"context"

	"moldau.dev/moldau/broker/internal/node"
	"moldau.dev/moldau/broker/internal/node/logdirs"
)

// FormatOptions specifies the cluster that a node belongs to and the cluster's initial controllers. The options
// correspond to those of kafka-storage.sh format.
//
// A controller without controller.quorum.voters needs exactly one of Standalone, InitialControllers and
// NoInitialControllers (KIP-853). Other nodes need none of them.
type FormatOptions struct {
	// ClusterID must be the same for all nodes of a cluster. It takes precedence over CLUSTER_ID in Config.Environ. If
	// both are empty, Format generates an ID for the only controller of a new cluster, and fails for any other node.
	ClusterID string
	// Standalone makes the node the only initial controller of a new cluster.
	Standalone bool
	// InitialControllers lists the initial controllers of a new cluster, each as id@host:port:directory-id. All of them
	// must be formatted with the same list.
	InitialControllers []string
	// NoInitialControllers makes the node join an existing cluster.
	NoInitialControllers bool
	// AddSCRAM lists the initial users of the cluster, each in the form SCRAM-SHA-512=[name=alice,password=secret]. All
	// initial controllers must have the same list. Other nodes ignore it.
	AddSCRAM []string
	// IgnoreFormatted makes Format succeed for a node that is already formatted. Only new log directories are then
	// formatted.
	IgnoreFormatted bool
	// ReleaseVersion is the Kafka release whose feature levels the cluster starts with, such as 4.0 or 4.0-IV3.
	// Empty means the newest. Like AddSCRAM, it applies only to the initial controllers.
	ReleaseVersion string
	// Features overrides single feature levels of ReleaseVersion, each as name=level.
	Features []string
	// DryRun checks the options and the log directories, and writes nothing. The result has an empty DirectoryID or
	// ClusterID where formatting would generate one. A dry run takes no locks, so it never returns ErrLogDirLocked.
	DryRun bool
}

// Formatted is the result of Format. It identifies the node and its cluster.
type Formatted struct {
	ClusterID string
	NodeID    int32
	// Dir is the metadata log directory.
	Dir string
	// DirectoryID is the ID of Dir in Kafka's 22-character base64 form. The quorum identifies a controller by its node
	// ID and this ID.
	DirectoryID string
	// ReleaseVersion is the metadata.version that the options select, such as 4.0-IV3. If the node was already
	// formatted or joins a cluster, the cluster may have another version.
	ReleaseVersion string
	// Already is true if the node had been formatted before Format was called.
	Already bool
}

// CopyOptions holds the options of [FormatCopy].
type CopyOptions struct {
	// ClusterID is the new cluster ID. It is required.
	ClusterID string
	// TakeOverStore makes the copy the owner of the original's object store, so that the original can never write there
	// again. If the node finds that the original is running, it drops this request and does not start. Without the
	// request, a copy with a store starts only with moldau.store.read.only=true.
	TakeOverStore bool
}

// FormatCopy assigns a new cluster ID to the log directories of a stopped node, which are a copy from a backup or a
// snapshot. All nodes of the copy need the same ID. The cluster then behaves as after a restore: its connectors and SQL
// queries are stopped, and it reuses no leader epoch or producer ID of the original.
//
// The error matches [ErrInvalidConfig] if cfg is invalid or the ID is empty, and [ErrLogDirLocked] if the node is
// running. FormatCopy can be repeated after an error.
func FormatCopy(cfg Config, o CopyOptions) error {
	return node.FormatCopy(cfg.internal(), logdirs.CopyMark{ClusterID: o.ClusterID, TakesOverStore: o.TakeOverStore})
}

// Format prepares the log directories of a stopped node. It is optional, because Start formats new directories itself,
// and controllers with the same controller.quorum.bootstrap.servers form a cluster.
//
// The error matches [ErrInvalidConfig] if cfg or o is invalid, [ErrLogDirLocked] if the node is running, and
// [ErrAlreadyFormatted] if the node is formatted and o.IgnoreFormatted is not set. In the last case the result
// describes the node. Format also fails if a directory belongs to another node or cluster, or holds partitions without
// metadata.
//
// Before Format makes the node the only controller of a new cluster, it contacts the other addresses in
// controller.quorum.bootstrap.servers for up to three seconds. It fails if one of them belongs to a running cluster.
func Format(ctx context.Context, cfg Config, o FormatOptions) (Formatted, error) {
	result, err := node.Format(ctx, cfg.internal(), logdirs.FormatOptions(o))
	return Formatted(result), err
}

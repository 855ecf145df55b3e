package broker

import (
	"context"
	"fmt"

	"moldau.dev/moldau/broker/internal/kraft/observer"
	"moldau.dev/moldau/internal/kafka/config"
)

// formatLogDirs formats the log directories that are new. Those of a node that joins are of the
// cluster that its controllers have: unless CLUSTER_ID names it, they are asked.
func (n *Node) formatLogDirs(ctx context.Context, static *config.Static) error {
	b := static.Broker
	if err := n.dirs.checkStart(b, n.cfg, namesOnlyItself(b) && !n.joinsQuorum); err != nil {
		return err
	}
	joins := !b.IsController || n.joinsQuorum
	if n.dirs.clusterID == "" && !joins && severalControllers(b) {
		return fmt.Errorf("log directory %s is new, and the configuration names several controllers, which must have the same cluster id: "+
			"set CLUSTER_ID in the environment; for a new cluster you can instead "+
			"run moldau format with the same --cluster-id for each node", b.MetadataDir)
	}
	if n.dirs.clusterID == "" && joins {
		ctx, cancel := context.WithTimeout(ctx, b.InitialBrokerRegistrationTimeout)
		defer cancel()
		search := observer.NewSearch(n.observerOptions(b))
		n.health.hinderedBy(search.Trouble)
		id, err := search.ClusterID(ctx)
		if err != nil {
			return fmt.Errorf("learn the cluster's id from its controllers: %w", err)
		}
		n.dirs.clusterID = id
	}
	return n.dirs.format(b, n.logger)
}

// startObserver follows the metadata of the controllers, and returns when this node has all
// of it that was committed.
func (n *Node) startObserver(ctx context.Context, static *config.Static) error {
	b := static.Broker
	x, err := observer.Open(n.observerOptions(b))
	if err != nil {
		return err
	}
	n.raft, n.metadata = x, x.Metadata
	n.onStop("metadata log", func(context.Context) error { return x.Close() })
	n.followMetadata()
	n.openControllerChannel(b, nil, x.Address)
	n.run("metadata observer", x.Run)
	n.health.hinderedBy(x.Trouble)
	ctx, cancel := context.WithTimeout(ctx, b.InitialBrokerRegistrationTimeout)
	defer cancel()
	if err := x.WaitCaughtUp(ctx); err != nil {
		return fmt.Errorf("follow the metadata of the controllers: %w", err)
	}
	return nil
}

func (n *Node) observerOptions(b *config.Broker) observer.Options {
	return observer.Options{
		FS: n.cfg.fs, Dir: n.dirs.metadata.path, NodeID: b.NodeID, DirectoryID: n.dirs.metadata.meta.DirectoryID, ClusterID: n.dirs.clusterID,
		Bootstrap: b.BootstrapServers, Voters: n.staticVoters(b), Listener: b.ControllerListenerNames[0], Dial: n.dialer(b.ControllerListenerNames[0]), Logger: n.logger,
		SASL:           n.logins.AtControllers,
		RequestTimeout: b.ControllerQuorumRequestTimeout, FetchBytes: b.ControllerQuorumFetchMaxBytes, FetchSnapshotBytes: b.ControllerQuorumFetchSnapshotMaxBytes,
		SegmentBytes: int64(b.MetadataLogSegmentBytes), SegmentAge: b.MetadataLogSegment,
		RetentionBytes: b.MetadataMaxRetentionBytes, Retention: b.MetadataMaxRetention,
		SnapshotBytes: b.MetadataLogMaxRecordBytesBetweenSnapshots, SnapshotInterval: b.MetadataLogMaxSnapshotInterval,
		CheckpointInterval: b.LogFlushOffsetCheckpointInterval,
	}
}

package node

import (
	"context"
	"fmt"

	"moldau.dev/moldau/broker/internal/base/loggers"
	"moldau.dev/moldau/broker/internal/kraft/membership"
	"moldau.dev/moldau/broker/internal/kraft/observer"
)

// startObserver starts to fetch the metadata log on a node without the controller role. It returns when the node has
// all committed metadata.
func startObserver(ctx context.Context, s *sharedServer) (*metadataLayer, error) {
	s.health.SetPhase("fetching the metadata from the controllers")
	o, err := observer.Open(s.observerOptions())
	if err != nil {
		return nil, err
	}
	s.tasks.OnStop("metadata log", func(context.Context) error { return o.Close() })
	m := newMetadataLayer(s, raftRole{
		loader:             o.Metadata,
		raft:               o,
		kraftVersion:       o.KRaftVersion,
		controllerAddress:  o.Address,
		noControllerReason: o.LeaderError,
		stallReason:        o.StallError,
	})
	s.tasks.Go("metadata observer", o.Run)
	s.health.SetBlocker(o.LeaderError)
	catchingUp, cancel := s.withRegistrationTimeout(ctx)
	defer cancel()
	if err := o.WaitCaughtUp(catchingUp); err != nil {
		return nil, fmt.Errorf("fetch the metadata from the controllers: %w", err)
	}
	return m, m.loadACLs(ctx)
}

func (s *sharedServer) observerOptions() observer.Options {
	b := s.static.Broker
	listener := b.ControllerListenerNames[0]
	return observer.Options{
		FS:                 s.disks,
		Dir:                b.MetadataDir,
		NodeID:             b.NodeID,
		DirectoryID:        s.dirs.MetadataDirID(),
		ClusterID:          s.dirs.ClusterID,
		Bootstrap:          b.BootstrapServers,
		Voters:             membership.StaticVoters(b),
		Listener:           listener,
		Dial:               s.keyring.Dialer(listener, s.cfg.Dial),
		SASL:               s.logins.ControllerClient,
		Logger:             s.loggers.Logger(loggers.Raft),
		RequestTimeout:     b.ControllerQuorumRequestTimeout,
		FetchBytes:         b.ControllerQuorumFetchMaxBytes,
		FetchSnapshotBytes: b.ControllerQuorumFetchSnapshotMaxBytes,
		SegmentBytes:       int64(b.MetadataLogSegmentBytes),
		SegmentAge:         b.MetadataLogSegment,
		RetentionBytes:     b.MetadataMaxRetentionBytes,
		Retention:          b.MetadataMaxRetention,
		SnapshotBytes:      s.metadataSnapshotBytes(),
		SnapshotInterval:   b.MetadataLogMaxSnapshotInterval,
		CheckpointInterval: b.LogFlushOffsetCheckpointInterval,
	}
}

// metadataSnapshotBytes returns metadata.log.max.record.bytes.between.snapshots, or 0 if it is not set explicitly.
func (s *sharedServer) metadataSnapshotBytes() int64 {
	if s.static.Origin("metadata.log.max.record.bytes.between.snapshots") == "" {
		return 0
	}
	return s.static.Broker.MetadataLogMaxRecordBytesBetweenSnapshots
}

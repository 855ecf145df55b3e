package broker

import (
	"context"
	"fmt"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker/internal/api/cluster"
	"moldau.dev/moldau/broker/internal/api/request"
	"moldau.dev/moldau/broker/internal/backup"
	"moldau.dev/moldau/broker/internal/kraft/channel"
	"moldau.dev/moldau/broker/internal/metrics"
	"moldau.dev/moldau/broker/internal/storage"
	"moldau.dev/moldau/broker/internal/tiering"
	"moldau.dev/moldau/broker/internal/tiering/layout"
	"moldau.dev/moldau/broker/internal/tiering/remotemeta"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/extension/storetag"
	"moldau.dev/moldau/internal/restorepoint"
)

// openStore checks the settings of the object store, without contacting it.
func (s *sharedServer) openStore(context.Context) (err error) {
	if b := s.static.Broker; b.IsBroker && b.Store.Enabled {
		if s.layout, s.store, err = layout.Open(b.Store, s.cfg.hooks.FS, s.cfg.hooks.OpenStore); err != nil {
			return &classifiedError{ErrInvalidConfig, err}
		}
	}
	return nil
}

// hasTier reports whether the cluster has ever used tiered storage.
func (b *brokerServer) hasTier() bool {
	return b.meta.metadata.Image().Topic(kafka.RemoteLogMetadataTopic) != nil
}

// startTiering starts tiered storage. It runs before the replicas get their first metadata.
func (b *brokerServer) startTiering(context.Context) (err error) {
	s := b.shared
	if s.store == nil {
		return b.checkNoTier()
	}
	dirs := s.static.Broker.LogDirs
	online := slices.IndexFunc(s.dirs.IDs(dirs), func(id kafka.UUID) bool {
		_, failed := b.failedDirs.Load(id)
		return !failed
	})
	b.restorePoints = restorepoint.NewCatalog(s.store)
	b.tier, err = tiering.New(tiering.Options{
		NodeID:    s.nodeID(),
		ClusterID: s.dirs.ClusterID,
		Store:     s.store,
		Layout:    s.layout,
		Replicas:  b.replicas,
		Brokers:   b.brokerPeers(),
		FS:        s.cfg.hooks.FS,
		Dir:       dirs[max(online, 0)],
		Config:    s.settings.Broker,
		CreateTopic: func(ctx context.Context) error {
			if err := b.creator.Create(ctx, channel.Caller{}, kafka.RemoteLogMetadataTopic); err != nil {
				return err
			}
			return b.awaitMetadata(ctx)
		},
		AwaitMetadata: b.awaitMetadata,
		Kept: func(ctx context.Context) (func(remotemeta.Partition, *remotemeta.Segment) bool, error) {
			return backup.Kept(ctx, b.restorePoints), nil
		},
		Referenced: func(ctx context.Context, each func(remotemeta.Partition, *remotemeta.Segment)) error {
			return backup.Referenced(ctx, b.restorePoints, each)
		},
		Restoring: b.restoring.Load,
		Logger:    s.logger,
	})
	if err == nil {
		s.tasks.Go("tiered storage", b.tier.Run)
		s.metrics.Attach(func(m *metrics.Sources) { m.Tier = b.tier })
	}
	return err
}

// checkNoTier returns an error if a broker without a store has logs that need one. Such a broker would otherwise
// delete or hide records.
func (b *brokerServer) checkNoTier() error {
	logs := b.logs.Logs()
	i := slices.IndexFunc(logs, func(l *storage.Log) bool { return l.Damage() == nil && l.IsTiered() })
	if i < 0 {
		return nil
	}
	return &classifiedError{ErrInvalidConfig, fmt.Errorf("the topic %s uses tiered storage, but this broker has no "+
		"store: set moldau.store.url or remote.log.storage.system.enable as before; to stop using the store, first "+
		"set remote.storage.enable=false and remote.log.delete.on.disable=true on all topics",
		logs[i].TopicPartition().Topic)}
}

// checkStoreOwner fails the start if the store belongs to another cluster.
func (b *brokerServer) checkStoreOwner(ctx context.Context) error {
	if b.tier == nil {
		return nil
	}
	if err := b.tier.CheckOwner(ctx); err != nil {
		return &classifiedError{ErrInvalidConfig, err}
	}
	return nil
}

// awaitMetadata returns when this broker has applied all cluster metadata that was committed before the call.
func (b *brokerServer) awaitMetadata(ctx context.Context) error {
	req := kmsg.NewPtrDescribeQuorumRequest()
	req.Version = req.MaxVersion()
	req.Topics = []kmsg.DescribeQuorumRequestTopic{{
		Topic: kafka.ClusterMetadataTopic, Partitions: []kmsg.DescribeQuorumRequestTopicPartition{{}},
	}}
	resp, err := b.meta.controller.Forward(ctx, channel.Caller{}, req)
	if err != nil {
		return fmt.Errorf("ask the active controller for the end of the metadata log: %w", err)
	}
	for _, t := range resp.(*kmsg.DescribeQuorumResponse).Topics {
		for _, p := range t.Partitions {
			if p.ErrorCode == 0 && p.HighWatermark > 0 {
				return b.meta.metadata.WaitOffset(ctx, kafka.Offset(p.HighWatermark-1))
			}
		}
	}
	return fmt.Errorf("ask the active controller for the end of the metadata log: %w", kerr.NotController)
}

// storeCalls returns the handlers of the calls about tiered storage.
func (b *brokerServer) storeCalls() []cluster.StoreCall {
	status := func(_ context.Context, rc *request.Context, args storetag.StatusArgs) (storetag.BrokerStatus, error) {
		if b.tier == nil {
			return storetag.BrokerStatus{}, nil
		}
		visible := map[string]bool{}
		result := b.tier.Status(func(topic string) bool {
			if _, known := visible[topic]; !known {
				visible[topic] = (len(args.Topics) == 0 || slices.Contains(args.Topics, topic)) &&
					rc.Allows(kmsg.ACLOperationDescribe, request.Topic(topic))
			}
			return visible[topic]
		})
		if args.Summarize {
			result.Topics, result.Partitions = storetag.Summarize(result.Partitions), nil
		}
		return result, nil
	}
	check := func(_ context.Context, _ *request.Context, args storetag.CheckArgs) (storetag.CheckStatus, error) {
		if b.tier == nil {
			return storetag.CheckStatus{}, kafka.Errorf(kerr.InvalidRequest,
				"this broker has no object store: start it with --store")
		}
		return b.tier.StartCheck(args), nil
	}
	return []cluster.StoreCall{
		cluster.HandleStoreCall(storetag.Status, status),
		cluster.HandleStoreCall(storetag.StartCheck, check),
	}
}

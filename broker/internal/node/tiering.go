package node

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker/internal/api/request"
	"moldau.dev/moldau/broker/internal/base/loggers"
	"moldau.dev/moldau/broker/internal/base/storewatch"
	"moldau.dev/moldau/broker/internal/kraft/channel"
	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/broker/internal/metrics"
	"moldau.dev/moldau/broker/internal/remote/backup"
	"moldau.dev/moldau/broker/internal/remote/tiering"
	"moldau.dev/moldau/broker/internal/remote/tiering/layout"
	"moldau.dev/moldau/broker/internal/remote/tiering/remotemeta"
	"moldau.dev/moldau/broker/internal/replica"
	"moldau.dev/moldau/broker/internal/storage"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/extension/rpc"
	"moldau.dev/moldau/internal/kafka/extension/storetag"
	"moldau.dev/moldau/internal/objstore/restorepoint"
)

// openStore checks the settings of the object store, without contacting it.
func (s *sharedServer) openStore(context.Context) (err error) {
	if b := s.static.Broker; b.IsBroker && b.Store.Enabled {
		if s.layout, s.store, err = layout.Open(b.Store, s.cfg.hooks.FS, s.cfg.hooks.OpenStore); err != nil {
			return &classifiedError{ErrInvalidConfig, err}
		}
		s.storeWatch = storewatch.New(s.store)
		s.store = s.storeWatch
	}
	return nil
}

// hasTier reports whether the cluster has ever used tiered storage.
func hasTier(image *metadata.Image) bool { return image.Topic(kafka.RemoteLogMetadataTopic) != nil }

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
	cleanedEnds := map[kafka.TopicPartition]kafka.Offset{}
	for _, l := range b.logs.Logs() {
		if l.Damage() == nil && l.Config().Cleanup.Compact && !l.IsTiered() {
			cleanedEnds[l.TopicPartition()] = l.FirstDirtyOffset()
		}
	}
	b.journal = &lateJournal{started: make(chan struct{})}
	b.restorePoints = restorepoint.NewCatalog(s.store)
	b.tier, err = tiering.New(tiering.Options{
		NodeID:    s.nodeID(),
		ClusterID: s.dirs.ClusterID,
		Store:     s.store,
		Layout:    s.layout,
		Replicas:  b.replicas,
		Admission: s.background.Controller,
		Brokers:   b.brokerPeers(),
		FS:        s.cfg.hooks.FS,
		Dir:       dirs[max(online, 0)],
		Config:    s.settings.Broker,
		CreateTopic: func(ctx context.Context) error {
			if err := b.creator.Create(ctx, channel.Caller{}, kafka.RemoteLogMetadataTopic); err != nil {
				return err
			}
			_, err := b.meta.metadata.Await(ctx, hasTier)
			return err
		},
		ReportView:   b.reportStoreView,
		CleanedEnds:  cleanedEnds,
		EnableTier:   b.enableTier,
		Image:        b.meta.metadata.Image,
		CurrentImage: b.currentImage,
		Resolve: func(ctx context.Context, r *replica.Replica, from, to kafka.Offset) (io.Reader, int64, error) {
			return b.diskless.Resolver.Open(ctx, r, from, to)
		},
		Kept: func(ctx context.Context) (func(remotemeta.Partition, *remotemeta.Segment) bool, error) {
			return backup.Kept(ctx, b.restorePoints), nil
		},
		Referenced: func(ctx context.Context, each func(remotemeta.Partition, *remotemeta.Segment)) error {
			return backup.Referenced(ctx, b.restorePoints, each)
		},
		CheckObjects: func(ctx context.Context, args tiering.ObjectCheck) (int, error) {
			return b.diskless.CheckObjects(ctx, args)
		},
		Restoring: b.restoring.Load,
		Journal:   b.journal,
		Logger:    s.loggers.Logger(loggers.RemoteStorage),
	})
	if err != nil {
		return err
	}
	s.tasks.Go("tiered storage", b.tier.Run)
	s.metrics.Attach(func(m *metrics.Sources) { m.Tier = b.tier })
	return b.startDiskless(dirs[max(online, 0)])
}

// reportStoreView implements tiering.Options.ReportView.
func (b *brokerServer) reportStoreView(ctx context.Context, view metadata.StoreView) error {
	send := channel.CallSender(b.meta.controller, b.shared.nodeID(), b.lifecycle.BrokerEpoch())
	_, err := rpc.Call(ctx, send, metadata.ReportStoreView, view)
	if errors.Is(err, rpc.ErrUnsupported) {
		return errors.ErrUnsupported
	} else if err != nil {
		return err
	}
	_, err = b.meta.metadata.Await(ctx, func(image *metadata.Image) bool {
		_, isMissing := image.StoreClaim().With(b.shared.nodeID(), view)
		return !isMissing
	})
	return err
}

// enableTier sets remote.storage.enable=true on a topic, and returns when this broker has applied the change.
func (b *brokerServer) enableTier(ctx context.Context, topic string) error {
	req := kmsg.NewPtrIncrementalAlterConfigsRequest()
	req.Version = req.MaxVersion()
	req.Resources = []kmsg.IncrementalAlterConfigsRequestResource{{
		ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: topic,
		Configs: []kmsg.IncrementalAlterConfigsRequestResourceConfig{
			{Name: "remote.storage.enable", Value: new("true")},
		},
	}}
	resp, err := b.meta.controller.Forward(ctx, channel.Caller{}, req)
	if err != nil {
		return err
	}
	for _, r := range resp.(*kmsg.IncrementalAlterConfigsResponse).Resources {
		if err := kerr.ErrorForCode(r.ErrorCode); err != nil && r.ErrorMessage != nil {
			return errors.New(*r.ErrorMessage)
		} else if err != nil {
			return err
		}
	}
	_, err = b.currentImage(ctx)
	return err
}

// mayIgnoreTier reports whether a topic may have remote segments although this broker does not treat it as tiered. The
// cleaner must keep the topic's tombstones then, or deleted keys would return from the store. A broker without a store
// cannot know the segments, so it assumes that other brokers tier all topics by default.
func (b *brokerServer) mayIgnoreTier(name string) bool {
	image := b.meta.metadata.Image()
	topic := image.Topic(name)
	switch {
	case topic == nil || b.shared.settings.Topic(name).Tier.Enabled:
		return false
	case kafka.IsCoordinatorTopic(name) || name == kafka.SchemasTopic:
		return false // These topics are never tiered.
	case b.tier != nil:
		return b.tier.MayHaveSegments(topic)
	}
	_, hasOwnSetting := image.TopicConfig(name)["remote.storage.enable"]
	return hasTier(image) && !hasOwnSetting
}

// checkNoTier returns an error if a broker without a store has logs that need one. Such a broker would otherwise
// delete or hide records.
//
// Differs from Kafka: a broker without tiered storage refuses to start only if it has a tiered log. Otherwise it serves
// the other topics. Kafka's broker fails as soon as any topic of the cluster is tiered.
func (b *brokerServer) checkNoTier() error {
	logs := b.logs.Logs()
	i := slices.IndexFunc(logs, func(l *storage.Log) bool {
		switch {
		case l.Damage() != nil, !l.IsTiered() && !hasTier(b.meta.metadata.Image()):
			return false
		}
		_, hasReferences := l.FirstReference()
		return l.IsTiered() || hasReferences
	})
	if i < 0 {
		if hasTier(b.meta.metadata.Image()) {
			b.shared.logger.Warn("Compaction keeps tombstones, because this broker lacks the cluster's store",
				"hint", "set moldau.store.url; or, if no node has a store anymore, delete the topic "+
					kafka.RemoteLogMetadataTopic)
		}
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
	if err := b.takeOverStoreIfRequested(ctx); err != nil {
		return fmt.Errorf("take over the store: %w", err)
	}
	if err := b.tier.CheckOwner(ctx); err != nil {
		return &classifiedError{ErrInvalidConfig, err}
	}
	return nil
}

// takeOverStoreIfRequested makes a copy the owner of the store, if the operator has asked for that and the original has
// stopped. It ends the request even if the original is running, and fails if the owner is unknown. Otherwise a later
// start of this node would take the store from the original during that cluster's next restart.
func (b *brokerServer) takeOverStoreIfRequested(ctx context.Context) error {
	s := b.shared
	mark, err := s.dirs.ReadCopyMark()
	if err != nil || !mark.TakesOverStore {
		return err
	}
	switch err := b.tier.CheckOwner(ctx); {
	case errors.Is(err, tiering.ErrOriginalOwns):
		awaitOriginal := func(ctx context.Context) error { return tiering.AwaitAbandoned(ctx, s.store, s.logger) }
		if err := b.tier.TakeOver(ctx, awaitOriginal); err != nil && !errors.Is(err, tiering.ErrOwnerRunning) {
			return err
		}
	case b.tier.OwnerFailure() != nil:
		return fmt.Errorf("%w: make the store available, and start the node again", b.tier.OwnerFailure())
	}
	mark.TakesOverStore = false
	return s.dirs.WriteCopyMark(mark)
}

// currentImage returns an image with all metadata that was committed before the call, once this broker has applied it.
//
// A read would not suffice, because a former active controller may respond to it. So currentImage writes: it allocates
// a block of producer IDs, which every broker may do, and waits for that record. There are enough IDs to waste some.
func (b *brokerServer) currentImage(ctx context.Context) (*metadata.Image, error) {
	block, err := b.allocateProducerIDs(ctx)
	if err != nil {
		return nil, fmt.Errorf("reach the active controller: %w", err)
	}
	return b.meta.metadata.Await(ctx, func(image *metadata.Image) bool { return image.NextProducerID() > block.First })
}

// storeCalls returns the handlers of the calls about tiered storage and Iceberg tables.
func (b *brokerServer) storeCalls() []rpc.Handler {
	status := func(ctx context.Context, rc *request.Context, args storetag.StatusArgs) (storetag.BrokerStatus, error) {
		if b.tier == nil {
			return storetag.BrokerStatus{}, nil
		}
		visible := map[string]bool{}
		isVisible := func(topic string) bool {
			if _, known := visible[topic]; !known {
				visible[topic] = (len(args.Topics) == 0 || slices.Contains(args.Topics, topic)) &&
					rc.Allows(kmsg.ACLOperationDescribe, request.Topic(topic))
			}
			return visible[topic]
		}
		rc.Wait(func() { b.tier.SyncLeaders(ctx) })
		result := b.tier.Status(isVisible)
		result.TieredTopics = map[string]int{}
		for t := range b.meta.metadata.Image().Topics() {
			if b.shared.settings.Topic(t.Name).Tier.Enabled && isVisible(t.Name) {
				result.TieredTopics[t.Name] = t.NumPartitions()
			}
		}
		result.Diskless = new(b.diskless.Status())
		if args.Summarize {
			result.Topics = storetag.Summarize(result.Partitions)
			result.Partitions = nil
		}
		return result, nil
	}
	check := func(_ context.Context, rc *request.Context, args storetag.CheckArgs) (storetag.CheckStatus, error) {
		if b.tier == nil {
			return storetag.CheckStatus{}, kafka.Errorf(kerr.InvalidRequest,
				"this broker has no object store: start it with --store")
		}
		if args.DeleteOrphans {
			b.shared.audit.RecordCall(rc, storetag.StartCheck.Name, []string{"delete the orphans in the store"}, nil)
		}
		return b.tier.StartCheck(args), nil
	}
	return []rpc.Handler{
		rpc.Handle(storetag.Status, status),
		rpc.Handle(storetag.StartCheck, check),
		rpc.Handle(storetag.Tables, b.describeTables),
		rpc.Handle(storetag.Traffic, b.describeTraffic),
	}
}

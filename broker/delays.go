package broker

import (
	"context"
	"errors"
	"path/filepath"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker/internal/api/cluster"
	"moldau.dev/moldau/broker/internal/api/request"
	"moldau.dev/moldau/broker/internal/delay"
	"moldau.dev/moldau/broker/internal/delay/steadyclock"
	"moldau.dev/moldau/broker/internal/metrics"
	"moldau.dev/moldau/internal/kafka/extension/delaytag"
	"moldau.dev/moldau/internal/streams/localstore"
)

// startDelays starts the service that delivers the records of delay topics.
func (b *brokerServer) startDelays() {
	s := b.shared
	b.clock = steadyclock.New(s.cfg.hooks.SystemClock)
	b.delays = delay.NewService(delay.Options{
		NodeID:      s.nodeID(),
		Replicas:    b.replicas,
		Brokers:     b.brokerPeers(),
		TopicConfig: s.settings.Topic,
		Clock:       b.clock,
		OpenDB:      b.openDelayIndex,
		IsPaused:    func() bool { return b.restoring.Load() || b.transactions.HoldsCommits() },
		Logger:      s.logger,
	})
	s.tasks.Go("delayed delivery", b.delays.Run)
	s.metrics.Attach(func(m *metrics.Sources) { m.Delays = b.delays })
}

func (b *brokerServer) openDelayIndex() (localstore.DB, error) {
	open, dirs := b.shared.cfg.hooks.OpenLocalStores, b.logs.OnlineDirs()
	if open == nil {
		open = localstore.Memory
	}
	if len(dirs) == 0 {
		return nil, errors.New("no log directory is online")
	}
	return open(filepath.Join(dirs[0], delay.IndexDir), b.shared.logger)
}

func (b *brokerServer) delayCalls() []cluster.StoreCall {
	status := func(_ context.Context, rc *request.Context, _ struct{}) (all []delaytag.PartitionStatus, _ error) {
		mayDescribe := func(topic string) bool { return rc.Allows(kmsg.ACLOperationDescribe, request.Topic(topic)) }
		rc.Wait(func() { all = b.delays.Status(mayDescribe) })
		for i := range all {
			// A reader of the records needs the target, because the console applies its masks to them.
			if p := &all[i]; !mayDescribe(p.Target) && !rc.Allows(kmsg.ACLOperationRead, request.Topic(p.Topic)) {
				p.Problem, p.Target = strings.ReplaceAll(p.Problem, p.Target, delaytag.Hidden), delaytag.Hidden
			}
		}
		return all, nil
	}
	list := func(ctx context.Context, rc *request.Context, args delaytag.ListArgs) (page delaytag.Page, err error) {
		if err = rc.Authorize(kmsg.ACLOperationRead, request.Topic(args.Topic)); err == nil {
			rc.Wait(func() { page, err = b.delays.List(ctx, args) })
		}
		return page, err
	}
	deliver := func(ctx context.Context, rc *request.Context, d delay.Delivery) (r delay.DeliveryResult, err error) {
		rc.IsFromBroker = true
		rc.Wait(func() { r, err = b.delays.Receive(ctx, d) })
		return r, err
	}
	readClock := func(_ context.Context, rc *request.Context, _ struct{}) (steadyclock.Reading, error) {
		rc.IsFromBroker = true
		return b.clock.Read(), nil
	}
	return []cluster.StoreCall{
		cluster.HandleStoreCall(delaytag.Status, status),
		cluster.HandleStoreCall(delaytag.List, list),
		cluster.HandleStoreCall(delay.Deliver, deliver),
		cluster.HandleStoreCall(delay.ReadClock, readClock),
	}
}

package node

import (
	"context"
	"slices"
	"time"

	"moldau.dev/moldau/broker/internal/api"
	"moldau.dev/moldau/broker/internal/api/cluster"
	"moldau.dev/moldau/broker/internal/api/groups"
	"moldau.dev/moldau/broker/internal/api/mirrors"
	"moldau.dev/moldau/broker/internal/api/records"
	"moldau.dev/moldau/broker/internal/api/request"
	"moldau.dev/moldau/broker/internal/api/transactions"
	"moldau.dev/moldau/broker/internal/base/loggers"
	"moldau.dev/moldau/broker/internal/kraft/channel"
	"moldau.dev/moldau/broker/internal/metrics"
	"moldau.dev/moldau/broker/internal/metrics/timeseries"
	"moldau.dev/moldau/broker/internal/network"
	"moldau.dev/moldau/broker/internal/network/peer"
	"moldau.dev/moldau/broker/internal/remote/diskless"
	"moldau.dev/moldau/broker/internal/replica/fetchsession"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/config"
	"moldau.dev/moldau/internal/kafka/extension/rpc"
	"moldau.dev/moldau/internal/service"
)

// serve starts to handle requests on the broker listeners.
func (b *brokerServer) serve(ctx context.Context) error {
	s := b.shared
	s.gateway.OpenRelay(b.brokerPeers())
	s.tasks.OnClose(s.gateway.CloseRelay)
	s.tasks.Go("topic creator", b.creator.Run)
	leaders := peer.New(b.brokerPeers())
	s.tasks.OnClose(leaders.Close)

	handlers := b.meta.commonHandlers(request.Forward(b.meta.controller), b.replicas.Image)
	handlers.Cluster.Logs = b.logs
	handlers.Cluster.Cleaner = b.cleaner.Load()
	handlers.Cluster.Scrubber = b.scrubber.Load()
	mirrorHandlers := &mirrors.Handlers{Mirrors: b.mirrors, Image: b.replicas.Image, Audit: s.audit.RecordCall}
	if s.authorizer != nil {
		mirrorHandlers.Image = s.authorizer.Image
	}
	handlers.Cluster.Calls = slices.Concat(b.storeCalls(), b.backupCalls(), b.delayCalls(), mirrorHandlers.Calls())
	handlers.Cluster.Calls = append(handlers.Cluster.Calls,
		cluster.NodeReportCall(b.meta.newNodeReports()), cluster.RelayCall(s.gateway.HandleRelayed))
	if b.tier != nil {
		handlers.Cluster.TierStatus = b.tier.PartitionStatus
		handlers.Cluster.Calls = append(handlers.Cluster.Calls, b.disklessCall())
	}
	handlers.Cluster.Writers = b.replicas.Writers
	handlers.Cluster.AlterLogDir = b.replicas.AlterLogDir
	if len(s.cfg.hooks.Services) > 0 {
		handlers.Cluster.Services = s.gateway
	}
	if s.cfg.hooks.Services.Has(service.Console) {
		// Record even if the console is disabled on this node, because it may run on another node or on its own.
		recorder := timeseries.NewRecorder(timeseries.Sources{
			Traffic: b.replicas.Traffic,
			Groups:  b.groups.Snapshot,
			Lags:    s.metrics.GroupLags,
		})
		s.tasks.Go("history", recorder.Run)
		handlers.Cluster.History = recorder
	}
	handlers.Topics.AwaitLeaders = b.meta.failureDetector.Watcher.AwaitFailover
	if s.static.Broker.AutoCreateTopicsEnable {
		handlers.Topics.Creator = b.creator
	}
	handlers.UnstableVersions = s.static.Broker.UnstableAPIVersionsEnable
	handlers.Records = b.recordHandlers()
	handlers.Groups = b.groupHandlers(leaders)
	handlers.Transactions = &transactions.Handlers{
		Transactions:     b.transactions,
		Image:            b.replicas.Image,
		PartitionOfGroup: b.groups.PartitionOf,
	}
	b.enableRouting(&handlers)

	server := s.startServer(api.Broker, handlers, b.meta.quotas, func(next network.Handler) network.Handler {
		next = staleMetadataGate{isStale: b.lifecycle.RefusesClients, next: next}
		if b.restoring.Load() {
			next = b.newRestoreGate(next)
		}
		if s.cfg.Intercept != nil {
			next = interceptor{intercept: s.cfg.Intercept, next: next}
		}
		return next
	})
	b.serveDynamicListeners(ctx, server)
	return nil
}

// disklessCall returns the handler of the other brokers' calls about diskless topics.
func (b *brokerServer) disklessCall() rpc.Handler {
	return rpc.Handle(diskless.Call, func(ctx context.Context, rc *request.Context, payload rpc.Raw) (rpc.Raw, error) {
		rc.IsFromBroker = true
		return b.diskless.Handle(ctx, payload)
	})
}

// recordHandlers returns the handlers of the requests that write and read records.
func (b *brokerServer) recordHandlers() *records.Handlers {
	s := b.shared
	sessions := fetchsession.NewCache(s.settings.Broker().MaxIncrementalFetchSessionCacheSlots)
	s.metrics.Attach(func(m *metrics.Sources) { m.Sessions = sessions })
	return &records.Handlers{
		Replicas:                 b.replicas,
		Features:                 records.Features{Delays: b.delays, Diskless: b.diskless},
		Sessions:                 sessions,
		Refresher:                &b.refresher,
		Shares:                   b.shares,
		TopicConfig:              s.settings.Topic,
		Inspector:                s.gateway.Inspector,
		CountError:               s.metrics.CountError,
		VerifyTransaction:        b.transactions.Verify,
		InitTransactions:         b.transactions.InitProducerID,
		ProducerIDs:              b.producerIDs,
		FetchMaxBytes:            s.settings.Broker().FetchMaxBytes,
		RemoteListOffsetsTimeout: func() time.Duration { return s.settings.Broker().Store.ListOffsetsTimeout },
		RackAware:                s.static.Broker.ReplicaSelectorClass == config.RackAwareReplicaSelector,
		Logger:                   s.loggers.Logger(loggers.RequestHandler),
	}
}

// groupHandlers returns the handlers of the group APIs. The parameter leaders is the client with which the handlers
// request end offsets from the leaders of partitions on other brokers.
func (b *brokerServer) groupHandlers(leaders *peer.Client) *groups.Handlers {
	return &groups.Handlers{
		Groups:       b.groups,
		Transactions: b.transactions,
		Image:        b.replicas.Image,
		CoordinatorTopics: map[int8]string{
			groups.GroupKey:       kafka.ConsumerOffsetsTopic,
			groups.TransactionKey: kafka.TransactionStateTopic,
			groups.ShareKey:       kafka.ShareGroupStateTopic,
		},
		CreateInternalTopic: func(ctx context.Context, topic string) error {
			return b.creator.Create(ctx, channel.Caller{}, topic)
		},
		CreateTopicsAsync: b.creator.EnqueueWithSettings,
		ShareIsolation:    b.shares.Isolation,
		NodeID:            b.shared.nodeID(),
		Replicas:          b.replicas,
		Brokers:           leaders,
		Logger:            b.shared.loggers.Logger(loggers.RequestHandler),
	}
}

// staleMetadataGate closes client connections while the broker's metadata is stale, so that the clients switch to
// another broker.
type staleMetadataGate struct {
	isStale func() bool
	next    network.Handler
}

// Handle implements network.Handler.
func (g staleMetadataGate) Handle(ctx context.Context, r *network.Request) {
	if g.isStale() {
		r.Drop()
		r.RespondNothing()
		return
	}
	g.next.Handle(ctx, r)
}

// interceptor is a network.Handler that passes each request to Config.Intercept before the next handler.
type interceptor struct {
	intercept func(ctx context.Context, r *network.Request) (isComplete bool)
	next      network.Handler
}

// Handle implements network.Handler.
func (i interceptor) Handle(ctx context.Context, r *network.Request) {
	if !i.intercept(ctx, r) {
		i.next.Handle(ctx, r)
	}
}

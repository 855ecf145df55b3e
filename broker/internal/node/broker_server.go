package node

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker/internal/api"
	"moldau.dev/moldau/broker/internal/api/records"
	"moldau.dev/moldau/broker/internal/api/topics"
	"moldau.dev/moldau/broker/internal/base/loggers"
	"moldau.dev/moldau/broker/internal/coordinator/group"
	"moldau.dev/moldau/broker/internal/coordinator/share"
	"moldau.dev/moldau/broker/internal/coordinator/txn"
	"moldau.dev/moldau/broker/internal/delay"
	"moldau.dev/moldau/broker/internal/delay/steadyclock"
	"moldau.dev/moldau/broker/internal/kraft/channel"
	"moldau.dev/moldau/broker/internal/kraft/lifecycle"
	"moldau.dev/moldau/broker/internal/kraft/membership"
	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/broker/internal/metrics"
	"moldau.dev/moldau/broker/internal/mirror"
	"moldau.dev/moldau/broker/internal/network/listeners"
	"moldau.dev/moldau/broker/internal/network/peer"
	"moldau.dev/moldau/broker/internal/node/httpgateway"
	"moldau.dev/moldau/broker/internal/quota/rate"
	"moldau.dev/moldau/broker/internal/remote/backup"
	"moldau.dev/moldau/broker/internal/remote/diskless"
	"moldau.dev/moldau/broker/internal/remote/tables"
	"moldau.dev/moldau/broker/internal/remote/tiering"
	"moldau.dev/moldau/broker/internal/replica"
	"moldau.dev/moldau/broker/internal/replica/scrub"
	"moldau.dev/moldau/broker/internal/security/audit"
	"moldau.dev/moldau/broker/internal/storage"
	"moldau.dev/moldau/broker/internal/storage/cleaner"
	"moldau.dev/moldau/broker/internal/storage/producerstate"
	"moldau.dev/moldau/internal/base/locked"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/config"
	"moldau.dev/moldau/internal/kafka/extension"
	"moldau.dev/moldau/internal/objstore/restorepoint"
)

// controlledShutdownTimeout limits how long a stopping broker waits for the controller to move its leaders.
const controlledShutdownTimeout = 30 * time.Second

// brokerServer holds the components of the broker role. It corresponds to Kafka's BrokerServer.
type brokerServer struct {
	shared  *sharedServer
	meta    *metadataLayer
	creator *topics.Creator

	// The steps of startBrokerServer initialize the following fields in the order of their declaration.
	lifecycle *lifecycle.Lifecycle
	logs      *storage.Manager
	replicas  *replica.Manager
	// restoring is true while the broker waits for the end of the cluster's restore.
	restoring atomic.Bool
	// restorePoints, journal, tier and diskless are nil without an object store.
	restorePoints *restorepoint.Catalog
	journal       *lateJournal
	tier          *tiering.Manager
	diskless      *diskless.Service
	tables        *tables.Manager
	shares        *share.Service
	groups        *group.Service
	// producerIDs allocates producer IDs for idempotent producers and for the transaction coordinator.
	producerIDs  *records.ProducerIDs
	transactions *txn.Service
	mirrors      *mirror.Service
	clock        *steadyclock.Clock
	delays       *delay.Service
	// cleaner, scrubber and backups are atomic because the metadata publisher reads them during the startup.
	cleaner    atomic.Pointer[cleaner.Cleaner]
	scrubber   atomic.Pointer[scrub.Scrubber]
	backups    atomic.Pointer[backup.Service] // It holds nil without an object store.
	auditTopic audit.Topic

	// producerConfig holds the dynamic settings for producer state that all logs share.
	producerConfig producerstate.Config
	refresher      records.Refresher
	// failedDirs is the set of the IDs of offline log directories.
	failedDirs locked.Map[kafka.UUID, bool]
}

// startBrokerServer registers the broker, recovers its logs, and returns when the broker serves clients.
func startBrokerServer(ctx context.Context, s *sharedServer, m *metadataLayer) (*brokerServer, error) {
	b := &brokerServer{shared: s, meta: m, creator: topics.NewCreator(m.controller, s.static, s.logger)}
	const (
		recovering = "recovering logs"
		loading    = "loading partitions and groups"
		accepting  = "starting to accept clients"
	)
	return b, s.runSteps(ctx, []startupStep{
		{"waiting for the active controller to register this broker", b.register},
		// Load the ACLs after the broker has registered. Before that, a combined broker and controller may not have
		// caught up with the committed metadata, and could enforce outdated ACLs.
		{recovering, m.loadACLs},
		{recovering, b.checkRestore},
		{recovering, b.openLogs},
		{recovering, b.startReplicas},
		{recovering, b.startTiering},
		{recovering, b.startTables},
		{loading, b.startCoordinators},
		{loading, b.startCleaner},
		{loading, b.startScrubber},
		{"waiting for the active controller to unfence this broker", b.unfence},
		{"checking the owner of the object store", b.checkStoreOwner},
		{accepting, b.startBackups},
		{accepting, b.finishJournalOnStop},
		{accepting, b.openAuditTopic},
		{accepting, b.serve},
		{accepting, b.checkAdvertisedListeners},
		{accepting, b.enableControlledShutdown},
		{accepting, b.awaitRestore},
		{accepting, b.finishJournalOnStop},
		{accepting, b.startAuditTopic},
		{accepting, b.startHTTPServices},
	})
}

// brokerPeers returns the options for connections to other brokers.
func (b *brokerServer) brokerPeers() peer.Options {
	s := b.shared
	peers := s.controllerPeers(func(id kafka.NodeID) (string, bool) {
		return membership.BrokerAddress(b.meta.metadata.Image(), s.static.Broker, id)
	})
	peers.Dial = s.keyring.Dialer(s.static.Broker.InterBrokerListener, s.cfg.Dial)
	peers.SASL = s.logins.BrokerClient
	return peers
}

// register registers the broker, which stays fenced for now, and waits until its metadata includes the registration.
func (b *brokerServer) register(ctx context.Context) error {
	s := b.shared
	c := s.static.Broker
	options := lifecycle.Options{
		NodeID:              c.NodeID,
		ClusterID:           s.dirs.ClusterID,
		Listeners:           s.registrationListeners(c.AdvertisedListeners),
		LogDirs:             s.dirs.IDs(c.LogDirs),
		Directories:         s.directoryIDs(),
		PreviousBrokerEpoch: s.dirs.PreviousBrokerEpoch(c.LogDirs),
		Controller:          b.meta.controller,
		Metadata:            b.meta.metadata,
		StallError:          b.meta.role.stallReason,
		HeartbeatInterval:   c.BrokerHeartbeatInterval,
		SessionTimeout:      c.BrokerSessionTimeout,
		RegistrationTimeout: s.registrationTimeout(),
		OwnFeatures: []metadata.Feature{
			{Name: extension.DelayFeature, Max: 1}, {Name: extension.DemotionFeature, Max: 1},
		},
		Logger: s.logger,
	}
	if c.Rack != "" {
		options.Rack = &c.Rack
	}
	if diskless.IsSupported(c.Store) {
		options.OwnFeatures = append(options.OwnFeatures, metadata.Feature{Name: extension.DisklessFeature, Max: 1},
			metadata.Feature{Name: extension.StoreViewFeature, Max: 1})
	}
	b.lifecycle = lifecycle.New(options)
	s.health.SetBlocker(b.lifecycle.RegistrationError)
	err := b.lifecycle.Register(ctx)
	if errors.Is(err, lifecycle.ErrDecommissioned) {
		// This wait has no time limit, so make clients try another bootstrap server at once.
		err = s.listenersOf(api.Broker).CloseDuring(ctx, b.lifecycle.RegisterAfterDecommission)
	}
	if err != nil {
		return err
	}
	s.tasks.Go("broker lifecycle", b.lifecycle.Run)
	return nil
}

// openLogs opens and recovers the logs, with the topic configurations from the metadata.
func (b *brokerServer) openLogs(ctx context.Context) (err error) {
	s := b.shared
	c := s.static.Broker
	b.configureProducers()
	s.metrics.SetState(metrics.Recovery)
	s.metrics.Attach(func(m *metrics.Sources) { m.Loading = &s.loadProgress })
	b.logs, err = storage.Open(ctx, storage.Options{
		Loading:                &s.loadProgress,
		FS:                     s.disks,
		Dirs:                   c.LogDirs,
		Locked:                 true,
		ConfigFor:              s.settings.Topic,
		Assigned:               b.assignment,
		Logger:                 s.loggers.Logger(loggers.LogManager),
		RecoveryThreads:        s.settings.Broker().NumRecoveryThreadsPerDataDir,
		RetentionCheckInterval: c.LogRetentionCheckInterval,
		RecoveryPointInterval:  c.LogFlushOffsetCheckpointInterval,
		LogStartInterval:       c.LogFlushStartOffsetCheckpointInterval,
		HighWatermarkInterval:  c.ReplicaHighWatermarkCheckpointInterval,
		ProducerExpiryInterval: c.ProducerIDExpirationCheckInterval,
		Producers:              &b.producerConfig,
		HasTier:                hasTier(b.meta.metadata.Image()),
		MaxOpenFiles:           s.fileLimit.Logs(),
		OnDirFailure:           b.onDirFailure,
	})
	if err != nil {
		return err
	}
	s.metrics.SetState(metrics.Starting)
	s.tasks.OnStop("logs", func(ctx context.Context) error { return b.logs.Close(ctx, b.lifecycle.BrokerEpoch()) })
	s.tasks.Go("log manager", b.logs.Run)
	s.fileLimit.WarnIfTooLow(len(b.logs.Logs()), s.logger)
	return nil
}

// configureProducers applies the current settings for producer state to all logs.
func (b *brokerServer) configureProducers() {
	c := b.shared.settings.Broker()
	b.producerConfig.ExpirationMs.Store(c.ProducerIDExpiration.Milliseconds())
	b.producerConfig.VerifyTransactions.Store(c.TransactionPartitionVerificationEnable)
}

// assignment returns the topic ID and the log directory of this broker's replica of a partition. Both are zero if the
// metadata assigns no replica of the partition to this broker.
func (b *brokerServer) assignment(tp kafka.TopicPartition) (topicID, dirID kafka.UUID) {
	image := b.meta.metadata.Image()
	if p := image.Partition(tp); p != nil {
		if dir, ok := p.Directory(b.shared.nodeID()); ok {
			return image.Topic(tp.Topic).ID, dir
		}
	}
	return kafka.UUID{}, kafka.UUID{}
}

// onDirFailure reports the offline log directories to the controller, and fails the node if none is left. It must not
// block, because package storage calls it with locks held.
func (b *brokerServer) onDirFailure(_ string, id kafka.UUID, err error) {
	b.failedDirs.Store(id, true)
	offline := b.failedDirs.Keys()
	b.lifecycle.SetOfflineDirs(offline)
	if len(offline) == len(b.shared.static.Broker.LogDirs) {
		b.shared.tasks.Fail(fmt.Errorf("all log directories have failed: %w", err))
	}
}

func (b *brokerServer) startReplicas(context.Context) error {
	s := b.shared
	c := s.static.Broker
	leaders := b.brokerPeers()
	leaders.RequestTimeout = c.ReplicaSocketTimeout
	b.replicas = replica.New(replica.Options{
		NodeID:             c.NodeID,
		Logs:               b.logs,
		Logger:             s.loggers.Logger(loggers.ReplicaManager),
		ReplicaLagTimeMax:  c.ReplicaLagTimeMax,
		Controller:         b.meta.controller,
		BrokerEpoch:        b.lifecycle.BrokerEpoch,
		OnLogReport:        b.lifecycle.NotifyLogReport,
		Admission:          s.background.Controller,
		ReplicationWindows: rate.Windows{Number: c.ReplicationQuotaWindowNum, Size: c.ReplicationQuotaWindowSize},
		AlterLogDirsWindows: rate.Windows{
			Number: c.AlterLogDirsReplicationQuotaWindowNum,
			Size:   c.AlterLogDirsReplicationQuotaWindowSize,
		},
		AlterLogDirsThreads: cmp.Or(c.NumReplicaAlterLogDirsThreads, len(c.LogDirs)),
		Fetch: replica.FetchOptions{
			Leaders:           leaders,
			Fetchers:          s.settings.Broker().NumReplicaFetchers,
			MaxWait:           c.ReplicaFetchWaitMax,
			MinBytes:          c.ReplicaFetchMinBytes,
			MaxBytes:          c.ReplicaFetchResponseMaxBytes,
			PartitionMaxBytes: c.ReplicaFetchMaxBytes,
			Backoff:           c.ReplicaFetchBackoff,
		},
	})
	b.lifecycle.SetLogReporter(b.replicas.LogReports)
	s.tasks.Go("replica manager", b.replicas.Run)
	s.tasks.Go("load reporter", func(ctx context.Context) error {
		return b.lifecycle.RunLoadReports(ctx, b.replicas.MeasureLoad)
	})
	s.metrics.Attach(func(m *metrics.Sources) {
		m.Logs = b.logs
		m.Replicas = b.replicas
	})
	return nil
}

// startCoordinators starts the share, group and transaction coordinators in this order, because each depends on the one
// before it. It then applies the current metadata to the replicas and the coordinators.
func (b *brokerServer) startCoordinators(context.Context) error {
	b.startShareCoordinator()
	b.startGroupCoordinator()
	b.startTransactionCoordinator()
	b.startMirrors()
	b.startDelays()
	b.meta.publisher.attach(b)
	b.logs.ReportStrays()
	return nil
}

func (b *brokerServer) startShareCoordinator() {
	s := b.shared
	b.shares = share.NewService(share.Options{
		NodeID:      s.nodeID(),
		Replicas:    b.replicas,
		Brokers:     b.brokerPeers(),
		CreateTopic: b.creator.CreateAsBroker,
		Config:      s.settings.Broker,
		GroupConfig: s.settings.Group,
		TopicConfig: s.settings.Topic,
		Decide:      s.authorizer.Decide,
		Logger:      s.logger,
	})
	s.tasks.Go("share coordinator", b.shares.Run)
	s.shares.Store(b.shares)
	s.metrics.Attach(func(m *metrics.Sources) { m.Shares = b.shares })
}

func (b *brokerServer) startGroupCoordinator() {
	s := b.shared
	b.groups = group.NewService(group.Options{
		NodeID:         s.nodeID(),
		Log:            replica.CoordinatorLog{Replicas: b.replicas},
		Config:         func() group.Config { return group.ConfigOf(s.settings.Broker()) },
		SharePersister: b.shares.Persister(),
		Logger:         s.loggers.Logger(loggers.GroupCoordinator),
	})
	s.tasks.Go("group coordinator", b.groups.Run)

	// Create a client for the consumer lag metrics, which need the end offsets of partitions that other brokers lead.
	peers := b.brokerPeers()
	peers.ClientID = fmt.Sprint("lag-client-", s.nodeID())
	lagClient := peer.New(peers)
	s.tasks.OnClose(lagClient.Close)
	s.metrics.Attach(func(m *metrics.Sources) {
		m.Groups = b.groups
		m.Brokers = lagClient
	})
}

func (b *brokerServer) startTransactionCoordinator() {
	s := b.shared
	b.producerIDs = &records.ProducerIDs{Allocate: b.allocateProducerIDs}
	b.transactions = txn.NewService(txn.Options{
		NodeID:         s.nodeID(),
		Replicas:       b.replicas,
		Groups:         b.groups,
		Brokers:        b.brokerPeers(),
		NextProducerID: b.producerIDs.Next,
		Config:         func() *config.TransactionSettings { return &s.settings.Broker().TransactionSettings },
		Logger:         s.loggers.Logger(loggers.TransactionCoordinator),
	})
	s.tasks.Go("transaction coordinator", b.transactions.Run)
	s.metrics.Attach(func(m *metrics.Sources) { m.Transactions = b.transactions })
}

// allocateProducerIDs requests a block of producer IDs from the active controller (KIP-730).
func (b *brokerServer) allocateProducerIDs(ctx context.Context) (records.IDBlock, error) {
	req := kmsg.NewPtrAllocateProducerIDsRequest()
	req.BrokerID = int32(b.shared.nodeID())
	req.BrokerEpoch = int64(b.lifecycle.BrokerEpoch())
	resp, err := b.meta.controller.AllocateProducerIDs(ctx, req)
	if err != nil {
		return records.IDBlock{}, err
	}
	if err := kerr.ErrorForCode(resp.ErrorCode); err != nil {
		return records.IDBlock{}, err
	}
	return records.IDBlock{First: kafka.ProducerID(resp.ProducerIDStart), Size: resp.ProducerIDLen}, nil
}

// startCleaner starts log compaction. It runs after the stray logs have been removed, so that the cleaner sees only the
// logs that the metadata assigns to this broker.
func (b *brokerServer) startCleaner(context.Context) error {
	s := b.shared
	s.tasks.Go("disk check for background work", func(ctx context.Context) error {
		s.background.watchDisks(ctx, b.logs.Dirs)
		return nil
	})
	s.metrics.Attach(func(m *metrics.Sources) { m.Background = s.background.Controller })
	c := cleaner.New(cleaner.Options{
		Logs:   b.logs,
		Logger: s.loggers.Logger(loggers.LogCleaner),
		Config: func() *config.CleanerSettings { return &s.settings.Broker().CleanerSettings },
		InSync: func(tp kafka.TopicPartition) bool {
			p := b.meta.metadata.Image().Partition(tp)
			return p != nil && len(p.ISR) == len(p.Replicas)
		},
		KeepsDeletes: b.mayIgnoreTier,
		Admission:    s.background.Controller,
	})
	b.cleaner.Store(c)
	s.tasks.Go("log cleaner", c.Run)
	s.metrics.Attach(func(m *metrics.Sources) { m.Cleaner = c })
	return nil
}

// unfence asks the controller to unfence the broker. It runs before the broker serves requests, so that the first
// client already finds a leader for this broker's partitions and coordinators.
func (b *brokerServer) unfence(ctx context.Context) error { return b.lifecycle.Unfence(ctx) }

// openAuditTopic creates the writer of the audit topic and registers a shutdown step that flushes the writer. It must
// run before the broker serves clients. Shutdown steps run in reverse order, so the flush then happens after the last
// client has disconnected.
func (b *brokerServer) openAuditTopic(context.Context) error {
	s := b.shared
	name := s.static.Broker.AuditTopic
	if name == "" {
		return nil
	}
	peers := b.brokerPeers()
	peers.ClientID = audit.ClientID
	b.auditTopic = audit.Topic{
		Name:    name,
		NodeID:  s.nodeID(),
		Image:   b.replicas.Image,
		Brokers: peer.New(peers),
		Create:  func(ctx context.Context) error { return b.creator.Create(ctx, channel.Caller{}, name) },
	}
	s.tasks.OnStop("audit topic", func(ctx context.Context) error {
		defer b.auditTopic.Brokers.Close()
		if err := s.audit.Topic.Flush(ctx, b.auditTopic); err != nil {
			s.logger.Warn("Cannot write the last lines of the audit trail to its topic",
				"error", err, "hint", "also set moldau.audit.file, which does not depend on other brokers")
		}
		return nil
	})
	return nil
}

// startAuditTopic starts writing the audit log to its topic. It must run after enableControlledShutdown. Shutdown steps
// run in reverse order, so the audit log is then flushed while this broker still leads its partitions. A later flush
// would fail on the last running broker of a cluster, because the topic would have no leader.
func (b *brokerServer) startAuditTopic(context.Context) error {
	s := b.shared
	if s.static.Broker.AuditTopic == "" {
		return nil
	}
	s.tasks.OnStop("audit topic", func(ctx context.Context) error {
		// Ignore the error, because a later shutdown step flushes the audit trail again and logs a failure.
		_ = s.audit.Topic.Flush(ctx, b.auditTopic)
		return nil
	})
	s.tasks.Go("audit topic", func(ctx context.Context) error { return s.audit.Topic.Run(ctx, b.auditTopic) })
	return nil
}

// checkAdvertisedListeners starts a background check that the advertised addresses are reachable.
func (b *brokerServer) checkAdvertisedListeners(context.Context) error {
	s := b.shared
	if s.cfg.Listen != nil {
		return nil // Skip the reachability check, because a listener from Config.Listen might not use TCP.
	}
	check := listeners.AdvertisedCheck{
		Listeners: s.listeners,
		FS:        s.cfg.hooks.FS,
		Environ:   s.cfg.Environ,
		Logger:    s.logger,
	}
	s.tasks.Go("check of advertised.listeners", func(ctx context.Context) error {
		check.Run(ctx, s.static.Broker.AdvertisedListeners)
		return nil
	})
	return nil
}

// enableControlledShutdown makes the shutdown move the partition leaders to other brokers while this broker still
// serves clients.
func (b *brokerServer) enableControlledShutdown(context.Context) error {
	s := b.shared
	if !s.static.Broker.ControlledShutdownEnable {
		return nil
	}
	s.tasks.OnStop("controlled shutdown", func(ctx context.Context) error {
		ctx, cancelOnFailure := s.tasks.CancelOnFailure(ctx)
		defer cancelOnFailure()
		ctx, cancelWithoutLeader := membership.CancelWithoutLeader(ctx, b.meta.role.raft.Leader)
		defer cancelWithoutLeader()
		ctx, cancel := context.WithTimeout(ctx, controlledShutdownTimeout)
		defer cancel()
		if err := b.lifecycle.ControlledShutdown(ctx); err != nil {
			s.logger.Warn("Stopping without a controlled shutdown", "error", errors.Join(s.tasks.Err(), err))
		}
		return nil
	})
	return nil
}

// startHTTPServices starts the HTTP services. It is the last startup step, because the services are clients of the
// broker and must also stop first.
func (b *brokerServer) startHTTPServices(context.Context) error {
	s := b.shared
	s.tasks.OnClose(s.gateway.StopServices)
	return s.gateway.StartServices(httpgateway.Backend{
		ClusterID:  s.dirs.ClusterID,
		Config:     s.settings.Broker,
		Image:      b.meta.metadata.Image,
		Await:      b.meta.metadata.Await,
		Listeners:  s.listeners,
		Authorizer: s.authorizer,
		Audit:      s.audit,
		Dial:       s.cfg.Dial,
		Admission:  s.background.Controller,
		Tables:     b.tableSource(),
	})
}

package broker

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"path/filepath"
	"strconv"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker/internal/api/records"
	"moldau.dev/moldau/broker/internal/api/topics"
	"moldau.dev/moldau/broker/internal/group"
	"moldau.dev/moldau/broker/internal/kraft/channel"
	"moldau.dev/moldau/broker/internal/kraft/controller"
	"moldau.dev/moldau/broker/internal/kraft/lifecycle"
	"moldau.dev/moldau/broker/internal/kraft/quorum"
	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/broker/internal/metrics"
	"moldau.dev/moldau/broker/internal/quota/rate"
	"moldau.dev/moldau/broker/internal/replica"
	"moldau.dev/moldau/broker/internal/storage"
	"moldau.dev/moldau/broker/internal/storage/checkpoint"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/config"
)

// startStep is one step of a start, with what /readyz says meanwhile.
type startStep struct {
	doing string
	run   func(context.Context, *config.Static) error
}

// steps is the order of a start: what every node needs, then its part in the quorum of the
// controllers, then the broker.
func (n *Node) steps(b *config.Broker) []startStep {
	steps := []startStep{
		{"loading certificates", n.openKeyring},
		{"reading the settings of SASL", n.openLogins},
		{"locking the log directories", n.takeLogDirs},
		{"opening the audit trail", n.startAudit},
		{"opening the audit trail", n.startAuthorizer},
		{"looking for an existing cluster", n.detectCluster},
		{"opening the listeners", n.listen},
		{"opening the listeners", n.serveHTTP},
		{"formatting the log directories", n.formatLogDirs},
	}
	if b.IsController {
		steps = append(steps,
			startStep{"replaying the metadata log", n.startQuorum},
			startStep{"waiting for a majority of the controllers", n.awaitController},
			startStep{"waiting for a majority of the controllers", n.registerController})
	} else {
		steps = append(steps,
			startStep{"following the metadata of the controllers", n.startObserver},
			startStep{"following the metadata of the controllers", n.loadACLs})
	}
	if !b.IsBroker {
		return steps
	}
	return append(steps, []startStep{
		{"waiting for the active controller to register this broker", n.startLifecycle},
		{"recovering logs", n.loadACLs}, // Only now has a node with a vote all of the metadata.
		{"recovering logs", n.startReplicas},
		{"recovering logs", n.checkOpenFiles},
		{"taking up partitions and groups", n.startGroups},
		{"taking up partitions and groups", n.startCleaner},
		{"waiting for the active controller to let clients come to this broker", n.unfence},
		{"letting clients in", n.openAuditTopic},
		{"letting clients in", n.openRelays},
		{"letting clients in", n.serve},
		{"letting clients in", n.checkAdvertised},
		{"letting clients in", n.leaveInOrder},
		{"letting clients in", n.writeAuditTopic},
		{"letting clients in", n.hostServices},
	}...)
}

// startQuorum replays the metadata log and takes part in the quorum.
func (n *Node) startQuorum(ctx context.Context, static *config.Static) error {
	b := static.Broker
	dir := n.dirs.metadata
	err := errors.Join(n.checkSecondCluster(), n.beginMetadata(static))
	if err != nil {
		return err
	}
	core := controller.New(controller.Options{ClusterID: n.dirs.clusterID, NodeID: b.NodeID, Config: static, Logger: n.logger})
	raft := n.newRaftChannel(static)
	n.raftChannel = raft
	n.onStop("channel to the other controllers", func(context.Context) error {
		raft.Close()
		return nil
	})
	n.quorum, err = quorum.Open(quorum.Options{
		FS: n.cfg.fs, Dir: dir.path, NodeID: b.NodeID, DirectoryID: dir.meta.DirectoryID, Voters: n.staticVoters(b),
		Listeners: n.controllerEndpoints(static), Core: core, Bootstrap: metadata.BootstrapRecords(metadata.NewestMetadataVersion), Transport: raft, Logger: n.logger,
		SegmentBytes: int64(b.MetadataLogSegmentBytes), SegmentAge: b.MetadataLogSegment,
		RetentionBytes: b.MetadataMaxRetentionBytes, Retention: b.MetadataMaxRetention,
		SnapshotBytes: b.MetadataLogMaxRecordBytesBetweenSnapshots, SnapshotInterval: b.MetadataLogMaxSnapshotInterval,
		CheckpointInterval: b.LogFlushOffsetCheckpointInterval, MaxIdleInterval: b.MetadataMaxIdleInterval, ElectionTimeout: b.ControllerQuorumElectionTimeout,
	})
	if err != nil {
		return err
	}
	n.onStop("metadata log", func(context.Context) error { return n.quorum.Close() })
	raft.Quorum, n.raft, n.metadata = n.quorum, voter{n.quorum, raft}, n.quorum.Metadata
	n.metrics.Attach(func(s *metrics.Sources) { s.Quorum = n.quorum })
	n.followMetadata()
	n.openControllerChannel(b, n.localController(), n.controllerAddress)
	n.run("quorum", n.quorum.Run)
	n.run("watch of the majority", n.watchMajority)
	n.run("watch for another quorum", func(ctx context.Context) error { return n.watchForOtherQuorum(ctx, b) })
	n.serveControllers(static, raft)
	n.run("vote in the quorum", func(ctx context.Context) error { return n.keepVote(ctx, static) })
	n.onStop("quorum leadership", func(ctx context.Context) error {
		n.quorum.Shutdown(ctx)
		return nil
	})
	return n.checkVoter(ctx)
}

// beginMetadata returns a controller that has no metadata log the beginning of one.
func (n *Node) beginMetadata(static *config.Static) error {
	b, dir := static.Broker, n.dirs.metadata.path
	switch formatted, err := quorum.IsFormatted(n.cfg.fs, dir); {
	case formatted || err != nil:
		return err
	case len(b.Voters) > 1: // Without bootstrap records, the voter does not assume that the cluster is new.
		return quorum.Format(n.cfg.fs, dir, quorum.FormatOptions{}, time.Now())
	case n.joinsQuorum:
		n.logger.Info("There is no metadata log: joining the quorum of the other controllers",
			"controller.quorum.bootstrap.servers", b.BootstrapServers,
			"hint", "to found a new cluster instead, empty the log directories and run moldau format --standalone")
		return quorum.Format(n.cfg.fs, dir, quorum.FormatOptions{NoInitialVoters: true}, time.Now())
	case !namesOnlyItself(b):
		return fmt.Errorf("log directory %s has no metadata log, and controller.quorum.bootstrap.servers names several controllers: "+
			"run moldau format, which says who the first voters are, with the same cluster id on each node", dir)
	}
	return n.dirs.formatMetadata(b, n.controllerEndpoints(static))
}

// followMetadata has the parts of the node follow the metadata, which must not have begun to
// come.
func (n *Node) followMetadata() {
	n.followQuotas()
	n.followSubscriptions()
	n.follower = &follower{node: n, latest: n.metadata.Image()}
	n.metadata.Subscribe(n.followCredentials)
	n.metadata.Subscribe(n.followACLs)
	n.metadata.Subscribe(n.follower.follow)
	n.metrics.Attach(func(s *metrics.Sources) { s.ClusterID, s.Raft, s.Metadata = n.dirs.clusterID, n.raft, n.metadata })
	n.watchOthers() // After the replicas: who waits for new leaders finds them.
}

// checkVoter refuses a log directory that the only voter is not known by: nobody could
// ever elect it.
func (n *Node) checkVoter(ctx context.Context) error {
	status, err := n.quorum.Status(ctx)
	if err != nil || len(status.Voters) != 1 {
		return err
	}
	have, want := n.dirs.metadata.meta.DirectoryID, status.Voters[0].DirectoryID
	if status.Voters[0].ID != n.nodeID() || want.IsZero() || have == want {
		return nil
	}
	return fmt.Errorf("%s has directory.id=%v, but the metadata log knows this controller, the only one, by %v: set directory.id=%v if the file was changed or damaged",
		filepath.Join(n.dirs.metadata.path, checkpoint.MetaPropertiesFile), have, want, want)
}

// openControllerChannel lets the node ask the active controller, which is found at address,
// or is its own, local.
func (n *Node) openControllerChannel(b *config.Broker, local *channel.Local, address func(kafka.NodeID) (string, bool)) {
	peers := n.peers(b)
	peers.Address = address
	channel := channel.NewControllerChannel(channel.ControllerOptions{
		NodeID: b.NodeID, Local: local, Leader: n.raft.Leader, Peers: peers, SessionTimeout: b.BrokerSessionTimeout,
	})
	n.controller = channel
	n.metadata.Subscribe(func(*metadata.Delta, *metadata.Image) { channel.FollowLeader() })
	n.onStop("channel to the controller", func(context.Context) error {
		channel.Close()
		return nil
	})
}

// brokerAddress gives where other nodes reach a broker: its listener of the name that this
// node has in inter.broker.listener.name.
func (n *Node) brokerAddress(id kafka.NodeID) (string, bool) {
	if b := n.metadata.Image().Broker(id); b != nil {
		if e, ok := b.Endpoint(n.settings.static.Broker.InterBrokerListener); ok {
			return net.JoinHostPort(e.Host, strconv.Itoa(int(e.Port))), true
		}
	}
	return "", false
}

func (n *Node) staticVoters(b *config.Broker) []quorum.Voter {
	var voters []quorum.Voter
	for _, v := range b.Voters {
		voters = append(voters, quorum.Voter{ID: v.ID, Endpoints: []quorum.Endpoint{{Name: b.ControllerListenerNames[0], Host: v.Host, Port: uint16(v.Port)}}})
	}
	return voters
}

// controllerEndpoints is where other nodes reach this controller.
func (n *Node) controllerEndpoints(static *config.Static) []quorum.Endpoint {
	var endpoints []quorum.Endpoint
	for _, l := range static.Broker.AdvertisedControllerListeners {
		endpoints = append(endpoints, quorum.Endpoint{Name: l.Name, Host: l.Host, Port: uint16(n.port(l))})
	}
	return endpoints
}

// startLifecycle registers the broker, which stays fenced for now, and waits
// until the metadata has been followed up to its registration.
func (n *Node) startLifecycle(ctx context.Context, static *config.Static) error {
	b := static.Broker
	options := lifecycle.Options{
		NodeID: b.NodeID, ClusterID: n.dirs.clusterID, LogDirs: n.dirs.ids(b.LogDirs), PreviousBrokerEpoch: n.dirs.previousBrokerEpoch(b.LogDirs),
		Controller: n.controller, Metadata: n.metadata, Stalled: n.raft.Stalled,
		HeartbeatInterval: b.BrokerHeartbeatInterval, SessionTimeout: b.BrokerSessionTimeout,
		RegistrationTimeout: b.InitialBrokerRegistrationTimeout, Logger: n.logger,
	}
	if b.Rack != "" {
		options.Rack = &b.Rack
	}
	for _, l := range b.AdvertisedListeners {
		options.Listeners = append(options.Listeners, n.advertised(l))
	}
	n.lifecycle = lifecycle.New(options)
	n.health.hinderedBy(n.lifecycle.Refusal)
	if err := n.lifecycle.Register(ctx); err != nil {
		return err
	}
	n.run("broker lifecycle", n.lifecycle.Run)
	return nil
}

// registerController tells the active controller that this node is a controller too. Nothing
// waits for that.
func (n *Node) registerController(_ context.Context, static *config.Static) error {
	b := static.Broker
	options := lifecycle.Options{NodeID: b.NodeID, ClusterID: n.dirs.clusterID, Controller: n.controller, Logger: n.logger}
	for _, l := range b.AdvertisedControllerListeners {
		options.Listeners = append(options.Listeners, n.advertised(l))
	}
	n.run("controller registration", func(ctx context.Context) error {
		if err := lifecycle.RegisterController(ctx, options, n.incarnation); err != nil && ctx.Err() == nil {
			n.logger.Warn("The controller is not registered: tools that ask controllers do not see it", "error", err)
		}
		return nil
	})
	return nil
}

func (n *Node) advertised(l config.Listener) lifecycle.Listener {
	return lifecycle.Listener{Name: l.Name, Host: l.Host, Port: uint16(n.port(l)), SecurityProtocol: int16(l.SecurityProtocol)}
}

// startReplicas opens the logs, with the topics' configuration as the metadata
// has it.
func (n *Node) startReplicas(ctx context.Context, static *config.Static) error {
	b := static.Broker
	n.configureProducers()
	n.metrics.SetState(metrics.Recovery)
	n.metrics.Attach(func(s *metrics.Sources) { s.Loading = &n.loading })
	logs, err := storage.Open(ctx, storage.Options{
		Loading: &n.loading,
		FS:      n.cfg.fs, Dirs: b.LogDirs, Locked: true, ConfigFor: n.settings.topic, Assigned: n.assigned, Logger: n.logger,
		RecoveryThreads:        n.settings.broker().NumRecoveryThreadsPerDataDir,
		RetentionCheckInterval: b.LogRetentionCheckInterval,
		RecoveryPointInterval:  b.LogFlushOffsetCheckpointInterval,
		LogStartInterval:       b.LogFlushStartOffsetCheckpointInterval,
		HighWatermarkInterval:  b.ReplicaHighWatermarkCheckpointInterval,
		ProducerExpiryInterval: b.ProducerIDExpirationCheckInterval,
		Producers:              &n.producers,
		MaxOpenFiles:           n.openFiles.logs(),
		OnDirFailure:           n.dirFailed,
	})
	if err != nil {
		return err
	}
	n.logs = logs
	n.metrics.SetState(metrics.Starting)
	n.onStop("logs", func(ctx context.Context) error { return logs.Close(ctx, n.lifecycle.BrokerEpoch()) })
	n.run("log manager", logs.Run)
	leaders := n.brokerPeers(b)
	leaders.RequestTimeout = b.ReplicaSocketTimeout
	n.replicas = replica.New(replica.Options{
		NodeID: b.NodeID, Logs: logs, Logger: n.logger, ReplicaLagTimeMax: b.ReplicaLagTimeMax,
		Controller: n.controller, BrokerEpoch: n.lifecycle.BrokerEpoch, OnLogReport: n.lifecycle.Wake,
		ReplicationWindows:  rate.Windows{Number: b.ReplicationQuotaWindowNum, Size: b.ReplicationQuotaWindowSize},
		AlterLogDirsWindows: rate.Windows{Number: b.AlterLogDirsReplicationQuotaWindowNum, Size: b.AlterLogDirsReplicationQuotaWindowSize},
		AlterLogDirsThreads: cmp.Or(b.NumReplicaAlterLogDirsThreads, len(b.LogDirs)),
		Fetch: replica.FetchOptions{
			Leaders:  leaders,
			Fetchers: n.settings.broker().NumReplicaFetchers, MaxWait: b.ReplicaFetchWaitMax, MinBytes: b.ReplicaFetchMinBytes,
			MaxBytes: b.ReplicaFetchResponseMaxBytes, PartitionMaxBytes: b.ReplicaFetchMaxBytes, Backoff: b.ReplicaFetchBackoff,
		},
	})
	n.lifecycle.ReportLogs(n.replicas.LogReports)
	n.run("replica manager", n.replicas.Run)
	n.metrics.Attach(func(s *metrics.Sources) { s.Logs, s.Replicas = n.logs, n.replicas })
	return nil
}

// assigned is storage.Options.Assigned.
func (n *Node) assigned(tp kafka.TopicPartition) (topicID, dirID kafka.UUID) {
	image := n.metadata.Image()
	if p := image.Partition(tp); p != nil {
		if dir, ok := p.Directory(n.nodeID()); ok {
			return image.Topic(tp.Topic).ID, dir
		}
	}
	return kafka.UUID{}, kafka.UUID{}
}

// startGroups starts the coordinators and lets them and the replicas catch up
// with the metadata.
func (n *Node) startGroups(_ context.Context, static *config.Static) error {
	n.creator = topics.NewCreator(n.controller, n.settings.static, n.logger)
	n.startShares(static)
	n.groups = group.NewService(group.Options{
		NodeID: static.Broker.NodeID, Log: replica.CoordinatorLog{Manager: n.replicas}, Logger: n.logger,
		Config: func() group.Config { return group.ConfigOf(n.settings.broker()) }, SharePersister: n.shares.Persister(),
	})
	n.run("group coordinator", n.groups.Run)
	n.showGroups(static.Broker)
	n.startTransactions(static.Broker)
	n.follower.attach()
	n.logs.ReportStrays()
	return nil
}

// unfence tells the controller that clients may come. The first of them is to
// find what that has changed: leaders, and the coordinators that come with them.
func (n *Node) unfence(ctx context.Context, _ *config.Static) error { return n.lifecycle.Unfence(ctx) }

// leaveInOrder has a stop begin by moving leaders away, while clients are still
// served.
func (n *Node) leaveInOrder(_ context.Context, static *config.Static) error {
	n.onStop("controlled shutdown", func(ctx context.Context) error {
		if !static.Broker.ControlledShutdownEnable {
			return nil
		}
		ctx, cancelAlive := n.whileAlive(ctx)
		defer cancelAlive()
		ctx, cancelControlled := n.whileControlled(ctx)
		defer cancelControlled()
		ctx, cancel := context.WithTimeout(ctx, controlledShutdownTimeout)
		defer cancel()
		if err := n.lifecycle.ControlledShutdown(ctx); err != nil {
			n.logger.Warn("Stopping without a controlled shutdown", "error", errors.Join(n.failure(), err))
		}
		return nil
	})
	return nil
}

// controlledShutdownTimeout bounds the wait for the controller at a stop.
const controlledShutdownTimeout = 30 * time.Second

func (n *Node) allocateProducerIDs(ctx context.Context) (records.IDBlock, error) {
	req := kmsg.NewPtrAllocateProducerIDsRequest()
	req.BrokerID, req.BrokerEpoch = int32(n.nodeID()), int64(n.lifecycle.BrokerEpoch())
	resp, err := n.controller.AllocateProducerIDs(ctx, req)
	if err != nil {
		return records.IDBlock{}, err
	}
	if err := kerr.ErrorForCode(resp.ErrorCode); err != nil {
		return records.IDBlock{}, err
	}
	return records.IDBlock{First: kafka.ProducerID(resp.ProducerIDStart), Size: resp.ProducerIDLen}, nil
}

// dirFailed tells the controller of log directories that have gone offline. The
// storage calls it with locks held. A node without any log directory ends.
func (n *Node) dirFailed(_ string, id kafka.UUID, err error) {
	n.failedDirs.Store(id, struct{}{})
	var offline []kafka.UUID
	n.failedDirs.Range(func(id, _ any) bool {
		offline = append(offline, id.(kafka.UUID))
		return true
	})
	n.lifecycle.SetOfflineDirs(offline)
	if len(offline) == len(n.settings.static.Broker.LogDirs) {
		n.end(fmt.Errorf("all log directories have failed: %w", err))
	}
}

package node

import (
	"context"
	"errors"
	"log/slog"
	"slices"

	"moldau.dev/moldau/broker/internal/api"
	"moldau.dev/moldau/broker/internal/api/cluster"
	"moldau.dev/moldau/broker/internal/api/controllers"
	"moldau.dev/moldau/broker/internal/base/loggers"
	"moldau.dev/moldau/broker/internal/kraft/channel"
	"moldau.dev/moldau/broker/internal/kraft/controller"
	"moldau.dev/moldau/broker/internal/kraft/lifecycle"
	"moldau.dev/moldau/broker/internal/kraft/membership"
	"moldau.dev/moldau/broker/internal/kraft/quorum"
	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/broker/internal/metrics"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/extension/rpc"
)

// controllerServer holds the components of the controller role. It corresponds to Kafka's ControllerServer.
type controllerServer struct {
	shared *sharedServer
	// incarnation distinguishes this run of the controller from its earlier runs.
	incarnation kafka.UUID
	quorum      *quorum.Quorum
	member      *membership.Member
}

// startControllerServer replays the metadata log, joins the quorum, and serves the controller listeners. It returns
// when there is an active controller, however long that takes.
func startControllerServer(ctx context.Context, s *sharedServer) (*controllerServer, *metadataLayer, error) {
	s.health.SetPhase("replaying the metadata log")
	c := &controllerServer{shared: s, incarnation: kafka.NewUUID()}
	if err := c.openQuorum(); err != nil {
		return nil, nil, err
	}
	m := newMetadataLayer(s, raftRole{
		loader:             c.quorum.Metadata,
		raft:               c.quorum,
		quorum:             c.quorum,
		kraftVersion:       c.quorum.KRaftVersion,
		describeVoters:     c.member.DescribeVoters,
		controllerAddress:  c.controllerAddress,
		noControllerReason: c.member.NoControllerReason,
		stallReason:        c.quorum.StallError,
		hasAllACLs:         c.hasAllACLs,
	})
	s.tasks.Go("quorum", c.quorum.Run)
	s.tasks.Go("majority monitor", c.member.WatchMajority)
	s.tasks.Go("second cluster check", c.member.WatchForOtherQuorum)
	c.serve(m) // Serve the controller listeners now, because the controllers must reach each other to elect a leader.
	s.tasks.Go("voter maintenance", c.member.MaintainVoter)
	s.tasks.OnStop("quorum leadership", func(ctx context.Context) error {
		if s.stopGate != nil {
			s.stopGate.Linger(ctx)
		}
		c.quorum.Shutdown(ctx)
		return nil
	})
	if err := c.member.CheckDirectoryID(ctx); err != nil {
		return nil, nil, err
	}

	s.health.SetPhase("waiting for a majority of the controllers")
	s.health.SetBlocker(c.member.NoControllerReason)
	if err := c.quorum.AwaitLeader(ctx); err != nil {
		return nil, nil, err
	}
	c.register(m)
	return c, m, nil
}

// openQuorum creates the metadata log if it is missing, and replays it.
func (c *controllerServer) openQuorum() (err error) {
	s := c.shared
	b := s.static.Broker
	endpoints := membership.Endpoints(s.listeners.Resolve(b.AdvertisedControllerListeners))
	err = errors.Join(membership.CheckSecondCluster(s.cfg.hooks.FS, b.MetadataDir),
		s.dirs.InitMetadataLog(s.formation, endpoints))
	if err != nil {
		return err
	}
	copyMark, err := s.dirs.ReadCopyMark()
	if err != nil {
		return err
	}
	bootstrap, err := s.dirs.BootstrapRecords()
	if err != nil {
		return err
	}
	transport := c.newRaftChannel(endpoints)
	s.tasks.OnClose(transport.Close)
	c.quorum, err = quorum.Open(quorum.Options{
		FS:          s.disks,
		Dir:         b.MetadataDir,
		NodeID:      b.NodeID,
		DirectoryID: s.dirs.MetadataDirID(),
		Voters:      membership.StaticVoters(b),
		Listeners:   slices.Clone(endpoints),
		Core: controller.New(controller.Options{
			ClusterID: s.dirs.ClusterID,
			IsCopy:    copyMark.ClusterID != "",
			NodeID:    b.NodeID,
			Config:    s.static,
			Logger:    s.loggers.Logger(loggers.Controller),
		}),
		Bootstrap:          bootstrap,
		Transport:          transport,
		Logger:             s.loggers.Logger(loggers.Raft),
		SegmentBytes:       int64(b.MetadataLogSegmentBytes),
		SegmentAge:         b.MetadataLogSegment,
		RetentionBytes:     b.MetadataMaxRetentionBytes,
		Retention:          b.MetadataMaxRetention,
		SnapshotBytes:      s.metadataSnapshotBytes(),
		SnapshotInterval:   b.MetadataLogMaxSnapshotInterval,
		CheckpointInterval: b.LogFlushOffsetCheckpointInterval,
		MaxIdleInterval:    b.MetadataMaxIdleInterval,
		ElectionTimeout:    b.ControllerQuorumElectionTimeout,

		FirstElectionTimeout: s.cfg.hooks.FirstElectionTimeout,
		OnlyVoterWritesNoOps: s.static.Origin("metadata.max.idle.interval.ms") != "",
	})
	if err != nil {
		return err
	}
	s.tasks.OnStop("metadata log", func(context.Context) error { return c.quorum.Close() })
	transport.Quorum = c.quorum
	s.metrics.Attach(func(m *metrics.Sources) { m.Quorum = c.quorum })
	c.member = &membership.Member{
		Config:      b,
		ClusterID:   s.dirs.ClusterID,
		DirectoryID: s.dirs.MetadataDirID(),
		Endpoints:   endpoints,
		Quorum:      c.quorum,
		Channel:     transport,
		Peers:       s.discoveryPeers(),
		FS:          s.cfg.hooks.FS,
		Logger:      s.loggers.Logger(loggers.ControllerServer),
	}
	return nil
}

// newRaftChannel returns the transport for the raft messages between controllers.
func (c *controllerServer) newRaftChannel(endpoints []quorum.Endpoint) *channel.RaftChannel {
	b := c.shared.static.Broker
	peers := c.shared.controllerPeers(c.voterAddress)
	peers.ClientID = "raft-client-" + peers.ClientID
	peers.RequestTimeout = b.ControllerQuorumRequestTimeout
	o := channel.RaftOptions{
		NodeID:        b.NodeID,
		Peers:         peers,
		SnapshotBytes: b.ControllerQuorumFetchSnapshotMaxBytes,
		Logger:        c.shared.loggers.Logger(loggers.Raft),
	}
	if len(endpoints) > 0 {
		o.Endpoint = endpoints[0]
	}
	return channel.NewRaftChannel(o)
}

func (c *controllerServer) controllerAddress(id kafka.NodeID) (string, bool) {
	return membership.ControllerAddress(c.quorum, c.shared.static.Broker, id)
}

// voterAddress is like controllerAddress, but knows only the voters. The raft channel reaches other controllers at the
// address that they announce, because a controller with a new disk may have moved since it last registered.
func (c *controllerServer) voterAddress(id kafka.NodeID) (string, bool) {
	if !slices.ContainsFunc(c.quorum.Voters(), func(v quorum.Voter) bool { return v.ID == id }) {
		return "", false
	}
	return c.controllerAddress(id)
}

// hasAllACLs reports whether the metadata image contains all ACLs that were committed before this controller started.
// The controller registers after it starts, so an image with that registration also contains all earlier records.
//
// Controllers do not register before metadata.version 3.7. With an older version, the image must have reached the
// current leader epoch instead.
func (c *controllerServer) hasAllACLs(image *metadata.Image) bool {
	if self := image.Controller(c.shared.nodeID()); self != nil && self.IncarnationID == c.incarnation {
		return true
	}
	_, epoch := c.quorum.Leader()
	version := image.MetadataVersion()
	return version.IsSupported() && !version.ControllerRegistrationSupported() &&
		c.member.NoControllerReason() == nil && image.Epoch() == epoch
}

// serve starts to handle requests on the controller listeners.
func (c *controllerServer) serve(m *metadataLayer) {
	b := c.shared.static.Broker
	own := &controllers.Handlers{
		Quorum:  c.quorum,
		Local:   m.localController(),
		Raft:    c.member.Channel,
		Inbound: m.failureDetector.Inbound,
		Monitor: m.monitor,
		Endpoint: func(id kafka.NodeID, listener string) (quorum.Endpoint, bool) {
			return membership.ControllerEndpoint(c.quorum, id, listener)
		},
		FetchMaxBytes:    b.ControllerQuorumFetchMaxBytes,
		SnapshotMaxBytes: b.ControllerQuorumFetchSnapshotMaxBytes,
	}
	own.Local.RecentlyDisconnected = m.failureDetector.BrokerDisconnected
	handlers := m.commonHandlers(own.Forward, m.metadata.Image)
	handlers.Controllers = own
	handlers.Cluster.ControllerState = c.member.State
	handlers.Cluster.Calls = []rpc.Handler{cluster.ControllerReportCall(m.newNodeReports())}
	c.shared.startServer(api.Controller, handlers, m.quotas, nil)
	c.shared.metrics.Attach(func(sources *metrics.Sources) { sources.Liveness = m.monitor })
	// Start the monitor after the server, so that it stops first and the server need not wait for the polls.
	c.shared.tasks.Go("liveness monitor", m.monitor.Run)
	c.shared.tasks.Go("diagnosis of symptoms", m.monitor.RunDiagnoses)
}

// register registers this controller with the active controller in the background (KIP-919).
func (c *controllerServer) register(m *metadataLayer) {
	s := c.shared
	options := lifecycle.Options{
		NodeID:      s.nodeID(),
		ClusterID:   s.dirs.ClusterID,
		Listeners:   s.registrationListeners(s.static.Broker.AdvertisedControllerListeners),
		Directories: s.directoryIDs(),
		Controller:  m.controller,
		Metadata:    m.metadata,
		Logger:      s.loggers.Logger(loggers.ControllerServer),
	}
	if s.static.Broker.IsBroker {
		// The broker logs the node's decommission.
		options.Logger = slog.New(slog.DiscardHandler)
	}
	s.tasks.Go("controller registration", func(ctx context.Context) error {
		if err := lifecycle.MaintainController(ctx, options, c.incarnation); ctx.Err() == nil {
			s.logger.Warn("The controller is not registered, so tools that list the controllers do not show it",
				"error", err)
		}
		return nil
	})
}

package node

import (
	"context"
	"errors"
	"net/http"

	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker/internal/api"
	"moldau.dev/moldau/broker/internal/api/clients"
	"moldau.dev/moldau/broker/internal/api/cluster"
	"moldau.dev/moldau/broker/internal/api/configs"
	"moldau.dev/moldau/broker/internal/api/credentials"
	"moldau.dev/moldau/broker/internal/api/request"
	"moldau.dev/moldau/broker/internal/api/topics"
	"moldau.dev/moldau/broker/internal/clientmetrics"
	"moldau.dev/moldau/broker/internal/kraft/channel"
	"moldau.dev/moldau/broker/internal/kraft/liveness"
	"moldau.dev/moldau/broker/internal/kraft/loader"
	"moldau.dev/moldau/broker/internal/kraft/membership"
	"moldau.dev/moldau/broker/internal/kraft/quorum"
	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/broker/internal/metrics"
	"moldau.dev/moldau/broker/internal/quota"
	"moldau.dev/moldau/broker/internal/quota/rate"
	"moldau.dev/moldau/broker/internal/settings"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/config"
)

// raftRole describes how a node takes part in the KRaft quorum: as a controller, or as an observer that only fetches
// the metadata log.
type raftRole struct {
	loader *loader.Loader
	raft   metrics.Raft
	// quorum is nil on a node without the controller role.
	quorum       *quorum.Quorum
	kraftVersion func() int16
	// describeVoters is nil on a node without the controller role.
	describeVoters func(context.Context) ([]quorum.Voter, error)
	// controllerAddress returns the host:port of a controller.
	controllerAddress func(kafka.NodeID) (string, bool)
	// noControllerReason returns the reason why no controller is active, or nil if one is.
	noControllerReason func() error
	// stallReason returns the reason why the node cannot keep up with the cluster's metadata, or nil if it can.
	stallReason func() error
	// hasAllACLs, if not nil, reports whether a metadata image contains all ACLs that were committed before the node
	// started.
	hasAllACLs func(*metadata.Image) bool
}

// metadataLayer holds the components that every node has once its metadata log is open. They subscribe to metadata
// updates, and both the controller role and the broker role use them.
type metadataLayer struct {
	shared          *sharedServer
	role            raftRole
	metadata        *loader.Loader
	quotas          *quota.Manager
	telemetry       *clientmetrics.Manager
	publisher       *metadataPublisher
	failureDetector *membership.FailureDetector
	// monitor detects frozen and sick nodes. It is nil if the node is only a broker.
	monitor *liveness.Monitor
	// controller sends requests to the active controller, which may be in this node.
	controller channel.Controller
}

// newMetadataLayer subscribes the node's components to cluster metadata updates. It must be called before the metadata
// loader publishes its first update. Subscribers are called in the order in which they subscribed.
func newMetadataLayer(s *sharedServer, role raftRole) *metadataLayer {
	m := &metadataLayer{shared: s, role: role, metadata: role.loader}
	s.loader.Store(role.loader)
	m.followQuotas()
	m.followTelemetrySubscriptions()
	m.metadata.Subscribe(m.followCredentials)
	m.metadata.Subscribe(m.followACLs)
	m.publisher = &metadataPublisher{shared: s, latest: m.metadata.Image()}
	m.metadata.Subscribe(m.publisher.publish)
	s.metrics.Attach(func(sources *metrics.Sources) {
		sources.ClusterID = s.dirs.ClusterID
		sources.Raft = role.raft
		sources.Metadata = m.metadata
	})
	// Start the broker failure detector after the metadata publisher, so that it receives each metadata update later. A
	// request that waits for a new partition leader then resumes only after the local replicas have been updated.
	m.startFailureDetector()
	m.openControllerChannel()
	return m
}

func (m *metadataLayer) followQuotas() {
	s := m.shared
	b := s.static.Broker
	m.quotas = quota.New(rate.Windows{Number: b.QuotaWindowNum, Size: b.QuotaWindowSize},
		rate.Windows{Number: b.ControllerQuotaWindowNum, Size: b.ControllerQuotaWindowSize}, s.logger)
	m.quotas.Follow(m.metadata.Image())
	m.metadata.Subscribe(func(delta *metadata.Delta, image *metadata.Image) {
		if delta.ClientQuotasChanged() {
			m.quotas.Follow(image)
		}
	})
	s.metrics.Attach(func(sources *metrics.Sources) { sources.Quotas = m.quotas })
}

// followTelemetrySubscriptions sets up client telemetry (KIP-714) and keeps its metrics subscriptions in sync with the
// cluster metadata.
func (m *metadataLayer) followTelemetrySubscriptions() {
	s := m.shared
	b := s.static.Broker
	options := clientmetrics.Options{
		MaxBytes:  b.TelemetryMaxBytes,
		MaxSeries: b.MetricsMaxClientSeries,
		Logger:    s.logger,
	}
	// A drill has the subscriptions of the original cluster, and usually its configuration file too.
	if b.TelemetryURL != "" && b.IsBroker && !b.Store.ReadOnly {
		options.Forwarder = clientmetrics.NewForwarder(clientmetrics.Receiver{
			URL:       b.TelemetryURL,
			Headers:   b.TelemetryHeaders,
			Transport: &http.Transport{Proxy: http.ProxyFromEnvironment},
			NodeID:    b.NodeID,
			ClusterID: s.dirs.ClusterID,
		}, s.logger)
		s.tasks.Go("telemetry forwarder", options.Forwarder.Run)
	}
	m.telemetry = clientmetrics.New(options)
	m.telemetry.SetSubscriptions(settings.Subscriptions(m.metadata.Image()))
	m.metadata.Subscribe(func(delta *metadata.Delta, image *metadata.Image) {
		if settings.SubscriptionsChanged(delta) {
			m.telemetry.SetSubscriptions(settings.Subscriptions(image))
		}
	})
	s.metrics.Attach(func(sources *metrics.Sources) { sources.Telemetry = m.telemetry })
}

// followCredentials is called for each metadata change. It closes the Kafka connections and invalidates the HTTP logins
// whose credentials were revoked.
func (m *metadataLayer) followCredentials(delta *metadata.Delta, _ *metadata.Image) {
	m.shared.logins.Follow(delta)
	if delta.ScramChanged() || delta.DelegationTokensChanged() {
		m.shared.gateway.CredentialsChanged()
	}
}

// followACLs is a metadata subscriber that keeps the authorizer up to date.
func (m *metadataLayer) followACLs(delta *metadata.Delta, image *metadata.Image) {
	a := m.shared.authorizer
	if a == nil {
		return
	}
	a.Follow(delta, image)
	if m.role.hasAllACLs != nil && m.role.hasAllACLs(image) {
		a.CompleteLoad()
	}
}

// loadACLs completes the authorizer's initial load on a broker that has caught up with the metadata. It fails if the
// cluster has ACLs that this broker would not enforce, unless authorizer.class.name is explicitly empty.
//
// Differs from Kafka: a broker without authorizer.class.name refuses to start in a cluster that has ACLs, unless the
// key is explicitly empty. A Kafka broker starts and allows everything.
func (m *metadataLayer) loadACLs(ctx context.Context) error {
	static := m.shared.static
	if static.Broker.HasAuthorizer {
		if err := m.metadata.WaitPublished(ctx); err != nil {
			return err
		}
		m.shared.authorizer.CompleteLoad()
		return nil
	}
	if static.Origin("authorizer.class.name") != "" {
		return nil
	}
	for range m.metadata.Image().ACLs() {
		return errors.New("the cluster has ACLs, but this broker has no authorizer: set authorizer.class.name=" +
			config.StandardAuthorizer +
			" and super.users as on the other nodes; or, only if every client that reaches the listeners may do " +
			"everything, set authorizer.class.name= without a value")
	}
	return nil
}

func (m *metadataLayer) startFailureDetector() {
	s := m.shared
	m.failureDetector = membership.NewFailureDetector(s.static.Broker, m.role.quorum, s.cfg.Dial)
	s.tasks.OnClose(m.failureDetector.Watcher.Close)
	if m.role.quorum != nil {
		timeout := s.failureDetectionTimeout()
		m.monitor = liveness.NewMonitor(s.nodeID(), timeout, m.role.quorum, m.failureDetector.Inbound, s.logger)
	}
	m.failureDetector.Follow(m.metadata.Image())
	m.metadata.Subscribe(func(delta *metadata.Delta, image *metadata.Image) {
		// A controller also follows the voters, whose changes are not part of the delta.
		if m.role.quorum != nil || len(delta.Brokers()) > 0 {
			m.failureDetector.Follow(image)
		}
	})
}

func (m *metadataLayer) openControllerChannel() {
	s := m.shared
	c := channel.NewControllerChannel(channel.ControllerOptions{
		NodeID:         s.nodeID(),
		Local:          m.localController(),
		Leader:         m.role.raft.Leader,
		Peers:          s.controllerPeers(m.role.controllerAddress),
		SessionTimeout: s.static.Broker.BrokerSessionTimeout,
	})
	m.controller = c
	m.metadata.Subscribe(func(*metadata.Delta, *metadata.Image) { c.FollowLeader() })
	s.tasks.OnClose(c.Close)
}

// localController returns a client that calls this node's own controller directly, without the network. It returns nil
// if the node does not have the controller role.
func (m *metadataLayer) localController() *channel.Local {
	if m.role.quorum == nil {
		return nil
	}
	local := channel.NewLocal(m.role.quorum)
	local.Quotas = m.quotas
	local.OnViolation = func(caller channel.Caller, key kmsg.Key, v *config.TopicRuleViolation) {
		m.shared.metrics.RecordRuleRejection(v.Rule)
		m.shared.audit.RecordViolation(caller, key, v)
	}
	local.DescribeVoters = m.role.describeVoters
	return local
}

// commonHandlers returns the request handlers that broker listeners and controller listeners share. The forward
// argument is the handler for requests that only the active controller can execute.
func (m *metadataLayer) commonHandlers(forward request.Handler, image func() *metadata.Image) api.Handlers {
	s := m.shared
	clusterID := s.dirs.ClusterID
	handlers := api.Handlers{
		Forward:      forward,
		Image:        image,
		ClusterID:    clusterID,
		NodeID:       s.nodeID(),
		KRaftVersion: m.role.kraftVersion,
		Clients:      &clients.Handlers{Telemetry: m.telemetry},
		Topics: &topics.Handlers{
			Forward: forward, Image: image, ClusterID: clusterID,
			MaxPartitions: s.settings.Broker().MaxRequestPartitionSizeLimit,
		},
		Configs: &configs.Handlers{
			Forward: forward, Image: image, Config: s.static,
			CheckListeners: s.checkListeners, Loggers: s.loggers, Logger: s.logger,
		},
		Credentials: &credentials.Handlers{
			Forward:  forward,
			Image:    image,
			TokenKey: s.static.Broker.DelegationTokens.SecretKey,
		},
		Cluster: &cluster.Handlers{
			Image: image, ClusterID: clusterID,
			ActiveController: func() kafka.NodeID {
				leader, _ := m.role.raft.Leader()
				return leader
			},
		},
	}
	if s.static.Broker.HasAuthorizer {
		handlers.Cluster.EnforcedACLImage = s.authorizer.Image
	}
	return handlers
}

package metrics

import (
	"context"
	"io"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"moldau.dev/moldau/broker/internal/clientmetrics"
	"moldau.dev/moldau/broker/internal/group"
	"moldau.dev/moldau/broker/internal/kraft/lifecycle"
	"moldau.dev/moldau/broker/internal/kraft/loader"
	"moldau.dev/moldau/broker/internal/kraft/quorum"
	"moldau.dev/moldau/broker/internal/network"
	"moldau.dev/moldau/broker/internal/peer"
	"moldau.dev/moldau/broker/internal/quota"
	"moldau.dev/moldau/broker/internal/replica"
	"moldau.dev/moldau/broker/internal/replica/fetchsession"
	"moldau.dev/moldau/broker/internal/security/audit"
	"moldau.dev/moldau/broker/internal/security/authorizer"
	"moldau.dev/moldau/broker/internal/security/certs"
	"moldau.dev/moldau/broker/internal/share"
	"moldau.dev/moldau/broker/internal/storage"
	"moldau.dev/moldau/broker/internal/storage/cleaner"
	"moldau.dev/moldau/broker/internal/txn"
	"moldau.dev/moldau/internal/base/fair"
	"moldau.dev/moldau/internal/kafka"
)

// Limits bound how many things have series of their own. What is beyond is in the
// totals only, and counted in moldau_metrics_dropped. The first by name are shown,
// so that series do not come and go.
type Limits struct {
	// Topics is moldau.metrics.max.topics, Groups moldau.metrics.max.groups.
	Topics, Groups int
	// Partitions is moldau.metrics.max.partitions: of partitions that have a replica
	// here, and, apart from that, of those that groups have committed offsets for.
	Partitions int
}

// Options are what is known of a node before it starts.
type Options struct {
	NodeID kafka.NodeID
	// Roles is process.roles.
	Roles  string
	Limits Limits
	// Now is the clock; time.Now if nil.
	Now func() time.Time
}

// Sources are the parts of a node that are asked. They appear one after the other
// while the node starts; nil ones are left out.
type Sources struct {
	Authorizer *authorizer.Authorizer
	Audit      *audit.Trail

	ClusterID string
	Metadata  *loader.Loader
	Raft      Raft
	Quorum    *quorum.Quorum // nil on a node that is a broker only.
	Lifecycle *lifecycle.Lifecycle
	Loading   *storage.Loading
	Logs      *storage.Manager
	Cleaner   *cleaner.Cleaner
	Replicas  *replica.Manager
	Groups    *group.Service
	Brokers   *peer.Client // Comes with Groups.
	Sessions  *fetchsession.Cache
	Keyring   *certs.Keyring
	Quotas    *quota.Manager
	Telemetry *clientmetrics.Manager
	Servers   []*network.Server
	HTTP      *fair.Stats

	Transactions *txn.Service
	Shares       *share.Service
}

// Exporter writes the metrics of a node. It is safe for concurrent use.
type Exporter struct {
	RequestStats
	ConnectionStats
	MetadataStats

	options Options
	state   atomic.Int32

	sourcesMu sync.Mutex // Guards sources; leaf lock.
	sources   Sources

	writing *fair.Pool // Has one unit, which Write holds. That limits the cost of scrapes and guards the fields below.
	cluster clusterCounts
	raft    raftMemory
	process prometheus.Gatherer // Made at the first Write.
	load    load
}

// New returns the exporter of a node that is starting.
func New(options Options) *Exporter {
	if options.Now == nil {
		options.Now = time.Now
	}
	e := &Exporter{options: options, writing: fair.NewPool(fair.Limit{Name: "scrapes", Size: 1})}
	e.SetState(Starting)
	return e
}

// BrokerState is the state of a broker, with Kafka's numbers.
type BrokerState int32

// The states of a broker.
const (
	NotRunning                BrokerState = 0
	Starting                  BrokerState = 1
	Recovery                  BrokerState = 2
	Running                   BrokerState = 3
	PendingControlledShutdown BrokerState = 6
	ShuttingDown              BrokerState = 7
)

// SetState notes the broker's state.
func (x *Exporter) SetState(s BrokerState) { x.state.Store(int32(s)) }

// State returns the broker's state.
func (x *Exporter) State() BrokerState { return BrokerState(x.state.Load()) }

// Attach has change make parts of the node known.
func (x *Exporter) Attach(change func(s *Sources)) {
	x.sourcesMu.Lock()
	defer x.sourcesMu.Unlock()
	change(&x.sources)
}

func (x *Exporter) attached() Sources {
	x.sourcesMu.Lock()
	defer x.sourcesMu.Unlock()
	return x.sources
}

// patience bounds the wait for the group coordinator and for leaders: without them, everything else
// is shown.
const patience = 3 * time.Second

// Write writes all metrics in Prometheus's text format. Calls run one at a time, so w must not wait for a client.
// The error is that of w, or that of fair.Pool.Acquire if ctx ends before the call's turn.
func (x *Exporter) Write(ctx context.Context, w io.Writer) error {
	turn, err := x.writing.Acquire(ctx, 1)
	if err != nil {
		return err
	}
	defer turn.Release()
	e := newExposition(w)
	s := x.attached()
	x.writeNode(e, &s)
	x.RequestStats.write(e)
	x.ConnectionStats.write(e, s.Servers)
	if s.HTTP != nil {
		writeHTTP(e, s.HTTP)
	}
	if s.Keyring != nil {
		writeCertificates(e, s.Keyring)
	}
	writeQuotas(e, s.Quotas)
	omitted := map[string]int{}
	if s.Sessions != nil {
		writeSessions(e, s.Sessions)
	}
	if s.Authorizer != nil {
		writeAuthorizer(e, s.Authorizer, s.Audit)
	}
	if s.Loading != nil {
		opened, found := s.Loading.Logs()
		e.single(remainingLogsToRecover, float64(max(found-opened, 0)))
	}
	if s.Logs != nil {
		writeLogs(e, s.Logs)
	}
	if s.Cleaner != nil {
		writeCleaner(e, s.Cleaner.Stats(), s.Logs.Dirs())
	}
	if s.Replicas != nil {
		omitted["topics"] = writeTopics(e, s.Replicas, x.options.Limits.Topics)
		omitted["partitions"] = x.writeReplicas(e, s.Replicas, s.Logs)
	}
	if s.Shares != nil {
		writeShares(e, s.Shares, x.options.Limits.Partitions)
	}
	if s.Transactions != nil {
		writeTransactions(e, s.Transactions)
	}
	if s.Groups != nil && s.Replicas != nil {
		omitted["groups"], omitted["group partitions"] = x.writeGroups(ctx, e, &s)
	}
	if s.Raft != nil {
		x.writeRaft(e, s.Raft, s.Metadata)
	}
	if s.Quorum != nil {
		x.writeController(e, s.Quorum)
	}
	if s.Telemetry != nil {
		omitted["client series"] = writeClients(e, s.Telemetry.Snapshot())
	}
	e.begin(dropped)
	for _, what := range []string{"topics", "partitions", "groups", "group partitions", "client series"} {
		e.sample(float64(omitted[what]), what)
	}
	if err := x.writeProcess(e); err != nil {
		return err
	}
	return e.flush()
}

func (x *Exporter) writeNode(e *exposition, s *Sources) {
	version, revision, goVersion := build()
	e.begin(buildInfo)
	e.sample(1, version, revision, goVersion)
	e.begin(nodeInfo)
	e.sample(1, s.ClusterID, itoa(int(x.options.NodeID)), x.options.Roles)
	e.single(brokerState, float64(x.State()))
	x.writeLoad(e)
}

func writeCertificates(e *exposition, k *certs.Keyring) {
	e.begin(certificateExpiry)
	for _, c := range k.Certificates() {
		e.sample(float64(c.NotAfter.Unix()), c.Listener, c.Store, c.Subject)
	}
}

func writeHTTP(e *exposition, stats *fair.Stats) {
	counts, resources := stats.Counts(), map[string]bool{}
	for failure := range counts {
		resources[failure.Resource] = true
	}
	e.begin(httpRejections)
	for _, resource := range slices.Sorted(maps.Keys(resources)) {
		e.sample(float64(counts[fair.Error{Resource: resource}]), resource, "rejected")
		e.sample(float64(counts[fair.Error{Resource: resource, Revoked: true}]), resource, "revoked")
	}
}

func writeSessions(e *exposition, c *fetchsession.Cache) {
	sessions, partitions, evictions := c.Stats()
	e.single(fetchSessions, float64(sessions))
	e.single(fetchSessionPartitions, float64(partitions))
	e.single(fetchSessionEvictions, float64(evictions))
}

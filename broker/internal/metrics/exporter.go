package metrics

import (
	"context"
	"io"
	"runtime"
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"moldau.dev/moldau/broker/internal/clientmetrics"
	"moldau.dev/moldau/broker/internal/coordinator/group"
	"moldau.dev/moldau/broker/internal/coordinator/share"
	"moldau.dev/moldau/broker/internal/coordinator/txn"
	"moldau.dev/moldau/broker/internal/delay"
	"moldau.dev/moldau/broker/internal/kraft/liveness"
	"moldau.dev/moldau/broker/internal/kraft/loader"
	"moldau.dev/moldau/broker/internal/kraft/quorum"
	"moldau.dev/moldau/broker/internal/kraft/restart"
	"moldau.dev/moldau/broker/internal/mirror"
	"moldau.dev/moldau/broker/internal/network"
	"moldau.dev/moldau/broker/internal/network/peer"
	"moldau.dev/moldau/broker/internal/quota"
	"moldau.dev/moldau/broker/internal/remote/backup"
	"moldau.dev/moldau/broker/internal/remote/diskless"
	"moldau.dev/moldau/broker/internal/remote/tables"
	"moldau.dev/moldau/broker/internal/remote/tiering"
	"moldau.dev/moldau/broker/internal/replica"
	"moldau.dev/moldau/broker/internal/replica/fetchsession"
	"moldau.dev/moldau/broker/internal/replica/scrub"
	"moldau.dev/moldau/broker/internal/security/audit"
	"moldau.dev/moldau/broker/internal/security/authorizer"
	"moldau.dev/moldau/broker/internal/security/certs"
	"moldau.dev/moldau/broker/internal/storage"
	"moldau.dev/moldau/broker/internal/storage/cleaner"
	"moldau.dev/moldau/internal/base/admission"
	"moldau.dev/moldau/internal/base/fair"
	"moldau.dev/moldau/internal/base/sorts"
	"moldau.dev/moldau/internal/base/version"
	"moldau.dev/moldau/internal/kafka"
)

// Limits bounds how many topics, partitions and groups get their own Prometheus time series. Those that come first by
// name are exported, so that the set of series is stable. The rest appear only in the totals, and are counted in
// moldau_metrics_dropped.
type Limits struct {
	// Topics is moldau.metrics.max.topics, and Groups is moldau.metrics.max.groups.
	Topics, Groups int
	// Partitions is moldau.metrics.max.partitions. It applies separately to the partitions with a local replica and to
	// the partitions for which groups have committed offsets.
	Partitions int
}

// Options configures an Exporter with the information that is available before the node starts.
type Options struct {
	NodeID kafka.NodeID
	// Roles is the value of process.roles.
	Roles  string
	Limits Limits
	// Now returns the current time. If it is nil, time.Now is used.
	Now func() time.Time
}

// Sources holds the components that metrics are read from. They are attached one by one while the node starts, and nil
// components are skipped.
type Sources struct {
	Authorizer *authorizer.Authorizer
	Audit      *audit.Trail

	ClusterID string
	Metadata  *loader.Loader
	Raft      Raft
	// Quorum is the source of the controller metrics. It is nil on a node without the controller role.
	Quorum   *quorum.Quorum
	Liveness *liveness.Monitor
	Sampler  *liveness.Sampler
	StopGate *restart.Gate
	CatchUp  *restart.CatchUp
	Loading  *storage.LoadProgress
	Logs     *storage.Manager
	Cleaner  *cleaner.Cleaner
	Scrubber *scrub.Scrubber
	Backups  *backup.Service
	Mirrors  Mirrors
	Tables   *tables.Manager
	Delays   *delay.Service
	Diskless *diskless.Service
	// Background is the admission control for background work.
	Background *admission.Controller
	Replicas   *replica.Manager
	// Tier is nil without an object store. If it is set, Replicas may still be nil.
	Tier   *tiering.Manager
	Groups Groups
	// Brokers queries partition leaders to compute consumer lag. It must be set if Groups is set.
	Brokers   *peer.Client
	Sessions  *fetchsession.Cache
	Keyring   *certs.Keyring
	Quotas    *quota.Manager
	Telemetry *clientmetrics.Manager
	Servers   []*network.Server
	HTTP      *fair.Stats

	Transactions *txn.Service
	Shares       *share.Service
}

// Groups is the part of group.Service that the metrics read.
type Groups interface {
	Snapshot(ctx context.Context) (group.Snapshot, error)
	Progress(ctx context.Context, ids []string) ([]group.Progress, error)
	Rebalances(t group.Type) int64
}

// Mirrors is the part of mirror.Service that the metrics read.
type Mirrors interface {
	Stats() []mirror.Stats
}

// Exporter writes the metrics of a node. It is safe for concurrent use.
type Exporter struct {
	RequestStats
	ConnectionStats
	MetadataStats
	TopicRuleStats

	options Options
	state   atomic.Int32

	sourcesMu sync.Mutex // sourcesMu guards sources. No other lock is acquired while it is held.
	sources   Sources

	// writing is a semaphore with one permit, so that only one Prometheus scrape runs at a time. It guards the
	// following fields.
	writing *fair.Pool
	cluster clusterCounts
	raft    raftSnapshot
	// process gathers the Go runtime and process metrics. It is created during the first scrape.
	process prometheus.Gatherer
	load    cpuUsage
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

// BrokerState is the state of a broker. The values are the same as in Kafka.
type BrokerState int32

// These are the broker states.
const (
	NotRunning                BrokerState = 0
	Starting                  BrokerState = 1
	Recovery                  BrokerState = 2
	Running                   BrokerState = 3
	PendingControlledShutdown BrokerState = 6
	ShuttingDown              BrokerState = 7
)

// SetState sets the broker state that is exported.
func (x *Exporter) SetState(s BrokerState) { x.state.Store(int32(s)) }

// State returns the broker's state.
func (x *Exporter) State() BrokerState { return BrokerState(x.state.Load()) }

// Attach registers node components from which the exporter reads metrics. The callback sets the components in s, and
// runs with the exporter's lock held.
func (x *Exporter) Attach(change func(s *Sources)) {
	x.sourcesMu.Lock()
	defer x.sourcesMu.Unlock()
	change(&x.sources)
}

func (x *Exporter) currentSources() Sources {
	x.sourcesMu.Lock()
	defer x.sourcesMu.Unlock()
	return x.sources
}

// groupTimeout limits how long a scrape waits for the group coordinator and for partition leaders. After a timeout, the
// remaining metrics are still written.
const groupTimeout = 3 * time.Second

// Write writes all metrics in the Prometheus text format. Calls are serialized, so w must not block on a client. Write
// returns the error from w, or the error from fair.Pool.Acquire if ctx is canceled while the call is waiting.
func (x *Exporter) Write(ctx context.Context, w io.Writer) error {
	permit, err := x.writing.Acquire(ctx, 1)
	if err != nil {
		return err
	}
	defer permit.Release()
	e := newExposition(w)
	s := x.currentSources()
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
		e.writeSingle(remainingLogsToRecover, float64(max(found-opened, 0)))
	}
	if s.Logs != nil {
		writeLogs(e, s.Logs)
	}
	if s.Cleaner != nil {
		writeCleaner(e, s.Cleaner.Stats(), s.Logs.Dirs())
	}
	if s.Background != nil {
		writeBackground(e, s.Background.Stats())
	}
	if s.Scrubber != nil {
		writeScrub(e, s.Scrubber.Stats())
	}
	if s.Backups != nil {
		writeBackups(e, s.Backups.Stats())
	}
	if s.Mirrors != nil {
		writeMirrors(e, s.Mirrors.Stats())
	}
	if s.Replicas != nil {
		omitted["topics"] = writeTopics(e, s.Replicas, x.options.Limits.Topics)
		omitted["partitions"] = x.writeReplicas(e, s.Replicas, s.Logs)
	}
	if s.Tier != nil && s.Replicas != nil {
		writeTier(e, s.Tier, s.Replicas, x.options.Limits)
	}
	if s.Diskless != nil {
		writeDiskless(e, s.Diskless, s.Backups)
	}
	if s.Delays != nil {
		writeDelays(e, s.Delays, x.options.Limits.Topics)
	}
	if s.Tables != nil {
		writeIceberg(e, s.Tables, x.options.Limits.Topics)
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
	if s.Sampler != nil {
		writeSymptoms(e, s.Sampler.Symptoms())
	}
	if s.Liveness != nil {
		e.writeSingle(frozenBrokers, float64(s.Liveness.Fenced()))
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
	e.begin(buildInfo)
	e.sample(1, version.Number, version.Commit(), runtime.Version())
	e.begin(nodeInfo)
	e.sample(1, s.ClusterID, itoa(int(x.options.NodeID)), x.options.Roles)
	e.writeSingle(brokerState, float64(x.State()))
	e.writeSingle(nodeCatchingUp, boolToFloat(s.CatchUp == nil || s.CatchUp.Check() != nil))
	e.writeSingle(nodeWaitingToStop, boolToFloat(s.StopGate != nil && s.StopGate.IsWaiting()))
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
	for _, resource := range sorts.SortedKeys(resources) {
		e.sample(float64(counts[fair.Error{Resource: resource}]), resource, "rejected")
		e.sample(float64(counts[fair.Error{Resource: resource, Revoked: true}]), resource, "revoked")
	}
}

func writeSessions(e *exposition, c *fetchsession.Cache) {
	sessions, partitions, evictions := c.Stats()
	e.writeSingle(fetchSessions, float64(sessions))
	e.writeSingle(fetchSessionPartitions, float64(partitions))
	e.writeSingle(fetchSessionEvictions, float64(evictions))
}

package tiering

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"maps"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"moldau.dev/moldau/broker/internal/base/slots"
	"moldau.dev/moldau/broker/internal/base/throttle"
	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/broker/internal/network/peer"
	"moldau.dev/moldau/broker/internal/remote/tiering/layout"
	"moldau.dev/moldau/broker/internal/remote/tiering/metalog"
	"moldau.dev/moldau/broker/internal/remote/tiering/remotemeta"
	"moldau.dev/moldau/broker/internal/remote/tiering/remoteread"
	"moldau.dev/moldau/broker/internal/replica"
	"moldau.dev/moldau/internal/base/admission"
	"moldau.dev/moldau/internal/base/atomicptr"
	"moldau.dev/moldau/internal/base/sorts"
	"moldau.dev/moldau/internal/base/vfs"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/config"
	"moldau.dev/moldau/internal/objstore"
)

// These are the names of the cache directory and of the metadata snapshot in Options.Dir. Apache Kafka ignores the
// file, and the directory is removed at shutdown.
const (
	cacheDir     = ".remote-cache"
	snapshotFile = "remote-log-metadata.snapshot"
)

// Options configures a Manager. All fields are required unless they say otherwise.
type Options struct {
	NodeID    kafka.NodeID
	ClusterID string
	Store     objstore.Store
	Layout    layout.Layout
	Replicas  *replica.Manager
	// Admission, if not nil, paces uploads and downloads.
	Admission *admission.Controller
	// Brokers configures the connections to all brokers, including this one.
	Brokers peer.Options
	FS      vfs.FS
	// Dir is the log directory that holds the cache and the metadata snapshot.
	Dir    string
	Config func() *config.Broker
	// CreateTopic creates __remote_log_metadata unless it exists, and returns when this node's metadata has it.
	CreateTopic func(context.Context) error
	// ReportView adds this broker's view to the metadata.StoreClaim, and returns when Image has the result. It returns
	// errors.ErrUnsupported if the active controller is too old.
	ReportView func(context.Context, metadata.StoreView) error
	// EnableTier sets remote.storage.enable=true on a topic, and returns when this node has applied the change.
	EnableTier func(ctx context.Context, topic string) error
	// CleanedEnds holds the offsets up to which the untiered logs had been compacted when the broker started.
	CleanedEnds map[kafka.TopicPartition]kafka.Offset
	// Image returns this node's latest metadata.
	Image func() *metadata.Image
	// CurrentImage returns an image with all metadata that was committed before the call.
	CurrentImage func(context.Context) (*metadata.Image, error)
	// Resolve returns the committed batches in [from, to) of a segment with references, and their size in bytes.
	Resolve func(ctx context.Context, r *replica.Replica, from, to kafka.Offset) (io.Reader, int64, error)
	// Kept, if not nil, returns a function that reports whether a restore point needs a segment in the state
	// DeleteStarted. The objects of such a segment are not deleted yet.
	Kept func(context.Context) (func(remotemeta.Partition, *remotemeta.Segment) bool, error)
	// Referenced, if not nil, calls each for the segments of all restore points.
	Referenced func(ctx context.Context, each func(remotemeta.Partition, *remotemeta.Segment)) error
	// CheckObjects checks the objects that diskless topics refer to, and returns their number. An error means that the
	// check is incomplete.
	CheckObjects func(context.Context, ObjectCheck) (int, error)
	// Restoring, if not nil, reports whether the cluster is being restored from the store. Meanwhile the store may
	// belong to another cluster, and the metadata may list topics that do not exist yet.
	Restoring func() bool
	Journal   Journal
	Logger    *slog.Logger
}

// Journal is the journal from which a restore recovers the newest records of diskless topics (ADR 25).
type Journal interface {
	// FlushJournal returns when the journal has a leader's committed batches below end, if it needs them. Uploads wait
	// for this, because the replicas remove the references of uploaded records.
	FlushJournal(ctx context.Context, r *replica.Replica, end kafka.Offset) error
	// ReplayJournal appends the batches that follow the restore point, or else the tier, to the log of a recovering
	// leader. It returns the producers whose open transactions the leader must not abort, because their coordinators
	// decide the outcome. It can be repeated after a failure or a crash.
	ReplayJournal(ctx context.Context, r *replica.Replica, epoch kafka.LeaderEpoch) ([]kafka.ProducerID, error)
}

// Manager runs tiered storage on one broker. It implements replica.Tier, and is safe for concurrent use.
type Manager struct {
	opts  Options
	meta  *metalog.Log
	cache *remoteread.Cache
	// brokers carries the requests of followers to their leaders.
	brokers *peer.Client
	// These pools limit the tasks of each kind that run at a time.
	maintainers, uploaders, purgers, compactors, keepers, followerStarts slots.Pool
	copyThrottle                                                         throttle.Throttle
	wake                                                                 chan struct{}
	// ctx ends when Run does. tasks counts the goroutines that Run must wait for.
	ctx    context.Context
	cancel context.CancelFunc
	tasks  sync.WaitGroup
	owner  atomicptr.Of[ownership]
	claim  claimState
	// heartbeatErr holds the result of the last heartbeat. It is nil while this broker writes none.
	heartbeatErr atomicptr.Of[error]
	// busyUploaders is the number of uploads that hold a slot.
	busyUploaders atomic.Int64
	// reads is the number of reads that have returned remote records.
	reads atomic.Int64
	// hasReadMetadata is true once the Index has all records that were written before the start.
	hasReadMetadata atomic.Bool

	mu         sync.Mutex // mu guards the fields below. It is acquired before partition.mu.
	partitions map[remotemeta.Partition]*partition
	cut        *Cut
	checks     checkState
}

// maxMaintainers is the number of replicas that remove segments from disk at a time.
const maxMaintainers = 4

// New returns a Manager and registers it with o.Replicas. The caller must call Run.
func New(o Options) (*Manager, error) {
	m := &Manager{
		opts:         o,
		copyThrottle: throttle.New(),
		wake:         make(chan struct{}, 1),
		partitions:   map[remotemeta.Partition]*partition{},
	}
	m.maintainers = slots.New(func() int { return maxMaintainers })
	m.uploaders = slots.New(func() int { return m.settings().Copiers })
	m.purgers = slots.New(func() int { return m.settings().Deleters })
	m.compactors = slots.New(func() int { return max(o.Config().LogCleanerThreads, 1) })
	m.keepers = slots.New(func() int { return 1 })
	m.followerStarts = slots.New(func() int { return max(m.settings().FollowerStarts, m.settings().Readers) })
	atomicptr.Store(&m.owner, &ownership{err: errUnchecked})
	m.claim.appeared = make(chan struct{}, 1)
	var err error
	m.cache, err = remoteread.New(remoteread.Options{
		Layout: o.Layout, FS: o.FS, Dir: filepath.Join(o.Dir, cacheDir), Config: m.settings,
		OnDownload: m.onDownload, OnDamage: m.onDamage, Admission: o.Admission,
	})
	if err != nil {
		return nil, err
	}
	m.ctx, m.cancel = context.WithCancel(context.Background())
	o.Brokers.ClientID = fmt.Sprintf("broker-%d-tiering", o.NodeID)
	o.Brokers.IsBackground = true
	m.brokers = peer.New(o.Brokers)
	m.meta = metalog.Open(metalog.Options{
		Image: o.Replicas.Image, Brokers: o.Brokers, FS: o.FS, SnapshotPath: filepath.Join(o.Dir, snapshotFile),
		OnChange: m.onMetadataChange, Logger: o.Logger,
	})
	o.Replicas.SetTier(m)
	return m, nil
}

func (m *Manager) settings() *config.StoreSettings { return &m.opts.Config().Store }

// Store returns the object store. Keys below "_moldau/" and "iceberg/" do not belong to segments.
func (m *Manager) Store() objstore.Store { return m.opts.Store }

// Follow must be called with every change of the cluster metadata, after the replicas have applied it.
func (m *Manager) Follow(delta *metadata.Delta, image *metadata.Image) {
	m.meta.Follow(delta)
	m.followClaim(delta, image)
}

// Wake implements replica.Tier.
func (m *Manager) Wake() {
	select {
	case m.wake <- struct{}{}:
	default: // A scan is already pending.
	}
}

// maxScanInterval is the longest time until the Manager notices a new segment or a change of the leader.
const maxScanInterval = time.Second

// Run performs the background work until ctx is done, and then closes the Manager.
func (m *Manager) Run(ctx context.Context) error {
	m.tasks.Go(func() { _ = m.meta.Run(m.ctx) }) // It always returns nil.
	m.tasks.Go(m.runOwnership)
	m.tasks.Go(m.runDeletedTopics)
	m.tasks.Go(m.awaitMetadata)
	ticker := time.NewTicker(min(m.settings().TaskInterval, maxScanInterval))
	defer ticker.Stop()
	for ctx.Err() == nil {
		m.scan()
		m.cache.Trim()
		select {
		case <-ctx.Done():
		case <-ticker.C:
		case <-m.wake:
		}
	}
	m.mu.Lock()
	m.cancel()
	m.mu.Unlock()
	m.tasks.Wait()
	m.brokers.Close()
	m.removeHeartbeat(context.WithoutCancel(ctx))
	if err := m.cache.Close(); err != nil {
		m.opts.Logger.Warn("Cannot remove the cache of remote records", "error", err)
	}
	return nil
}

// spawn runs a function in a goroutine that Run waits for. It reports false if the Manager is closed.
func (m *Manager) spawn(run func()) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.ctx.Err() != nil {
		return false
	}
	m.tasks.Go(run)
	return true
}

// scan starts the maintenance of the replicas that need it, and forgets those that are no longer tiered.
func (m *Manager) scan() {
	current := map[*partition]bool{}
	for _, r := range m.opts.Replicas.Replicas() {
		if r.Log().Offline() != nil || !m.manages(r) {
			continue
		}
		p := m.partitionOf(r)
		current[p] = true
		p.poll()
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	maps.DeleteFunc(m.partitions, func(_ remotemeta.Partition, p *partition) bool {
		if !current[p] {
			p.close()
		}
		return !current[p]
	})
}

// manages reports whether a replica is tiered or has records in the store.
func (m *Manager) manages(r *replica.Replica) bool {
	if r.Log().IsTiered() || r.AwaitsRecovery() || m.version(idOf(r)) != 0 {
		return true
	}
	_, hasReferences := r.Log().FirstReference()
	return hasReferences
}

func idOf(r *replica.Replica) remotemeta.Partition {
	tp := r.TopicPartition()
	return remotemeta.Partition{Topic: tp.Topic, TopicID: r.TopicID(), Partition: tp.Partition}
}

// partitionOf returns the state of a replica, and creates it if necessary.
func (m *Manager) partitionOf(r *replica.Replica) *partition {
	id := idOf(r)
	m.mu.Lock()
	defer m.mu.Unlock()
	p := m.partitions[id]
	if p == nil || p.replica != r {
		if p != nil {
			p.close()
		}
		p = &partition{m: m, id: id, replica: r, addedAt: time.Now()}
		m.partitions[id] = p
	}
	return p
}

// sortedPartitions returns the tiered replicas of this broker by topic and partition.
func (m *Manager) sortedPartitions() []*partition {
	m.mu.Lock()
	defer m.mu.Unlock()
	return sorts.SortedFunc(maps.Values(m.partitions), func(a, b *partition) int {
		return cmp.Or(cmp.Compare(a.id.Topic, b.id.Topic), cmp.Compare(a.id.Partition, b.id.Partition))
	})
}

func (m *Manager) version(id remotemeta.Partition) (version uint64) {
	m.meta.Read(func(x *remotemeta.Index) { version = x.Version(id) })
	return version
}

func (m *Manager) segments(id remotemeta.Partition) (all []*remotemeta.Segment) {
	m.meta.Read(func(x *remotemeta.Index) { all = slices.Clone(x.Segments(id)) })
	return all
}

func (m *Manager) find(id remotemeta.Partition, segment kafka.UUID) (found *remotemeta.Segment) {
	m.meta.Read(func(x *remotemeta.Index) { found = x.Find(id, segment) })
	return found
}

// transition moves segments of one partition to another state. Some of them may have reached a later state meanwhile.
func (m *Manager) transition(
	ctx context.Context, id remotemeta.Partition, to remotemeta.State, segments ...*remotemeta.Segment,
) error {
	records := make([]remotemeta.Record, len(segments))
	for i, s := range segments {
		records[i] = remotemeta.Transition(id, s, to, m.opts.NodeID, time.Now().UnixMilli())
	}
	return m.meta.Append(ctx, records...)
}

// onMetadataChange wakes the fetches that wait for the Index to catch up.
func (m *Manager) onMetadataChange(id remotemeta.Partition) {
	m.mu.Lock()
	p := m.partitions[id]
	m.mu.Unlock()
	if p != nil && p.awaitsMetadata.Swap(false) {
		p.replica.WakeReaders()
	}
}

func (m *Manager) onDownload(id remotemeta.Partition, size int64, err error) {
	if errors.Is(err, context.Canceled) {
		return
	}
	m.opts.Replicas.StatsFor(id.Topic).RemoteFetch.Record(size, err)
	if err != nil && !remoteread.IsDamage(err) {
		m.opts.Logger.Warn("Cannot read remote records", "partition", id.String(), "error", err)
	}
}

package replica

import (
	"context"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"golang.org/x/sync/errgroup"

	"moldau.dev/moldau/broker/internal/base/purgatory"
	"moldau.dev/moldau/broker/internal/kraft/logreport"
	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/broker/internal/quota/rate"
	"moldau.dev/moldau/broker/internal/replica/partition"
	"moldau.dev/moldau/broker/internal/storage"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/config"
)

// Options are what a Manager needs to know.
type Options struct {
	NodeID kafka.NodeID
	Logs   *storage.Manager
	Logger *slog.Logger
	// ReplicaLagTimeMax is replica.lag.time.max.ms.
	ReplicaLagTimeMax time.Duration
	// Controller is asked for changes of ISRs and told of log directories.
	Controller Controller
	// BrokerEpoch returns the epoch of this broker's registration.
	BrokerEpoch func() kafka.BrokerEpoch
	// OnLogReport, if not nil, is called when LogReports has a new report. It must not block.
	OnLogReport func()
	// Fetch is how the partitions are fetched that this node follows.
	Fetch FetchOptions
	// ReplicationWindows and AlterLogDirsWindows are those of the quotas.
	ReplicationWindows, AlterLogDirsWindows rate.Windows
	// AlterLogDirsThreads is how many logs are copied between log directories at a time, one at least.
	AlterLogDirsThreads int
}

// Manager hosts the replicas of this node. It is safe for concurrent use.
type Manager struct {
	options Options

	// applying is held while the metadata is followed, or offline partitions are
	// tried again; before any other lock.
	applying sync.Mutex

	mu       sync.RWMutex // Guards replicas and topics.
	replicas map[kafka.TopicPartition]*Replica
	topics   topicStats

	image atomic.Pointer[metadata.Image]

	produces *purgatory.Purgatory[*Replica]
	fetches  *purgatory.Purgatory[any] // Watched by *Replica and *fetchsession.Session.
	deletes  *purgatory.Purgatory[*Replica]
	isr      *isrChanges

	assignments *dirAssignments
	offline     *offlinePartitions
	reports     logReports
	lossless    *losslessMarks
	fetchers    *fetchers
	throttles   throttles
	moves       *moves
}

// New returns a Manager that hosts nothing yet.
func New(options Options) *Manager {
	m := &Manager{
		options:  options,
		replicas: make(map[kafka.TopicPartition]*Replica),
		topics:   topicStats{byName: make(map[string]*TopicStats)},
		produces: purgatory.New[*Replica]("Produce"),
		fetches:  purgatory.New[any]("Fetch"),
		deletes:  purgatory.New[*Replica]("DeleteRecords"),
		isr:      newISRChanges(),

		assignments: newDirAssignments(),
		offline:     newOfflinePartitions(),
		lossless:    newLosslessMarks(),
		moves:       newMoves(),
		throttles: throttles{
			leader: newThrottle(options.ReplicationWindows), follower: newThrottle(options.ReplicationWindows), alterLogDirs: newThrottle(options.AlterLogDirsWindows),
		},
	}
	m.image.Store(metadata.EmptyImage())
	m.fetchers = newFetchers(m)
	return m
}

// Run lets waiting operations expire and asks the controller for changes of
// ISRs, until ctx ends; then it ends the fetches from leaders, and returns nil.
func (m *Manager) Run(ctx context.Context) error {
	group, ctx := errgroup.WithContext(ctx)
	for _, run := range []func(context.Context) error{m.produces.Run, m.fetches.Run, m.deletes.Run} {
		group.Go(func() error { return run(ctx) })
	}
	group.Go(func() error { return m.runISR(ctx) })
	group.Go(func() error { return m.runAssignments(ctx) })
	group.Go(func() error { return m.runOffline(ctx) })
	group.Go(func() error { return m.runMoves(ctx) })
	group.Go(func() error { return m.runLosslessMarks(ctx) })
	err := group.Wait()
	m.fetchers.close()
	return err
}

func (m *Manager) now() time.Time { return time.Now() }

// Image returns the metadata that the replicas follow.
func (m *Manager) Image() *metadata.Image { return m.image.Load() }

// Replica gives this node's replica of a partition, or an error:
// NOT_LEADER_OR_FOLLOWER when the partition lives elsewhere, or not here yet,
// UNKNOWN_TOPIC_OR_PARTITION when there is none, KAFKA_STORAGE_ERROR when its
// log directory is offline.
func (m *Manager) Replica(tp kafka.TopicPartition) (*Replica, error) {
	m.mu.RLock()
	r, ok := m.replicas[tp]
	m.mu.RUnlock()
	switch {
	case ok:
		if err := r.Log().Offline(); err != nil {
			return nil, err
		}
		return r, nil
	case m.image.Load().Partition(tp) == nil:
		return nil, unknown(tp)
	case m.offline.has(tp):
		return nil, kafka.Errorf(kerr.KafkaStorageError, "the log of %v is offline", tp)
	default:
		return nil, kerr.NotLeaderForPartition
	}
}

// All returns the replicas in no order.
func (m *Manager) All() []*Replica {
	m.mu.RLock()
	defer m.mu.RUnlock()
	all := make([]*Replica, 0, len(m.replicas))
	for _, r := range m.replicas {
		all = append(all, r)
	}
	return all
}

// isEligible reports whether the controller would accept the node into the ISR.
//
// Differs from Kafka: a replica whose log directory is offline is not expected to join either. There
// a leader waits for it with each record, until replica.lag.time.max.ms are over.
func (r *Replica) isEligible(id kafka.NodeID, epoch kafka.BrokerEpoch) bool {
	image := r.manager.image.Load()
	b := image.Broker(id)
	if b == nil || !b.Active() || epoch >= 0 && b.Epoch != epoch {
		return false
	}
	p := image.Partition(r.TopicPartition())
	if p == nil {
		return false
	}
	dir, ok := p.Directory(id)
	return ok && b.HasOnlineDirectory(dir)
}

// superseded reports whether the node has registered anew since that epoch.
func (m *Manager) superseded(id kafka.NodeID, epoch kafka.BrokerEpoch) bool {
	b := m.image.Load().Broker(id)
	return epoch >= 0 && b != nil && b.Epoch > epoch
}

func (m *Manager) alive(id kafka.NodeID) bool {
	b := m.image.Load().Broker(id)
	return b != nil && !b.Fenced
}

// Apply follows a change of the metadata: it opens and creates logs, makes
// replicas leaders and followers, and deletes what has gone. It is called for
// each change in order, by one goroutine.
func (m *Manager) Apply(delta *metadata.Delta, image *metadata.Image) {
	m.applying.Lock()
	defer m.applying.Unlock()
	// What the first image has may have been here before this start.
	started := m.image.Swap(image).Offset() >= 0
	var changed errgroup.Group
	changed.SetLimit(applyParallel)
	for _, change := range delta.Topics() {
		if change.New == nil {
			for _, p := range change.Partitions {
				m.remove(kafka.TopicPartition{Topic: change.Old.Name, Partition: p}, change.Old.ID)
			}
			continue
		}
		for _, p := range change.Partitions {
			changed.Go(func() error {
				m.applyPartition(change.New, p, started && !m.hadReplica(change.Old, p))
				return nil
			})
		}
	}
	_ = changed.Wait() // Each partition reports its own failure.
	m.fetchers.fetch(image)
}

// applyParallel bounds how many logs are created at once: file systems gain
// from some parallelism when directories are made.
const applyParallel = 4

func (m *Manager) hadReplica(topic *metadata.Topic, id int32) bool {
	if topic == nil {
		return false
	}
	p := topic.Partition(id)
	return p != nil && p.HasReplica(m.options.NodeID)
}

// applyPartition follows the metadata of one partition. isNew says that this node cannot
// have had it before.
func (m *Manager) applyPartition(topic *metadata.Topic, id int32, isNew bool) {
	tp := kafka.TopicPartition{Topic: topic.Name, Partition: id}
	p := topic.Partition(id)
	if !p.HasReplica(m.options.NodeID) {
		m.remove(tp, topic.ID)
		return
	}
	r, err := m.host(tp, topic.ID, p, isNew)
	if err == nil {
		err = r.update(registrationOf(p), m.now())
	}
	if dir, _ := p.Directory(m.options.NodeID); err == nil && dir == kafka.LostDirectory {
		m.assignments.add(r) // It may have been disowned just before it could be opened.
	}
	m.noteOffline(tp, isNew, err)
	if err != nil {
		m.reportOffline(tp, topic.ID, p)
		return
	}
	m.reportLog(r, p)
	m.lossless.check(r)
}

func registrationOf(p *metadata.Partition) partition.Registration {
	return partition.Registration{
		Leader: p.Leader, LeaderEpoch: p.LeaderEpoch, PartitionEpoch: p.PartitionEpoch, Replicas: p.Replicas, ISR: p.ISR,
		Recovering: p.LeaderRecoveryState == metadata.LeaderRecovering,
	}
}

// host returns the replica, creating it and its log if need be.
func (m *Manager) host(tp kafka.TopicPartition, topicID kafka.UUID, p *metadata.Partition, isNew bool) (*Replica, error) {
	m.mu.RLock()
	r, ok := m.replicas[tp]
	m.mu.RUnlock()
	if ok {
		return r, nil
	}
	log, err := m.openLog(tp, topicID, p, isNew)
	if err != nil {
		return nil, err
	}
	r = &Replica{manager: m, topicID: topicID, core: partition.New(m.options.NodeID)}
	r.log.Store(log)
	r.eligible = r.isEligible
	log.OnDurableEnd(r.reconsider)
	m.mu.Lock()
	r.stats = m.topics.hold(tp.Topic)
	m.replicas[tp] = r
	m.mu.Unlock()
	if dir, _ := p.Directory(m.options.NodeID); dir != log.DirectoryID() {
		m.assignments.add(r)
	}
	if future := m.options.Logs.Future(tp); future != nil {
		m.moves.add(move{r, future})
	}
	return r, nil
}

// remove stops hosting a partition and deletes its log.
func (m *Manager) remove(tp kafka.TopicPartition, topicID kafka.UUID) {
	m.offline.set(tp, false, false)
	m.reports.remove(logreport.Key{TopicID: topicID, Partition: tp.Partition})
	m.mu.Lock()
	r, ok := m.replicas[tp]
	if ok && r.topicID == topicID {
		delete(m.replicas, tp)
		m.topics.drop(tp.Topic, r.stats)
	}
	m.mu.Unlock()
	switch log, onDisk := m.options.Logs.Log(tp); {
	case ok && r.topicID == topicID:
		r.retire()
	case ok || !onDisk || log.Damage() == nil || !log.IsOf(topicID): // Nobody hosts a damaged log.
		return
	}
	if err := m.options.Logs.Delete(tp); err != nil {
		m.options.Logger.Error("Log of a deleted partition stays on disk", "partition", tp.String(), "error", err)
	}
}

// RemoveStrays takes the logs on disk out of service that, by the metadata, are not this node's.
// Those that the node is known to have left while it was down, since their topic was deleted or
// the partition moved away, are deleted. Of the others nobody knows: their directories are set aside,
// for they may be the only copies in a cluster that has lost its metadata. One that cannot be
// moved stays, and is not taken for that of another topic.
func (m *Manager) RemoveStrays(image *metadata.Image, left map[metadata.Replica]struct{}) {
	for _, log := range append(m.options.Logs.Logs(), m.options.Logs.AbandonedFutures()...) {
		tp := log.TopicPartition()
		topic := image.Topic(tp.Topic)
		if topic != nil && topic.Partition(tp.Partition) != nil && topic.Partition(tp.Partition).HasReplica(m.options.NodeID) && log.IsOf(topic.ID) {
			continue
		}
		remove := m.options.Logs.SetAside
		if _, ok := left[metadata.Replica{TopicID: log.TopicID(), Partition: tp.Partition}]; ok {
			remove = m.options.Logs.Delete
		}
		if err := remove(tp); err != nil {
			m.options.Logger.Error("A log that does not belong to this broker could not be set aside", "partition", tp.String(), "error", err)
		}
	}
}

// Waiting returns the number of operations in each purgatory, by Kafka's name.
func (m *Manager) Waiting() map[string]int {
	return map[string]int{"Produce": m.produces.Size(), "Fetch": m.fetches.Size(), "DeleteRecords": m.deletes.Size()}
}

// UpdateConfigs returns the logs of the topics, or all logs if topics is nil, the
// configuration now in force.
func (m *Manager) UpdateConfigs(topics []string, configFor func(topic string) *config.Topic) {
	for _, r := range m.All() {
		topic := r.Log().TopicPartition().Topic
		if topics == nil || slices.Contains(topics, topic) {
			r.updateConfig(configFor(topic))
		}
	}
}

// RaiseMinISR is UpdateConfigs for the logs whose min.insync.replicas rises. It must be called before Apply, and
// UpdateConfigs after it. Otherwise a leader could for a moment combine the smaller ISR of one metadata version with
// the lower minimum of another, and commit records that the eligible leader replicas lack.
func (m *Manager) RaiseMinISR(configFor func(topic string) *config.Topic) {
	for _, r := range m.All() {
		if c := configFor(r.TopicPartition().Topic); c.MinInSyncReplicas > r.Log().Config().MinInSyncReplicas {
			r.updateConfig(c)
		}
	}
}

func (r *Replica) updateConfig(c *config.Topic) {
	r.writing.RLock()
	r.Log().UpdateConfig(c)
	r.writing.RUnlock()
	r.reconsider()
	r.manager.lossless.check(r)
}

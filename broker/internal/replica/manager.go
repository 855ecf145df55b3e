package replica

import (
	"cmp"
	"context"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"golang.org/x/sync/errgroup"

	"moldau.dev/moldau/broker/internal/base/percpu"
	"moldau.dev/moldau/broker/internal/base/purgatory"
	"moldau.dev/moldau/broker/internal/kraft/logreport"
	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/broker/internal/quota/rate"
	"moldau.dev/moldau/broker/internal/replica/fetchsession"
	"moldau.dev/moldau/broker/internal/replica/partition"
	"moldau.dev/moldau/broker/internal/storage"
	"moldau.dev/moldau/internal/base/admission"
	"moldau.dev/moldau/internal/base/atomicptr"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/config"
)

// Options configures a Manager.
type Options struct {
	NodeID kafka.NodeID
	Logs   *storage.Manager
	Logger *slog.Logger
	// ReplicaLagTimeMax is replica.lag.time.max.ms.
	ReplicaLagTimeMax time.Duration
	// Controller receives ISR changes and log directory assignments.
	Controller Controller
	// BrokerEpoch returns the epoch of this broker's registration.
	BrokerEpoch func() kafka.BrokerEpoch
	// OnLogReport, if not nil, is called when there is new log state to send to the controller (see LogReports). It
	// must not block.
	OnLogReport func()
	// Fetch configures the replication of the partitions that this node follows.
	Fetch FetchOptions
	// ReplicationWindows and AlterLogDirsWindows are the sample windows of the replication quotas and of the quota for
	// moves between log directories.
	ReplicationWindows, AlterLogDirsWindows rate.Windows
	// AlterLogDirsThreads is the number of logs that are copied between log directories concurrently. A value below 1
	// means 1.
	AlterLogDirsThreads int
	// Admission, if not nil, paces the moves between log directories, and those that the controller starts by itself.
	Admission *admission.Controller
}

// Manager hosts the replicas of this node. It is safe for concurrent use.
type Manager struct {
	options Options
	// tier and resolver are nil without tiered storage.
	tier     Tier
	resolver Resolver

	// applyMu is held while metadata is applied or offline partitions are retried. It is acquired before any other
	// lock.
	applyMu sync.Mutex

	mu       percpu.RWMutex // mu guards replicas and topics.
	replicas map[kafka.TopicPartition]*Replica
	topics   topicStats

	image atomicptr.Of[metadata.Image]

	produces *purgatory.Purgatory
	fetches  *purgatory.Purgatory
	deletes  *purgatory.Purgatory
	isr      isrChanges
	checks   checkLists
	// creations holds the fetch sessions that wait for a replica to be created (see Fetch.skipEarlyPartitions).
	creations fetchsession.Watchers

	failedISRUpdates atomic.Int64
	// followers maps the kafka.NodeID of each broker that has fetched from this one to its *followerProgress.
	followers sync.Map

	assignments *dirAssignments
	offline     *offlinePartitions
	postponed   postponedWork
	reports     logReports
	lossless    losslessMarks
	fetchers    *fetchers
	throttles   throttles
	moves       *moves
	// hangsChanged wakes runFetcherReassignments.
	hangsChanged wakeSignal
}

// New returns a Manager without replicas.
func New(options Options) *Manager {
	m := &Manager{
		options:  options,
		replicas: make(map[kafka.TopicPartition]*Replica),
		topics:   topicStats{byName: make(map[string]*TopicStats)},
		produces: purgatory.New(),
		fetches:  purgatory.New(),
		deletes:  purgatory.New(),
		isr:      isrChanges{newWorkQueue[*partition.ISRChange]()},

		assignments: newDirAssignments(),
		offline:     newOfflinePartitions(),
		lossless:    losslessMarks{newWorkQueue[struct{}]()},
		moves:       newMoves(),

		hangsChanged: newWakeSignal(),
		throttles: throttles{
			leader:       newThrottle(options.ReplicationWindows),
			follower:     newThrottle(options.ReplicationWindows),
			alterLogDirs: newThrottle(options.AlterLogDirsWindows),
			moveOut:      newPacer(options.Admission, sendCostPerKiB),
			moveIn:       newPacer(options.Admission, receiveCostPerKiB),
		},
	}
	atomicptr.Store(&m.image, metadata.EmptyImage())
	m.fetchers = newFetchers(m)
	return m
}

// Run performs the manager's background work, such as expiring delayed operations and sending ISR changes, until ctx is
// done. It then stops the replica fetchers and returns nil.
func (m *Manager) Run(ctx context.Context) error {
	group, ctx := errgroup.WithContext(ctx)
	for _, run := range []func(context.Context) error{m.produces.Run, m.fetches.Run, m.deletes.Run} {
		group.Go(func() error { return run(ctx) })
	}
	group.Go(func() error { return m.runISRUpdates(ctx) })
	group.Go(func() error { return m.runAssignments(ctx) })
	group.Go(func() error { return m.runOfflineRetries(ctx) })
	group.Go(func() error { return m.runMoves(ctx) })
	group.Go(func() error { return m.runLosslessMarks(ctx) })
	group.Go(func() error { return m.runFetcherReassignments(ctx) })
	err := group.Wait()
	m.fetchers.close()
	return err
}

func (m *Manager) now() time.Time { return time.Now() }

// Image returns the metadata image that was applied last.
func (m *Manager) Image() *metadata.Image { return atomicptr.Load(&m.image) }

// Replica returns this node's replica of a partition. It returns NOT_LEADER_OR_FOLLOWER if the partition is not or not
// yet hosted here, UNKNOWN_TOPIC_OR_PARTITION if it does not exist, and KAFKA_STORAGE_ERROR if its log or log directory
// is offline.
func (m *Manager) Replica(tp kafka.TopicPartition) (*Replica, error) {
	r, ok := m.lookUp(tp)
	switch {
	case ok && r.isSuspended.Load():
		return nil, errDiskHangs
	case ok:
		if err := r.Log().Offline(); err != nil {
			return nil, err
		}
		return r, nil
	case m.Image().Partition(tp) == nil:
		return nil, unknownPartitionError(tp)
	case m.offline.has(tp):
		return nil, kafka.Errorf(kerr.KafkaStorageError, "the log of %v is offline", tp)
	default:
		return nil, kerr.NotLeaderForPartition
	}
}

func (m *Manager) lookUp(tp kafka.TopicPartition) (*Replica, bool) {
	reading := m.mu.RLock()
	r, ok := m.replicas[tp]
	reading.RUnlock()
	return r, ok
}

// Replicas returns all replicas of this node, in no particular order.
func (m *Manager) Replicas() []*Replica {
	defer m.mu.RLock().RUnlock()
	all := make([]*Replica, 0, len(m.replicas))
	for _, r := range m.replicas {
		all = append(all, r)
	}
	return all
}

// isEligible reports whether the controller would accept the node into the ISR.
//
// Differs from Kafka: a replica whose log directory is offline is not expected to join the ISR. In Kafka, the leader
// delays every record for such a replica until replica.lag.time.max.ms has passed.
func (r *Replica) isEligible(id kafka.NodeID, epoch kafka.BrokerEpoch) bool {
	image := r.manager.Image()
	b := image.Broker(id)
	switch {
	case b == nil, !b.IsActive(), epoch >= 0 && b.Epoch != epoch:
		return false
	}
	p := image.Partition(r.TopicPartition())
	if p == nil {
		return false
	}
	dir, ok := p.Directory(id)
	return ok && b.HasOnlineDirectory(dir)
}

// isEpochSuperseded reports whether the node has registered again with a broker epoch newer than the given one.
func (m *Manager) isEpochSuperseded(id kafka.NodeID, epoch kafka.BrokerEpoch) bool {
	b := m.Image().Broker(id)
	return epoch >= 0 && b != nil && b.Epoch > epoch
}

func (m *Manager) isAlive(id kafka.NodeID) bool {
	b := m.Image().Broker(id)
	return b != nil && !b.Fenced
}

// Apply applies a metadata change. It opens and creates logs, makes replicas leaders or followers, and deletes the logs
// of removed replicas. One goroutine must call it for each change, in order.
func (m *Manager) Apply(delta *metadata.Delta, image *metadata.Image) {
	m.applyMu.Lock()
	defer m.applyMu.Unlock()
	// Partitions in the first metadata image do not count as newly created, because their logs may already exist on
	// disk from before the broker started.
	started := atomicptr.Swap(&m.image, image).Offset() >= 0
	var changed []func()
	var wakeups fetchWakeups
	for _, change := range delta.Topics() {
		topic := cmp.Or(change.New, change.Old)
		for _, id := range change.Partitions {
			tp := kafka.TopicPartition{Topic: topic.Name, Partition: id}
			// Most changes in a large cluster concern other brokers, and must cost no more than these two lookups.
			switch had := m.hosts(change.Old, id); {
			case m.hosts(change.New, id):
				changed = append(changed, func() { m.applyPartition(topic, id, started && !had, &wakeups) })
			case had && change.New == nil:
				// Remove the replica first, because a new topic with the same name may follow.
				m.removeReplica(tp, topic.ID)
			case had:
				changed = append(changed, func() { m.removeReplica(tp, topic.ID) })
			}
		}
	}
	if len(changed) > 0 {
		m.runChanges(changed, &wakeups)
	}
	if len(changed) > 0 || len(delta.Brokers()) > 0 {
		m.fetchers.startFetches(image)
	}
	if delta.MarksChanged() && len(image.DemotedNodes()) > 0 {
		for _, r := range m.Replicas() {
			r.removeDemoted()
		}
	}
}

// runChanges runs the changes of replicas concurrently, and wakes the fetches that wait for them. There must be at
// least one change.
//
// Creating many logs can take minutes, so the fetches are also woken in the meantime. The interval doubles, because
// every wake-up takes CPU time from a broker that is already slow. It stays well below replica.lag.time.max.ms.
func (m *Manager) runChanges(changes []func(), wakeups *fetchWakeups) {
	var started, finished atomic.Int64
	total, done := int64(len(changes)), make(chan struct{})
	for range min(applyParallel, total) {
		go func() {
			for i := started.Add(1); i <= total; i = started.Add(1) {
				changes[i-1]()
				if finished.Add(1) == total {
					close(done)
				}
			}
		}()
	}
	longest := max(m.options.ReplicaLagTimeMax/4, firstApplyWakeup)
	for interval, isDone := firstApplyWakeup, false; !isDone; interval = min(2*interval, longest) {
		select {
		case <-done:
			isDone = true
		case <-time.After(interval):
		}
		wakeups.flush(&m.creations)
	}
}

// firstApplyWakeup is the time after which a slow Apply first wakes the fetches of the replicas that are ready.
const firstApplyWakeup = 500 * time.Millisecond

// applyParallel limits how many replicas are changed concurrently.
const applyParallel = 4

// hosts reports whether this node has a replica of a partition of the topic, which may be nil.
func (m *Manager) hosts(topic *metadata.Topic, id int32) bool {
	if topic == nil {
		return false
	}
	p := topic.Partition(id)
	return p != nil && p.HasReplica(m.options.NodeID)
}

// applyPartition applies the metadata of one partition. isNew is true if the partition was newly assigned to this node,
// so that no existing log is expected on disk. wakeups may be nil.
func (m *Manager) applyPartition(topic *metadata.Topic, id int32, isNew bool, wakeups *fetchWakeups) {
	tp := kafka.TopicPartition{Topic: topic.Name, Partition: id}
	p := topic.Partition(id)
	if !p.HasReplica(m.options.NodeID) {
		m.removeReplica(tp, topic.ID)
		return
	}
	r, err := m.getOrCreateReplica(tp, topic.ID, p, isNew)
	if err == nil {
		r.trackMove(p)
		err = r.update(registrationOf(p), m.now(), wakeups)
	}
	dir, _ := p.Directory(m.options.NodeID)
	if err == nil && (dir == kafka.LostDirectory || dir == kafka.UnassignedDirectory) {
		// Report the replica's real log directory to the controller. While the log could not be opened, this node may
		// have reported that directory as lost. A single change may also have removed the replica and added it again.
		m.assignments.add(r)
	}
	m.updateOfflineState(tp, isNew, err)
	switch {
	case isDiskHang(err):
		m.reports.remove(logreport.Key{TopicID: topic.ID, Partition: id})
	case err != nil:
		m.reportOffline(tp, topic.ID, p)
	default:
		m.reportLog(r, p)
		m.lossless.enqueueIfStale(r)
	}
}

func registrationOf(p *metadata.Partition) partition.Registration {
	return partition.Registration{
		Leader:         p.Leader,
		LeaderEpoch:    p.LeaderEpoch,
		PartitionEpoch: p.PartitionEpoch,
		Replicas:       slices.Clone(p.Replicas),
		ISR:            slices.Clone(p.ISR),
		Spare:          p.SpareReplicas(),
		Recovering:     p.LeaderRecoveryState == metadata.LeaderRecovering,
	}
}

// getOrCreateReplica returns the replica, and creates the replica and its log if necessary.
func (m *Manager) getOrCreateReplica(
	tp kafka.TopicPartition, topicID kafka.UUID, p *metadata.Partition, isNew bool,
) (*Replica, error) {
	if r, ok := m.lookUp(tp); ok {
		return r, nil
	}
	if err := m.finishDeletion(tp); err != nil {
		return nil, err
	}
	log, err := m.awaitDisk(diskCall{partition: tp, isExclusive: true}, func() (*storage.Log, error) {
		return m.openLog(tp, topicID, p, isNew)
	})
	if err != nil {
		return nil, err
	}
	m.options.Logs.RefreshConfig(log) // An abandoned call may have created the log long ago.
	r := &Replica{manager: m, topicID: topicID, core: partition.New(m.options.NodeID)}
	atomicptr.Store(&r.log, log)
	atomicptr.Store(&r.currentRules, &kafkaRules)
	r.lastLogStart.Store(int64(log.LogStartOffset()))
	r.eligible = r.isEligible
	r.replaces = func(member, id kafka.NodeID) bool { return m.Image().Replaces(r.TopicPartition(), member, id) }
	log.OnChange(r.recheckWaiters)
	m.mu.Lock()
	r.stats = m.topics.acquire(tp.Topic)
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

// removeReplica stops hosting a partition and deletes its log.
func (m *Manager) removeReplica(tp kafka.TopicPartition, topicID kafka.UUID) {
	last, _ := m.offline.remove(tp)
	m.reports.remove(logreport.Key{TopicID: topicID, Partition: tp.Partition})
	m.mu.Lock()
	r, ok := m.replicas[tp]
	if ok && r.topicID == topicID {
		delete(m.replicas, tp)
		r.flushStats()
		m.topics.release(tp.Topic, r.stats)
	}
	m.mu.Unlock()
	switch log, onDisk := m.options.Logs.Log(tp); {
	case ok && r.topicID == topicID:
		r.retire()
	case !ok && last.isPostponed: // An abandoned call may still create the log.
	case ok || !onDisk || log.Damage() == nil || !log.MatchesTopicID(topicID):
		// There is nothing to delete, because this node has neither a Replica nor a damaged log with this topic ID. A
		// damaged log has no Replica, so it must be checked separately.
		return
	}
	m.postponed.scheduleDeletion(tp, topicID)
	_ = m.finishDeletion(tp) // It is retried.
}

// RemoveStrays removes the logs on disk that the cluster metadata does not assign to this node.
//
// The set removed lists the replicas that were deleted or reassigned while the node was down. Their logs are deleted.
// Any other unassigned log may be the only copy of its data if the cluster has lost its metadata. Its directory is
// therefore only renamed with the suffix "-stray". A log that cannot be renamed stays in place, and is never used for
// another topic.
func (m *Manager) RemoveStrays(image *metadata.Image, removed map[metadata.Replica]struct{}) {
	for _, log := range append(m.options.Logs.Logs(), m.options.Logs.AbandonedFutures()...) {
		tp := log.TopicPartition()
		topic := image.Topic(tp.Topic)
		if topic != nil && topic.Partition(tp.Partition) != nil &&
			topic.Partition(tp.Partition).HasReplica(m.options.NodeID) && log.MatchesTopicID(topic.ID) {
			continue
		}
		remove := m.options.Logs.MarkStray
		if _, ok := removed[metadata.Replica{TopicID: log.TopicID(), Partition: tp.Partition}]; ok {
			remove = m.options.Logs.Delete
		}
		if err := remove(tp); err != nil {
			m.options.Logger.Error("Failed to remove a stray log that is not assigned to this broker",
				"partition", tp.String(), "error", err)
		}
	}
}

// PurgatorySizes returns the number of operations in each purgatory, keyed by Kafka's name for the purgatory.
func (m *Manager) PurgatorySizes() map[string]int {
	return map[string]int{"Produce": m.produces.Size(), "Fetch": m.fetches.Size(), "DeleteRecords": m.deletes.Size()}
}

// UpdateConfigs applies the current topic configuration to the logs of the given topics, or to all logs if topics is
// nil.
func (m *Manager) UpdateConfigs(topics []string, configFor func(topic string) *config.Topic) {
	for _, r := range m.replicasOf(topics) {
		r.updateConfig(configFor(r.TopicPartition().Topic))
	}
}

// replicasOf returns this node's online replicas of the given topics, or all replicas if topics is nil.
func (m *Manager) replicasOf(topics []string) (replicas []*Replica) {
	if topics == nil {
		return m.Replicas()
	}
	image := m.Image()
	for _, name := range topics {
		topic := image.Topic(name)
		if topic == nil {
			continue
		}
		for id, p := range topic.Partitions() {
			if !p.HasReplica(m.options.NodeID) {
				continue
			}
			if r, ok := m.lookUp(kafka.TopicPartition{Topic: name, Partition: id}); ok && r.Log().Offline() == nil {
				replicas = append(replicas, r)
			}
		}
	}
	return replicas
}

// RaiseMinISR applies new topic configs like UpdateConfigs, but only to logs whose min.insync.replicas increases. For
// each metadata change, call RaiseMinISR, then Apply, then UpdateConfigs.
//
// In any other order, a leader could briefly combine the smaller of the old and new ISRs with the lower of the two
// min.insync.replicas values. It could then commit records that the eligible leader replicas do not have.
func (m *Manager) RaiseMinISR(topics []string, configFor func(topic string) *config.Topic) {
	for _, r := range m.replicasOf(topics) {
		if c := configFor(r.TopicPartition().Topic); c.MinInSyncReplicas > r.Log().Config().MinInSyncReplicas {
			r.updateConfig(c)
		}
	}
}

func (r *Replica) updateConfig(c *config.Topic) {
	if c.Mode().UploadsFirst != r.Log().Mode().UploadsFirst {
		r.markRerouted()
	}
	r.writeMu.RLock()
	r.Log().UpdateConfig(c)
	r.writeMu.RUnlock()
	r.recheckWaiters()
	r.manager.lossless.enqueueIfStale(r)
}

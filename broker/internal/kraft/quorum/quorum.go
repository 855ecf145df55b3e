package quorum

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math"
	"path/filepath"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"
	"golang.org/x/sync/errgroup"

	"moldau.dev/moldau/broker/internal/kraft/controller"
	"moldau.dev/moldau/broker/internal/kraft/loader"
	"moldau.dev/moldau/broker/internal/kraft/metadatalog"
	"moldau.dev/moldau/broker/internal/kraft/snapshot"
	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/broker/internal/storage/segment"
	"moldau.dev/moldau/internal/base/atomicptr"
	"moldau.dev/moldau/internal/kafka"
)

const (
	// maxQueuedOperations is the maximum number of operations that wait for the loop. Do blocks when it is reached.
	maxQueuedOperations = 1024
	// maxInboundMessages is the maximum number of received messages that wait for the loop. Further messages are
	// dropped, and raft resends them.
	maxInboundMessages = 1024
	// maxInboundBytes limits the size of the entries in the waiting messages. maxInflightBytes limits the
	// unacknowledged entries that a leader sends to one voter.
	maxInboundBytes  = 4 * maxInflightBytes
	maxInflightBytes = 16 << 20
	// raftTicksPerElection is the number of raft ticks in one election timeout.
	raftTicksPerElection = 10
	// raftTicksPerHeartbeat is the heartbeat interval in raft ticks. A follower can miss one heartbeat without starting
	// an election. The interval is long because heartbeats are the main cost of an idle cluster, and a crashed leader
	// is detected by its closed connections instead.
	raftTicksPerHeartbeat = 4
	maxRaftMessageBytes   = 1 << 20
	// maxApplyBytes limits the committed records of one raft.Ready. Raft creates an entry for each of them on the loop.
	maxApplyBytes = 1 << 20
)

// Quorum is this node's member of the controller quorum. Its exported methods are safe for concurrent use.
type Quorum struct {
	o      Options
	dir    string // The directory of __cluster_metadata-0.
	logger *slog.Logger
	log    *metadataLog
	id     uint64 // This node's raft ID.

	// Metadata holds the committed metadata, and Snapshots manages its snapshots on disk.
	Metadata  *loader.Loader
	Snapshots *snapshot.Store

	ops          chan *operation
	inbound      chan *raftpb.Message
	inboundBytes atomic.Int64
	calls        chan func()
	stopped      chan struct{}        // Closed when the loop has ended.
	offered      chan *raftpb.Message // Queues the leader's snapshot messages (MsgSnap). Its capacity is 1.
	// Receives the senders of raft messages that were addressed to an old directory ID of this node. Its capacity is 1.
	misaddressed chan kafka.NodeID

	gauges         gauges
	stats          stats
	changeNotifier notifier // Notified when the leader, the epoch or the high watermark may have changed.
	leaderNotifier notifier // Notified when the leader or the epoch has changed.
	observers      observers
	fullDisks      fullDisks
	arrivals       heartbeatArrivals
	latest         latestOperations

	// Only the quorum loop uses the fields below.
	storage   *raftStorage
	node      *raft.RawNode
	state     quorumState // The content of the quorum-state file.
	conf      voterSet    // The voter set that raft currently uses.
	bootstrap []metadata.Record
	// committed is the end offset of the committed records, and may lie within a batch. applied is the end of the
	// records in the image. hasNewCommits is true if apply has not seen the current value of committed yet.
	committed     kafka.Offset
	applied       logPosition
	hasNewCommits bool

	blockedWrite *blockedWrite    // The metadata log write that is waiting for disk space, or nil.
	offer        *fetchedSnapshot // The last snapshot fetched from the leader and passed to raft.
	emptyStart   *emptyStart      // Set while this voter has not caught up after starting with an empty disk.
	// reportedLostLog is true once the warning about lost records has been logged.
	reportedLostLog bool
	// raftIDsChanged is true if node must be replaced, because kraft.version has changed since it was created.
	raftIDsChanged bool
	// dynamicPeers holds the raft IDs of the nodes that already use kraft.version 1, while this node does not.
	dynamicPeers map[kafka.NodeID]uint64
	leadership
	offloading
}

// gauges holds the state that metrics and getters read without going through the loop.
type gauges struct {
	// leader holds the leader's ID in the upper 32 bits and the epoch in the lower 32 bits, so that both are read
	// atomically.
	leader        atomic.Int64
	voters        atomicptr.Of[voterSet]
	highWatermark atomic.Int64
	logEndOffset  atomic.Int64
	active        atomic.Bool
	emptyStart    atomic.Bool
	stalled       atomicptr.Of[error]
}

// Open loads the newest snapshot, validates the log after it, and initializes raft. The metadata stays at the snapshot
// until Run has learned the commit index.
func Open(o Options) (*Quorum, error) {
	o = o.withDefaults()
	if err := o.validate(); err != nil {
		return nil, err
	}
	q := &Quorum{
		o: o, dir: filepath.Join(o.Dir, metadatalog.DirName), logger: o.Logger,
		ops:     make(chan *operation, maxQueuedOperations),
		inbound: make(chan *raftpb.Message, maxInboundMessages),
		calls:   make(chan func()),
		stopped: make(chan struct{}),
		offered: make(chan *raftpb.Message, 1),

		misaddressed: make(chan kafka.NodeID, 1),

		Metadata: loader.New(),
	}
	q.serveRaft = func(<-chan struct{}) error { return nil }
	if err := q.open(); err != nil {
		if q.log != nil {
			err = errors.Join(err, q.log.records.Close())
		}
		err = fmt.Errorf("open the metadata log in %s: %w", q.dir, err)
		if corrupt := (*segment.CorruptError)(nil); errors.As(err, &corrupt) {
			err = fmt.Errorf("%w. Nothing has been changed, since the records may exist only here: "+
				"restore the file, or run moldau log repair %s", err, q.dir)
		}
		return nil, err
	}
	return q, nil
}

func (q *Quorum) open() error {
	if _, err := metadatalog.CreateDir(q.o.FS, q.o.Dir); err != nil {
		return err
	}
	var err error
	if q.state, err = readQuorumState(q.o.FS, q.dir); err != nil {
		return err
	}
	options := metadatalog.Options{
		FS:           q.o.FS,
		Dir:          q.dir,
		SegmentBytes: q.o.SegmentBytes,
		SegmentAge:   q.o.SegmentAge,
		Logger:       q.logger,
		Now:          q.o.Now,
	}
	options.Partitions = func() int { return q.Metadata.Image().NumPartitions() }
	snapshots, newest, err := snapshot.Open(snapshot.Options{
		FS:             q.o.FS,
		Dir:            q.dir,
		Logger:         q.logger,
		Now:            q.o.Now,
		Bytes:          q.o.SnapshotBytes,
		Interval:       q.o.SnapshotInterval,
		RetentionBytes: q.o.RetentionBytes,
		Retention:      q.o.Retention,
		HasFollowers:   true,
	}, func(id snapshot.ID) error { return metadatalog.Reset(options, id.Offset) })
	if err != nil {
		return err
	}
	q.log, err = openLog(options, snapshots.Oldest().Offset, endOf(newest.Header), q.votersOf(newest.Header))
	if err != nil {
		return err
	}
	if end := q.log.end; q.state.epoch > 0 && end.epoch > q.state.epoch {
		return q.log.records.CorruptionError(end.offset, fmt.Errorf(
			"the last record has leader epoch %d, but the latest epoch in %s is %d",
			end.epoch, quorumStateFile, q.state.epoch))
	}
	q.Snapshots = snapshots
	if newest.Image.Offset() >= 0 {
		q.Metadata.Load(newest.Image)
	}
	q.bootstrap = q.o.Bootstrap
	if newest.ID == snapshot.Bootstrap && len(newest.Records) > 0 {
		q.bootstrap = newest.Records
	} else if err := q.beginEmptyStart(); err != nil {
		return err
	}
	return q.openRaft()
}

// votersOf returns the voter set at the end of a snapshot. With kraft.version 0, that is the configured set.
func (q *Quorum) votersOf(h snapshot.Header) voterSet {
	if h.KRaftVersion > 0 {
		return newVoterSet(h.KRaftVersion, h.Voters, max(h.Offset-1, kafka.UnknownOffset))
	}
	return newVoterSet(0, withoutDirectories(q.o.Voters), kafka.UnknownOffset)
}

// openRaft restores raft's state from quorum-state and the log.
func (q *Quorum) openRaft() error {
	q.setConf(q.log.voters.latest())
	q.applied = q.log.floor
	if q.log.records.MinPriority() > metadatalog.PriorityIdle {
		q.logger.Warn("Starting on a full disk", "dir", q.dir)
	}
	return q.newRaftNode()
}

// newRaftNode creates the raft node as a follower that has already reported the committed records.
func (q *Quorum) newRaftNode() error {
	end, committed := q.log.end, uint64(max(q.applied.offset, q.committed))
	q.id = q.ownRaftID()
	q.raftIDsChanged = false
	hard := &raftpb.HardState{
		Term:   new(uint64(max(q.state.epoch, end.epoch))),
		Vote:   new(q.votedRaftID(end.epoch)),
		Commit: new(committed),
	}
	q.storage = &raftStorage{log: q.log, snapshots: q.Snapshots, hard: hard, conf: q.conf.confState()}
	var err error
	q.node, err = raft.NewRawNode(&raft.Config{
		ID:                       q.id,
		ElectionTick:             raftTicksPerElection,
		HeartbeatTick:            raftTicksPerHeartbeat,
		Storage:                  q.storage,
		Applied:                  committed,
		MaxSizePerMsg:            cmp.Or(q.o.entryBytes, maxRaftMessageBytes),
		MaxCommittedSizePerReady: cmp.Or(q.o.entryBytes, maxApplyBytes),
		MaxInflightMsgs:          256,
		MaxInflightBytes:         maxInflightBytes,
		CheckQuorum:              true,
		PreVote:                  true,
		StepDownOnRemoval:        true,
		// Followers never need to forward raft proposals, because only the leader runs controller operations.
		DisableProposalForwarding: true,
		Logger:                    raftLogger{q.logger},
	})
	q.leadership.leader = kafka.NoNode
	q.recordRole(raft.SoftState{})
	q.updateGauges()
	return err
}

// ownRaftID returns this node's raft ID. It includes the directory ID unless the quorum has static voters.
func (q *Quorum) ownRaftID() uint64 {
	if q.conf.kraftVersion == 0 && len(q.conf.voters) > 0 {
		// In a static quorum, the raft ID does not include the directory ID. Checking kraft.version alone is not
		// enough: a node that Apache Kafka formatted to join a dynamic quorum also has kraft.version 0, but its voter
		// set is empty.
		return raftID(q.o.NodeID, kafka.UUID{})
	}
	return raftID(q.o.NodeID, q.o.DirectoryID)
}

// votedRaftID returns the raft ID of the candidate that this node voted for in the current epoch. A quorum-state file
// written by Apache Kafka may have a leader but no vote. The node is then treated as having voted for that leader, so
// that it cannot vote for another candidate in the same epoch.
func (q *Quorum) votedRaftID(logEpoch kafka.LeaderEpoch) uint64 {
	s := q.state
	if s.epoch < logEpoch {
		return raft.None
	}
	switch {
	case s.voted >= 0 && (q.conf.kraftVersion > 0 || s.votedDirectory.IsZero()):
		return raftID(s.voted, s.votedDirectory)
	case s.voted >= 0:
		return raftID(s.voted, kafka.UUID{})
	case s.leader >= 0:
		if v, ok := q.conf.byNode(s.leader); ok {
			return raftIDOf(v)
		}
		return raftID(s.leader, kafka.UUID{})
	}
	return raft.None
}

func withoutDirectories(voters []Voter) []Voter {
	plain := make([]Voter, len(voters))
	for i, v := range voters {
		plain[i] = v
		plain[i].DirectoryID = kafka.UUID{}
	}
	return plain
}

// Run runs the quorum until ctx is done, and then returns nil. It returns an error if the metadata log fails. Run must
// be called at most once.
func (q *Quorum) Run(ctx context.Context) error {
	g, ctx := errgroup.WithContext(ctx)
	g.Go(func() error { return q.Metadata.Run(ctx) })
	g.Go(func() error { return q.Snapshots.Run(ctx, retention{q}) })
	g.Go(func() error { return q.receiveSnapshots(ctx) })
	g.Go(func() error { return q.checkpoint(ctx) })
	g.Go(func() error {
		defer close(q.stopped)
		return q.loop(ctx)
	})
	return g.Wait()
}

// checkpoint periodically saves the log's recovery point, although the log is always synced before it is used. After a
// restart, recovery needs the recovery point to distinguish a torn write from file corruption.
func (q *Quorum) checkpoint(ctx context.Context) error {
	ticker := time.NewTicker(q.o.CheckpointInterval)
	defer ticker.Stop()
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-ticker.C:
			if err := q.log.records.Checkpoint(); err != nil {
				return fmt.Errorf("checkpoint the metadata log: %w", err)
			}
		}
	}
}

// Close closes the log. It must not be called while Run is running.
func (q *Quorum) Close() error { return q.log.records.Close() }

// Leader returns the active controller and its epoch. The ID is kafka.NoNode if no leader is known.
func (q *Quorum) Leader() (kafka.NodeID, kafka.LeaderEpoch) {
	both := q.gauges.leader.Load()
	return kafka.NodeID(both >> 32), kafka.LeaderEpoch(int32(both))
}

// AwaitLeader blocks until a leader is known or ctx is done.
func (q *Quorum) AwaitLeader(ctx context.Context) error { return q.awaitLeaderState(ctx, true) }

// AwaitNoLeader blocks until no leader is known or ctx is done.
func (q *Quorum) AwaitNoLeader(ctx context.Context) error { return q.awaitLeaderState(ctx, false) }

func (q *Quorum) awaitLeaderState(ctx context.Context, wantLeader bool) error {
	for ctx.Err() == nil {
		changed := q.leaderNotifier.next()
		if leader, _ := q.Leader(); (leader != kafka.NoNode) == wantLeader {
			return nil
		}
		select {
		case <-changed:
		case <-ctx.Done():
		}
	}
	return ctx.Err()
}

// AwaitDynamic blocks until the log stores the voter set (kraft.version 1) or ctx is done.
func (q *Quorum) AwaitDynamic(ctx context.Context) error {
	for ctx.Err() == nil {
		changed := q.leaderNotifier.next() // A change of kraft.version always causes an election.
		if q.KRaftVersion() > 0 {
			return nil
		}
		select {
		case <-changed:
		case <-ctx.Done():
		}
	}
	return ctx.Err()
}

// AreVotersCommitted reports whether the voter set that Voters returns can no longer be truncated from the log.
func (q *Quorum) AreVotersCommitted() bool {
	return atomicptr.Load(&q.gauges.voters).offset < q.HighWatermark()
}

// Voters returns the voter set from the log or from controller.quorum.voters. The caller must not modify it.
func (q *Quorum) Voters() []Voter { return atomicptr.Load(&q.gauges.voters).voters }

func (q *Quorum) setConf(voters voterSet) {
	q.conf = voters
	q.raftIDsChanged = q.raftIDsChanged || q.ownRaftID() != q.id
	q.updateCore(func(c *controller.Core) { c.SetQuorum(voters.kraftVersion, voters.nodes()) })
	atomicptr.Store(&q.gauges.voters, &voters)
}

// LeaderError returns an error that explains why no leader is known, or nil if there is a leader.
func (q *Quorum) LeaderError() error {
	if leader, _ := q.Leader(); leader != kafka.NoNode {
		return nil
	}
	if q.gauges.emptyStart.Load() {
		return errors.New("this controller began with an empty disk, and waits for all voters because " +
			"any of them may have the metadata of an existing cluster: start them; " +
			"to found a cluster with only a majority, run moldau format on new log directories")
	}
	if len(q.Voters()) == 0 {
		return errors.New("this controller knows no voters, and waits to join an existing quorum: start the other " +
			"controllers; if the quorum is static (kraft.version 0), set controller.quorum.voters; " +
			"if most of them have lost their disks, see docs/operations/replace-disk.md; " +
			"to create a new cluster instead, choose new directories with log.dirs")
	}
	return errors.New("a majority of the quorum's voters is down, or the voters cannot reach each other")
}

// Misaddressed returns a channel that receives the sender's ID when a raft message is addressed to an old directory ID
// of this node, although this node is a voter with its current directory ID. Such a sender has an outdated voter set or
// belongs to another quorum. The channel has capacity 1, and IDs are dropped while it is full.
func (q *Quorum) Misaddressed() <-chan kafka.NodeID { return q.misaddressed }

func (q *Quorum) reportMisaddressed(from uint64) {
	if _, isVoter := q.conf.byNode(nodeOf(from)); isVoter && !hasDirectory(from) {
		return // The sender has not received the upgrade of kraft.version yet.
	}
	if _, votes := q.conf.byRaftID(q.id); votes && q.conf.kraftVersion > 0 {
		select {
		case q.misaddressed <- nodeOf(from):
		default:
		}
	}
}

// IsActive reports whether this node is the active controller.
func (q *Quorum) IsActive() bool { return q.gauges.active.Load() }

// CheckCluster returns INCONSISTENT_CLUSTER_ID if id names another cluster. A nil id is accepted.
func (q *Quorum) CheckCluster(id *string) error {
	if own := q.core().ClusterID(); id != nil && *id != own {
		return kafka.Errorf(kerr.InconsistentClusterID, "This controller belongs to cluster %s, not to cluster %s.",
			own, *id)
	}
	return nil
}

// CheckActive returns NOT_CONTROLLER unless this node is the active controller. The error makes clients look for
// another controller.
func (q *Quorum) CheckActive() error {
	if q.IsActive() {
		return nil
	}
	leader, _ := q.Leader()
	return errNotController(leader)
}

// KRaftVersion returns the level of the kraft.version feature. It is 1 if the log stores the voter set, and 0 if
// controller.quorum.voters defines it.
func (q *Quorum) KRaftVersion() int16 { return atomicptr.Load(&q.gauges.voters).kraftVersion }

// HighWatermark returns the exclusive end offset of the committed records.
func (q *Quorum) HighWatermark() kafka.Offset {
	return kafka.Offset(q.gauges.highWatermark.Load())
}

// LogEndOffset returns the exclusive end offset of the log.
func (q *Quorum) LogEndOffset() kafka.Offset { return kafka.Offset(q.gauges.logEndOffset.Load()) }

func (q *Quorum) updateGauges() {
	epoch := min(q.node.BasicStatus().HardState.GetTerm(), math.MaxInt32)
	if both := int64(q.leadership.leader)<<32 | int64(epoch); q.gauges.leader.Swap(both) != both {
		defer q.leaderNotifier.notify()
	}
	q.gauges.highWatermark.Store(int64(q.applied.offset))
	q.gauges.logEndOffset.Store(int64(q.log.end.offset))
	q.gauges.active.Store(q.active)
	q.gauges.emptyStart.Store(q.emptyStart != nil)
	q.stats.vote.Store(int32(q.state.voted))
	q.changeNotifier.notify()
}

// Step queues a message from another voter. It never blocks. If the queue is full, it drops the message, and raft
// resends it if necessary.
func (q *Quorum) Step(m *raftpb.Message) {
	size := entryBytes(m)
	if q.inboundBytes.Add(size) <= maxInboundBytes || size == 0 {
		select {
		case q.inbound <- m:
			return
		default:
		}
	}
	q.inboundBytes.Add(-size)
}

func entryBytes(m *raftpb.Message) (size int64) {
	for _, e := range m.GetEntries() {
		size += int64(len(e.GetData()))
	}
	return size
}

// ReportUnreachable informs raft that a message to the voter was lost. It never blocks, so Transport.Send may call it.
func (q *Quorum) ReportUnreachable(v Voter) {
	q.Step(&raftpb.Message{Type: raftpb.MsgUnreachable.Enum(), From: new(raftIDOf(v))})
}

// runOnLoop runs f on the quorum loop and waits for it. It returns false without running f if the loop has stopped or
// ctx is done.
func (q *Quorum) runOnLoop(ctx context.Context, f func()) bool {
	done := make(chan struct{})
	select {
	case q.calls <- func() {
		defer close(done)
		f()
	}:
		<-done
		return true
	case <-ctx.Done():
		return false
	case <-q.stopped:
		return false
	}
}

// Operation computes a result from the state of the active controller. See controller.Core for the available
// operations. Operations run one at a time, so an Operation must not block or perform I/O.
type Operation func(c *controller.Core, now time.Time) controller.Result

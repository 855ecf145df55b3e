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
	"moldau.dev/moldau/internal/kafka"
)

const (
	// maxQueuedOperations bounds the operations that wait for the loop; Do
	// blocks at the bound.
	maxQueuedOperations = 1024
	// maxInboundMessages bounds the messages of other voters that wait for the
	// loop; raft repeats what is dropped at the bound.
	maxInboundMessages = 1024
	// maxInboundBytes bounds the entries in them, and maxInflightBytes those that a leader
	// sends a voter ahead of its answers.
	maxInboundBytes  = 4 * maxInflightBytes
	maxInflightBytes = 16 << 20
	// raftTicksPerElection is how finely the election timeout is counted.
	raftTicksPerElection = 10
	// raftTicksPerHeartbeat lets a follower miss one heartbeat of its leader. They are what an idle
	// cluster pays for, and who has died is known without them.
	raftTicksPerHeartbeat = 4
	maxRaftMessageBytes   = 1 << 20
	maxApplyBytes         = 16 << 20
)

// Quorum is this node's part in the quorum of controllers. Its methods may be
// called from any goroutine; the fields marked so belong to the loop.
type Quorum struct {
	o      Options
	dir    string // The directory of __cluster_metadata-0.
	logger *slog.Logger
	log    *metadataLog
	id     uint64 // This node in raft.

	// Metadata is what is committed, and Snapshots what this node has of them on disk.
	Metadata  *loader.Loader
	Snapshots *snapshot.Store

	ops          chan *operation
	inbound      chan *raftpb.Message
	inboundBytes atomic.Int64
	calls        chan func()
	stopped      chan struct{}        // Closed when the loop has ended.
	offered      chan *raftpb.Message // Snapshots of the leader; capacity 1.
	misaddressed chan kafka.NodeID    // Capacity 1.

	gauges    gauges
	stats     stats
	changes   bell // Rings when leader, epoch or high watermark have changed.
	leaders   bell // Rings when leader or epoch have.
	observers observers
	fullDisks fullDisks

	// The fields below belong to the loop.
	storage    *raftStorage
	node       *raft.RawNode
	state      quorumState // As on disk.
	conf       voterSet    // What raft counts votes by.
	bootstrap  []metadata.Record
	applied    logPosition
	unwritable *unwritable // nil unless the disk is full.
	offer      *offer      // The snapshot that raft was offered last.
	emptyStart *emptyStart // nil unless this voter began with an empty disk and has not caught up.
	leadership
}

// gauges is the node's state for metrics and for cheap questions.
type gauges struct {
	// leader is the leader's id and, in the lower half, the epoch: they belong together.
	leader        atomic.Int64
	voters        atomic.Pointer[voterSet]
	highWatermark atomic.Int64
	logEndOffset  atomic.Int64
	active        atomic.Bool
	emptyStart    atomic.Bool
	stalled       atomic.Pointer[error]
}

// Open loads the newest snapshot, checks the log after it and prepares raft. The
// metadata is that of the snapshot until Run has learned what is committed.
func Open(o Options) (*Quorum, error) {
	o = o.withDefaults()
	if err := o.validate(); err != nil {
		return nil, err
	}
	q := &Quorum{
		o: o, dir: filepath.Join(o.Dir, metadatalog.Folder), logger: o.Logger,
		ops:     make(chan *operation, maxQueuedOperations),
		inbound: make(chan *raftpb.Message, maxInboundMessages),
		calls:   make(chan func()),
		stopped: make(chan struct{}),
		offered: make(chan *raftpb.Message, 1),

		misaddressed: make(chan kafka.NodeID, 1),

		Metadata: loader.New(),
	}
	if err := q.open(); err != nil {
		if q.log != nil {
			err = errors.Join(err, q.log.records.Close())
		}
		err = fmt.Errorf("open the metadata log in %s: %w", q.dir, err)
		if corrupt := (*segment.CorruptError)(nil); errors.As(err, &corrupt) {
			err = fmt.Errorf("%w. Nothing has been changed, since the records may exist only here: restore the file, or run moldau log repair %s", err, q.dir)
		}
		return nil, err
	}
	return q, nil
}

func (q *Quorum) open() error {
	if _, err := metadatalog.CreateFolder(q.o.FS, q.o.Dir); err != nil {
		return err
	}
	var err error
	if q.state, err = readQuorumState(q.o.FS, q.dir); err != nil {
		return err
	}
	options := metadatalog.Options{FS: q.o.FS, Dir: q.dir, SegmentBytes: q.o.SegmentBytes, SegmentAge: q.o.SegmentAge, Logger: q.logger, Now: q.o.Now}
	options.Partitions = func() int { return q.Metadata.Image().NumPartitions() }
	snapshots, newest, image, err := snapshot.Open(snapshot.Options{
		FS: q.o.FS, Dir: q.dir, Logger: q.logger, Now: q.o.Now, Bytes: q.o.SnapshotBytes, Interval: q.o.SnapshotInterval,
		RetentionBytes: q.o.RetentionBytes, Retention: q.o.Retention,
	}, func(id snapshot.ID) error { return metadatalog.Begin(options, id.Offset) })
	if err != nil {
		return err
	}
	if q.log, err = openLog(options, snapshots.Oldest().Offset, endOf(newest.Header), q.votersOf(newest.Header)); err != nil {
		return err
	}
	if end := q.log.end; q.state.epoch > 0 && end.epoch > q.state.epoch {
		return q.log.records.Corrupt(end.offset, fmt.Errorf("the last record is of leader epoch %d, and %s has seen none after %d", end.epoch, quorumStateFile, q.state.epoch))
	}
	q.Snapshots = snapshots
	if image.Offset() >= 0 {
		q.Metadata.Load(image)
	}
	q.bootstrap = q.o.Bootstrap
	if newest.ID == snapshot.Bootstrap && len(newest.Records) > 0 {
		q.bootstrap = newest.Records
	} else if err := q.beginEmptyStart(); err != nil {
		return err
	}
	return q.openRaft()
}

// votersOf returns the voters that hold at the end of a snapshot: its own, or the
// configured ones if it names none (kraft.version 0).
func (q *Quorum) votersOf(h snapshot.Header) voterSet {
	if h.KRaftVersion > 0 {
		return newVoterSet(h.KRaftVersion, h.Voters, max(h.Offset-1, kafka.UnknownOffset))
	}
	return newVoterSet(0, withoutDirectories(q.o.Voters), kafka.UnknownOffset)
}

// openRaft restores raft's state from quorum-state and the log.
func (q *Quorum) openRaft() error {
	floor, end := q.log.floor, q.log.end
	q.setConf(q.log.voters.latest())
	q.applied = floor
	q.id = q.ownRaftID()
	hard := &raftpb.HardState{
		Term:   new(uint64(max(q.state.epoch, end.epoch))),
		Vote:   new(q.votedRaftID(end.epoch)),
		Commit: new(floor.index()),
	}
	q.storage = &raftStorage{log: q.log, snapshots: q.Snapshots, hard: hard, conf: q.conf.confState()}
	var err error
	q.node, err = raft.NewRawNode(&raft.Config{
		ID: q.id, ElectionTick: raftTicksPerElection, HeartbeatTick: raftTicksPerHeartbeat,
		Storage: q.storage, Applied: floor.index(),
		MaxSizePerMsg: cmp.Or(q.o.entryBytes, maxRaftMessageBytes), MaxCommittedSizePerReady: cmp.Or(q.o.entryBytes, maxApplyBytes),
		MaxInflightMsgs: 256, MaxInflightBytes: maxInflightBytes, CheckQuorum: true, PreVote: true, StepDownOnRemoval: true,
		DisableProposalForwarding: true, // The core decides on the leader, so a follower has nothing to propose.
		Logger:                    raftLogger{q.logger},
	})
	q.leadership.leader = kafka.NoNode
	q.noteRole(raft.SoftState{})
	if q.log.records.MinPriority() > metadatalog.PriorityIdle {
		q.logger.Warn("Starting on a full disk", "dir", q.dir)
	}
	q.noteGauges()
	return err
}

// ownRaftID gives this node's id in raft: with its directory if the quorum knows
// voters by theirs.
func (q *Quorum) ownRaftID() uint64 {
	if q.conf.kraftVersion == 0 && len(q.conf.voters) > 0 { // Apache Kafka formats one that joins with neither.
		return raftID(q.o.NodeID, kafka.UUID{})
	}
	return raftID(q.o.NodeID, q.o.DirectoryID)
}

// votedRaftID returns the vote of the current epoch. A leader that Kafka recorded
// without its vote got this node's vote at least in effect: no other candidate of
// that epoch may have it.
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

// Run lives until ctx ends (it then returns nil) or the metadata log fails. It
// must be called once; Close may be called after it has returned.
func (q *Quorum) Run(ctx context.Context) error {
	g, ctx := errgroup.WithContext(ctx)
	g.Go(func() error { return q.Metadata.Run(ctx) })
	g.Go(func() error { return q.Snapshots.Run(ctx, retention{q}) })
	g.Go(func() error { return q.receive(ctx) })
	g.Go(func() error { return q.checkpoint(ctx) })
	g.Go(func() error {
		defer close(q.stopped)
		return q.loop(ctx)
	})
	return g.Wait()
}

// checkpoint notes from time to time how far the log is on disk. It always is, before
// anything rests on it, but a start could not tell a power failure from a file that was
// damaged.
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

// Close closes the files. Run must have returned, or never been called.
func (q *Quorum) Close() error { return q.log.records.Close() }

// Leader returns the active controller and its epoch; kafka.NoNode if none is known.
func (q *Quorum) Leader() (kafka.NodeID, kafka.LeaderEpoch) {
	both := q.gauges.leader.Load()
	return kafka.NodeID(both >> 32), kafka.LeaderEpoch(int32(both))
}

// AwaitLeader returns when an active controller is known, or ctx has ended.
func (q *Quorum) AwaitLeader(ctx context.Context) error { return q.awaitLed(ctx, true) }

// AwaitNoLeader returns when none is known, or ctx has ended.
func (q *Quorum) AwaitNoLeader(ctx context.Context) error { return q.awaitLed(ctx, false) }

func (q *Quorum) awaitLed(ctx context.Context, led bool) error {
	for ctx.Err() == nil {
		changed := q.leaders.next()
		if leader, _ := q.Leader(); (leader != kafka.NoNode) == led {
			return nil
		}
		select {
		case <-changed:
		case <-ctx.Done():
		}
	}
	return ctx.Err()
}

// Voters returns the voters as this node knows them: by the log, or by
// controller.quorum.voters. They must not be changed.
func (q *Quorum) Voters() []Voter { return q.gauges.voters.Load().voters }

func (q *Quorum) setConf(voters voterSet) {
	q.conf = voters
	q.core().SetQuorum(voters.kraftVersion, voters.nodes())
	q.gauges.voters.Store(&voters)
}

// Trouble says why there is no leader; nil while there is one.
func (q *Quorum) Trouble() error {
	if leader, _ := q.Leader(); leader != kafka.NoNode {
		return nil
	}
	if q.gauges.emptyStart.Load() {
		return errors.New("this controller began with an empty disk, and waits for all voters because " +
			"any of them may have the metadata of an existing cluster: start them; " +
			"to found a cluster with only a majority, run moldau format on empty log directories")
	}
	if len(q.Voters()) == 0 {
		return errors.New("this controller has no metadata, and waits to join an existing quorum: start the other " +
			"controllers; if this node is to found a cluster, empty its log directories, and then run " +
			"moldau format --standalone or use the bootstrap server's host in advertised.listeners")
	}
	return errors.New("the voters of controller.quorum have no majority, or cannot reach each other")
}

// Misaddressed yields the senders of raft messages that were meant for another disk of this node, while this
// node is a voter with its present disk. Such a sender is outdated or belongs to another quorum. Senders are
// dropped while the previous one has not been received.
func (q *Quorum) Misaddressed() <-chan kafka.NodeID { return q.misaddressed }

func (q *Quorum) noteMisaddressed(from uint64) {
	if _, votes := q.conf.byRaftID(q.id); votes && q.conf.kraftVersion > 0 {
		select {
		case q.misaddressed <- nodeOf(from):
		default:
		}
	}
}

// IsActive reports whether this node is the active controller.
func (q *Quorum) IsActive() bool { return q.gauges.active.Load() }

// CheckCluster refuses who means another cluster; nil is who does not say.
func (q *Quorum) CheckCluster(id *string) error {
	if own := q.core().ClusterID(); id != nil && *id != own {
		return kafka.Errorf(kerr.InconsistentClusterID, "This controller belongs to cluster %s, not to cluster %s.", own, *id)
	}
	return nil
}

// CheckActive gives NOT_CONTROLLER on every other node, for those who ask a controller
// from outside: they look for another one then.
func (q *Quorum) CheckActive() error {
	if q.IsActive() {
		return nil
	}
	leader, _ := q.Leader()
	return errNotController(leader)
}

// KRaftVersion returns the level of the feature kraft.version: 1 if the log names
// the voters, 0 if controller.quorum.voters does.
func (q *Quorum) KRaftVersion() int16 { return q.gauges.voters.Load().kraftVersion }

// HighWatermark returns the end of what is committed, exclusive.
func (q *Quorum) HighWatermark() kafka.Offset {
	return kafka.Offset(q.gauges.highWatermark.Load())
}

// LogEndOffset returns the end of the log, exclusive.
func (q *Quorum) LogEndOffset() kafka.Offset { return kafka.Offset(q.gauges.logEndOffset.Load()) }

func (q *Quorum) noteGauges() {
	epoch := min(q.node.BasicStatus().HardState.GetTerm(), math.MaxInt32)
	if both := int64(q.leadership.leader)<<32 | int64(epoch); q.gauges.leader.Swap(both) != both {
		defer q.leaders.ring()
	}
	q.gauges.highWatermark.Store(int64(q.applied.offset))
	q.gauges.logEndOffset.Store(int64(q.log.end.offset))
	q.gauges.active.Store(q.active)
	q.gauges.emptyStart.Store(q.emptyStart != nil)
	q.stats.vote.Store(int32(q.state.voted))
	q.changes.ring()
}

// Step hands over a message of another voter. It never blocks; raft repeats what matters.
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

// ReportUnreachable tells raft that a message to the voter was lost. It never
// blocks, so that Send may call it.
func (q *Quorum) ReportUnreachable(v Voter) {
	q.Step(&raftpb.Message{Type: raftpb.MsgUnreachable.Enum(), From: new(raftIDOf(v)), To: new(q.id)})
}

// call runs f on the loop and waits for it; or not at all once the loop or ctx has ended.
func (q *Quorum) call(ctx context.Context, f func()) bool {
	done := make(chan struct{})
	select {
	case q.calls <- func() { defer close(done); f() }:
		<-done
		return true
	case <-ctx.Done():
		return false
	case <-q.stopped:
		return false
	}
}

// Operation decides on the active controller's core; see controller.Core for
// the operations there are. It runs on the quorum loop and must only decide.
type Operation func(c *controller.Core, now time.Time) controller.Result

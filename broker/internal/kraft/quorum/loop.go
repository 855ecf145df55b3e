package quorum

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"

	"moldau.dev/moldau/broker/internal/kraft/controller"
	"moldau.dev/moldau/broker/internal/kraft/metadatalog"
	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/internal/base/vfs"
	"moldau.dev/moldau/internal/kafka"
)

const (
	// maxGroupBytes is how much the operations of one round may write before
	// they are synced.
	maxGroupBytes = maxBatchBytes
	// maxCoreTick is the longest the core goes without a look at the clock after an
	// operation, which may have made something due earlier than it has said.
	maxCoreTick = time.Second
)

// leadership is what the loop knows about who leads. It belongs to the loop.
type leadership struct {
	leader kafka.NodeID
	epoch  kafka.LeaderEpoch // Of this node's own leadership, while it leads.
	// elected is set from winning the election on, active from the moment on
	// that all of the log is committed and loaded into the core.
	elected, active bool
	// activateAt is the index of the first entry of this node's own epoch.
	activateAt uint64
	// granted are the voters that voted for this node in the current epoch.
	granted []kafka.NodeID
	// tail is the end of what was proposed; it runs ahead of the log's end.
	tail kafka.Offset
	// unwritten is the bytes between the log's end and tail.
	unwritten int64
	// parked are decided and wait to be committed, by rising until; waiting have
	// not been decided yet, because there is no active controller so far.
	parked, waiting []*operation
	nextTick        time.Time // Of the core.
	idleSince       time.Time
	handing         *handOver // nil unless this node wants another one to lead.
	resignAgain     time.Time // Not before will it hand over of its own accord.
	askAgain        time.Time // Not before will it ask for the log, if it has no vote.
	joining         *join     // nil unless a controller is to become a voter.
	succession      succession
	// heard is when the others were last heard of, caughtUp when they last had all that was
	// committed, snapshotsSent when they were sent a snapshot, by raft id.
	heard, caughtUp, snapshotsSent map[uint64]time.Time
	directories                    map[uint64]kafka.UUID // Of the learners.
}

// deciding reports whether this node is the active controller, means to stay it, and can write.
func (q *Quorum) deciding() bool { return q.active && q.handing == nil && q.unwritable == nil }

func (q *Quorum) core() *controller.Core { return q.o.Core }

// loop is the one goroutine that owns raft, the core and the log's end.
func (q *Quorum) loop(ctx context.Context) (err error) {
	defer q.failAll()
	defer endIfUnreadable(&err)
	if err := q.start(); err != nil {
		return err
	}
	ticker := &raftTicker{interval: max(q.o.ElectionTimeout/raftTicksPerElection, time.Millisecond)}
	defer ticker.stop()
	timer := &alarm{Timer: time.NewTimer(time.Hour)}
	defer timer.Stop()
	for {
		if err := q.settle(ctx); err != nil {
			return err
		}
		q.setTimer(timer)
		if err := q.next(ctx, ticker, timer); err != nil {
			return err
		}
		if ctx.Err() != nil {
			return nil
		}
	}
}

// start makes a node that is its own majority the leader without waiting for an
// election timeout.
func (q *Quorum) start() error {
	if q.alone() {
		return q.node.Campaign()
	}
	return nil
}

// alone reports whether this node is the only voter: then nothing ticks.
func (q *Quorum) alone() bool {
	return len(q.conf.voters) == 1 && raftIDOf(q.conf.voters[0]) == q.id
}

// next waits for one thing to happen and handles it.
func (q *Quorum) next(ctx context.Context, ticker *raftTicker, timer *alarm) error {
	if len(q.waiting) >= maxQueuedOperations {
		q.waiting = slices.DeleteFunc(q.waiting, func(op *operation) bool { return op.taken.Load() })
	}
	ops := q.ops
	if len(q.waiting) >= maxQueuedOperations {
		ops = nil // Back-pressure: Do blocks.
	}
	select {
	case <-ctx.Done():
		return nil
	case op := <-ops:
		if err := q.takeOperations(op); err != nil || q.o.Now().Before(q.nextTick) {
			return err
		}
		return q.due() // A steady stream of operations must not postpone the expiry of sessions.
	case m := <-q.inbound:
		q.inboundBytes.Add(-entryBytes(m))
		q.step(m)
		return nil
	case f := <-q.calls:
		f()
		return nil
	case <-ticker.ticks(!q.alone() || !q.elected || q.unwritable != nil || len(q.learners()) > 0):
		return q.tick()
	case <-timer.C:
		timer.at = time.Time{}
		select {
		case op := <-ops: // Heartbeats that have already arrived must be processed before a session expires.
			if err := q.takeOperations(op); err != nil {
				return err
			}
		default:
		}
		return q.due()
	}
}

// raftTicker ticks for raft, unless a single voter leads: then nobody waits for
// anybody, and an idle node need not wake up.
type raftTicker struct {
	interval time.Duration
	ticker   *time.Ticker
}

func (t *raftTicker) ticks(wanted bool) <-chan time.Time {
	switch {
	case !wanted:
		t.stop()
		return nil
	case t.ticker == nil:
		t.ticker = time.NewTicker(t.interval)
	}
	return t.ticker.C
}

func (t *raftTicker) stop() {
	if t.ticker != nil {
		t.ticker.Stop()
		t.ticker = nil
	}
}

// tick moves raft's clock on. A voter that was sent a snapshot and has not been
// heard of for an election timeout is sent one again: raft waits for a report,
// and the voter may have lost the message or may still be fetching the file.
func (q *Quorum) tick() error {
	q.node.Tick()
	q.askForLog()
	q.forgetLearners()
	for id, sent := range q.snapshotsSent {
		if q.o.Now().Sub(sent) >= q.o.ElectionTimeout {
			delete(q.snapshotsSent, id)
			q.node.ReportSnapshot(id, raft.SnapshotFailure)
		}
	}
	if q.joining != nil {
		q.followJoin()
		if q.joining != nil {
			q.joining.target = q.log.end.index()
		}
	}
	if status := q.node.BasicStatus(); q.handing != nil && status.RaftState == raft.StateLeader && status.LeadTransferee == raft.None {
		q.askNext()
	}
	return nil
}

// alarm is a timer that is set again only if something else is due: each time may wake a
// thread.
type alarm struct {
	*time.Timer
	at time.Time // Zero if it is not set.
}

// setTimer arms the timer for the next thing that is due by the clock.
func (q *Quorum) setTimer(timer *alarm) {
	var at time.Time
	if q.deciding() {
		at = q.nextTick
		if noOp := q.idleSince.Add(q.o.MaxIdleInterval); q.writesNoOps() && noOp.Before(at) {
			at = noOp
		}
	}
	if at.Equal(timer.at) {
		return
	}
	if timer.at = at; at.IsZero() {
		timer.Stop()
	} else {
		timer.Reset(max(at.Sub(q.o.Now()), 0))
	}
}

// writesNoOps reports whether the log must go on without operations: followers
// tell by it that they are up to date.
func (q *Quorum) writesNoOps() bool { return q.o.MaxIdleInterval > 0 && !q.alone() }

// due does what the clock asks for.
func (q *Quorum) due() error {
	if !q.deciding() {
		return nil
	}
	now := q.o.Now()
	q.discountStall(now)
	q.core().SetNextOffset(q.tail)
	result, next := q.core().Tick(now)
	q.scheduleTick(now, next)
	if result.Err != nil {
		q.stats.errors.Add(1)
		q.logger.Error("The controller's periodic work failed", "err", result.Err)
	} else if err := q.propose(result); errors.Is(err, kerr.KafkaStorageError) {
		q.nextTick, q.idleSince = now.Add(maxCoreTick), now // The same is due again at once.
		return nil
	} else if err != nil {
		return err
	}
	if q.writesNoOps() && now.Sub(q.idleSince) >= q.o.MaxIdleInterval {
		q.idleSince = now
		err := q.propose(controller.Result{Records: []metadata.Record{&metadata.NoOpRecord{}}})
		if !errors.Is(err, kerr.KafkaStorageError) {
			return err
		}
	}
	return nil
}

// takeOperations takes the operations that wait at this moment, so that one
// fsync serves them all.
func (q *Quorum) takeOperations(first *operation) error {
	start := q.tail
	if soon := q.o.Now().Add(maxCoreTick); soon.Before(q.nextTick) {
		q.nextTick = soon
	}
	for op := first; ; {
		if err := q.admit(op); err != nil {
			return err
		}
		// A rough bound: records have a few dozen bytes at least.
		if int64(q.tail-start)*64 > maxGroupBytes {
			return nil
		}
		select {
		case op = <-q.ops:
		default:
			return nil
		}
	}
}

// admit runs an operation, refuses it, or keeps it until an election is over.
func (q *Quorum) admit(op *operation) error {
	switch {
	case q.deciding():
		return q.execute(op)
	case q.leadership.leader != kafka.NoNode && q.leadership.leader != q.o.NodeID:
		op.finish(nil, errNotController(q.leadership.leader))
	default:
		q.waiting = append(q.waiting, op)
	}
	return nil
}

// step hands a message of another voter to raft.
func (q *Quorum) step(m *raftpb.Message) {
	from := m.GetFrom()
	if err := q.checkMessage(m); err != nil {
		q.logger.Warn("Dropping a message of raft that cannot be true", "type", m.GetType().String(), "from", int32(nodeOf(from)), "error", err,
			"hint", "let only the nodes of this cluster reach the controllers' listener")
		return
	}
	switch {
	case m.GetTo() != q.id: // It is for the voter that this node was before its disk was replaced.
		q.noteMisaddressed(from)
		return
	case q.abstains(m):
		return
	case m.GetType() == raftpb.MsgUnreachable:
		q.node.ReportUnreachable(from)
		return
	case m.GetType() == raftpb.MsgHeartbeat && m.GetCommit() > q.log.end.index() && m.GetTerm() >= q.node.BasicStatus().HardState.GetTerm():
		q.confessLoss(m)
		return
	case m.GetType() == raftpb.MsgTransferLeader:
		q.hearLoss(from)
		return
	case m.GetType() == raftpb.MsgSnap && m.GetSnapshot().GetMetadata().GetIndex() > q.applied.index():
		select {
		case q.offered <- m:
		default: // The leader sends it again.
		}
		return
	case m.GetType() == raftpb.MsgPreVote:
		q.teach(m)
	case m.GetType() == raftpb.MsgHeartbeat, m.GetType() == raftpb.MsgApp:
		q.askAgain = q.o.Now().Add(q.o.ElectionTimeout)
		q.noteStall()
	case carriesMinPriority(m):
		q.fullDisks.note(nodeOf(from), metadatalog.Priority(m.GetRejectHint()))
	case m.GetType() == raftpb.MsgVoteResp && !m.GetReject() && m.GetTerm() == q.node.BasicStatus().HardState.GetTerm():
		q.granted = append(q.granted, nodeOf(from))
	}
	if _, votes := q.conf.byRaftID(from); q.elected && (votes || slices.Contains(q.learners(), from)) {
		q.heard[from] = q.o.Now()
	}
	q.unpack(m)
	if err := q.node.Step(m); err != nil {
		q.logger.Debug("Raft ignored a message", "type", m.GetType().String(), "from", nodeOf(from), "err", err)
	}
	q.noteCaughtUp(from)
	q.followJoin()
}

// settle handles what raft has to do until it has nothing left, and then takes up the operations
// that waited for a controller that decides. On a full disk it goes on the next time; until then
// the others hear nothing of this node.
func (q *Quorum) settle(ctx context.Context) error {
	for ctx.Err() == nil {
		switch {
		case q.unwritable == nil && q.node.HasReady():
			rd := q.node.Ready()
			if err := q.handle(ctx, rd); err != nil {
				return err
			}
		case q.unwritable != nil:
			if err := q.handle(ctx, q.unwritable.ready); err != nil || q.unwritable != nil {
				return err
			}
		case len(q.waiting) > 0 && q.deciding():
			waiting := q.waiting
			q.waiting = nil
			for _, op := range waiting {
				if err := q.admit(op); err != nil {
					return err
				}
			}
		default:
			return nil
		}
	}
	return nil
}

// heals reports whether an error of the metadata log is one that passes, as that of a full disk.
func (q *Quorum) heals(err error) bool {
	return vfs.Heals(err) || errors.Is(err, kerr.KafkaStorageError) && q.log.records.Failure() == nil
}

// failAll answers everybody who still waits when the loop ends.
func (q *Quorum) failAll() {
	q.deactivate(kafka.NoNode)
	for {
		select {
		case op := <-q.ops:
			op.finish(nil, errNotController(kafka.NoNode))
		default:
			for _, op := range q.waiting {
				op.finish(nil, errNotController(kafka.NoNode))
			}
			q.waiting = nil
			q.gauges.active.Store(false)
			return
		}
	}
}

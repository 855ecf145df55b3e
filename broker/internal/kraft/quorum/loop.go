package quorum

import (
	"cmp"
	"context"
	"slices"
	"time"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"

	"moldau.dev/moldau/broker/internal/kraft/controller"
	"moldau.dev/moldau/broker/internal/kraft/metadatalog"
	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/internal/base/vfs"
	"moldau.dev/moldau/internal/kafka"
)

const (
	// maxGroupBytes is the maximum size of a group commit: the records that one iteration of the quorum loop writes
	// with a single fsync.
	maxGroupBytes = maxBatchBytes
	// maxGroupTime is the time after which no further operation joins a group commit. The first operation of a long
	// queue therefore gets its response before its caller times out.
	maxGroupTime = 100 * time.Millisecond
	// maxCoreTick is the maximum delay between a controller operation and the next call of Core.Tick. It is needed
	// because the operation may have created a deadline that is earlier than the next scheduled Tick.
	maxCoreTick = time.Second
)

// leadership holds the current quorum leader and the state that this node keeps for elections and while it is the
// leader. Only the quorum loop accesses it.
type leadership struct {
	leader kafka.NodeID
	// The leader epoch in which this node was elected. It is valid only while this node is the leader.
	epoch kafka.LeaderEpoch
	// elected is set when this node wins an election. active is set when it becomes the active controller, which is
	// once the whole log is committed and loaded into the controller.Core.
	elected, active bool
	// activateAt is the raft index of the first entry that this node appended as the leader. The node becomes the
	// active controller when that entry is committed.
	activateAt uint64
	// grantedVotes lists the voters that voted for this node in the current epoch.
	grantedVotes []kafka.NodeID
	// proposedEnd is the end offset of the proposed records. It may be ahead of the log end offset.
	proposedEnd kafka.Offset
	// unwrittenBytes is the size of the records that have been proposed but not yet written to the log.
	unwrittenBytes int64
	// uncommitted holds the operations that have run and wait for their commit, in commit order. waiting holds the
	// operations that have not run yet, because there is no active controller.
	uncommitted, waiting []*operation
	// When the controller's periodic work, such as expiring broker sessions, is next due.
	nextTick   time.Time
	idleSince  time.Time
	transfer   *leadershipTransfer // The leadership transfer in progress, or nil.
	nextResign time.Time           // The earliest time at which this node may resign again.
	// nextDecommissionTransfer is the earliest time at which this node tries again to give up the leadership for its
	// own decommission.
	nextDecommissionTransfer time.Time
	// The earliest time at which this node, if it is not a voter, again asks the leader to replicate the log to it.
	nextLogRequest time.Time
	joining        *pendingJoin // The AddVoter call in progress, or nil.
	failover       fastFailover
	// heardLeader is set if the last message came from a leader, and the next heartbeat is not overdue yet.
	heardLeader bool
	// otherHistory is the first error of checkHistory. It ends the loop.
	otherHistory error
	// origin is the result of ownOrigin, or nil until this node has a history.
	origin *origin
	// These maps are keyed by raft ID. lastHeard is when each node last sent a message, caughtUp is when it last had
	// all committed records, and snapshotsSent is when it was sent a snapshot.
	lastHeard, snapshotsSent map[uint64]time.Time
	caughtUp                 map[uint64]catchUp
	directories              map[uint64]kafka.UUID // The directory IDs of the learners, by raft ID.
}

// canExecute reports whether this node is the active controller, is not transferring leadership, and can write to its
// log.
func (q *Quorum) canExecute() bool { return q.active && q.transfer == nil && q.blockedWrite == nil }

func (q *Quorum) core() *controller.Core { return q.o.Core }

// loop runs the goroutine that owns raft, the controller core and all appends to the log.
func (q *Quorum) loop(ctx context.Context) (err error) {
	defer q.failAll()
	defer recoverReadError(&err)
	if err := q.start(); err != nil {
		return err
	}
	clock := newRaftClock(q.o.ElectionTimeout)
	defer clock.timer.Stop()
	q.serveRaft = func(done <-chan struct{}) error { return q.serveRaftUntil(ctx, clock, done) }
	timer := newDeadlineTimer()
	defer timer.Stop()
	for {
		if err := q.processReady(ctx); err != nil {
			return err
		}
		q.setTimer(&timer)
		clock.setElectionTimeout(q.electionTimeout())
		if err := q.handleNextEvent(ctx, clock, &timer); err != nil {
			return err
		}
		if ctx.Err() != nil {
			return nil
		}
	}
}

// start starts an election immediately if this node is the only voter, so that it need not wait for an election
// timeout.
func (q *Quorum) start() error {
	if q.isOnlyVoter() {
		return q.node.Campaign()
	}
	return nil
}

// isOnlyVoter reports whether this node is the only voter.
func (q *Quorum) isOnlyVoter() bool {
	return len(q.conf.voters) == 1 && raftIDOf(q.conf.voters[0]) == q.id
}

// handleNextEvent waits for one event and handles it.
func (q *Quorum) handleNextEvent(ctx context.Context, clock *raftClock, timer *deadlineTimer) error {
	if len(q.waiting) >= maxQueuedOperations {
		q.waiting = slices.DeleteFunc(q.waiting, func(op *operation) bool { return op.claimed.Load() })
	}
	ops := q.ops
	if len(q.waiting) >= maxQueuedOperations {
		ops = nil // The queue is full. Stop receiving from q.ops, so that callers of Do block (back-pressure).
	}
	select {
	case <-ctx.Done():
		return nil
	case op := <-ops:
		if err := q.runQueuedOperations(op); err != nil || q.o.Now().Before(q.nextTick) {
			return err
		}
		// Run the overdue periodic work, so that a steady stream of operations cannot postpone the expiry of broker
		// sessions.
		return q.runTimers()
	case m := <-q.inbound:
		return q.receive(m, clock)
	case f := <-q.calls:
		f()
		return nil
	case <-clock.after(time.Now(), q.tickBatch()):
		return q.onClock(clock)
	case <-timer.C:
		timer.at = time.Time{}
		select {
		case op := <-ops:
			// Run the queued operations first, so that a broker's session does not expire while its heartbeat is in the
			// queue.
			if err := q.runQueuedOperations(op); err != nil {
				return err
			}
		default:
		}
		return q.runTimers()
	}
}

// receive handles a message from the queue of inbound messages.
func (q *Quorum) receive(m *raftpb.Message, clock *raftClock) error {
	q.inboundBytes.Add(-entryBytes(m))
	if q.heardLeader {
		// Deliver the postponed ticks first, because they must not count as time since this message.
		if err := q.deliverTicks(clock); err != nil {
			return err
		}
	}
	q.heardLeader = m.GetType() == raftpb.MsgHeartbeat || m.GetType() == raftpb.MsgApp
	q.step(m)
	return q.otherHistory
}

// onClock handles the expiry of the clock's timer.
func (q *Quorum) onClock(clock *raftClock) error {
	clock.timer.at = time.Time{}
	q.heardLeader = false
	return q.deliverTicks(clock)
}

// tick advances raft's logical clock by one tick.
//
// It also reports a snapshot transfer to raft as failed once an election timeout has passed since the snapshot was
// sent. Raft then resends the snapshot if the voter still needs it. Without this timeout, raft could wait for that
// voter indefinitely.
func (q *Quorum) tick() error {
	q.node.Tick()
	q.requestLog()
	q.expireLearners()
	for id, sent := range q.snapshotsSent {
		if q.o.Now().Sub(sent) >= q.o.ElectionTimeout {
			delete(q.snapshotsSent, id)
			q.node.ReportSnapshot(id, raft.SnapshotFailure)
		}
	}
	if q.joining != nil {
		q.advanceJoin()
		if q.joining != nil {
			q.joining.target = q.log.end.index()
		}
	}
	status := q.node.BasicStatus()
	if q.transfer != nil && status.RaftState == raft.StateLeader && status.LeadTransferee == raft.None {
		q.tryNextCandidate()
	}
	return nil
}

// deadlineTimer is a timer that is reset only when its deadline changes, because each reset may wake a thread.
type deadlineTimer struct {
	*time.Timer
	at time.Time // When the timer fires, or zero if it is stopped.
}

func newDeadlineTimer() deadlineTimer {
	timer := time.NewTimer(time.Hour)
	timer.Stop()
	return deadlineTimer{Timer: timer}
}

// set makes the timer fire at the given time. The zero time stops it.
func (t *deadlineTimer) set(now, at time.Time) {
	if at.Equal(t.at) {
		return
	}
	t.at = at
	if at.IsZero() {
		t.Stop()
	} else {
		t.Reset(max(at.Sub(now), 0))
	}
}

// setTimer arms the timer for the controller's periodic work or the next NoOp record, whichever is due first.
func (q *Quorum) setTimer(timer *deadlineTimer) {
	var at time.Time
	if q.canExecute() {
		at = q.nextTick
		if noOp := q.idleSince.Add(q.o.MaxIdleInterval); q.writesNoOps() && noOp.Before(at) {
			at = noOp
		}
	}
	timer.set(q.o.Now(), at)
}

// writesNoOps reports whether this node appends NoOp records when it is an idle leader. These records let followers
// confirm that their metadata is up to date.
func (q *Quorum) writesNoOps() bool {
	return q.o.MaxIdleInterval > 0 && (q.o.OnlyVoterWritesNoOps || !q.isOnlyVoter())
}

// runTimers runs the core's periodic work, and appends a NoOp record if one is due.
func (q *Quorum) runTimers() error {
	if !q.canExecute() {
		return nil
	}
	now := q.o.Now()
	if q.core().HasDecommissionStep(now) {
		q.core().SetMetadataDirectories(q.metadataDirectories())
		// Change the voters last, because no record can be proposed once a leadership transfer has begun.
		defer q.removeDecommissionedVoter(now)
	}
	// Wait until the demotion is committed, because a transfer would fail the operation that has proposed it.
	if q.Metadata.Image().IsDemoted(q.o.NodeID) && q.core().ShouldResign(now) {
		defer q.resign("this node is demoted")
	}
	var next time.Time
	result, err := q.runOnCore(func(c *controller.Core, now time.Time) (result controller.Result) {
		result, next = c.Tick(now)
		return result
	})
	if err != nil || !q.isStillActive() {
		return err
	}
	q.scheduleTick(now, next)
	q.recordBalancer()
	switch {
	case isDiskFull(result.Err):
		// Back off, because the controller's periodic work would otherwise be retried immediately.
		q.nextTick = now.Add(maxCoreTick)
		q.idleSince = now
	case result.Err != nil:
		q.stats.errors.Add(1)
		q.logger.Error("The controller's periodic work failed", "err", result.Err)
	}
	if !q.canExecute() || !q.writesNoOps() || now.Sub(q.idleSince) < q.o.MaxIdleInterval {
		return nil
	}
	q.idleSince = now
	_, err = q.runOnCore(func(*controller.Core, time.Time) controller.Result {
		return controller.Result{Records: []metadata.Record{&metadata.NoOpRecord{}}}
	})
	return err
}

// runQueuedOperations runs the given operation and other queued operations as one group commit.
func (q *Quorum) runQueuedOperations(first *operation) error {
	return q.runGroup(first, func() *operation {
		select {
		case op := <-q.ops:
			return op
		default:
			return nil
		}
	})
}

// nextWaiting removes and returns the oldest operation that has waited for an active controller. It returns nil if
// there is none, or if it cannot run yet.
func (q *Quorum) nextWaiting() *operation {
	if len(q.waiting) == 0 || !q.canExecute() {
		return nil
	}
	op := q.waiting[0]
	q.waiting = slices.Delete(q.waiting, 0, 1)
	return op
}

// runGroup runs first, and then the operations that next returns, so that they share one fsync. It stops when next
// returns nil, or when the group has reached maxGroupBytes or maxGroupTime.
func (q *Quorum) runGroup(first *operation, next func() *operation) error {
	start, began := q.proposedEnd, q.o.Now()
	if soon := began.Add(maxCoreTick); soon.Before(q.nextTick) {
		q.nextTick = soon
	}
	for op := first; op != nil; op = next() {
		if err := q.admit(op); err != nil {
			return err
		}
		// Estimate the size from the number of proposed records, at 64 bytes per record.
		if int64(q.proposedEnd-start)*64 > maxGroupBytes || q.o.Now().Sub(began) > maxGroupTime {
			break
		}
	}
	return nil
}

// admit runs an operation if this node is the active controller, and fails it with NOT_CONTROLLER if another node is
// the leader. Otherwise it queues the operation until there is an active controller.
func (q *Quorum) admit(op *operation) error {
	switch {
	case q.canExecute():
		return q.execute(op)
	case q.leadership.leader != kafka.NoNode && q.leadership.leader != q.o.NodeID:
		op.finish(nil, errNotController(q.leadership.leader))
	default:
		q.waiting = append(q.waiting, op)
	}
	return nil
}

// step passes a message from another voter to raft.
func (q *Quorum) step(m *raftpb.Message) {
	if m.GetType() == raftpb.MsgUnreachable {
		q.node.ReportUnreachable(m.GetFrom())
		return
	}
	q.translateInbound(m)
	q.stepTranslated(m)
}

// stepTranslated is step for a message that has the kind of raft IDs that this node uses.
func (q *Quorum) stepTranslated(m *raftpb.Message) {
	from := m.GetFrom()
	if err := q.checkMessage(m); err != nil {
		q.logger.Warn("Dropping an invalid Raft message",
			"type", m.GetType().String(), "from", int32(nodeOf(from)), "error", err,
			"hint", "allow only the nodes of this cluster to reach the controller listener")
		return
	}
	if m.GetTo() != q.id {
		// The raft message is addressed to the directory ID that this node had before its disk was replaced.
		q.reportMisaddressed(from)
		return
	}
	q.otherHistory = cmp.Or(q.otherHistory, q.checkHistory(m))
	switch {
	case q.otherHistory != nil, q.mustAbstain(m):
		return
	case m.GetType() == raftpb.MsgHeartbeat && m.GetCommit() > q.log.end.index() &&
		m.GetTerm() >= q.node.BasicStatus().HardState.GetTerm():
		q.reportLostLog(m)
		return
	case m.GetType() == raftpb.MsgTransferLeader:
		q.handleLostLog(from)
		return
	case m.GetType() == raftpb.MsgSnap && m.GetSnapshot().GetMetadata().GetIndex() > q.applied.index():
		select {
		case q.offered <- m:
		default: // Drop the snapshot message if the queue is full. The leader sends it again.
		}
		return
	case m.GetType() == raftpb.MsgPreVote:
		q.acceptLearner(m)
	case m.GetType() == raftpb.MsgHeartbeat, m.GetType() == raftpb.MsgApp:
		q.nextLogRequest = q.o.Now().Add(q.o.ElectionTimeout)
		q.checkStalled()
	case carriesMinPriority(m):
		q.fullDisks.record(nodeOf(from), metadatalog.Priority(m.GetRejectHint()))
	case m.GetType() == raftpb.MsgVoteResp && !m.GetReject() && m.GetTerm() == q.node.BasicStatus().HardState.GetTerm():
		q.grantedVotes = append(q.grantedVotes, nodeOf(from))
	}
	if _, votes := q.conf.byRaftID(from); q.elected && (votes || slices.Contains(q.learners(), from)) {
		q.lastHeard[from] = q.o.Now()
	}
	q.unpack(m)
	if err := q.node.Step(m); err != nil {
		q.logger.Debug("Raft ignored a message", "type", m.GetType().String(), "from", nodeOf(from), "err", err)
	}
	q.updateCaughtUp(from)
	q.advanceJoin()
}

// processReady processes raft's Ready values and applies the committed records, until there are none left. It then
// runs the operations that waited for an active controller. If the disk is full, it returns and retries the write in
// the next call. This node sends no raft messages until the write succeeds.
func (q *Quorum) processReady(ctx context.Context) error {
	for ctx.Err() == nil {
		if err := q.handleNextReady(ctx); err != nil || q.blockedWrite != nil {
			return err
		}
		var err error
		switch {
		case q.hasNewCommits:
			if err = q.apply(); err == nil && q.hasNewCommits {
				q.runWaitingCall()
			}
		case q.node.HasReady():
		case len(q.waiting) > 0 && q.canExecute():
			err = q.runGroup(q.nextWaiting(), q.nextWaiting)
		default:
			return nil
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// runWaitingCall runs one call if any is waiting. A follower that is slower than its leader always has records to
// apply, and would otherwise never get to the calls.
func (q *Quorum) runWaitingCall() {
	select {
	case f := <-q.calls:
		f()
	default:
	}
}

// handleNextReady retries the Ready that a full disk has blocked, or handles raft's next Ready if there is one.
func (q *Quorum) handleNextReady(ctx context.Context) error {
	switch {
	case q.blockedWrite != nil:
		return q.handleReady(ctx, q.blockedWrite.ready)
	case q.node.HasReady():
		return q.handleReady(ctx, q.node.Ready())
	}
	return nil
}

// isTransient reports whether an error of the metadata log is temporary, such as a full disk.
func (q *Quorum) isTransient(err error) bool {
	if vfs.IsTransient(err) {
		return true
	}
	return isDiskFull(err) && q.log.records.Failure() == nil
}

// failAll fails all outstanding operations when the loop ends.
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

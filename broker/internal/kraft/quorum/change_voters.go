package quorum

import (
	"context"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"
	"go.etcd.io/raft/v3/tracker"

	"moldau.dev/moldau/broker/internal/kraft/metadatalog"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/record"
)

// AddVoter adds a controller to the voter set, and returns when the change is committed. The controller first receives
// the log, and counts toward the majority only when it has nearly caught up. Adding an unreachable controller therefore
// changes nothing. As in Apache Kafka, changes require kraft.version 1, and only one may be in progress.
//
// The errors are NOT_CONTROLLER, UNSUPPORTED_VERSION, DUPLICATE_VOTER, REQUEST_TIMED_OUT if ctx expires or another
// change is in progress, INVALID_REQUEST if the voter has no endpoint for the controller listener, and POLICY_VIOLATION
// if it is decommissioned.
func (q *Quorum) AddVoter(ctx context.Context, voter Voter) error {
	if err := q.checkEndpoints(voter); err != nil {
		return err
	}
	return q.changeVoters(ctx, func(op *operation) { q.addVoter(op, voter) })
}

// RemoveVoter removes a controller from the voter set, and returns when the change is committed. It returns the errors
// of AddVoter, and VOTER_NOT_FOUND. The last voter cannot be removed.
//
// Differs from Kafka: an active controller that is to be removed from the quorum first transfers its leadership and
// returns NOT_CONTROLLER, so that the next leader removes it. A leader is therefore always a voter.
func (q *Quorum) RemoveVoter(ctx context.Context, id kafka.NodeID, directory kafka.UUID) error {
	return q.changeVoters(ctx, func(op *operation) { q.removeVoter(op, id, directory) })
}

// UpdateVoter updates the endpoints and the supported kraft.version range of a voter, and returns when the change is
// committed. It returns the errors of AddVoter and RemoveVoter.
func (q *Quorum) UpdateVoter(ctx context.Context, voter Voter) error {
	if err := q.checkEndpoints(voter); err != nil {
		return err
	}
	return q.changeVoters(ctx, func(op *operation) { q.updateVoter(op, voter) })
}

// checkEndpoints checks that the voter has an endpoint for this node's first controller listener, which the controllers
// use to reach each other.
func (q *Quorum) checkEndpoints(voter Voter) error {
	if len(q.o.Listeners) == 0 {
		return nil
	}
	own := q.o.Listeners[0].Name
	if !slices.ContainsFunc(voter.Endpoints, func(e Endpoint) bool { return e.Name == own }) {
		return kafka.Errorf(kerr.InvalidRequest, "Voter %d has no endpoint for the listener %s.", voter.ID, own)
	}
	return nil
}

// changeVoters calls begin on the quorum loop to start a change of the voter set, and waits until that change has
// completed.
func (q *Quorum) changeVoters(ctx context.Context, begin func(op *operation)) error {
	op := &operation{done: make(chan struct{})}
	run := func() {
		// First abandon an earlier AddVoter whose caller has just timed out, so that it does not block this voter
		// change.
		q.advanceJoin()
		begin(op)
	}
	select {
	case q.calls <- run:
	case <-q.stopped:
		return errNotController(kafka.NoNode)
	case <-ctx.Done():
		return timeoutError(ctx)
	}
	_, err := q.wait(ctx, op)
	return err
}

// pendingJoin is the state of a controller that is being added to the voter set. Until it has caught up, the leader
// replicates the log to it as a raft learner, which is not recorded in the log.
type pendingJoin struct {
	voter Voter
	op    *operation
	// target is the leader's last raft index as of the previous raft tick. The joining controller counts as caught up
	// once it has replicated the log up to this index.
	target uint64
}

func (q *Quorum) addVoter(op *operation, voter Voter) {
	err := q.checkVoterChange()
	if _, ok := q.conf.byNode(voter.ID); ok && err == nil {
		err = kafka.Errorf(kerr.DuplicateVoter, "The voter id %d is already part of the set of voters.", voter.ID)
	}
	if err == nil {
		err = q.core().CheckNewVoter(voter.ID, voter.DirectoryID)
	}
	if err != nil {
		op.finish(nil, err)
		return
	}
	q.joining = &pendingJoin{voter: voter, op: op, target: q.log.end.index()}
	q.addLearner(raftIDOf(voter))
}

func (q *Quorum) removeVoter(op *operation, id kafka.NodeID, directory kafka.UUID) {
	err := q.checkVoterChange()
	v, ok := q.conf.byNode(id)
	switch {
	case err != nil:
	case !ok || v.DirectoryID != directory:
		err = kafka.Errorf(kerr.VoterNotFound, "Cannot remove voter %d with directory id %v: it is not a voter.",
			id, directory)
	case len(q.conf.voters) == 1:
		err = kafka.Errorf(kerr.InvalidRequest, "Cannot remove voter %d: it is the only voter.", id)
	case raftIDOf(v) == q.id:
		q.transferLeadership(func() {
			if q.elected {
				op.finish(nil, kafka.Errorf(kerr.RequestTimedOut,
					"Cannot remove voter %d: it is the leader, and no other voter took over the leadership.", id))
			} else {
				op.finish(nil, errNotController(q.leadership.leader))
			}
		})
		return
	default:
		err = q.proposeVoters(op,
			slices.DeleteFunc(slices.Clone(q.conf.voters), func(v Voter) bool { return v.ID == id }))
	}
	if err != nil {
		op.finish(nil, err)
	}
}

func (q *Quorum) updateVoter(op *operation, voter Voter) {
	err := q.checkVoterChange()
	known, ok := q.conf.byNode(voter.ID)
	switch {
	case err != nil:
	case !ok || known.DirectoryID != voter.DirectoryID:
		err = kafka.Errorf(kerr.VoterNotFound, "Cannot update voter %d with directory id %v: it is not a voter.",
			voter.ID, voter.DirectoryID)
	case !equalVoters(known, voter):
		updated := slices.Clone(q.conf.voters)
		updated[slices.IndexFunc(updated, func(v Voter) bool { return v.ID == voter.ID })] = voter
		if err = q.proposeVoters(op, updated); err == nil {
			return
		}
	}
	op.finish(nil, err)
}

// checkVoterChange returns an error if the voter set cannot be changed now. Only one change may be in progress. The
// leader must also be active, because a change is safe only after the leader has committed an entry in its own epoch.
func (q *Quorum) checkVoterChange() error {
	switch {
	case !q.canExecute():
		return errNotController(q.leadership.leader)
	case q.conf.kraftVersion < 1:
		return kafka.Errorf(kerr.UnsupportedVersion, "Changing the voters requires kraft.version 1, but it is %d.",
			q.conf.kraftVersion)
	case q.joining != nil || q.conf.offset >= q.applied.offset:
		return kafka.Errorf(kerr.RequestTimedOut, "Another change of the voters is in progress.")
	}
	return nil
}

// proposeVoters appends a new voter set, which takes effect as soon as it is in the log. op completes when the record
// is committed.
func (q *Quorum) proposeVoters(op *operation, voters []Voter) error {
	set := newVoterSet(q.conf.kraftVersion, voters, q.proposedEnd)
	b := record.NewControlBatch(q.proposedEnd, q.leadership.epoch, q.o.Now().UnixMilli(),
		record.ControlRecord{Type: record.ControlVoters, Value: (&record.Voters{Voters: set.voters}).Value()})
	return q.proposeVoterBatch(op, b)
}

// proposeVoterBatch proposes a batch that changes the voter set. op completes when the batch is committed.
func (q *Quorum) proposeVoterBatch(op *operation, b record.Batch) error {
	if err := q.log.records.EnsureSpace(q.unwrittenBytes+int64(len(b)), metadatalog.PriorityCritical); err != nil {
		return err
	}
	if err := q.proposeBatch(b); err != nil {
		return err
	}
	op.commitOffset = q.proposedEnd
	q.uncommitted = append(q.uncommitted, op)
	return nil
}

// announceVoters makes a new leader append the voter set if it is stored only in the bootstrap snapshot, or if the
// leader's own listeners have changed.
//
// Differs from Kafka: a new quorum leader writes the voter set in its own batch. Kafka writes it in the same batch as
// the LeaderChange record.
func (q *Quorum) announceVoters() error {
	updated := slices.Clone(q.conf.voters)
	for i := range updated {
		if raftIDOf(updated[i]) == q.id && len(q.o.Listeners) > 0 {
			updated[i].Endpoints = q.o.Listeners
		}
	}
	switch {
	case q.conf.kraftVersion == 0, q.conf.offset >= 0 && slices.EqualFunc(updated, q.conf.voters, equalVoters):
		return nil
	}
	return q.proposeBatch(q.versionAndVotersBatch(q.conf.kraftVersion, updated))
}

// versionAndVotersBatch returns the leader's next batch, which stores the kraft.version and the voter set.
func (q *Quorum) versionAndVotersBatch(kraftVersion int16, voters []Voter) record.Batch {
	return record.NewControlBatch(q.proposedEnd, q.leadership.epoch, q.o.Now().UnixMilli(),
		record.ControlRecord{Type: record.ControlKRaftVersion, Value: record.KRaftVersion{Level: kraftVersion}.Value()},
		record.ControlRecord{Type: record.ControlVoters, Value: (&record.Voters{Voters: voters}).Value()})
}

// advanceJoin continues a pending AddVoter. It promotes the new controller from raft learner to voter once it has
// caught up, or cancels the addition if the caller of AddVoter has stopped waiting.
func (q *Quorum) advanceJoin() {
	j := q.joining
	if j == nil {
		return
	}
	if j.op.claimed.Load() {
		q.endJoin()
		return
	}
	caughtUp := false
	q.node.WithProgress(func(id uint64, _ raft.ProgressType, p tracker.Progress) {
		if !caughtUp && id == raftIDOf(j.voter) {
			caughtUp = p.State == tracker.StateReplicate && p.Match >= j.target
		}
	})
	if !caughtUp || !q.canExecute() || q.isOffloading || !j.op.claimed.CompareAndSwap(false, true) {
		return
	}
	q.joining = nil
	// Check again, because the controller's decommission may have started while it caught up.
	err := q.core().CheckNewVoter(j.voter.ID, j.voter.DirectoryID)
	if err == nil {
		err = q.proposeVoters(j.op, append(slices.Clone(q.conf.voters), j.voter))
	}
	if err != nil {
		j.op.finish(nil, err)
	}
}

// endJoin abandons the addition of a voter that is in progress, if any.
func (q *Quorum) endJoin() {
	if q.joining != nil {
		q.joining.op.finish(nil, errNotController(q.leadership.leader))
		q.joining = nil
	}
}

// applyChange adds or removes one node in raft's configuration.
func (q *Quorum) applyChange(kind raftpb.ConfChangeType, id uint64) {
	q.node.ApplyConfChange(&raftpb.ConfChangeV2{
		Changes: []*raftpb.ConfChangeSingle{{Type: kind.Enum(), NodeId: new(id)}},
	})
}

// reconfigure updates raft's configuration to the latest voter set in the log, whether or not it is committed, as in
// Apache Kafka. A leader changes one voter at a time, but a follower may receive several changes at once. Additions are
// applied before removals, because raft does not allow an empty voter set.
func (q *Quorum) reconfigure() {
	next := q.log.voters.latest()
	if next.offset == q.conf.offset {
		return
	}
	added, removed := next.without(q.conf), q.conf.without(next)
	q.setConf(next)
	if q.raftIDsChanged {
		return // The new raft node will start with this voter set.
	}
	for _, id := range added {
		q.applyChange(raftpb.ConfChangeAddNode, id)
	}
	for _, id := range removed {
		q.applyChange(raftpb.ConfChangeRemoveNode, id)
	}
	if len(added)+len(removed) > 0 {
		q.logger.Info("The voters of the metadata quorum have changed",
			"voters", len(next.voters), "offset", int64(next.offset))
	}
}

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

// AddVoter makes a controller a voter and returns when that is committed. It gets
// the log first, and counts for the majority only when it has all but the last
// moments of it: one that cannot be reached changes nothing. As in Apache Kafka
// there is one change at a time, and only with kraft.version 1. The errors are
// NOT_CONTROLLER, UNSUPPORTED_VERSION, DUPLICATE_VOTER, and REQUEST_TIMED_OUT when
// ctx ends or another change is under way. A voter that the others could not reach is refused
// with INVALID_REQUEST.
func (q *Quorum) AddVoter(ctx context.Context, voter Voter) error {
	if err := q.checkEndpoints(voter); err != nil {
		return err
	}
	return q.changeVoters(ctx, func(op *operation) { q.addVoter(op, voter) })
}

// RemoveVoter takes a controller out of the voters and returns when that is
// committed. The errors are those of AddVoter, and VOTER_NOT_FOUND. The last
// voter cannot be removed.
//
// Differs from Kafka: a leader that is to go hands over first and answers
// NOT_CONTROLLER, so that its successor removes it. It never has to lead voters it
// is not one of.
func (q *Quorum) RemoveVoter(ctx context.Context, id kafka.NodeID, directory kafka.UUID) error {
	return q.changeVoters(ctx, func(op *operation) { q.removeVoter(op, id, directory) })
}

// UpdateVoter notes where a voter listens now, and what it supports, and returns when that is
// committed. The errors are those of AddVoter and RemoveVoter.
func (q *Quorum) UpdateVoter(ctx context.Context, voter Voter) error {
	if err := q.checkEndpoints(voter); err != nil {
		return err
	}
	return q.changeVoters(ctx, func(op *operation) { q.updateVoter(op, voter) })
}

// checkEndpoints wants an endpoint for the listener by which the controllers reach each other,
// the first of each.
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

// changeVoters runs the beginning of a change on the loop and waits for its end.
func (q *Quorum) changeVoters(ctx context.Context, begin func(op *operation)) error {
	op := &operation{done: make(chan struct{})}
	run := func() {
		q.followJoin() // The caller of the last change may just have given up.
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

// join is a controller on its way into the quorum: raft sends it the log, as a
// learner that has no vote. Only the leader knows of it.
type join struct {
	voter Voter
	op    *operation
	// target is where the log ended at the last tick: who has that keeps up.
	target uint64
}

func (q *Quorum) addVoter(op *operation, voter Voter) {
	err := q.mayChangeVoters()
	if _, ok := q.conf.byNode(voter.ID); ok && err == nil {
		err = kafka.Errorf(kerr.DuplicateVoter, "The voter id %d is already part of the set of voters.", voter.ID)
	}
	if err != nil {
		op.finish(nil, err)
		return
	}
	q.joining = &join{voter: voter, op: op, target: q.log.end.index()}
	q.addLearner(raftIDOf(voter))
}

func (q *Quorum) removeVoter(op *operation, id kafka.NodeID, directory kafka.UUID) {
	err := q.mayChangeVoters()
	v, ok := q.conf.byNode(id)
	switch {
	case err != nil:
	case !ok || v.DirectoryID != directory:
		err = kafka.Errorf(kerr.VoterNotFound, "Cannot remove voter %d with directory id %v: it is not a voter.", id, directory)
	case len(q.conf.voters) == 1:
		err = kafka.Errorf(kerr.InvalidRequest, "Cannot remove voter %d: it is the only one.", id)
	case raftIDOf(v) == q.id:
		q.handOver(func() {
			if q.elected {
				op.finish(nil, kafka.Errorf(kerr.RequestTimedOut, "Cannot remove voter %d: it leads, and no other voter takes over.", id))
			} else {
				op.finish(nil, errNotController(q.leadership.leader))
			}
		})
		return
	default:
		err = q.proposeVoters(op, slices.DeleteFunc(slices.Clone(q.conf.voters), func(v Voter) bool { return v.ID == id }))
	}
	if err != nil {
		op.finish(nil, err)
	}
}

func (q *Quorum) updateVoter(op *operation, voter Voter) {
	err := q.mayChangeVoters()
	known, ok := q.conf.byNode(voter.ID)
	switch {
	case err != nil:
	case !ok || known.DirectoryID != voter.DirectoryID:
		err = kafka.Errorf(kerr.VoterNotFound, "Cannot update voter %d with directory id %v: it is not a voter.", voter.ID, voter.DirectoryID)
	case !equalVoters(known, voter):
		updated := slices.Clone(q.conf.voters)
		updated[slices.IndexFunc(updated, func(v Voter) bool { return v.ID == voter.ID })] = voter
		if err = q.proposeVoters(op, updated); err == nil {
			return
		}
	}
	op.finish(nil, err)
}

// mayChangeVoters refuses a change that would not be the only one. A leader that is
// active has committed something in its epoch, without which a change of the voters
// is not safe.
func (q *Quorum) mayChangeVoters() error {
	switch {
	case !q.deciding():
		return errNotController(q.leadership.leader)
	case q.conf.kraftVersion < 1:
		return kafka.Errorf(kerr.UnsupportedVersion, "Changing the voters requires kraft.version 1, but it is %d.", q.conf.kraftVersion)
	case q.joining != nil || q.conf.offset >= q.applied.offset:
		return kafka.Errorf(kerr.RequestTimedOut, "Another change of the voters is under way.")
	}
	return nil
}

// proposeVoters writes a new set of voters, which counts from the moment it is in
// the log, and parks op until it is committed.
func (q *Quorum) proposeVoters(op *operation, voters []Voter) error {
	set := newVoterSet(q.conf.kraftVersion, voters, q.tail)
	b := record.NewControlBatch(q.tail, q.leadership.epoch, q.o.Now().UnixMilli(),
		record.ControlRecord{Type: record.ControlVoters, Value: (&record.Voters{Voters: set.voters}).Value()})
	if err := q.log.records.Room(q.unwritten+int64(len(b)), metadatalog.PriorityCritical); err != nil {
		return err
	}
	if err := q.proposeBatch(b); err != nil {
		return err
	}
	op.until = q.tail
	q.parked = append(q.parked, op)
	return nil
}

// announceVoters has a new leader bring the voters into the log if only the bootstrap snapshot
// named them, or if its own listeners have changed.
//
// Differs from Kafka: there these records are in the batch of the LeaderChange.
func (q *Quorum) announceVoters() error {
	updated := slices.Clone(q.conf.voters)
	for i := range updated {
		if raftIDOf(updated[i]) == q.id && len(q.o.Listeners) > 0 {
			updated[i].Endpoints = q.o.Listeners
		}
	}
	if q.conf.kraftVersion == 0 || q.conf.offset >= 0 && slices.EqualFunc(updated, q.conf.voters, equalVoters) {
		return nil
	}
	b := record.NewControlBatch(q.tail, q.leadership.epoch, q.o.Now().UnixMilli(),
		record.ControlRecord{Type: record.ControlKRaftVersion, Value: record.KRaftVersion{Level: q.conf.kraftVersion}.Value()},
		record.ControlRecord{Type: record.ControlVoters, Value: (&record.Voters{Voters: updated}).Value()})
	return q.proposeBatch(b)
}

// followJoin returns the vote to a learner that keeps up with the log, and forgets
// one that nobody waits for any more.
func (q *Quorum) followJoin() {
	j := q.joining
	if j == nil {
		return
	}
	if j.op.taken.Load() {
		q.endJoin()
		return
	}
	keepsUp := false
	q.node.WithProgress(func(id uint64, _ raft.ProgressType, p tracker.Progress) {
		keepsUp = keepsUp || id == raftIDOf(j.voter) && p.State == tracker.StateReplicate && p.Match >= j.target
	})
	if !keepsUp || !q.deciding() || !j.op.taken.CompareAndSwap(false, true) {
		return
	}
	q.joining = nil
	if err := q.proposeVoters(j.op, append(slices.Clone(q.conf.voters), j.voter)); err != nil {
		j.op.finish(nil, err)
	}
}

// endJoin gives up on a controller that has not become a voter.
func (q *Quorum) endJoin() {
	if q.joining != nil {
		q.joining.op.finish(nil, errNotController(q.leadership.leader))
		q.joining = nil
	}
}

// applyChange tells raft of one node that it is to count or to send to.
func (q *Quorum) applyChange(kind raftpb.ConfChangeType, id uint64) {
	q.node.ApplyConfChange(&raftpb.ConfChangeV2{Changes: []*raftpb.ConfChangeSingle{{Type: kind.Enum(), NodeId: new(id)}}})
}

// reconfigure makes raft count votes by what the log says last about the voters,
// committed or not, as in Apache Kafka. A leader changes one voter at a time; who
// follows may learn of several at once, and takes them one after the other, those
// that come first, since raft does not know a quorum without voters.
func (q *Quorum) reconfigure() {
	next := q.log.voters.latest()
	if next.offset == q.conf.offset {
		return
	}
	added, removed := next.without(q.conf), q.conf.without(next)
	for _, id := range added {
		q.applyChange(raftpb.ConfChangeAddNode, id)
	}
	for _, id := range removed {
		q.applyChange(raftpb.ConfChangeRemoveNode, id)
	}
	q.setConf(next)
	if len(added)+len(removed) > 0 {
		q.logger.Info("The voters of the metadata quorum have changed", "voters", len(next.voters), "offset", int64(next.offset))
	}
}

package quorum

import (
	"context"
	"errors"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"

	"moldau.dev/moldau/internal/kafka"
)

// The upgrade from kraft.version 0 to 1 writes the static voters into the log, together with their directory IDs
// (KIP-853). The majorities stay the same, but every raft ID changes, because it now includes the directory ID.
//
// Raft cannot change its own ID. A node therefore restarts raft from its durable state whenever the upgrade enters or
// leaves its log, exactly as a restart of the process would. That includes the leader, so the next leader commits the
// upgrade.
//
// Until all voters have the upgrade in their logs, both kinds of raft IDs are in use. Only the static nodes translate
// between them. A dynamic node ignores messages with static IDs. It cannot be cut off by that: without a leader it
// sends pre-votes, from which the static nodes learn its ID.

// maxDynamicPeers is the maximum number of raft IDs that a static node remembers.
const maxDynamicPeers = 100

// UpgradeKRaftVersion converts a static quorum to a dynamic one, and returns when the change is committed. voters must
// list each static voter with its directory ID and endpoints. It does nothing if the quorum is already dynamic.
//
// The errors are NOT_CONTROLLER, REQUEST_TIMED_OUT, and INVALID_UPDATE_VERSION if voters does not match the quorum.
//
// Differs from Kafka: the upgrade from a static to a dynamic quorum (kraft.version 1) causes one election of the active
// controller.
func (q *Quorum) UpgradeKRaftVersion(ctx context.Context, voters []Voter) error {
	err := q.changeVoters(ctx, func(op *operation) {
		if err := q.proposeUpgrade(op, voters); err != nil {
			op.finish(nil, err)
		}
	})
	if !errors.Is(err, kerr.NotController) {
		return err
	}
	for {
		changed := q.changeNotifier.next()
		switch {
		case q.KRaftVersion() == 0:
			return err
		case q.AreVotersCommitted():
			return nil
		}
		select {
		case <-changed:
		case <-q.stopped:
			return err
		case <-ctx.Done():
			return timeoutError(ctx)
		}
	}
}

func (q *Quorum) proposeUpgrade(op *operation, voters []Voter) error {
	set := newVoterSet(maxKRaftVersion, voters, q.proposedEnd)
	switch {
	case !q.canExecute():
		return errNotController(q.leadership.leader)
	case q.conf.kraftVersion > 0:
		op.finish(nil, nil)
		return nil
	case !slices.Equal(set.nodes(), q.conf.nodes()),
		slices.ContainsFunc(voters, func(v Voter) bool { return v.DirectoryID.IsZero() }):
		return kafka.Errorf(kerr.InvalidUpdateVersion,
			"The upgrade of kraft.version needs the directory IDs of exactly the voters %v.", q.conf.nodes())
	}
	return q.proposeVoterBatch(op, q.versionAndVotersBatch(set.kraftVersion, set.voters))
}

// restartRaft replaces the raft node after the raft IDs have changed. Everything that the old node has promised to
// other voters must be durable.
func (q *Quorum) restartRaft() error {
	wasLeader := q.elected
	q.onLeaderChange(raft.SoftState{RaftState: raft.StateFollower})
	q.dynamicPeers = nil
	q.logger.Info("The kraft.version of the metadata quorum has changed", "kraft.version", q.conf.kraftVersion)
	if err := q.newRaftNode(); err != nil {
		return err
	}
	if !wasLeader && !q.isOnlyVoter() {
		return nil
	}
	return q.node.Campaign()
}

// translateInbound puts static raft IDs into a message from a dynamic node, if this node is static. It remembers the
// sender's ID for the response.
func (q *Quorum) translateInbound(m *raftpb.Message) {
	if hasDirectory(q.id) {
		return
	}
	sender := nodeOf(m.GetFrom())
	if !hasDirectory(m.GetTo()) {
		delete(q.dynamicPeers, sender)
		return
	}
	if _, known := q.dynamicPeers[sender]; !known && len(q.dynamicPeers) >= maxDynamicPeers {
		return
	}
	if q.dynamicPeers == nil {
		q.dynamicPeers = map[kafka.NodeID]uint64{}
	}
	// Remember the sender even if it addresses an earlier disk of this node. This node's pre-votes then reach the
	// leader, which adds it as a learner.
	q.dynamicPeers[sender] = m.GetFrom()
	if m.GetTo() == raftID(q.o.NodeID, q.o.DirectoryID) {
		m.From = new(raftID(sender, kafka.UUID{}))
		m.To = new(q.id)
	}
}

// transmit passes a message to the transport, with the kind of raft IDs that the recipient uses.
func (q *Quorum) transmit(to Voter, m *raftpb.Message) {
	if id, isDynamic := q.dynamicPeers[to.ID]; isDynamic {
		m.From = new(raftID(q.o.NodeID, q.o.DirectoryID))
		m.To = new(id)
	}
	q.o.Transport.Send(to, m)
}

// hasDirectory reports whether a raft ID includes a directory ID.
func hasDirectory(raftID uint64) bool { return raftID>>32 != 0 }

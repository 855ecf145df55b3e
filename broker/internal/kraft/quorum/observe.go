package quorum

import (
	"moldau.dev/moldau/internal/base/vfs"
	"moldau.dev/moldau/internal/kafka"
)

// ReadState reads quorum-state in the directory of the metadata log; without one there is no
// leader and epoch 0.
func ReadState(fsys vfs.FS, dir string) (State, error) {
	s, err := readQuorumState(fsys, dir)
	return State{Leader: s.leader, Epoch: s.epoch, Voted: s.voted, VotedDirectory: s.votedDirectory}, err
}

// NoteLeader notes in quorum-state, for a node without a vote, who leads in which epoch. If
// the node has a vote later, or had one before, it knows by that which epochs are over.
func NoteLeader(fsys vfs.FS, dir string, leader kafka.NodeID, epoch kafka.LeaderEpoch, kraftVersion int16, voters []Voter) error {
	state, err := readQuorumState(fsys, dir)
	if err != nil {
		return err
	}
	next := state
	if epoch > next.epoch {
		next = noQuorumState()
		next.epoch = epoch
	}
	if epoch == next.epoch && leader != kafka.NoNode {
		next.leader = leader
	}
	if next == state {
		return nil
	}
	return writeQuorumState(fsys, dir, next, newVoterSet(kraftVersion, voters, kafka.UnknownOffset))
}

package quorum

import (
	"moldau.dev/moldau/internal/base/vfs"
	"moldau.dev/moldau/internal/kafka"
)

// ReadState reads the quorum-state file in the metadata partition's directory. If there is no file, it returns no
// leader and epoch 0.
func ReadState(fsys vfs.FS, dir string) (State, error) {
	s, err := readQuorumState(fsys, dir)
	return State{Leader: s.leader, Epoch: s.epoch, Voted: s.voted, VotedDirectory: s.votedDirectory}, err
}

// SaveLeader records the leader and its epoch in the quorum-state file of an observer. If the node later runs as a
// voter, the stored epoch prevents it from voting in older epochs.
func SaveLeader(
	fsys vfs.FS, dir string, leader kafka.NodeID, epoch kafka.LeaderEpoch, kraftVersion int16, voters []Voter,
) error {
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

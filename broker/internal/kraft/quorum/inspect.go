package quorum

import "moldau.dev/moldau/internal/kafka"

// StateFile is the name of raft's state in the metadata partition's directory.
const StateFile = quorumStateFile

// State is the content of a quorum-state file.
type State struct {
	Leader         kafka.NodeID // kafka.NoNode if unknown.
	Epoch          kafka.LeaderEpoch
	Voted          kafka.NodeID // kafka.NoNode if for nobody.
	VotedDirectory kafka.UUID   // Zero if not told.
}

// ParseState reads the content of a quorum-state file.
func ParseState(b []byte) (State, error) {
	s, err := decodeQuorumState(b)
	return State{Leader: s.leader, Epoch: s.epoch, Voted: s.voted, VotedDirectory: s.votedDirectory}, err
}

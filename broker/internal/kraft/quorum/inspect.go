package quorum

import "moldau.dev/moldau/internal/kafka"

// StateFile is the name of the file with raft's persistent state in the metadata partition's directory.
const StateFile = quorumStateFile

// State is the content of a quorum-state file.
type State struct {
	Leader         kafka.NodeID // kafka.NoNode if the leader is unknown.
	Epoch          kafka.LeaderEpoch
	Voted          kafka.NodeID // kafka.NoNode if the node has not voted in this epoch.
	VotedDirectory kafka.UUID   // Zero if the file does not record it.
}

// ParseState parses the content of a quorum-state file.
func ParseState(b []byte) (State, error) {
	s, err := decodeQuorumState(b)
	return State{Leader: s.leader, Epoch: s.epoch, Voted: s.voted, VotedDirectory: s.votedDirectory}, err
}

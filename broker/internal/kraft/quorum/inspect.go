package quorum

import "moldau.dev/moldau/internal/kafka"

// StateFile is the name of the file with raft's persistent state in the metadata partition's directory.
const StateFile = quorumStateFile

// State is the content of a quorum-state file.
type State struct {
	Leader kafka.NodeID // The quorum leader, or kafka.NoNode if it is unknown.
	Epoch  kafka.LeaderEpoch
	// The candidate that this node voted for in this epoch, or kafka.NoNode if it has not voted.
	Voted kafka.NodeID
	// The directory ID of the candidate that this node voted for, or zero if the file does not record it.
	VotedDirectory kafka.UUID
}

// ParseState parses the content of a quorum-state file.
func ParseState(b []byte) (State, error) {
	s, err := decodeQuorumState(b)
	return State{Leader: s.leader, Epoch: s.epoch, Voted: s.voted, VotedDirectory: s.votedDirectory}, err
}

package quorum

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"moldau.dev/moldau/internal/base/vfs"
	"moldau.dev/moldau/internal/kafka"
)

// quorumStateFile is the name of the file with raft's persistent state in the metadata partition's directory.
const quorumStateFile = "quorum-state"

// quorumState is the content of Kafka's quorum-state file: the epoch, its leader, and this node's vote. It corresponds
// to raft's HardState without the commit index, which a restarted node learns from the leader.
type quorumState struct {
	leader         kafka.NodeID
	epoch          kafka.LeaderEpoch
	voted          kafka.NodeID
	votedDirectory kafka.UUID
}

func noQuorumState() quorumState {
	return quorumState{leader: kafka.NoNode, voted: kafka.NoNode}
}

// quorumStateV0 is the file format for kraft.version 0, and quorumStateV1 the format for kraft.version 1.
type quorumStateV0 struct {
	ClusterID     string         `json:"clusterId"`
	LeaderID      int32          `json:"leaderId"`
	LeaderEpoch   int32          `json:"leaderEpoch"`
	VotedID       int32          `json:"votedId"`
	AppliedOffset int64          `json:"appliedOffset"`
	CurrentVoters []quorumVoter0 `json:"currentVoters"`
	DataVersion   int16          `json:"data_version"`
}

type quorumVoter0 struct {
	VoterID int32 `json:"voterId"`
}

type quorumStateV1 struct {
	LeaderID         int32  `json:"leaderId"`
	LeaderEpoch      int32  `json:"leaderEpoch"`
	VotedID          int32  `json:"votedId"`
	VotedDirectoryID string `json:"votedDirectoryId"`
	DataVersion      int16  `json:"data_version"`
}

// encode returns the content of the quorum-state file. Only version 0 of the file lists the voters.
func (s quorumState) encode(v voterSet) []byte {
	var data any
	if v.kraftVersion == 0 {
		state := quorumStateV0{
			LeaderID:      int32(s.leader),
			LeaderEpoch:   int32(s.epoch),
			VotedID:       int32(s.voted),
			CurrentVoters: []quorumVoter0{},
		}
		for _, voter := range v.voters {
			state.CurrentVoters = append(state.CurrentVoters, quorumVoter0{VoterID: int32(voter.ID)})
		}
		data = state
	} else {
		data = quorumStateV1{
			LeaderID: int32(s.leader), LeaderEpoch: int32(s.epoch), VotedID: int32(s.voted),
			VotedDirectoryID: s.votedDirectory.String(), DataVersion: 1,
		}
	}
	b, _ := json.Marshal(data) // Marshaling integers and strings cannot fail.
	return b
}

// decodeQuorumState parses either version of the file. It ignores unknown fields, as Apache Kafka does.
func decodeQuorumState(b []byte) (quorumState, error) {
	var data struct {
		LeaderID         *int32  `json:"leaderId"`
		LeaderEpoch      *int32  `json:"leaderEpoch"`
		VotedID          *int32  `json:"votedId"`
		VotedDirectoryID *string `json:"votedDirectoryId"`
		DataVersion      *int16  `json:"data_version"`
	}
	if err := json.Unmarshal(b, &data); err != nil {
		return quorumState{}, err
	}
	switch {
	case data.DataVersion == nil:
		return quorumState{}, errors.New("data_version is missing")
	case *data.DataVersion < 0 || *data.DataVersion > 1:
		return quorumState{}, fmt.Errorf("data_version %d is not supported (0 and 1 are)", *data.DataVersion)
	case data.LeaderID == nil || data.LeaderEpoch == nil || data.VotedID == nil:
		return quorumState{}, errors.New("leaderId, leaderEpoch or votedId is missing")
	}
	s := quorumState{
		leader: kafka.NodeID(*data.LeaderID),
		epoch:  kafka.LeaderEpoch(*data.LeaderEpoch),
		voted:  kafka.NodeID(*data.VotedID),
	}
	if data.VotedDirectoryID != nil {
		id, err := kafka.ParseUUID(*data.VotedDirectoryID)
		if err != nil {
			return quorumState{}, fmt.Errorf("votedDirectoryId: %w", err)
		}
		s.votedDirectory = id
	}
	if s.epoch < 0 {
		s.epoch = 0 // Apache Kafka writes epoch -1 before the first election.
	}
	return s, nil
}

// readQuorumState reads the quorum-state file. If there is none, it returns the state of a node that has never voted.
func readQuorumState(fsys vfs.FS, dir string) (quorumState, error) {
	path := filepath.Join(dir, quorumStateFile)
	b, err := vfs.ReadFile(fsys, path)
	if errors.Is(err, fs.ErrNotExist) {
		return noQuorumState(), nil
	}
	if err != nil {
		return quorumState{}, err
	}
	s, err := decodeQuorumState(b)
	if err != nil {
		return quorumState{}, fmt.Errorf("%s is damaged: %w", path, err)
	}
	return s, nil
}

// writeQuorumState durably replaces the quorum-state file. If the disk has no room for a temporary file, it overwrites
// the file in place. That is safe because the content fits into one sector, which disks write atomically.
func writeQuorumState(fsys vfs.FS, dir string, s quorumState, v voterSet) error {
	path := filepath.Join(dir, quorumStateFile)
	err := vfs.WriteFileAtomic(fsys, path, s.encode(v))
	if err == nil || vfs.Classify(err) != vfs.Full {
		// Never retry the write of quorum-state after a failed fsync, even if the cause was a full disk.
		return err
	}
	if exists, _ := vfs.Exists(fsys, path); !exists {
		return err
	}
	return errors.Join(vfs.RemoveIfExists(fsys, path+".tmp"), overwriteQuorumState(fsys, path, s.encode(v)))
}

func overwriteQuorumState(fsys vfs.FS, path string, data []byte) error {
	f, err := fsys.OpenFile(path, os.O_RDWR, 0)
	if err != nil {
		return err
	}
	size, err := f.Size()
	if err == nil {
		for int64(len(data)) < size {
			data = append(data, ' ')
		}
		_, err = f.WriteAt(data, 0)
	}
	if err == nil {
		err = f.Sync()
	}
	return errors.Join(err, f.Close())
}

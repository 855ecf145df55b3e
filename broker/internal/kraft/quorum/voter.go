package quorum

import (
	"cmp"
	"hash/crc32"
	"slices"

	"go.etcd.io/raft/v3/raftpb"

	"moldau.dev/moldau/internal/base/sorts"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/record"
)

// Voter is a controller that takes part in elections. With kraft.version 0, a voter is identified by its ID alone and
// DirectoryID is zero.
type Voter = record.Voter

// Endpoint is an address at which a voter listens for other controllers.
type Endpoint = record.VoterEndpoint

func equalVoters(a, b Voter) bool {
	return a.ID == b.ID && a.DirectoryID == b.DirectoryID && slices.Equal(a.Endpoints, b.Endpoints) &&
		a.MinKRaftVersion == b.MinKRaftVersion && a.MaxKRaftVersion == b.MaxKRaftVersion
}

// raftIDOf returns the voter's raft ID, which must be nonzero and must never be reused. It includes the directory ID,
// because a controller that returns with a new disk is a new voter (KIP-853).
func raftIDOf(v Voter) uint64 { return raftID(v.ID, v.DirectoryID) }

func raftID(node kafka.NodeID, directory kafka.UUID) uint64 {
	id := uint64(uint32(node)) + 1
	if directory.IsZero() {
		return id
	}
	// Use only 31 bits of the checksum, because raft reserves the highest IDs.
	return id | uint64(crc32.ChecksumIEEE(directory[:])&0x7fffffff)<<32
}

// nodeOf returns the node ID for a raft ID, or kafka.NoNode for raft.None.
func nodeOf(raftID uint64) kafka.NodeID {
	if raftID == 0 {
		return kafka.NoNode
	}
	return kafka.NodeID(uint32(raftID) - 1)
}

// voterSet is the set of voters at some offset, sorted by ID, together with the kraft.version. A voterSet is immutable
// once it is shared.
type voterSet struct {
	// kraftVersion is 0 if the voters come from controller.quorum.voters, and 1 if they come from the log.
	kraftVersion int16
	voters       []Voter
	// offset is the offset of the Voters record. It is -1 for the voters of the bootstrap snapshot and of
	// controller.quorum.voters.
	offset kafka.Offset
}

func newVoterSet(kraftVersion int16, voters []Voter, offset kafka.Offset) voterSet {
	voters = slices.Clone(voters)
	sorts.SortFunc(voters, func(a, b Voter) int { return cmp.Compare(a.ID, b.ID) })
	return voterSet{kraftVersion: kraftVersion, voters: voters, offset: offset}
}

func (s voterSet) nodes() []kafka.NodeID {
	nodes := make([]kafka.NodeID, len(s.voters))
	for i, v := range s.voters {
		nodes[i] = v.ID
	}
	return nodes
}

func (s voterSet) confState() *raftpb.ConfState {
	cs := &raftpb.ConfState{}
	for _, v := range s.voters {
		cs.Voters = append(cs.Voters, raftIDOf(v))
	}
	return cs
}

func (s voterSet) byRaftID(id uint64) (Voter, bool) {
	i := slices.IndexFunc(s.voters, func(v Voter) bool { return raftIDOf(v) == id })
	if i < 0 {
		return Voter{}, false
	}
	return s.voters[i], true
}

func (s voterSet) byNode(id kafka.NodeID) (Voter, bool) {
	i := slices.IndexFunc(s.voters, func(v Voter) bool { return v.ID == id })
	if i < 0 {
		return Voter{}, false
	}
	return s.voters[i], true
}

// without returns the raft IDs of the voters in s that are not in o.
func (s voterSet) without(o voterSet) []uint64 {
	var ids []uint64
	for _, v := range s.voters {
		if _, ok := o.byRaftID(raftIDOf(v)); !ok {
			ids = append(ids, raftIDOf(v))
		}
	}
	return ids
}

// voterHistory lists the voter sets in the log, newest last. The first entry is the set before the start of the log,
// from a snapshot or from the configuration.
type voterHistory []voterSet

func (h voterHistory) latest() voterSet { return h[len(h)-1] }

// before returns the voter set that was in effect just before offset. A snapshot that ends at offset stores this set.
func (h voterHistory) before(offset kafka.Offset) voterSet {
	for i := len(h) - 1; i > 0; i-- {
		if h[i].offset < offset {
			return h[i]
		}
	}
	return h[0]
}

// apply appends a new voter set to the history if control batch b changes the voters or the kraft.version.
func (h *voterHistory) apply(b record.Batch) error {
	records, err := b.ControlRecords()
	if err != nil {
		return err
	}
	set, changed := h.latest(), false
	for i, r := range records {
		switch r.Type {
		case record.ControlKRaftVersion:
			v, err := record.ParseKRaftVersion(r.Value)
			if err != nil {
				return err
			}
			set.kraftVersion = v.Level
			changed = true
		case record.ControlVoters:
			v, err := record.ParseVoters(r.Value)
			if err != nil {
				return err
			}
			set = newVoterSet(max(set.kraftVersion, 1), v.Voters, b.BaseOffset()+kafka.Offset(i))
			changed = true
		}
	}
	if changed {
		*h = append(*h, set)
	}
	return nil
}

// truncate removes the voter sets at and after offset end.
func (h *voterHistory) truncate(end kafka.Offset) {
	for len(*h) > 1 && h.latest().offset >= end {
		*h = (*h)[:len(*h)-1]
	}
}

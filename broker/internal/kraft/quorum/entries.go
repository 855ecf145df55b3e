package quorum

import (
	"math"

	"go.etcd.io/raft/v3/raftpb"

	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/record"
)

// Raft has one entry for each record, and its index is the record's offset + 1 (ADR 1). The first entry of a batch
// carries the whole batch. The other entries are fillers that only occupy their indexes:
//
//	offset  0      1      2       3       4
//	index   1      2      3       4       5
//	data    batch  batch  filler  filler  batch
//
// Fillers are neither stored nor sent. Raft may split a sequence of entries anywhere, but the log stores only whole
// batches, so a node that has one entry of a batch has all of them.

// fillerSize is the data length of a filler entry. A filler is a placeholder raft entry that keeps raft indexes aligned
// with Kafka offsets, because one entry carries a whole batch of several records. The length is not 0, because
// the entries that raft creates itself are empty.
const fillerSize = 1

func isFiller(e *raftpb.Entry) bool { return len(e.GetData()) == fillerSize }

// appendEntries appends the raft entries for a batch to entries.
func appendEntries(entries []*raftpb.Entry, b record.Batch) []*raftpb.Entry {
	data := []byte(b)
	for offset := b.BaseOffset(); offset < b.NextOffset(); offset++ {
		entries = append(entries, &raftpb.Entry{
			Index: new(uint64(offset) + 1),
			Term:  new(uint64(b.LeaderEpoch())),
			Data:  data,
		})
		data = data[:fillerSize]
	}
	return entries
}

// pack prepares the entries of an outgoing raft message. It removes the filler entries, which are placeholders for the
// second and later offsets of a batch. It replaces each empty entry that raft created itself with the control batch
// that the leader stored for it, so that every voter stores the same bytes.
func (q *Quorum) pack(m *raftpb.Message) {
	entries := m.GetEntries()
	m.Entries = nil
	for _, e := range entries {
		if len(e.GetData()) == 0 {
			stored, err := q.storage.Entries(e.GetIndex(), e.GetIndex()+1, math.MaxUint64)
			if err != nil || stored[0].GetTerm() != e.GetTerm() {
				return // Stop here, because a newer leader has overwritten this entry in the local log.
			}
			e = stored[0]
		}
		if !isFiller(e) {
			m.Entries = append(m.Entries, e)
		}
	}
}

// unpack restores the filler entries that pack removed from a raft message. It drops the first batch that is not
// contiguous or has an impossible record count, and all batches after it.
func (q *Quorum) unpack(m *raftpb.Message) {
	packed := m.GetEntries()
	if len(packed) == 0 {
		return
	}
	m.Entries = nil
	// The Index field of the append message may point into the middle of a record batch. If the local log already has
	// that batch, advance Index to the end of the batch. Otherwise leave it unchanged, and raft rejects the message.
	if base := uint64(record.Batch(packed[0].GetData()).BaseOffset()); base > m.GetIndex() {
		if epoch, ok := q.log.epochOf(base); ok && uint64(epoch) == m.GetLogTerm() {
			m.Index = &base
		}
	}
	next := kafka.Offset(m.GetIndex())
	for _, e := range packed {
		b := record.Batch(e.GetData())
		if n := int(b.LastOffsetDelta()); b.BaseOffset() != next || n < 0 || n >= len(b.Payload())/minRecordSize {
			return
		}
		m.Entries = appendEntries(m.Entries, b)
		next = b.NextOffset()
	}
}

// minRecordSize is the smallest size of a record in bytes. It limits how many records a batch may claim to have.
const minRecordSize = 7

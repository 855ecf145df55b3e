package quorum

import (
	"math"

	"go.etcd.io/raft/v3/raftpb"

	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/record"
)

// Raft has an entry for each record, whose index is the record's offset + 1 (ADR 1). The first
// entry of a batch carries all of it, the others only count:
//
//	offset     0       1       2       3       4
//	index      1       2       3       4       5
//	data     batch   batch  filler  filler   batch
//
// Fillers are neither stored nor sent. Raft may cut a run of entries anywhere, but a log takes
// whole batches only: who has one entry of a batch has them all.

// fillerSize is that of a filler's data. An entry without any is one that raft has made itself.
const fillerSize = 1

func isFiller(e *raftpb.Entry) bool { return len(e.GetData()) == fillerSize }

// appendEntries appends the entries of a batch.
func appendEntries(entries []*raftpb.Entry, b record.Batch) []*raftpb.Entry {
	data := []byte(b)
	for offset := b.BaseOffset(); offset < b.NextOffset(); offset++ {
		entries = append(entries, &raftpb.Entry{Index: new(uint64(offset) + 1), Term: new(uint64(b.LeaderEpoch())), Data: data})
		data = data[:fillerSize]
	}
	return entries
}

// pack leaves of a message's entries one for each batch that begins among them. What raft made
// itself is replaced by the batch it became, so that every voter stores the same bytes.
func (q *Quorum) pack(m *raftpb.Message) {
	entries := m.GetEntries()
	m.Entries = nil
	for _, e := range entries {
		if len(e.GetData()) == 0 {
			stored, err := q.storage.Entries(e.GetIndex(), e.GetIndex()+1, math.MaxUint64)
			if err != nil || stored[0].GetTerm() != e.GetTerm() {
				return // Another leader has overwritten it meanwhile.
			}
			e = stored[0]
		}
		if !isFiller(e) {
			m.Entries = append(m.Entries, e)
		}
	}
}

// unpack returns a message the entries of its batches, as far as they follow each other.
func (q *Quorum) unpack(m *raftpb.Message) {
	packed := m.GetEntries()
	if len(packed) == 0 {
		return
	}
	m.Entries = nil
	// The message may begin within a batch. If that is here it goes on from its end, else raft refuses it.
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
		m.Entries, next = appendEntries(m.Entries, b), b.NextOffset()
	}
}

// minRecordSize bounds how many records a batch may claim to have.
const minRecordSize = 7

package offline

import (
	"fmt"
	"path/filepath"

	"moldau.dev/moldau/broker/internal/storage/producerstate"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/record"
)

const txnEntrySize = producerstate.AbortedTxnSize

// producerCheck rebuilds a partition's producer state from its batches and compares it with the producer snapshots.
type producerCheck struct {
	c     *partitionCheck
	state *producerstate.Manager
	// snapshots holds the offsets of the snapshots that have not been compared yet.
	snapshots []kafka.Offset
}

func (p *producerCheck) init(c *partitionCheck) {
	p.c = c
	p.state = producerstate.New(c.tp, nil)
	p.snapshots = c.partitionDir.snapshots
}

// compareUpTo compares each snapshot at or below offset with the replayed state. Call it before replaying the batch at
// offset.
func (p *producerCheck) compareUpTo(offset kafka.Offset) {
	for len(p.snapshots) > 0 && p.snapshots[0] <= offset {
		p.compare(p.snapshots[0])
		p.snapshots = p.snapshots[1:]
	}
}

// finish compares any producer snapshot at the log end offset with the replayed producer state. It reports the
// snapshots beyond that offset as findings.
func (p *producerCheck) finish() {
	p.compareUpTo(max(p.c.next, 0))
	for _, offset := range p.snapshots {
		if !p.c.lost {
			p.c.report(newFinding(codeSnapshotLate, p.path(offset), "the log ends at %d", p.c.next).
				withOffset(int64(offset)))
		}
	}
}

func (p *producerCheck) path(offset kafka.Offset) string {
	return filepath.Join(p.c.path, producerstate.SnapshotFileName(offset))
}

// replay applies a batch to the producer state, and records the transaction that the batch aborts, if any.
func (p *producerCheck) replay(s *segmentCheck, v2 record.Batch) {
	completed, err := p.state.Replay(v2)
	if err != nil {
		// The transaction marker is malformed, which the record check has already reported. Skip the later checks that
		// need all records.
		s.lost = true
		return
	}
	if completed != nil && completed.Aborted {
		t := completed.AbortedTxn()
		s.aborted = append(s.aborted, AbortedTxn{
			ProducerID:       int64(t.ProducerID),
			FirstOffset:      int64(t.FirstOffset),
			LastOffset:       int64(t.LastOffset),
			LastStableOffset: int64(t.LastStableOffset),
		})
	}
}

// compare checks that the producer snapshot file for offset matches the producer state that results from replaying the
// log up to that offset.
func (p *producerCheck) compare(offset kafka.Offset) {
	path := p.path(offset)
	data, err := readSmallFile(p.c.v.fs, path)
	if err != nil {
		p.c.report(newFinding(codeUnreadable, path, "%v", err))
		return
	}
	entries, err := producerstate.ParseSnapshot(data)
	if err != nil {
		p.c.report(newFinding(codeSnapshot, path, "%v", err))
		return
	}
	if p.c.lost || offset <= p.c.first {
		return
	}
	replayed := map[kafka.ProducerID]producerstate.SnapshotEntry{}
	for _, e := range p.state.SnapshotEntries() {
		replayed[e.ProducerID] = e
	}
	for i, e := range entries {
		if i+1 < len(entries) && entries[i+1].ProducerID == e.ProducerID {
			continue // The snapshot has one entry per recent batch. Compare only the producer's latest one.
		}
		r, ok := replayed[e.ProducerID]
		delete(replayed, e.ProducerID)
		if difference := p.describeDifference(offset, e, r, ok); difference != "" {
			p.c.report(newFinding(codeSnapshotWrong, path, "producer %d: %s", e.ProducerID, difference))
		}
	}
	for id, r := range replayed {
		// Report a missing producer only if it has an open transaction. Any other producer may have expired before the
		// snapshot was taken.
		if r.CurrentTxnFirstOffset >= 0 {
			p.c.report(newFinding(codeSnapshotWrong, path,
				"producer %d is missing, but has an open transaction that began at offset %d",
				id, r.CurrentTxnFirstOffset))
		}
	}
}

// describeDifference describes how a producer's snapshot entry e differs from its replayed entry r, or returns "" if
// they are consistent.
func (p *producerCheck) describeDifference(
	offset kafka.Offset, e, r producerstate.SnapshotEntry, replayed bool,
) string {
	unknown := p.c.gaps || p.c.policy == policyCompact
	switch {
	case e.LastOffset >= offset || e.CurrentTxnFirstOffset >= offset:
		return fmt.Sprintf("last offset %d and transaction start %d are not both below the snapshot's offset %d",
			e.LastOffset, e.CurrentTxnFirstOffset, offset)
	case !replayed && e.LastOffset >= p.c.first && !unknown:
		return fmt.Sprintf("the snapshot has last offset %d, but the log has no batch from this producer", e.LastOffset)
	case !replayed || unknown:
		return ""
	case e.ProducerEpoch != r.ProducerEpoch:
		return fmt.Sprintf("the snapshot has epoch %d, but the log has %d", e.ProducerEpoch, r.ProducerEpoch)
	case e.LastOffset != r.LastOffset && (r.LastOffset >= 0 || e.LastOffset >= p.c.first):
		return fmt.Sprintf("the snapshot has last offset %d, but the log has %d", e.LastOffset, r.LastOffset)
	case e.LastSequence != r.LastSequence && r.LastOffset >= 0:
		return fmt.Sprintf("the snapshot has last sequence %d, but the log has %d", e.LastSequence, r.LastSequence)
	case e.CurrentTxnFirstOffset != r.CurrentTxnFirstOffset &&
		(e.CurrentTxnFirstOffset < 0 || e.CurrentTxnFirstOffset >= max(p.c.first, p.c.logStart)):
		return fmt.Sprintf("the snapshot has an open transaction from offset %d, but the log has %d (-1 means none)",
			e.CurrentTxnFirstOffset, r.CurrentTxnFirstOffset)
	default:
		return ""
	}
}

// readTxnIndex reads all entries of a .txnindex file, and returns false if the file is unreadable or malformed. A
// missing file is valid, because a segment without aborted transactions has none.
func (s *segmentCheck) readTxnIndex(path string) ([]AbortedTxn, bool) {
	data, err := readSmallFile(s.v.fs, path)
	if isNotExist(err) {
		return nil, true
	}
	if err != nil {
		s.report(newFinding(codeUnreadable, path, "%v", err))
		return nil, false
	}
	var entries []AbortedTxn
	for position := 0; position < len(data); position += txnEntrySize {
		t, err := producerstate.ParseAbortedTxn(data[position:])
		problem := ""
		switch {
		case err != nil:
			problem = err.Error()
		case t.FirstOffset > t.LastOffset:
			problem = fmt.Sprintf("a transaction begins at offset %d, after its last offset %d",
				t.FirstOffset, t.LastOffset)
		case len(entries) > 0 && int64(t.LastOffset) <= entries[len(entries)-1].LastOffset:
			problem = fmt.Sprintf("offset %d follows offset %d", t.LastOffset, entries[len(entries)-1].LastOffset)
		}
		if problem != "" {
			s.reportIndex(newFinding(codeTxnFormat, path, "%s", problem).withPosition(int64(position)))
			return nil, false
		}
		entries = append(entries, AbortedTxn{
			ProducerID:       int64(t.ProducerID),
			FirstOffset:      int64(t.FirstOffset),
			LastOffset:       int64(t.LastOffset),
			LastStableOffset: int64(t.LastStableOffset),
		})
	}
	return entries, true
}

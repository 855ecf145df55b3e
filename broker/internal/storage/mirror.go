package storage

import (
	"slices"

	"moldau.dev/moldau/broker/internal/storage/leaderepoch"
	"moldau.dev/moldau/broker/internal/storage/producerstate"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/record"
)

// LeadMirror is like Lead for a leader that appends the batches of another cluster with AppendAsFollower (ADR 24).
// These batches have lower epochs, so the leader's own epoch is floating (see leaderepoch.Cache.SetFloating).
func (l *Log) LeadMirror(epoch kafka.LeaderEpoch) (kafka.Offset, error) {
	return l.lead(epoch, epoch)
}

// TruncateCommitted is like TruncateAsFollower for records that compaction may have seen. In that case it empties the
// log, because these records may have caused the removal of earlier ones. The caller must then copy the log again.
func (l *Log) TruncateCommitted(offset kafka.Offset, epoch kafka.LeaderEpoch) error {
	return l.truncate(epoch, func() error {
		if l.MayBeCompactedFrom(offset) {
			return l.beginFullTruncationLocked(min(offset, l.LogStartOffset()))
		}
		return l.beginTruncationLocked(offset)
	})
}

// MayBeCompactedFrom reports whether a finished or running compaction may have read records at or above an offset.
func (l *Log) MayBeCompactedFrom(offset kafka.Offset) bool {
	isCleanable := l.Config().Cleanup.Compact && offset < min(l.activeSegment().BaseOffset(), l.HighWatermark())
	return isCleanable || offset < kafka.Offset(l.cleaned.Load())
}

// pastStable is a result of StableOffsetAt.
type pastStable struct {
	generation  Generation
	end, stable kafka.Offset
}

// StableOffsetAt returns the last stable offset that the log had when it ended at a batch boundary. It returns
// ErrOffloaded if the log has offloaded records, and no producer snapshot on disk covers them. That is the case below
// the local log start offset, and after compaction has deleted the snapshots.
//
// It reads up to a whole segment. It remembers its last result, so that a caller that times out with many logs gets
// further in its next attempt.
func (l *Log) StableOffsetAt(end kafka.Offset) (kafka.Offset, error) {
	result := pastStable{generation: l.Generation(), end: end}
	l.mu.Lock()
	last := l.pastStable
	l.mu.Unlock()
	if last.generation == result.generation && last.end == end {
		return last.stable, nil
	}
	state, from, err := l.nearestProducers(end, ProducerSnapshot{})
	if err != nil {
		return 0, err
	}
	if state == nil {
		if l.HasOffloaded() {
			return 0, ErrOffloaded
		}
		state = producerstate.New(l.tp, l.dir.env.producerConfig)
	}
	if err := l.replayInto(state, from, end); err != nil {
		return 0, l.ReportCorruption(err)
	}
	if l.HasOffloaded() && from < l.LocalLogStartOffset() {
		return 0, ErrOffloaded // Some of the records have left the disk before the replay.
	}
	result.stable = state.FirstOpenOffset(end)
	l.mu.Lock()
	l.pastStable = result
	l.mu.Unlock()
	return result.stable, nil
}

// AbortTransactions appends an abort marker with the given Unix time for each open transaction that matches.
// No other goroutine may append meanwhile.
func (l *Log) AbortTransactions(matches func(producerstate.Entry) bool, epoch kafka.LeaderEpoch, atMs int64) error {
	var markers []byte
	next := l.LogEndOffset()
	for _, p := range l.OpenTransactions() {
		if matches(p) {
			marker := record.EndTxnMarker{CoordinatorEpoch: p.CoordinatorEpoch}
			b := record.NewEndTxnBatch(marker, atMs, p.ProducerID, p.ProducerEpoch)
			b.SetBaseOffset(next)
			b.SetLeaderEpoch(epoch)
			markers = append(markers, b...)
			next = b.NextOffset()
		}
	}
	_, err := l.AppendAsFollower(markers, epoch)
	return err
}

// EndMirroring prepares a formerly mirrored log for local producers. It aborts the mirrored transactions that are open,
// and forgets the mirrored state of the producer IDs below ambiguousIDs. Mirroring ended at the Unix time endMs, with
// the start of ownEpoch. Every leader must call EndMirroring after Lead and before its first append.
func (l *Log) EndMirroring(epoch, ownEpoch kafka.LeaderEpoch, endMs int64, ambiguousIDs kafka.ProducerID) error {
	epochs := l.Epochs()
	first := slices.IndexFunc(epochs, func(e leaderepoch.Entry) bool { return e.Epoch >= ownEpoch })
	if first < 0 {
		return nil
	}
	end := epochs[first].StartOffset
	// If all mirrored records have been deleted, a transaction that began below end can be a local one. The scan for
	// hanging transactions then decides.
	if first > 0 || epoch == ownEpoch {
		isMirrored := func(p producerstate.Entry) bool { return p.CurrentTxnFirstOffset < end }
		if err := l.AbortTransactions(isMirrored, epoch, endMs); err != nil {
			return err
		}
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	part := producerstate.Mirrored{End: end, EndMs: endMs, AmbiguousIDs: ambiguousIDs}
	l.producers.ForgetMirrored(part, l.dir.env.nowMs())
	return nil
}

// LastCommits returns the last commit of each known producer.
func (l *Log) LastCommits() []producerstate.Commit {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.producers.LastCommits()
}

// OldestSegment returns the size of the first segment on disk that has records, and the Unix time in milliseconds from
// which its retention counts. The log must not be empty.
func (l *Log) OldestSegment() (size, timestampMs int64, _ error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if err := l.checkReadyLocked(); err != nil {
		return 0, 0, err
	}
	list := l.segmentList()
	s := list[max(floorSegmentIndex(list, l.LogStartOffset()), 0)]
	timestampMs, err := retentionTimestamp(s)
	return s.Size(), timestampMs, l.readError(err)
}

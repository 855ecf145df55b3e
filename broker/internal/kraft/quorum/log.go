package quorum

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sort"

	"moldau.dev/moldau/broker/internal/kraft/metadatalog"
	"moldau.dev/moldau/broker/internal/kraft/snapshot"
	"moldau.dev/moldau/internal/base/invariant"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/record"
)

const maxBatchBytes = metadatalog.MaxBatchBytes

// logPosition is the position just after a record. It holds the record's leader epoch and the next offset.
type logPosition struct {
	offset kafka.Offset
	epoch  kafka.LeaderEpoch
}

// index returns the raft index of the last record before the log position p. A record's raft index is its offset + 1,
// so the result equals p.offset.
func (p logPosition) index() uint64 { return uint64(p.offset) }

// id returns the ID of a snapshot that ends at the position.
func (p logPosition) id() snapshot.ID { return snapshot.ID{Offset: p.offset, Epoch: p.epoch} }

// endOf returns the position at which a snapshot ends.
func endOf(h snapshot.Header) logPosition {
	return logPosition{offset: h.Offset, epoch: h.Epoch}
}

// metadataLog adapts the log of __cluster_metadata-0 for raft. The quorum loop owns it, but other goroutines may read
// from the records field.
type metadataLog struct {
	records *metadatalog.Log
	options metadatalog.Options
	// floor is the first log position that raft can read. Initially it is the end of the newest snapshot. Older records
	// stay on disk until retention deletes them.
	floor logPosition
	end   logPosition // The position after the last record. It is never before the floor position.
	// epochs holds the position after the first record of each epoch.
	epochs []logPosition
	recent recentBatches
	// hasMetadata is true if the log has had a batch that is not a control batch since it was opened.
	hasMetadata bool
	// voters holds the voter sets from the control batches up to end.
	voters voterHistory
}

// openLog opens the metadata log and loads the records after position at, where a snapshot ends. Records before offset
// start may have been deleted.
func openLog(o metadatalog.Options, start kafka.Offset, at logPosition, voters voterSet) (*metadataLog, error) {
	records, err := metadatalog.Open(o, at.offset, start)
	if err != nil {
		return nil, err
	}
	l := &metadataLog{records: records, options: o}
	if err := l.load(at, voters); err != nil {
		return nil, errors.Join(err, records.Close())
	}
	return l, nil
}

func (l *metadataLog) load(at logPosition, voters voterSet) error {
	start := l.records.LogStartOffset()
	if start > at.offset {
		return l.records.CorruptionError(start, fmt.Errorf(
			"the log starts at offset %d, but the newest valid snapshot ends at %d: records in between are missing",
			start, at.offset))
	}
	l.reset(at, voters)
	wrong := kafka.UnknownOffset // Check that epochs never decrease, because the batch checksum does not cover them.
	err := l.records.Scan(at.offset, l.records.LogEndOffset(), func(b record.Batch) {
		if wrong < 0 && b.LeaderEpoch() < l.end.epoch {
			wrong = b.BaseOffset()
		}
		l.advance(b)
	})
	if err != nil {
		return err
	}
	if wrong >= 0 {
		return l.records.CorruptionError(wrong,
			fmt.Errorf("the leader epoch at offset %d is less than the one before", wrong))
	}
	if l.end.offset != l.records.LogEndOffset() {
		return l.records.CorruptionError(l.end.offset, fmt.Errorf(
			"the log ends at offset %d, and its last whole batch at %d", l.records.LogEndOffset(), l.end.offset))
	}
	l.records.SetHighWatermark(at.offset)
	return nil
}

// reset resets the in-memory state to an empty log that starts at the given position, with the given voter set.
func (l *metadataLog) reset(at logPosition, voters voterSet) {
	l.floor = at
	l.end = at
	l.voters = voterHistory{voters}
	l.epochs = nil
	l.recent = recentBatches{}
}

// advance updates the log end, the epoch list and the voter set after batch b has been added to the log.
func (l *metadataLog) advance(b record.Batch) {
	l.end = logPosition{offset: b.NextOffset(), epoch: b.LeaderEpoch()}
	if n := len(l.epochs); n == 0 || l.epochs[n-1].epoch != b.LeaderEpoch() {
		l.epochs = append(l.epochs, logPosition{offset: b.BaseOffset() + 1, epoch: b.LeaderEpoch()})
	}
	l.hasMetadata = l.hasMetadata || !b.IsControl()
	if b.IsControl() {
		if err := l.voters.apply(b); err != nil {
			l.options.Logger.Error("Skipping an unreadable control batch of the metadata log",
				"offset", int64(b.BaseOffset()), "err", err)
		}
	}
}

// append writes batches at the end of the log and syncs them. The log retains the batches, so the caller must not
// modify them afterwards.
func (l *metadataLog) append(ctx context.Context, batches []record.Batch) error {
	data := []byte(batches[0])
	if len(batches) > 1 {
		data = slices.Concat(batches...)
	}
	info, err := l.records.AppendAsFollower(data, kafka.NoLeaderEpoch)
	if last := batches[len(batches)-1].LastOffset(); err == nil && info.LastOffset != last {
		err = fmt.Errorf("the log appended the records up to offset %d instead of %d", info.LastOffset, last)
	}
	if err == nil {
		err = l.records.Flush(ctx, l.records.LogEndOffset())
	}
	if err != nil {
		return errors.Join(err, l.records.Failure())
	}
	for _, b := range batches {
		l.recent.push(b)
		l.advance(b)
	}
	return nil
}

// epochOf returns the leader epoch of the record at a raft index. It returns false if the index is outside the raft
// log.
func (l *metadataLog) epochOf(index uint64) (kafka.LeaderEpoch, bool) {
	if index == l.floor.index() {
		return l.floor.epoch, true
	}
	if index < l.floor.index() || index > l.end.index() {
		return 0, false
	}
	return l.epochs[searchPositions(l.epochs, index)].epoch, true
}

// searchPositions returns the largest i for which positions[i] has a raft index of at most index. The caller must
// ensure that there is one.
func searchPositions(positions []logPosition, index uint64) int {
	i := sort.Search(len(positions), func(i int) bool { return positions[i].index() > index }) - 1
	invariant.Assert(i >= 0, "index %d lies before the log", index)
	return i
}

// read returns the batches that contain the offsets [from, to), which must lie in [floor, end). It returns fewer
// batches if they exceed maxBytes, but at least one. The batches are shared and must not be modified.
func (l *metadataLog) read(from, to kafka.Offset, maxBytes uint64) (found []record.Batch, err error) {
	invariant.Assert(from >= l.floor.offset && to <= l.end.offset && from < to,
		"read of [%d, %d) from a log of [%d, %d)", from, to, l.floor.offset, l.end.offset)
	for size := uint64(0); from < to; {
		batches := l.recent.from(from)
		if len(batches) == 0 {
			if batches, err = l.records.ReadBatches(from, l.end.offset); err != nil {
				return nil, err
			}
		}
		for _, b := range batches {
			size += uint64(len(b))
			exceedsLimit := len(found) > 0 && size > maxBytes
			if from >= to || exceedsLimit {
				return found, nil
			}
			found = append(found, b)
			from = b.NextOffset()
		}
	}
	return found, nil
}

// truncate removes the batches at and after end. They were never committed, because a new leader has other records at
// those offsets.
func (l *metadataLog) truncate(end kafka.Offset) error {
	epoch, ok := l.epochOf(uint64(end))
	invariant.Assert(ok, "truncation to offset %d of a log of [%d, %d)", end, l.floor.offset, l.end.offset)
	if err := l.records.TruncateTo(end); err != nil {
		return err
	}
	l.end = logPosition{offset: end, epoch: epoch}
	l.epochs = slices.DeleteFunc(l.epochs, func(p logPosition) bool { return p.offset > end })
	l.recent.truncate(end)
	l.voters.truncate(end)
	return nil
}

// resetToSnapshot empties the log and makes it start at the end of a snapshot that is ahead of it.
func (l *metadataLog) resetToSnapshot(at logPosition, voters voterSet) error {
	if err := l.records.TruncateFullyAndStartAt(at.offset); err != nil {
		return err
	}
	l.reset(at, voters)
	return nil
}

// raiseFloor moves the start of the raft log to the end of a snapshot.
func (l *metadataLog) raiseFloor(at logPosition) {
	if at.index() <= l.floor.index() {
		return
	}
	l.floor = at
	if len(l.epochs) > 0 && l.epochs[0].index() <= at.index() {
		l.epochs = l.epochs[searchPositions(l.epochs, at.index()):]
	}
}

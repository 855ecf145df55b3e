package storage

import (
	"cmp"
	"errors"
	"io"
	"math"
	"sync"

	"github.com/twmb/franz-go/pkg/kerr"

	"moldau.dev/moldau/broker/internal/storage/producerstate"
	"moldau.dev/moldau/broker/internal/storage/segment"
	"moldau.dev/moldau/internal/base/atomicptr"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/record"
)

// AppendInfo is the result of an append.
type AppendInfo struct {
	// FirstOffset and LastOffset are the inclusive range of offsets assigned to the records. Both are -1 if nothing was
	// appended.
	FirstOffset, LastOffset kafka.Offset
	// LogAppendTime is the append time in Unix milliseconds if message.timestamp.type is LogAppendTime, and -1
	// otherwise.
	LogAppendTime int64
	// LogStartOffset is the log start offset after the append.
	LogStartOffset kafka.Offset
	// Duplicate indicates that the batch had already been appended, so nothing was written. The other fields describe
	// the original append.
	Duplicate bool
	// RecordErrors lists the records that caused the batch to be rejected. It is set only when the append returns an
	// error.
	RecordErrors []record.RecordError
}

func emptyAppendInfo() AppendInfo {
	return AppendInfo{
		FirstOffset:   kafka.UnknownOffset,
		LastOffset:    kafka.UnknownOffset,
		LogAppendTime: record.NoTimestamp,
	}
}

// validations pools record.Validation values to avoid an allocation per append.
var validations = sync.Pool{New: func() any { return new(record.Validation) }}

// AppendAsLeader validates a batch, assigns the next offsets to it and writes it on behalf of the leader of the given
// epoch. It modifies b in place and does not retain it. All errors are Kafka protocol errors, including
// NOT_LEADER_OR_FOLLOWER if the log has seen a newer epoch and KAFKA_STORAGE_ERROR if the disk is full or has failed.
//
// The batch is validated against the configuration in force when the call begins. Concurrent calls validate in parallel
// and may be appended in any order. The caller must submit the batches of one producer sequentially, or the sequence
// check may reject them.
func (l *Log) AppendAsLeader(b record.Batch, epoch kafka.LeaderEpoch, a producerstate.Append) (AppendInfo, error) {
	if err := l.ensureWritable(); err != nil {
		return emptyAppendInfo(), err
	}
	nowMs := l.dir.env.nowMs()
	b, recordErrors, err := l.validate(b, a.Origin, nowMs)
	if err != nil {
		info := emptyAppendInfo()
		info.RecordErrors = recordErrors
		return info, err
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.appendValidLocked(b, epoch, a, nowMs)
}

// validate validates a batch and returns the form in which it is stored. It runs without the log's lock because it may
// decompress the records, which takes much longer than writing them.
func (l *Log) validate(b record.Batch, origin record.Origin, nowMs int64) (record.Batch, []record.RecordError, error) {
	s := atomicptr.Load(&l.settings)
	v := validations.Get().(*record.Validation)
	defer validations.Put(v)
	*v = s.validation
	v.Topic = l.name
	v.NowMs = nowMs
	v.Origin = origin
	if origin == record.Coordinator && s.mode.HasReceipts {
		v.MaxMessageBytes = 0
	}
	result, err := v.Validate(b)
	if err != nil {
		return nil, result.RecordErrors, err
	}
	if int64(len(result.Batch)) > s.limits.SegmentBytes {
		return nil, nil, kafka.Errorf(kerr.RecordListTooLarge,
			"the batch of %d bytes is larger than segment.bytes of partition %v (%d)",
			len(result.Batch), l.tp, s.limits.SegmentBytes)
	}
	return result.Batch, nil, nil
}

// appendValidLocked appends a validated batch. It performs the steps that depend on the order of appends: checking the
// leader epoch and the producer's sequence number, and assigning the offsets and the append time.
func (l *Log) appendValidLocked(
	b record.Batch, epoch kafka.LeaderEpoch, a producerstate.Append, nowMs int64,
) (AppendInfo, error) {
	info := emptyAppendInfo()
	if err := l.checkWritableLocked(epoch); err != nil {
		return info, err
	}
	base := l.LogEndOffset()
	b.SetBaseOffset(base)
	b.SetLeaderEpoch(epoch)
	duplicate, err := l.producers.CheckAppend(b, a)
	if err != nil {
		return info, err
	}
	stamped := b.TimestampType() == record.LogAppendTime
	if duplicate != nil {
		return l.duplicateInfoLocked(duplicate, stamped), nil
	}
	if err := l.producers.Admit(b, a, nowMs); err != nil {
		return info, err
	}
	if stamped {
		// Read the clock again for the LogAppendTime, because other batches may have been appended with later
		// timestamps while this one was being validated.
		nowMs = cmp.Or(a.TimeMs, l.dir.env.nowMs())
		b.SetMaxTimestamp(record.LogAppendTime, nowMs)
	}
	if err := l.appendLocked(b, nowMs); err != nil {
		return info, l.ioError("append to", err)
	}
	if stamped {
		info.LogAppendTime = nowMs
	}
	info.FirstOffset = base
	info.LastOffset = b.LastOffset()
	l.finishAppendLocked(&info)
	return info, nil
}

// AppendAsFollower appends complete batches that were fetched from the leader. It ignores a partial batch at the end.
// It also stops at the first batch whose epoch is newer than currentLeaderEpoch, because such a batch was not written
// under the leadership that the fetch was for (KAFKA-18723).
//
// It returns OFFSET_OUT_OF_RANGE if the batches overlap the log or each other, CORRUPT_MESSAGE if a batch is corrupt,
// and NOT_LEADER_OR_FOLLOWER if the log has seen a newer leader epoch. Nothing is appended in these cases.
func (l *Log) AppendAsFollower(batches []byte, currentLeaderEpoch kafka.LeaderEpoch) (AppendInfo, error) {
	info := emptyAppendInfo()
	if err := l.ensureWritable(); err != nil {
		return info, err
	}
	batches, err := l.checkFetched(batches, currentLeaderEpoch)
	if err != nil || len(batches) == 0 {
		return info, err
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if err := l.checkWritableLocked(currentLeaderEpoch); err != nil {
		return info, err
	}
	first := record.Batch(batches).BaseOffset()
	if end := l.LogEndOffset(); first < end {
		return info, l.overlapError(first, end)
	}
	if err := l.appendLocked(batches, l.dir.env.nowMs()); err != nil {
		return info, l.ioError("append to", err)
	}
	info.FirstOffset = first
	info.LastOffset = l.LogEndOffset() - 1
	l.finishAppendLocked(&info)
	return info, nil
}

// checkFetched validates batches that were fetched from the leader and returns the prefix to append.
func (l *Log) checkFetched(batches []byte, currentLeaderEpoch kafka.LeaderEpoch) ([]byte, error) {
	var size int
	var first, next kafka.Offset
	for rest := batches; len(rest) > 0; {
		b, after, err := record.Read(rest)
		if errors.Is(err, io.ErrUnexpectedEOF) {
			break
		}
		if err == nil {
			err = b.Check()
		}
		if err == nil {
			// The log's lock is not needed here, because CheckAppend reads no producer state for a batch fetched from
			// the leader.
			_, err = l.producers.CheckAppend(b, producerstate.Append{Origin: record.Replication})
		}
		if err != nil {
			return nil, kafka.Errorf(kerr.CorruptMessage, "invalid batch fetched for %v after offset %d: %v",
				l.tp, next, err)
		}
		if currentLeaderEpoch != kafka.NoLeaderEpoch && b.LeaderEpoch() > currentLeaderEpoch {
			break
		}
		if size == 0 {
			first = b.BaseOffset()
		} else if b.BaseOffset() < next {
			return nil, l.overlapError(b.BaseOffset(), next)
		}
		if b.LastOffset()-first > math.MaxInt32 {
			// Stop here, because this batch's offsets would exceed the 31-bit offset range of one segment. The next
			// fetch returns the remaining batches.
			break
		}
		rest = after
		next = b.NextOffset()
		size += len(b)
	}
	return batches[:size], nil
}

func (l *Log) overlapError(offset, end kafka.Offset) error {
	return kafka.Errorf(kerr.OffsetOutOfRange, "the batch at offset %d overlaps the log of %v, which ends at offset %d",
		offset, l.tp, end)
}

// appendLocked writes validated batches, after rolling the active segment if necessary, and applies them to the
// producer state and the leader epoch cache.
func (l *Log) appendLocked(batches []byte, nowMs int64) error {
	first := record.Batch(batches)
	last, maxTimestamp := first.LastOffset(), record.NoTimestamp
	for rest := batches; len(rest) > 0; rest = rest[record.Batch(rest).Size():] {
		last = record.Batch(rest).LastOffset()
		maxTimestamp = max(maxTimestamp, record.Batch(rest).MaxTimestamp())
		if record.Batch(rest).IsReference() && len(batches) > record.ReferenceSize {
			return l.appendEachLocked(batches, nowMs)
		}
	}
	if first.IsReference() {
		if err := l.rollForReferenceLocked(first, nowMs); err != nil {
			return err
		}
	}
	limits := l.limitsLocked()
	roll, err := l.activeSegment().ShouldRoll(len(batches), last, maxTimestamp, nowMs, limits)
	if err != nil {
		return err
	}
	if roll && !l.postponesRollLocked(len(batches), last) {
		// Start the new segment at the log end offset, even if a follower's next record has a higher offset because the
		// leader has compacted its log. Recovery would mistake an offset gap between segments for data loss.
		base := l.LogEndOffset()
		if last-base > math.MaxInt32 {
			base = first.BaseOffset()
		}
		// If the roll fails with a transient error, such as a full disk, append to the current segment instead.
		err := l.rollLocked(base, nowMs)
		if err != nil && (!l.dir.recordIfTransient(err) || !l.activeSegment().CanHoldOffset(last)) {
			return err
		}
	}
	active := l.activeSegment()
	if err := active.Append(batches, limits); err != nil {
		return err
	}
	for rest := batches; len(rest) > 0; {
		b := record.Batch(rest)
		b, rest = b[:b.Size()], rest[b.Size():]
		if err := l.applyBatchLocked(b, active); err != nil {
			return err
		}
	}
	l.logEnd.Store(int64(last + 1))
	return nil
}

// applyBatchLocked updates the leader epoch cache, the producer state and the transaction index for a batch that has
// been written.
func (l *Log) applyBatchLocked(b record.Batch, s *segment.Segment) error {
	l.epochs.Observe(b.LeaderEpoch(), b.BaseOffset())
	if !b.HasProducerID() {
		return nil
	}
	completed, err := l.producers.Replay(b)
	if err != nil {
		return kafka.Errorf(kerr.CorruptMessage, "%v", err)
	}
	if completed != nil && completed.Aborted {
		if err := l.appendAborted(s, completed.AbortedTxn()); err != nil {
			return err
		}
	}
	if completed != nil || b.IsTransactional() {
		l.updateUnstableLocked()
	}
	return nil
}

// appendAborted adds an aborted transaction to a segment's transaction index. This may create the index file, so it
// also records that the partition directory needs a sync.
func (l *Log) appendAborted(s *segment.Segment, t producerstate.AbortedTxn) error {
	err := s.AppendAborted(t)
	l.dirEntries.Changed(l.dir.disk)
	return err
}

// finishAppendLocked fills in the AppendInfo of a successful append and requests a sync if flush.messages requires one.
func (l *Log) finishAppendLocked(info *AppendInfo) {
	setFlag(&l.dir.recoveryPointsChanged)
	info.LogStartOffset = l.LogStartOffset()
	l.syncIfDue()
}

// duplicateInfoLocked returns the result of the original append of a duplicate batch.
func (l *Log) duplicateInfoLocked(d *producerstate.BatchMeta, stamped bool) AppendInfo {
	info := AppendInfo{
		FirstOffset: d.FirstOffset(), LastOffset: d.LastOffset, LogAppendTime: record.NoTimestamp,
		LogStartOffset: l.LogStartOffset(), Duplicate: true,
	}
	if stamped {
		info.LogAppendTime = d.Timestamp
	}
	return info
}

// NextSequence returns the sequence number that a producer's next batch must have. It returns 0 and false if the log
// knows no batch of that producer epoch.
func (l *Log) NextSequence(id kafka.ProducerID, epoch kafka.ProducerEpoch) (int32, bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.producers.NextSequence(id, epoch)
}

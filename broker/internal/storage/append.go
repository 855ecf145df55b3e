package storage

import (
	"errors"
	"io"
	"math"
	"sync"

	"github.com/twmb/franz-go/pkg/kerr"

	"moldau.dev/moldau/broker/internal/storage/producerstate"
	"moldau.dev/moldau/broker/internal/storage/segment"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/record"
)

// AppendInfo tells what became of an append.
type AppendInfo struct {
	// FirstOffset and LastOffset are the offsets that the records got, inclusive;
	// -1 when nothing was appended.
	FirstOffset, LastOffset kafka.Offset
	// LogAppendTime is the time of the append in ms with message.timestamp.type
	// LogAppendTime, else -1.
	LogAppendTime int64
	// LogStartOffset is the log start offset after the append.
	LogStartOffset kafka.Offset
	// Duplicate says that the batch had been appended before: the other fields
	// are those of then, and nothing was written.
	Duplicate bool
	// RecordErrors names the records for which a batch was refused; filled
	// together with an error only.
	RecordErrors []record.RecordError
}

func nothingAppended() AppendInfo {
	return AppendInfo{FirstOffset: kafka.UnknownOffset, LastOffset: kafka.UnknownOffset, LogAppendTime: record.NoTimestamp}
}

// validations spares an allocation per append.
var validations = sync.Pool{New: func() any { return new(record.Validation) }}

// AppendAsLeader validates a batch, gives it the next offsets and writes it, as
// the leader of that epoch: NOT_LEADER_OR_FOLLOWER if the log has seen a newer one.
// The batch's memory is changed in place and not kept. Errors are protocol errors;
// KAFKA_STORAGE_ERROR when the disk is full or has failed.
//
// A batch is validated by the configuration in force when the call begins, beside
// others: they may overtake it. Those of one producer come one after the other, or the
// sequences tell.
func (l *Log) AppendAsLeader(b record.Batch, epoch kafka.LeaderEpoch, a producerstate.Append) (AppendInfo, error) {
	if err := l.ready(); err != nil {
		return nothingAppended(), err
	}
	nowMs := l.dir.env.nowMs()
	b, recordErrors, err := l.validate(b, a.Origin, nowMs)
	if err != nil {
		info := nothingAppended()
		info.RecordErrors = recordErrors
		return info, err
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.appendValidLocked(b, epoch, a, nowMs)
}

// validate gives what is to be stored of a batch. It may decompress the records, which
// takes much longer than to write them, and so needs no lock.
func (l *Log) validate(b record.Batch, origin record.Origin, nowMs int64) (record.Batch, []record.RecordError, error) {
	s := l.settings.Load()
	v := validations.Get().(*record.Validation)
	defer validations.Put(v)
	*v = s.validation
	v.Topic, v.NowMs, v.Origin = l.name, nowMs, origin
	verdict, err := v.Validate(b)
	if err != nil {
		return nil, verdict.RecordErrors, err
	}
	if int64(len(verdict.Batch)) > s.limits.SegmentBytes {
		return nil, nil, kafka.Errorf(kerr.RecordListTooLarge,
			"the batch of %d bytes is larger than segment.bytes of %v, %d", len(verdict.Batch), l.tp, s.limits.SegmentBytes)
	}
	return verdict.Batch, nil, nil
}

// appendValidLocked decides what only the order of the appends can tell: the leader
// epoch, the offsets, the producer's sequence, and the time of the append.
func (l *Log) appendValidLocked(b record.Batch, epoch kafka.LeaderEpoch, a producerstate.Append, nowMs int64) (AppendInfo, error) {
	info := nothingAppended()
	if err := l.writableLocked(epoch); err != nil {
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
		return l.duplicateLocked(duplicate, stamped), nil
	}
	if err := l.producers.Admit(b, a, nowMs); err != nil {
		return info, err
	}
	if stamped { // Again: the batches that have overtaken this one may have later times.
		nowMs = l.dir.env.nowMs()
		b.SetMaxTimestamp(record.LogAppendTime, nowMs)
	}
	if err := l.appendLocked(b, nowMs); err != nil {
		return info, l.ioError("append to", err)
	}
	if stamped {
		info.LogAppendTime = nowMs
	}
	info.FirstOffset, info.LastOffset = base, b.LastOffset()
	l.appendedLocked(&info)
	return info, nil
}

// AppendAsFollower copies whole batches that the leader has appended. A partial
// batch at the end is left out, and so is everything from the first batch on
// whose epoch is newer than that of the leader they were fetched from, since
// that leader no longer vouches for them (KAFKA-18723). Batches that do not
// continue the log give OFFSET_OUT_OF_RANGE, broken ones CORRUPT_MESSAGE, those of a
// leader that has been followed by another one NOT_LEADER_OR_FOLLOWER; then nothing
// is appended.
func (l *Log) AppendAsFollower(batches []byte, currentLeaderEpoch kafka.LeaderEpoch) (AppendInfo, error) {
	info := nothingAppended()
	if err := l.ready(); err != nil {
		return info, err
	}
	batches, err := l.checkFetched(batches, currentLeaderEpoch)
	if err != nil || len(batches) == 0 {
		return info, err
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if err := l.writableLocked(currentLeaderEpoch); err != nil {
		return info, err
	}
	first := record.Batch(batches).BaseOffset()
	if end := l.LogEndOffset(); first < end {
		return info, l.notContinued(first, end)
	}
	if err := l.appendLocked(batches, l.dir.env.nowMs()); err != nil {
		return info, l.ioError("append to", err)
	}
	info.FirstOffset, info.LastOffset = first, l.LogEndOffset()-1
	l.appendedLocked(&info)
	return info, nil
}

// checkFetched checks batches of a leader, and gives those to append.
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
			_, err = l.producers.CheckAppend(b, producerstate.Append{Origin: record.Replication}) // Reads no state.
		}
		if err != nil {
			return nil, kafka.Errorf(kerr.CorruptMessage, "a batch fetched for %v after offset %d: %v", l.tp, next, err)
		}
		if currentLeaderEpoch != kafka.NoLeaderEpoch && b.LeaderEpoch() > currentLeaderEpoch {
			break
		}
		if size == 0 {
			first = b.BaseOffset()
		} else if b.BaseOffset() < next {
			return nil, l.notContinued(b.BaseOffset(), next)
		}
		if b.LastOffset()-first > math.MaxInt32 {
			break // One segment cannot hold both: the next fetch brings the rest.
		}
		rest, next = after, b.NextOffset()
		size += len(b)
	}
	return batches[:size], nil
}

func (l *Log) notContinued(offset, end kafka.Offset) error {
	return kafka.Errorf(kerr.OffsetOutOfRange, "the batch at offset %d does not continue %v, which ends at %d", offset, l.tp, end)
}

// appendLocked writes batches that have been checked, rolling the segment
// before if need be, and takes them into the state of producers and epochs.
func (l *Log) appendLocked(batches []byte, nowMs int64) error {
	first := record.Batch(batches)
	last, maxTimestamp := first.LastOffset(), record.NoTimestamp
	for rest := batches; len(rest) > 0; rest = rest[record.Batch(rest).Size():] {
		last, maxTimestamp = record.Batch(rest).LastOffset(), max(maxTimestamp, record.Batch(rest).MaxTimestamp())
	}
	limits := l.limitsLocked()
	roll, err := l.active().ShouldRoll(len(batches), last, maxTimestamp, nowMs, limits)
	if err != nil {
		return err
	}
	if roll && !l.postponesRollLocked(len(batches), last) {
		// A segment begins where the one before ends, though on a follower its first record may
		// be a later one: what the leader's compaction has left out would look like lost writes.
		base := l.LogEndOffset()
		if last-base > math.MaxInt32 {
			base = first.BaseOffset()
		}
		// Without space for a new segment there may still be some in this one.
		if err := l.rollLocked(base, nowMs); err != nil && (!l.dir.heals(err) || !l.active().Fits(last)) {
			return err
		}
	}
	active := l.active()
	if err := active.Append(batches, limits); err != nil {
		return err
	}
	for rest := batches; len(rest) > 0; {
		b := record.Batch(rest)
		b, rest = b[:b.Size()], rest[b.Size():]
		if err := l.takeLocked(b, active); err != nil {
			return err
		}
	}
	l.logEnd.Store(int64(last + 1))
	return nil
}

// takeLocked updates epochs, producers and the transaction index for a batch
// that is in the file.
func (l *Log) takeLocked(b record.Batch, s *segment.Segment) error {
	l.takeEpoch(b)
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

// appendAborted adds an aborted transaction to a segment's index, whose name may be
// new.
func (l *Log) appendAborted(s *segment.Segment, t producerstate.AbortedTxn) error {
	err := s.AppendAborted(t)
	l.names.Changed(l.dir.disk)
	return err
}

// appendedLocked fills the info of a successful append.
func (l *Log) appendedLocked(info *AppendInfo) {
	l.dir.recoveryPointsChanged.Store(true)
	info.LogStartOffset = l.LogStartOffset()
	l.syncIfDue()
}

// duplicateLocked returns the answer that the batch got the first time.
func (l *Log) duplicateLocked(d *producerstate.BatchMeta, stamped bool) AppendInfo {
	info := AppendInfo{
		FirstOffset: d.FirstOffset(), LastOffset: d.LastOffset, LogAppendTime: record.NoTimestamp,
		LogStartOffset: l.LogStartOffset(), Duplicate: true,
	}
	if stamped {
		info.LogAppendTime = d.Timestamp
	}
	return info
}

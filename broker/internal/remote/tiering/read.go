package tiering

import (
	"context"
	"errors"
	"io/fs"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"moldau.dev/moldau/broker/internal/remote/cache"
	"moldau.dev/moldau/broker/internal/remote/tiering/remotemeta"
	"moldau.dev/moldau/broker/internal/remote/tiering/remoteread"
	"moldau.dev/moldau/broker/internal/replica"
	"moldau.dev/moldau/broker/internal/storage"
	"moldau.dev/moldau/broker/internal/storage/producerstate"
	"moldau.dev/moldau/internal/base/atomicptr"
	"moldau.dev/moldau/internal/base/sorts"
	"moldau.dev/moldau/internal/kafka"
)

// remoteLog returns the part of the replica's log that is below its local log start offset.
func (p *partition) remoteLog() *remoteread.Log {
	log := p.replica.Log()
	// Read the offset before the view, which then covers everything below it.
	remote := &remoteread.Log{
		Partition: p.id, Start: log.LogStartOffset(), End: log.LocalLogStartOffset(), Waiter: p.replica,
		HighWatermark: log.HighWatermark(),
	}
	remote.View = p.view()
	remote.LocalAborted = func(from, upTo kafka.Offset) ([]storage.AbortedTxn, error) {
		aborted, err := log.CollectAborted(from, upTo)
		if err == nil && log.LocalLogStartOffset() > from {
			err = errSuperseded // A segment has left the disk, so the result may be incomplete.
		}
		return aborted, err
	}
	return remote
}

// Read implements replica.RemoteReader.
func (m *Manager) Read(r *replica.Replica, q replica.RemoteRead) (replica.RemoteRecords, error) {
	p := m.partitionOf(r)
	// Outdated metadata can name a segment that compaction has replaced. A reader would get its deleted values, and
	// then continue in current segments that no longer have the tombstones.
	if r.Log().Config().Cleanup.Compact && p.mustAwaitMetadata() {
		return replica.RemoteRecords{}, replica.ErrRemotePending
	}
	log := p.remoteLog()
	log.Reader = q.Reader
	result, err := m.cache.Read(log, remoteread.Query{
		From: q.From, UpTo: q.UpTo, MaxBytes: q.MaxBytes, MinOne: q.MinOne, WithAborted: q.WithAborted,
	})
	switch {
	case err == nil:
		if q.MaxBytes > 0 && result.Records.Size > 0 { // A waiting fetch probes with a limit of 0 bytes.
			m.reads.Add(1)
		}
		return replica.RemoteRecords(result), nil
	case q.From < r.Log().LogStartOffset():
		err = kafka.Errorf(kerr.OffsetOutOfRange, "offset %d of %v has just been deleted", q.From, p.id)
	case errors.Is(err, remoteread.ErrPending), isRace(err):
		err = replica.ErrRemotePending
	case errors.Is(err, remoteread.ErrGap) && p.mustAwaitMetadata():
		err = replica.ErrRemotePending
	default:
		err = p.clientError(err)
	}
	return replica.RemoteRecords{}, err
}

// mustAwaitMetadata reports whether the Index may lack records of earlier terms. If so, the replica's readers are woken
// when that changes.
func (p *partition) mustAwaitMetadata() bool {
	if p.currentTerm().synced.Load() {
		return false
	}
	p.awaitsMetadata.Store(true)
	return !p.currentTerm().synced.Load() // A sync that has just ended may have missed the flag.
}

// clientError converts the failure of a remote read.
func (p *partition) clientError(err error) error {
	// A missing object may have been replaced by a segment that this broker does not know yet, so the client retries.
	return cache.ClientError("remote", p.id, remoteread.IsDamage(err) && !errors.Is(err, fs.ErrNotExist))
}

// FetchMaxWait implements replica.Tier.
func (m *Manager) FetchMaxWait() time.Duration { return m.settings().FetchMaxWait }

// End implements replica.Tier.
//
// Differs from Kafka: if all remote segments of a partition were deleted before the leader started, ListOffsets returns
// -1 as the latest tiered offset. Kafka can still return the last deleted offset, because it replays all metadata.
func (m *Manager) End(r *replica.Replica) (kafka.Offset, bool) {
	p := m.partitionOf(r)
	view := p.view()
	end := view.End(r.Log().LocalLogStartOffset())
	if _, ok := view.At(end - 1); ok {
		return end, true
	}
	end = atomicptr.Load(&p.cached).lastEnd
	return end, end > 0 && end <= r.Log().LogStartOffset()
}

// FindTimestamp implements replica.Tier.
func (m *Manager) FindTimestamp(ctx context.Context, r *replica.Replica, timestamp int64) (storage.Found, bool, error) {
	return m.search(ctx, r, func([]remotemeta.Piece) []int64 { return []int64{timestamp} })
}

// FindLargest implements replica.Tier.
func (m *Manager) FindLargest(ctx context.Context, r *replica.Replica, atLeast int64) (storage.Found, bool, error) {
	return m.search(ctx, r, func(pieces []remotemeta.Piece) (candidates []int64) {
		// The record with a segment's largest timestamp may have been deleted, so try the other segments too.
		for _, piece := range pieces {
			if piece.MaxTimestampMs >= max(atLeast, 0) {
				candidates = append(candidates, piece.MaxTimestampMs)
			}
		}
		sorts.Sort(candidates)
		slices.Reverse(candidates)
		return slices.Compact(candidates)
	})
}

// StableOffsetAt implements replica.Tier. It returns the last stable offset at the end of the previous remote segment,
// so that it downloads only a producer snapshot, and no records.
func (m *Manager) StableOffsetAt(ctx context.Context, r *replica.Replica, end kafka.Offset) (kafka.Offset, error) {
	p := m.partitionOf(r)
	if err := p.currentTerm().sync(ctx); err != nil {
		return 0, p.clientError(err)
	}
	log := p.remoteLog()
	pieces := log.View.Between(log.Start, end+1)
	if len(pieces) < 2 {
		return log.Start, nil
	}
	previous := pieces[len(pieces)-2]
	snapshot, err := p.producersAt(ctx, log.View, previous.Segment, previous.To)
	if err != nil {
		return 0, p.clientError(err)
	}
	state, err := producerstate.FromSnapshot(r.TopicPartition(), nil, snapshot, 0)
	if err != nil {
		return 0, err
	}
	return state.FirstOpenOffset(previous.To), nil
}

// search returns the first offloaded record whose timestamp is at least a candidate. It tries the candidates in order.
func (m *Manager) search(
	ctx context.Context, r *replica.Replica, candidates func([]remotemeta.Piece) []int64,
) (storage.Found, bool, error) {
	p := m.partitionOf(r)
	if err := p.currentTerm().sync(ctx); err != nil {
		return storage.Found{}, false, p.clientError(err)
	}
	log := p.remoteLog()
	log.Waiter = nil
	log.Reader = "timestamp lookups"
	pieces := log.View.Between(log.Start, log.End)
	for _, timestamp := range candidates(pieces) {
		for _, piece := range pieces {
			if piece.MaxTimestampMs < timestamp {
				continue
			}
			found, ok, err := m.cache.FindTimestamp(ctx, log, piece, timestamp, log.Start)
			if err != nil {
				return found, false, p.clientError(err)
			}
			if ok {
				return found, true, nil
			}
		}
	}
	return storage.Found{}, false, nil
}

package mirror

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/record"
)

// Compaction keeps the first batch of each leader epoch as an empty batch, a placeholder, so that a replica that copies
// the log records the right start of the epoch. A mirror fetches as a consumer, and does not get the placeholders.
//
// That matters for the epoch of a failover. The cluster that has failed can have its own records from that offset on.
// If it later failed back to a copy in which the epoch begins too late, these records would count as common, and would
// not be saved. If a hole contains a failover, the mirror therefore asks its source where the epochs in that hole
// begin, and writes their placeholders itself.

// maxHiddenEpochs limits the requests for one hole.
const maxHiddenEpochs = 10_000

// isFailover reports whether a failover or a restore lies between two leader epochs.
func isFailover(before, after kafka.LeaderEpoch) bool { return after-before >= kafka.RestoreEpochGap/2 }

// hidesFailover reports whether a failover may lie in a hole between a batch and a log with the given end and epoch.
func hidesFailover(end kafka.Offset, epoch kafka.LeaderEpoch, b record.Batch) bool {
	return b.BaseOffset() > end && isFailover(epoch, b.LeaderEpoch())
}

// findPlaceholders returns the placeholders that belong before fetched batches, by the base offsets of these batches.
// It can wait for the source, so the caller must not hold the partition's lock.
func (t *task) findPlaceholders(ctx context.Context, batches []byte) (map[kafka.Offset][]byte, error) {
	if t.route.epoch < 0 {
		return nil, nil // The source has no leader epochs.
	}
	var found map[kafka.Offset][]byte
	log := t.replica.Log()
	end, epoch := log.LogEndOffset(), max(log.LastEpoch(), 0)
	for b, err := range record.Batches(batches) {
		if err != nil {
			break // A response may end within a batch, and checkBatches reports a damaged one.
		}
		if hidesFailover(end, epoch, b) {
			placeholders, err := t.placeholdersBefore(ctx, b, end, epoch)
			if err != nil {
				return nil, err
			}
			if found == nil {
				found = map[kafka.Offset][]byte{}
			}
			found[b.BaseOffset()] = placeholders
		}
		end = b.NextOffset()
		epoch = max(epoch, b.LeaderEpoch())
	}
	return found, nil
}

// placeholdersBefore returns the placeholders for the hole between a batch and a log with the given end and epoch. It
// sends one request for each epoch in that hole.
func (t *task) placeholdersBefore(
	ctx context.Context, b record.Batch, end kafka.Offset, lastEpoch kafka.LeaderEpoch,
) (placeholders []byte, _ error) {
	t.worker.waitingSinceMs.Store(time.Now().UnixMilli())
	defer t.worker.waitingSinceMs.Store(0)
	// Go backward through the epochs. next is the start of the one that follows.
	epoch, next := b.LeaderEpoch(), b.BaseOffset()+1
	for n := 0; epoch > lastEpoch && next > end; n++ {
		if n == maxHiddenEpochs {
			return nil, fmt.Errorf("the source has more than %d leader epochs without records", maxHiddenEpochs)
		}
		previous, start, err := t.lookUpStart(ctx, epoch)
		if err != nil {
			return nil, fmt.Errorf("cannot look up the start of the leader epoch %d: %w", epoch, err)
		}
		if start < 0 || start >= next {
			break // The source knows no earlier epochs.
		}
		next = max(start, end)
		if next < b.BaseOffset() {
			placeholders = slices.Concat(newPlaceholder(next, epoch, b.MaxTimestamp()), placeholders)
		}
		epoch = min(previous, epoch-1)
	}
	return placeholders, nil
}

// lookUpStart returns the source's epoch before a given one, and the offset at which the given one begins. The offset
// is -1 if the source does not tell.
func (t *task) lookUpStart(
	ctx context.Context, epoch kafka.LeaderEpoch,
) (previous kafka.LeaderEpoch, start kafka.Offset, _ error) {
	p := &probe{tp: t.tp, route: t.route}
	start = kafka.UnknownOffset
	// The worker's own connection is busy with the response that is being applied.
	leader{client: t.worker.link.source.lookups, id: t.route.leader}.lookUpEpochs(ctx, []*probe{p},
		func(*probe) kafka.LeaderEpoch { return epoch - 1 },
		func(p *probe, got *kmsg.OffsetForLeaderEpochResponseTopicPartition) {
			p.err = sourceError(got.ErrorCode)
			if p.err == nil {
				previous = kafka.LeaderEpoch(got.LeaderEpoch)
				start = kafka.Offset(got.EndOffset)
			}
		})
	return previous, start, p.err
}

// newPlaceholder returns a placeholder for one offset, because a mirror cannot see where the source's placeholder ends.
func newPlaceholder(offset kafka.Offset, epoch kafka.LeaderEpoch, timestampMs int64) []byte {
	o := record.NewOptions(offset)
	o.LeaderEpoch = epoch
	b := record.NewBuilder(o)
	b.SetLastOffset(offset)
	b.SetMaxTimestamp(timestampMs)
	return b.Build()
}

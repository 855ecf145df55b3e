package fetch

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"golang.org/x/sync/errgroup"

	"moldau.dev/moldau/internal/base/pause"
)

// followWait is how long a broker holds an idle fetch of Follow, and the interval at which Follow checks the metadata.
const followWait = 5 * time.Second

var errLeadersChanged = errors.New("the leaders have changed")

// Follower remembers how much of a topic has been applied to some state. The zero value starts at the beginning of the
// first topic that it is given. It is not safe for concurrent use, but a copy is independent, so it can be stored in a
// snapshot of the state.
//
// After an error, a Follower continues where it has stopped. If the error wraps ErrNoTopic or satisfies IsLoss, the
// state no longer matches the topic. The caller must then stop, or start over with a new state and Follower.
type Follower struct {
	topicID    [16]byte
	partitions []progress
}

type progress struct {
	next Position
	// leaderEpoch belongs to the last leader that has confirmed that its log has the records before next.
	leaderEpoch int32
}

// checkGap returns a *DeletedError if a chunk skips offsets after applied records. They may have had tombstones.
func (p progress) checkGap(chunk Chunk) error {
	if chunk.SkipsDeleted && p.next.Offset > 0 {
		return &DeletedError{Range{chunk.Partition, p.next.Offset, chunk.Next.Offset}}
	}
	return nil
}

// Position returns the position after the applied records of a partition that the Follower has read.
func (f *Follower) Position(partition int32) Position { return f.partitions[partition].next }

// CatchUp applies the records up to the current end of the topic. It calls apply for each chunk that advances a
// position, and returns the first error of apply unchanged. That chunk does not count as applied.
func (f *Follower) CatchUp(ctx context.Context, t *Topic, apply func(Chunk) error) error {
	ends, err := t.EndOffsets(ctx)
	if err != nil {
		return err
	}
	if err := f.attach(t); err != nil {
		return err
	}
	for partition, end := range ends {
		p := &f.partitions[partition]
		// A new leader may have lost records and have grown to the same offset again. Only a fetch shows that.
		isConfirmed := p.next.Offset == end && p.leaderEpoch == t.Leaders[partition].Epoch
		for !isConfirmed || p.next.Offset < end {
			chunk, err := t.Next(ctx, int32(partition), p.next, end)
			if gap := p.checkGap(chunk); gap != nil {
				return fmt.Errorf("read topic %s: %w", t.Name, gap)
			}
			if err == nil && chunk.Next != p.next {
				err = apply(chunk)
			}
			if err != nil {
				return err
			}
			*p = progress{chunk.Next, t.Leaders[partition].Epoch}
			isConfirmed = true
		}
	}
	return nil
}

// Follow applies new records as they arrive, until ctx ends or an error outlasts the retries of t. It also reads the
// partitions that are added later. It calls apply concurrently for partitions with different leaders. Its fetches wait
// at the brokers, so nothing else should fetch with the same client.
func (f *Follower) Follow(ctx context.Context, t *Topic, apply func(Chunk)) error {
	for {
		if err := f.attach(t); err != nil {
			return err
		}
		// Each goroutine has its own copy of t, and ends the whole group when it sees other leaders.
		group, groupCtx := errgroup.WithContext(ctx)
		for _, partitions := range t.byLeader() {
			group.Go(func() error { return f.followLeader(groupCtx, *t, partitions, apply) })
		}
		group.Go(func() error { return watchLeaders(groupCtx, *t) })
		if err := group.Wait(); !errors.Is(err, errLeadersChanged) {
			return err
		}
		if err := t.retry(ctx, func() error { return t.refresh(ctx) }); err != nil {
			return err
		}
	}
}

// attach prepares the positions for reading t. It replaces the slice, which copies of the Follower may share.
func (f *Follower) attach(t *Topic) error {
	if f.partitions != nil && f.topicID != t.ID {
		return fmt.Errorf("read topic %s: %w", t.Name, ErrRecreated)
	}
	partitions := make([]progress, max(len(t.Leaders), len(f.partitions)))
	copy(partitions, f.partitions)
	f.topicID = t.ID
	f.partitions = partitions
	return nil
}

func (f *Follower) followLeader(ctx context.Context, t Topic, partitions []int32, apply func(Chunk)) error {
	leaders := t.Leaders
	for {
		err := t.retry(ctx, func() error {
			if !slices.Equal(t.Leaders, leaders) {
				return errLeadersChanged
			}
			return f.poll(ctx, &t, partitions, apply)
		})
		if err != nil {
			return err
		}
		// The first partition of a request can use up the response, so the partitions take turns.
		partitions = append(partitions[1:], partitions[0])
	}
}

// poll fetches once from partitions that have the same leader. A transient error of one does not hold up the others.
func (f *Follower) poll(ctx context.Context, t *Topic, partitions []int32, apply func(Chunk)) error {
	cursors := make([]Cursor, len(partitions))
	for i, partition := range partitions {
		cursors[i] = t.Cursor(partition, f.Position(partition), t.options.FetchSize)
	}
	results, firstErr := t.fetch(ctx, followWait, cursors...)
	decoder := t.newDecoder()
	hasAdvanced := false
	for _, r := range results {
		chunk, err := t.decode(ctx, decoder, r, NoEnd)
		switch err := cmp.Or(err, f.partitions[r.Cursor.Partition].checkGap(chunk)); {
		case IsTransient(err):
			firstErr = cmp.Or(firstErr, err)
		case err != nil:
			return err
		case chunk.Next != r.Cursor.Position:
			apply(chunk)
			f.partitions[chunk.Partition].next = chunk.Next
			hasAdvanced = true
		}
	}
	if !hasAdvanced && firstErr == nil && slices.ContainsFunc(results, Result.HasBatches) {
		return kerr.CorruptMessage // A response has at least one complete batch, so this batch is damaged.
	}
	return firstErr
}

// watchLeaders notices the changes that make no fetch fail: a new partition, or a leader that is isolated and does not
// know that it was replaced. It ignores errors, because the fetches notice a deleted topic.
func watchLeaders(ctx context.Context, t Topic) error {
	for leaders := t.Leaders; pause.For(ctx, followWait) == nil; {
		if t.refresh(ctx) == nil && !slices.Equal(t.Leaders, leaders) {
			return errLeadersChanged
		}
	}
	return ctx.Err()
}

package instance

import (
	"context"
	"errors"
	"slices"

	"github.com/twmb/franz-go/pkg/kgo"

	"moldau.dev/moldau/internal/kafka/fetch"
	"moldau.dev/moldau/internal/kafka/record"
)

// The positions in this file are exact: each has the leader epoch of the record before its offset. The epoch of a later
// leader would be enough to detect one loss, but not a second election that returns to a longer log:
//
//	Replica A  epoch 3: offsets 0 to 99
//	Replica B  epoch 3: offsets 0 to 49, epoch 4: offsets 50 to 79
//
// A task has read B up to offset 80, and then A becomes the leader again. A says that epoch 4 ends at offset 100, which
// is what any log would say if epoch 4 had no records. Only an exact position shows that the epoch is missing.

// lostBefore returns 0 if the log has the records before an exact position. Otherwise it returns the number of offsets
// that are known to be lost, which is at least 1.
func (l logs) lostBefore(ctx context.Context, tp topicPartition, p fetch.Position) (int64, error) {
	if p.Offset == 0 {
		return 0, nil
	}
	found, end, err := l.epochEnd(ctx, tp, p.Epoch())
	switch {
	case err != nil:
		return 0, err
	case end < p.Offset:
		return p.Offset - max(end, 0), nil
	case found == p.Epoch():
		return 0, nil
	}
	// A replica also lacks an epoch whose records were all compacted before it copied the log. It then has no record of
	// an earlier epoch in their place.
	ctx, cancel := context.WithTimeout(ctx, 2*requestTimeout)
	defer cancel()
	topic := fetch.NewTopic(l.cluster.client, l.topics[tp.topic],
		fetch.Options{Uncommitted: true, KeepMarkers: true, FetchSize: 1})
	topic.OnDeleted = func(fetch.Range) {}
	replaced := errors.New("an earlier epoch has the offset")
	err = topic.Read(ctx, []fetch.Range{{Partition: tp.partition, Start: p.Offset - 1, End: end}},
		func(*kgo.Record) error { return replaced })
	if errors.Is(err, replaced) {
		return 1, nil
	}
	return 0, err
}

// trailTo returns the exact position of an offset that the log has, after the end of the epoch before it if there is
// one. known is the epoch of the record before the offset, or -1 if the caller does not know it.
func (l logs) trailTo(ctx context.Context, tp topicPartition, offset int64, known int32) (trail, error) {
	epoch := known
	if offset <= l.ranges[tp].start {
		return trail{fetch.NewPosition(offset, known)}, nil
	} else if known < 0 {
		epoch = l.leader(tp).Epoch
	}
	for start := int64(-1); epoch > 0; {
		found, end, err := l.epochEnd(ctx, tp, epoch-1)
		switch {
		case err != nil:
			return nil, err
		case end < 0 || end == start:
			// The leader returns the same offset for all epochs before the first one that it knows.
			return trail{fetch.NewPosition(offset, -1)}, nil
		case end < offset:
			return trail{fetch.NewPosition(end, found), fetch.NewPosition(offset, epoch)}, nil
		}
		epoch, start = found, end
	}
	return trail{fetch.NewPosition(offset, epoch)}, nil
}

// trail holds the end of each leader epoch that a reader has passed, and last the position of the reader.
type trail []fetch.Position

func (t trail) last() fetch.Position { return t[len(t)-1] }

// add moves the reader to a later position.
func (t *trail) add(p fetch.Position) {
	if len(*t) > 0 && t.last().Epoch() == p.Epoch() {
		*t = (*t)[:len(*t)-1]
	}
	*t = append(*t, p)
}

// cutAt returns the same positions as logs.trailTo for an offset that the reader has reached. It forgets what only a
// lower offset would need.
func (t *trail) cutAt(offset int64) trail {
	i := slices.IndexFunc(*t, func(p fetch.Position) bool { return p.Offset >= offset })
	at := fetch.NewPosition(offset, (*t)[i].Epoch())
	if i == 0 {
		return trail{at}
	}
	*t = (*t)[i-1:]
	return trail{(*t)[0], at}
}

// trailOf returns the positions that a reader passes in a result, up to next.
func trailOf(r fetch.Result, next fetch.Position) (passed trail) {
	from := r.Cursor.Position
	if next.Offset == from.Offset {
		return nil
	}
	if next.Epoch() != from.Epoch() {
		for b, err := range record.Batches(r.Data.RecordBatches) {
			if err != nil || int64(b.NextOffset()) >= next.Offset {
				break
			}
			if end := int64(b.NextOffset()); end > from.Offset {
				passed.add(fetch.NewPosition(end, int32(b.LeaderEpoch())))
			}
		}
	}
	passed.add(next)
	return passed
}

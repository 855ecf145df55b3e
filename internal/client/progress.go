package client

import (
	"context"
	"errors"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
)

// Progress is how far a group has come.
type Progress struct {
	// Offsets are the committed ones; of a share group the start offsets, below which every record
	// is done with. One is -1 where the group has not begun.
	Offsets kadm.OffsetResponses
	// Err says why they are not known. A group that is not there has no offsets, and no error.
	Err error

	shared kadm.ShareOffsets
}

// FetchProgress asks how far groups of any type have come, and gives it by their names.
func FetchProgress(ctx context.Context, cl *kgo.Client, groups ...*Group) map[string]Progress {
	var committing, sharing []string
	for _, g := range groups {
		if g.Type == ShareGroup {
			sharing = append(sharing, g.Group)
		} else {
			committing = append(committing, g.Group)
		}
	}
	all, admin := map[string]Progress{}, kadm.NewClient(cl)
	for name, fetched := range admin.FetchManyOffsets(ctx, committing...) {
		all[name] = Progress{Offsets: fetched.Fetched, Err: unlessGone(fetched.Err)}
	}
	if len(sharing) == 0 {
		return all
	}
	described, err := admin.DescribeShareGroupOffsets(ctx, sharing...)
	for _, name := range sharing {
		told, ok := described[name]
		if !ok {
			told.Err = err
		}
		p := Progress{Offsets: kadm.OffsetResponses{}, Err: unlessGone(told.Err), shared: told.Offsets}
		for _, partitions := range told.Offsets {
			for _, o := range partitions {
				if o.Err != nil {
					o.StartOffset = -1
				}
				p.Offsets.Add(kadm.OffsetResponse{Offset: kadm.Offset{Topic: o.Topic, Partition: o.Partition, At: o.StartOffset}, Err: o.Err})
			}
		}
		all[name] = p
	}
	return all
}

func unlessGone(err error) error {
	if errors.Is(err, kerr.GroupIDNotFound) {
		return nil
	}
	return err
}

// Lag counts the offsets before end that the group is not done with; ok is false where it has not
// begun. What a share group has acknowledged out of order does not count (KIP-1226).
func (p Progress) Lag(topic string, partition int32, end int64) (lag int64, ok bool) {
	o, ok := p.Offsets.Lookup(topic, partition)
	if !ok || o.At < 0 {
		return 0, false
	}
	if told, ok := p.shared[topic][partition]; ok && told.Lag >= 0 {
		return told.Lag, true
	}
	return max(0, end-o.At), true
}

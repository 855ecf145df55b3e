//go:build e2e

package crash

import (
	"context"
	"errors"
	"fmt"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"moldau.dev/moldau/test/harness/history"
)

// check compares a node's data with the acknowledgements that clients received. The node may have more than was
// acknowledged, but not less. check returns the number of compared records.
func (expected *expectedState) check(t *testing.T, addr string) (records int64, err error) {
	t.Helper()
	ctx, cancel := withTimeout(t)
	defer cancel()
	cl := client(t, addr)
	defer cl.Close()
	adm := kadm.NewClient(cl)
	listed, err := adm.ListTopics(ctx)
	if err != nil {
		return 0, fmt.Errorf("list topics: %w", err)
	}
	if err := expected.topics.Check(listed); err != nil {
		return 0, err
	}
	for _, topic := range listed {
		for _, p := range topic.Partitions {
			if p.Err != nil {
				return 0, fmt.Errorf("partition %s-%d: %w", topic.Topic, p.Partition, p.Err)
			}
		}
	}
	ends, err := expected.endOffsets(ctx, adm, listed)
	if err != nil {
		return 0, err
	}
	if err := expected.checkCommitted(ctx, adm, ends); err != nil {
		return 0, err
	}
	return expected.checkRecords(ctx, t, addr, ends)
}

// endOffsets returns the end offsets of the partitions that have records or are expected to have records.
func (expected *expectedState) endOffsets(
	ctx context.Context, adm *kadm.Client, listed kadm.TopicDetails,
) (map[history.Partition]int64, error) {
	var names []string
	for name := range listed {
		if !listed[name].IsInternal {
			names = append(names, name)
		}
	}
	ends := map[history.Partition]int64{}
	for p := range expected.ledger.AckedEndOffsets() {
		if listed.Has(p.Topic) {
			// Skip topics that the broker does not list, because they were being deleted at the time of the crash.
			ends[p] = 0
		}
	}
	if len(names) == 0 {
		return ends, nil
	}
	offsets, err := adm.ListEndOffsets(ctx, names...)
	for err == nil && errors.Is(offsets.Error(), kerr.OffsetNotAvailable) {
		// Retry ListOffsets, which returns OFFSET_NOT_AVAILABLE until the broker has synced the recovered records to
		// disk.
		offsets, err = adm.ListEndOffsets(ctx, names...)
	}
	if err != nil {
		return nil, fmt.Errorf("list end offsets: %w", err)
	}
	offsets.Each(func(o kadm.ListedOffset) {
		if o.Err != nil {
			err = errors.Join(err, fmt.Errorf("end of %s-%d: %w", o.Topic, o.Partition, o.Err))
		}
		ends[history.Partition{Topic: o.Topic, Partition: o.Partition}] = o.Offset
	})
	return ends, err
}

func (expected *expectedState) checkCommitted(
	ctx context.Context, adm *kadm.Client, ends map[history.Partition]int64,
) error {
	before := expected.commits.Snapshot()
	offsets, err := adm.FetchOffsets(ctx, loadGroup)
	if err != nil && (!errors.Is(err, kerr.GroupIDNotFound) || len(before) > 0) {
		return fmt.Errorf("committed offsets: %w", err)
	}
	for gp := range before {
		o, ok := offsets.Lookup(gp.Topic, gp.Partition.Partition)
		if !ok {
			o.At = -1
		}
		if o.Err != nil {
			return fmt.Errorf("committed offset of %v: %w", gp.Partition, o.Err)
		}
		if err := expected.commits.Check(gp, o.At, before); err != nil {
			return err
		}
		if end := ends[gp.Partition]; o.At > end {
			return fmt.Errorf(
				"%v ends at %d, but offset %d is committed, so the group has read records that are now lost",
				gp.Partition, end, o.At)
		}
	}
	return nil
}

// checkRecords reads every partition from its start to its end.
func (expected *expectedState) checkRecords(
	ctx context.Context, t *testing.T, addr string, ends map[history.Partition]int64,
) (int64, error) {
	t.Helper()
	from, todo := map[string]map[int32]kgo.Offset{}, map[history.Partition]int64{}
	for p, end := range ends {
		if end == 0 {
			continue
		}
		todo[p] = end
		if from[p.Topic] == nil {
			from[p.Topic] = map[int32]kgo.Offset{}
		}
		from[p.Topic][p.Partition] = kgo.NewOffset().At(0)
	}
	reader := expected.ledger.Reader()
	cl := client(t, addr, kgo.ConsumePartitions(from))
	defer cl.Close()
	for len(todo) > 0 {
		fetches := cl.PollFetches(ctx)
		if err := fetches.Err(); err != nil {
			return 0, fmt.Errorf("read %d records but did not reach the end offsets %v: %w", reader.Records, todo, err)
		}
		var readErr error
		fetches.EachRecord(func(r *kgo.Record) {
			p := history.Partition{Topic: r.Topic, Partition: r.Partition}
			if err := reader.Read(r); err != nil && readErr == nil {
				readErr = err
			}
			if r.Offset+1 >= todo[p] {
				delete(todo, p)
			}
		})
		if readErr != nil {
			return 0, readErr
		}
	}
	for p := range ends {
		if err := reader.CheckEnd(p); err != nil {
			return 0, err
		}
	}
	return reader.Records, nil
}

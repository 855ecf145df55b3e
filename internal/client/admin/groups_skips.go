package admin

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"

	"moldau.dev/moldau/internal/base/human"
	"moldau.dev/moldau/internal/base/sorts"
	"moldau.dev/moldau/internal/client"
)

// Skips counts the records that a part of the platform has skipped.
type Skips struct {
	// Skipped has the counts for the unexpected reasons, and Ignored those for the expected ones.
	Skipped map[string]int64 `json:"skipped,omitempty"`
	Ignored map[string]int64 `json:"ignored,omitempty"`
	// LastSkipped is the time at which Skipped last grew. It is zero if that is unknown.
	LastSkipped time.Time `json:"lastSkipped,omitzero"`
}

// FormatSkips lists counts by reason, as in "3 late, 1 null_key". It leaves out those that are 0.
func FormatSkips(counts map[string]int64) string {
	var parts []string
	for _, reason := range sorts.SortedKeys(counts) {
		if counts[reason] > 0 {
			parts = append(parts, human.Number(counts[reason])+" "+reason)
		}
	}
	return strings.Join(parts, ", ")
}

// GroupOffsets holds the committed offsets of a group, or the start offsets of a share group.
type GroupOffsets struct {
	Group   string
	IsShare bool
	Offsets kadm.OffsetResponses
	// Deleted maps a topic to the number of its offsets that were deleted before the group had reached them. It ignores
	// a single offset in a partition, because many clients do not commit past the marker of the last transaction.
	//
	// It also ignores repartition topics. Their reader deletes records right after a commit, so the start of the log
	// can be ahead of an offset that was read a moment earlier, or whose transaction is not yet visible.
	Deleted map[string]int64
}

// ListGroupOffsets returns the offsets of all groups that the user may list, sorted by group. A group or a partition
// whose offsets cannot be read is a partial failure. It returns no groups if any broker cannot list its groups.
func (cl *Client) ListGroupOffsets(ctx context.Context) (all []GroupOffsets, err error) {
	defer convertError(&err)
	groups, err := cl.listGroups(ctx)
	if err != nil || len(groups) == 0 {
		return nil, err
	}
	progress, err := cl.fetchProgress(ctx, slices.Collect(maps.Values(groups))...)
	if len(progress) == 0 { // Otherwise the affected groups have the error.
		return nil, err
	}
	var failed failures
	topics := map[string]bool{}
	for _, name := range sorts.SortedKeys(groups) {
		p := progress[name]
		if err := cmp.Or(p.Err, p.Offsets.Error()); err != nil {
			failed.add(client.ExplainError(err, ""), "offsets of group %q", name)
		}
		all = append(all, GroupOffsets{
			Group: name, IsShare: groups[name].Type == client.ShareGroup, Offsets: p.Offsets,
			Deleted: map[string]int64{},
		})
		for topic := range p.Offsets {
			if !strings.HasSuffix(topic, "-repartition") {
				topics[topic] = true
			}
		}
	}
	if len(topics) == 0 {
		return all, failed.partialError()
	}
	starts, err := cl.kadm.ListStartOffsets(ctx, sorts.SortedKeys(topics)...)
	for _, g := range all {
		err = cmp.Or(err, g.countDeleted(starts))
	}
	failed.add(err, "start offsets")
	return all, failed.partialError()
}

// countDeleted fills g.Deleted. It returns the error of a partition whose start offset is unknown, if there is one.
func (g GroupOffsets) countDeleted(starts kadm.ListedOffsets) (err error) {
	g.Offsets.Each(func(o kadm.OffsetResponse) {
		start, ok := starts.Lookup(o.Topic, o.Partition)
		switch {
		case !ok || o.At < 0:
		case start.Err != nil:
			err = fmt.Errorf("%s-%d: %w", o.Topic, o.Partition, start.Err)
		case start.Offset > o.At+1:
			g.Deleted[o.Topic] += start.Offset - o.At
		}
	})
	return err
}

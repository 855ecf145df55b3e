// Package billing consumes orders as a member of a consumer group.
package billing

import (
	"context"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kgo"
)

// Run consumes until ctx is canceled.
func Run(ctx context.Context, out io.Writer, opts ...kgo.Opt) error {
	cl, err := kgo.NewClient(append(opts,
		kgo.ConsumerGroup("billing"),
		kgo.ConsumeTopics("orders"),
		// Start at the beginning of a partition if the group has no committed offset for it.
		kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()),
		// Commit offsets only for records that were processed, and allow rebalances only between polls.
		kgo.AutoCommitMarks(),
		kgo.BlockRebalanceOnPoll(),
		kgo.OnPartitionsAssigned(func(_ context.Context, _ *kgo.Client, gained map[string][]int32) {
			fmt.Fprintf(out, "gained %s\n", list(gained))
		}),
		kgo.OnPartitionsRevoked(func(ctx context.Context, cl *kgo.Client, lost map[string][]int32) {
			err := cl.CommitMarkedOffsets(ctx)
			if err != nil {
				// If the commit fails, the next owner of the revoked partitions processes some records again.
				fmt.Fprintf(out, "commit: %v\n", err)
			}
			fmt.Fprintf(out, "gave up %s\n", list(lost))
		}),
	)...)
	if err != nil {
		return err
	}
	// Closing leaves the group, so the other members need not wait for the session timeout.
	defer cl.CloseAllowingRebalance()

	for {
		fetches := cl.PollFetches(ctx)
		if ctx.Err() != nil {
			return nil
		}
		if err := fetches.Err(); err != nil {
			// Print the fetch error and continue. The client retries automatically, for example while the broker is
			// down.
			fmt.Fprintln(out, err)
		}
		for _, record := range fetches.Records() {
			fmt.Fprintf(out, "partition %d, offset %d: %s\n", record.Partition, record.Offset, record.Value)
			cl.MarkCommitRecords(record)
		}
		cl.AllowRebalance()
	}
}

func list(partitions map[string][]int32) string {
	var all []string
	for topic, ids := range partitions {
		for _, id := range ids {
			all = append(all, fmt.Sprintf("%s-%d", topic, id))
		}
	}
	slices.Sort(all)
	return strings.Join(all, " ")
}

// Package worker processes jobs as a member of a share group.
package worker

import (
	"context"
	"fmt"
	"io"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

// Run processes jobs until ctx is canceled.
func Run(ctx context.Context, out io.Writer, opts ...kgo.Opt) error {
	cl, err := kgo.NewClient(append(opts,
		kgo.ShareGroup("workers"),
		kgo.ConsumeTopics("jobs"),
		// A job is locked for 30 seconds from the time it is fetched, so a worker with slow jobs should not prefetch.
		kgo.ShareMaxRecords(1),
		kgo.ShareMaxRecordsStrict(),
		// Keep the fetch wait short. With ShareMaxRecordsStrict, the client polls the brokers in turn, so a broker
		// without jobs delays the others.
		kgo.FetchMaxWait(100*time.Millisecond),
	)...)
	if err != nil {
		return err
	}
	defer cl.Close() // Close sends the pending acknowledgements.

	for ctx.Err() == nil {
		fetches := cl.PollFetches(ctx)
		if err := fetches.Err(); err != nil && ctx.Err() == nil {
			fmt.Fprintln(out, err) // Print the fetch error and continue. The client retries automatically.
		}
		for _, job := range fetches.Records() {
			outcome := work(ctx, string(job.Value))
			job.Ack(outcome)
			fmt.Fprintf(out, "%s, delivery %d: %s\n", job.Value, job.DeliveryCount(), outcome)
		}
	}
	return nil
}

// work processes a job, which in this example means waiting for a duration. A job must be idempotent, because it is
// delivered again if its acknowledgement is lost.
func work(ctx context.Context, job string) kgo.AckStatus {
	duration, err := time.ParseDuration(job)
	if err != nil {
		// Reject a malformed job, because a retry would not help. It goes to the group's dead-letter topic, if there is
		// one.
		return kgo.AckReject
	}
	select {
	case <-time.After(duration):
		return kgo.AckAccept
	case <-ctx.Done():
		// Release the unfinished job at shutdown, so that the broker delivers it to another member.
		return kgo.AckRelease
	}
}

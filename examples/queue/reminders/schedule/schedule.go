// Package schedule schedules, cancels and retries the jobs of a queue.
package schedule

import (
	"context"
	"fmt"
	"io"

	"github.com/twmb/franz-go/pkg/kgo"
)

// Run schedules two reminders, cancels one, and processes the other at the second attempt. It prints each delivery.
func Run(ctx context.Context, out io.Writer, opts ...kgo.Opt) error {
	cl, err := kgo.NewClient(append(opts,
		kgo.DefaultProduceTopic("jobs.delayed"), kgo.ShareGroup("workers"), kgo.ConsumeTopics("jobs"))...)
	if err != nil {
		return err
	}
	defer cl.Close()

	delay := []kgo.RecordHeader{{Key: "deliver-after", Value: []byte("2s")}}
	results := cl.ProduceSync(ctx,
		&kgo.Record{Key: []byte("order-1"), Value: []byte("remind alice"), Headers: delay},
		&kgo.Record{Key: []byte("order-2"), Value: []byte("remind bob"), Headers: delay},
		&kgo.Record{Key: []byte("order-1")}, // A null value cancels the reminder.
	)
	if err := results.FirstErr(); err != nil {
		return err
	}

	for isDone := false; !isDone; {
		fetches := cl.PollFetches(ctx)
		if err := fetches.Err(); err != nil {
			return err
		}
		for _, job := range fetches.Records() {
			fmt.Fprintf(out, "%s, delivery %d\n", job.Value, job.DeliveryCount())
			isDone = job.DeliveryCount() > 1 // The first attempt simulates a failure.
			if isDone {
				job.Ack(kgo.AckAccept)
			} else {
				job.Ack(kgo.AckRelease) // The broker delivers the job again after the group's back-off.
			}
		}
	}
	return cl.FlushAcks(ctx)
}

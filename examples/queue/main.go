// Command queue works off the jobs in a topic, as a member of a share group. Start it as often
// as you like, however few partitions there are: each job goes to one member at a time.
//
//	moldau topics create jobs
//	moldau share reset workers -t jobs --to-earliest -y
//	moldau produce jobs 1s soon 3s
//	go run ./examples/queue [host:port]
package main

import (
	"context"
	"fmt"
	"io"
	"log"
	"os"
	"os/signal"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

func main() {
	addr := "localhost:9092"
	if len(os.Args) > 1 {
		addr = os.Args[1]
	}
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt)
	defer stop()
	if err := run(ctx, os.Stdout, kgo.SeedBrokers(addr)); err != nil {
		log.Fatal(err)
	}
}

// run works until ctx ends.
func run(ctx context.Context, out io.Writer, opts ...kgo.Opt) error {
	cl, err := kgo.NewClient(append(opts,
		kgo.ShareGroup("workers"),
		kgo.ConsumeTopics("jobs"),
		// A lock runs from the fetch, for 30 s: who has slow jobs takes none ahead.
		kgo.ShareMaxRecords(1),
		kgo.ShareMaxRecordsStrict(),
		// Brokers are then asked in turn, and one without jobs must not hold up the others.
		kgo.FetchMaxWait(100*time.Millisecond),
	)...)
	if err != nil {
		return err
	}
	defer cl.Close() // Sends the last acknowledgements.

	for ctx.Err() == nil {
		fetches := cl.PollFetches(ctx)
		if err := fetches.Err(); err != nil && ctx.Err() == nil {
			fmt.Fprintln(out, err) // The client tries again by itself.
		}
		for _, job := range fetches.Records() {
			outcome := work(ctx, string(job.Value))
			job.Ack(outcome)
			fmt.Fprintf(out, "%s, delivery %d: %s\n", job.Value, job.DeliveryCount(), outcome)
		}
	}
	return nil
}

// work does a job, which is to wait. It must bear being done twice: an acknowledgement can be lost.
func work(ctx context.Context, job string) kgo.AckStatus {
	duration, err := time.ParseDuration(job)
	if err != nil {
		return kgo.AckReject // No second try would help. It is a dead letter, if the group keeps those.
	}
	select {
	case <-time.After(duration):
		return kgo.AckAccept
	case <-ctx.Done():
		return kgo.AckRelease // Another member gets it.
	}
}

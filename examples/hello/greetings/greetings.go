// Package greetings produces three records and consumes them.
package greetings

import (
	"context"
	"fmt"
	"io"

	"github.com/twmb/franz-go/pkg/kgo"
)

// Run produces to the topic "greetings" on the broker at addr, and prints the first three records of that topic.
func Run(ctx context.Context, addr string, out io.Writer) error {
	cl, err := kgo.NewClient(
		kgo.SeedBrokers(addr),
		// Automatic topic creation needs auto.create.topics.enable=true on the broker, which is the default.
		kgo.AllowAutoTopicCreation(),
		kgo.DefaultProduceTopic("greetings"),
		kgo.ConsumeTopics("greetings"), // Without a group, the client reads from the beginning and commits no offsets.
	)
	if err != nil {
		return err
	}
	defer cl.Close()

	// Records with the same key go to the same partition, which keeps them in order.
	for _, greeting := range []string{"Dobrý den", "Grüß Gott", "Hello"} {
		record := &kgo.Record{Key: []byte("greeter"), Value: []byte(greeting)}
		// ProduceSync waits for the acknowledgement. For higher throughput, use the asynchronous Produce.
		if err := cl.ProduceSync(ctx, record).FirstErr(); err != nil {
			return fmt.Errorf("produce: %w", err)
		}
	}
	for read := 0; read < 3; {
		fetches := cl.PollFetches(ctx) // PollFetches blocks until records arrive.
		if err := fetches.Err(); err != nil {
			return fmt.Errorf("consume: %w", err)
		}
		for _, record := range fetches.Records() {
			fmt.Fprintf(out, "offset %d: %s\n", record.Offset, record.Value)
			read++
		}
	}
	return nil
}

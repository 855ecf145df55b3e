// This program produces three records and consumes them as a member of a group.
package main

import (
	"context"
	"fmt"
	"log"
	"os"

	"github.com/twmb/franz-go/pkg/kgo"
)

const topic = "hello-go"

func main() {
	brokers := "localhost:9092"
	if len(os.Args) > 1 {
		brokers = os.Args[1]
	}
	if err := run(context.Background(), brokers); err != nil {
		log.Fatal(err)
	}
}

func run(ctx context.Context, brokers string) error {
	client, err := kgo.NewClient(
		kgo.SeedBrokers(brokers),
		kgo.ConsumerGroup("go-readers"),
		kgo.ConsumeTopics(topic),
	)
	if err != nil {
		return err
	}
	defer client.Close()

	for _, item := range []string{"tea", "coffee", "cocoa"} {
		record := &kgo.Record{Topic: topic, Key: []byte("alice"), Value: []byte(item)}
		// ProduceSync waits for the acknowledgement. For higher throughput, use Produce with a callback.
		if err := client.ProduceSync(ctx, record).FirstErr(); err != nil {
			return fmt.Errorf("produce: %w", err)
		}
	}

	for received := 0; received < 3; {
		fetches := client.PollFetches(ctx)
		if err := fetches.Err(); err != nil {
			return fmt.Errorf("consume: %w", err)
		}
		for _, record := range fetches.Records() {
			fmt.Printf("offset %d: %s ordered %s\n", record.Offset, record.Key, record.Value)
			received++
		}
	}
	return client.CommitUncommittedOffsets(ctx)
}

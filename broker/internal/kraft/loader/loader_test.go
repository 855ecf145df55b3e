package loader

import (
	"context"
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/internal/base/bubble"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/record"
)

func batch(offset kafka.Offset, records ...metadata.Record) record.Batch {
	b := record.NewBuilder(record.NewOptions(offset))
	for _, r := range records {
		b.Append(1, nil, metadata.Encode(r))
	}
	return b.Build()
}

// Commits do not wait for a busy subscriber. The subscriber then receives one delta from the last image it saw to the
// newest image.
func TestSlowSubscriberGetsMergedDeltas(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		l := New()
		calls := 0
		seen := l.Image()
		l.Subscribe(func(delta *metadata.Delta, image *metadata.Image) {
			calls++
			if delta.Base() != seen {
				t.Errorf("call %d begins at offset %d, the last one ended at %d",
					calls, delta.Base().Offset(), seen.Offset())
			}
			want := metadata.Diff(seen, image)
			if got, want := fmt.Sprint(delta.Configs(),
				len(delta.Topics())), fmt.Sprint(want.Configs(), len(want.Topics())); got != want {
				t.Errorf("call %d: the delta differs from the diff of the images (%d and %d characters)",
					calls, len(got), len(want))
			}
			seen = image
			time.Sleep(time.Second)
		})
		ctx, cancel := context.WithCancel(t.Context())
		done := make(chan error)
		go func() { done <- l.Run(ctx) }()
		random := rand.New(rand.NewPCG(1, 2))
		for i := range kafka.Offset(500) {
			r := &metadata.ConfigRecord{
				ResourceType: metadata.ResourceTopic,
				ResourceName: fmt.Sprint(random.IntN(1000)),
				Name:         "a",
				Value:        new(fmt.Sprint(i)),
			}
			if err := l.Commit([]record.Batch{batch(i, r)}); err != nil {
				t.Fatal(err)
			}
			time.Sleep(10 * time.Millisecond)
		}
		if err := l.WaitPublished(t.Context()); err != nil {
			t.Fatal(err)
		}
		if calls > 8 || l.PublishedOffset() != 499 || l.Image().Offset() != 499 {
			t.Errorf("%d calls, published up to %d", calls, l.PublishedOffset())
		}
		cancel()
		if err := <-done; err != nil {
			t.Fatal(err)
		}
	})
}

// The records of a metadata transaction are committed one by one. They become visible together when the transaction
// ends.
func TestTransactionIsVisibleAtomically(t *testing.T) {
	l := New()
	config := &metadata.ConfigRecord{
		ResourceType: metadata.ResourceTopic,
		ResourceName: "t",
		Name:         "a",
		Value:        new("b"),
	}
	for i, r := range []metadata.Record{&metadata.BeginTransactionRecord{}, config, &metadata.EndTransactionRecord{}} {
		if n := len(l.Image().Config(metadata.ConfigResource{Type: metadata.ResourceTopic, Name: "t"})); n != 0 {
			t.Errorf("visible before record %d", i)
		}
		if err := l.Commit([]record.Batch{batch(kafka.Offset(i), r)}); err != nil {
			t.Fatal(err)
		}
	}
	if len(l.pending.Configs()) != 1 || l.pending.Base().Offset() != -1 {
		t.Errorf("the change is not pending for the subscribers: %v", l.pending.Configs())
	}
}

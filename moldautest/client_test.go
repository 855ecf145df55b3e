package moldautest_test

import (
	"context"
	"errors"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/moldautest"
)

// produce writes records with the given values to partition 0 and waits until they are acknowledged. Unlike
// Broker.Produce, it is subject to injected faults.
func produce(t *testing.T, b *moldautest.Broker, topic string, values ...string) {
	t.Helper()
	cl := b.Client(kgo.RecordPartitioner(kgo.ManualPartitioner()))
	defer cl.Close()
	for _, value := range values {
		if err := cl.ProduceSync(t.Context(), &kgo.Record{Topic: topic, Value: []byte(value)}).FirstErr(); err != nil {
			t.Fatalf("produce %s: %v", value, err)
		}
	}
}

// poll reads at least count records and returns their values.
func poll(t *testing.T, cl *kgo.Client, count int) []string {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), must.Timeout)
	defer cancel()
	var values []string
	for len(values) < count {
		fetches := cl.PollFetches(ctx)
		if err := fetches.Err(); err != nil {
			t.Fatalf("after %v: %v", values, err)
		}
		fetches.EachRecord(func(r *kgo.Record) { values = append(values, string(r.Value)) })
	}
	return values
}

// The broker of a test has no schema registry. A producer must learn that at once instead of retrying.
func TestSchemaValidationFailsWithoutRetries(t *testing.T) {
	t.Parallel()
	b := moldautest.Start(t, moldautest.WithTopic("orders", 1, "confluent.value.schema.validation=true"))
	cl := b.Client(kgo.RecordRetries(1))
	err := cl.ProduceSync(t.Context(), &kgo.Record{Topic: "orders", Value: []byte("tea")}).FirstErr()
	if !errors.Is(err, kerr.InvalidRecord) {
		t.Errorf("got %v, want INVALID_RECORD", err)
	}
}

package integration

import (
	"errors"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"moldau.dev/moldau/internal/client"
	"moldau.dev/moldau/moldautest"
)

// A broker with stale metadata also returns UNKNOWN_TOPIC_ID. The purge then resets the sequence numbers for a topic
// that still exists, and the broker must not take the resent record for a duplicate of the first one.
func TestProducerResendsOnceIfTheTopicStillExists(t *testing.T) {
	t.Parallel()
	b := moldautest.Start(t, moldautest.WithTopic("t", 1))
	p := client.NewProducer(b.Client(kgo.UnknownTopicRetries(0), kgo.MetadataMinAge(10*time.Millisecond)))
	produce := func(value string) (result error) {
		r := &kgo.Record{Topic: "t", Value: []byte(value)}
		p.Produce(t.Context(), r, func(_ *kgo.Record, err error) { result = err })
		if err := p.Flush(t.Context()); err != nil {
			t.Fatal(err)
		}
		return result
	}
	b.Inject(moldautest.Fault{Error: "UNKNOWN_TOPIC_ID", Skip: 1, Times: 1}, "Produce")
	if err := errors.Join(produce("first"), produce("resent")); err != nil {
		t.Fatal(err)
	}
	b.WantRecords("t", "first", "resent")

	b.Inject(moldautest.Fault{Error: "UNKNOWN_TOPIC_ID", Times: 2}, "Produce")
	if err := produce("rejected twice"); !errors.Is(err, kerr.UnknownTopicID) {
		t.Errorf("got %v, want UNKNOWN_TOPIC_ID", err)
	}
}

func TestProducerResendsBeforeItAcceptsTheNextRecord(t *testing.T) {
	t.Parallel()
	b := moldautest.Start(t, moldautest.WithTopic("t", 1))
	p := client.NewProducer(b.Client(kgo.UnknownTopicRetries(0), kgo.MetadataMinAge(10*time.Millisecond)))
	ignore := func(*kgo.Record, error) {}
	b.Inject(moldautest.Fault{Error: "UNKNOWN_TOPIC_ID", Times: 1}, "Produce")
	p.Produce(t.Context(), &kgo.Record{Topic: "t", Value: []byte("resent")}, ignore)
	<-p.NeedsFlush()
	p.Produce(t.Context(), &kgo.Record{Topic: "t", Value: []byte("next")}, ignore)
	if err := p.Flush(t.Context()); err != nil {
		t.Fatal(err)
	}
	b.WantRecords("t", "resent", "next")
}

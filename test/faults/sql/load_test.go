//go:build e2e

package sql

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"moldau.dev/moldau/internal/base/pause"
)

const batchInterval = 200 * time.Millisecond

// load writes the input of the queries, and collects their committed output.
type load struct {
	t       *testing.T
	queries []query
	// stopInput returns after the last event is acknowledged.
	stopInput func()

	mu sync.Mutex
	// events holds the acknowledged input, and output the values of each result topic.
	events []event
	output map[string]map[string]bool
}

func startLoad(c *cluster, queries []query) *load {
	l := &load{t: c.t, queries: queries, output: map[string]map[string]bool{}}
	var topics []string
	for _, q := range queries {
		topics, l.output[q.name] = append(topics, q.name), map[string]bool{}
	}
	producer := c.connect()
	consumer := c.connect(kgo.ConsumeTopics(topics...), kgo.FetchIsolationLevel(kgo.ReadCommitted()))
	ctx, cancel := context.WithCancel(c.t.Context())
	var producing, consuming sync.WaitGroup
	producing.Go(func() { l.produce(ctx, producer) })
	consuming.Go(func() { l.consume(consumer) })
	l.stopInput = func() {
		cancel()
		producing.Wait()
	}
	c.t.Cleanup(func() {
		producer.Close()
		l.stopInput()
		consuming.Wait()
	})
	return l
}

// produce writes batches with one event of each user. No event is late, however long a fault delays it: a batch waits
// for the previous one, and its time is ahead of the wall clock, which an idle timeout does not pass.
func (l *load) produce(ctx context.Context, producer *kgo.Client) {
	random := rand.New(rand.NewPCG(*seed, 1))
	timestamp := time.Now().Add(50 * time.Minute)
	for id := 0; pause.For(ctx, batchInterval) == nil; id += users {
		timestamp = timestamp.Add(batchInterval)
		var events []event
		var records []*kgo.Record
		for user := range users {
			e := event{id + user, user, random.IntN(100), timestamp.UnixMilli()}
			events = append(events, e)
			for _, topic := range []string{"narrow", "wide"} {
				records = append(records, &kgo.Record{
					Topic: topic, Timestamp: timestamp, Key: fmt.Append(nil, "e", e.id),
					Value: fmt.Appendf(nil, `{"buyer":"u%d","amount":%d}`, user, e.amount),
				})
			}
		}
		if err := producer.ProduceSync(l.t.Context(), records...).FirstErr(); err != nil {
			l.t.Error("produce:", err)
			return
		}
		l.mu.Lock()
		l.events = append(l.events, events...)
		l.mu.Unlock()
	}
}

func (l *load) consume(consumer *kgo.Client) {
	for ctx := l.t.Context(); ctx.Err() == nil; {
		fetches := consumer.PollFetches(ctx)
		l.mu.Lock()
		for r := range fetches.RecordsAll() {
			if l.output[r.Topic][string(r.Value)] {
				l.t.Errorf("%s has written %q twice", r.Topic, r.Value)
			}
			l.output[r.Topic][string(r.Value)] = true
		}
		l.mu.Unlock()
	}
}

func (l *load) acknowledged() []event {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.events
}

// checkComplete returns an error if a query has not written all of its output for the events.
func (l *load) checkComplete(events []event) (err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, q := range l.queries {
		var missing []string
		for _, value := range q.output(events) {
			if !l.output[q.name][value] {
				missing = append(missing, value)
			}
		}
		if missing != nil {
			err = errors.Join(err, fmt.Errorf("%s has %d records and lacks %d, such as %q",
				q.name, len(l.output[q.name]), len(missing), missing[0]))
		}
	}
	return err
}

// checkNoSurplus fails the test if a complete output has further records. The input must have stopped.
func (l *load) checkNoSurplus() {
	l.mu.Lock()
	defer l.mu.Unlock()
	total := 0
	for _, q := range l.queries {
		got, want := len(l.output[q.name]), len(q.output(l.events))
		total += got
		if got != want || want == 0 {
			l.t.Errorf("%s has written %d records, want %d and at least one: %s", q.name, got, want, q.text)
		}
	}
	l.t.Logf("checked %d records of %d queries for %d events", total, len(l.queries), len(l.events))
}

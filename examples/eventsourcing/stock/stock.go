// Package stock rebuilds the stock of a shelf from a topic, and appends events to that topic.
package stock

import (
	"context"
	"encoding/json"
	"fmt"
	"io"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
)

// Topic needs one partition to keep events ordered, and retention.ms=-1 to retain them.
const Topic = "shelf"

// event is an immutable record of a change to the shelf.
type event struct {
	Put   int `json:"put,omitempty"`
	Taken int `json:"taken,omitempty"`
}

// shelf is the state that results from applying events.
type shelf struct{ bottles int }

func (s *shelf) apply(e event) { s.bottles += e.Put - e.Taken }

// replay applies all events up to the current end of the topic, and returns the resulting state.
func replay(ctx context.Context, cl *kgo.Client) (*shelf, error) {
	ends, err := kadm.NewClient(cl).ListEndOffsets(ctx, Topic)
	if err != nil {
		return nil, err
	}
	end, _ := ends.Lookup(Topic, 0)
	s := &shelf{}
	for next := int64(0); next < end.Offset; {
		fetches := cl.PollFetches(ctx)
		if err := fetches.Err(); err != nil {
			return nil, err
		}
		for _, record := range fetches.Records() {
			var e event
			if err := json.Unmarshal(record.Value, &e); err != nil {
				return nil, fmt.Errorf("event at offset %d: %w", record.Offset, err)
			}
			s.apply(e)
			next = record.Offset + 1
		}
	}
	return s, nil
}

// Run executes the command "put" or "take", which adds n bottles to the stock or removes them.
func Run(ctx context.Context, addr, command string, n int, out io.Writer) error {
	cl, err := kgo.NewClient(kgo.SeedBrokers(addr), kgo.DefaultProduceTopic(Topic),
		kgo.ConsumePartitions(map[string]map[int32]kgo.Offset{Topic: {0: kgo.NewOffset().AtStart()}}))
	if err != nil {
		return err
	}
	defer cl.Close()
	s, err := replay(ctx, cl)
	if err != nil {
		return err
	}
	e := event{Put: n}
	if command == "take" {
		e = event{Taken: n}
	}
	if e.Taken > s.bottles {
		return fmt.Errorf("there are only %d bottles", s.bottles)
	}
	value, _ := json.Marshal(e) // Marshaling a struct of integers cannot fail.
	if err := cl.ProduceSync(ctx, &kgo.Record{Value: value}).FirstErr(); err != nil {
		return err
	}
	s.apply(e)
	fmt.Fprintf(out, "%d bottles\n", s.bottles)
	return nil
}

package history

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

// SteadyProducer configures a producer that writes one record per Interval to the partitions of a topic in round-robin
// order. Every error is passed to Fail.
type SteadyProducer struct {
	Name, Topic string
	Partitions  int32
	Interval    time.Duration
	Fail        func(error)
}

// Produce writes records until ctx ends. The client must use the manual partitioner, and the caller must flush it.
func (l *Ledger) Produce(ctx context.Context, cl *kgo.Client, s SteadyProducer) {
	ticker := time.NewTicker(s.Interval)
	defer ticker.Stop()
	for n := int32(0); ; n++ {
		select {
		case <-ctx.Done():
			return
		case <-ticker.C:
		}
		a := l.Attempt(s.Name, Partition{Topic: s.Topic, Partition: n % s.Partitions}, 200)
		cl.Produce(context.WithoutCancel(ctx), a.Record, func(r *kgo.Record, err error) {
			if err == nil {
				err = l.Acked(a, r.Offset)
			}
			if err != nil {
				s.Fail(fmt.Errorf("%s: %w", s.Name, err))
			}
		})
	}
}

// ReadAll reads every partition from offset 0 and checks that the partitions contain exactly the acknowledged records.
// The client must not be consuming any partition yet.
func (l *Ledger) ReadAll(ctx context.Context, cl *kgo.Client) (err error) {
	reader, ends := l.Reader(), l.AckedEndOffsets()
	for p := range ends {
		cl.AddConsumePartitions(map[string]map[int32]kgo.Offset{p.Topic: {p.Partition: kgo.NewOffset().At(0)}})
	}
	for len(ends) > 0 {
		fetches := cl.PollFetches(ctx)
		if ctx.Err() != nil {
			return fmt.Errorf("read %d records, but did not reach the end offsets %v", reader.Records, ends)
		}
		for _, r := range fetches.Records() {
			if err := reader.Read(r); err != nil {
				return err
			}
			if p := (Partition{Topic: r.Topic, Partition: r.Partition}); r.Offset+1 >= ends[p] {
				delete(ends, p)
			}
		}
	}
	for p := range l.AckedEndOffsets() {
		err = errors.Join(err, reader.CheckEnd(p))
	}
	if acked := l.AckedRecords(); reader.Records != acked {
		err = errors.Join(err, fmt.Errorf("read %d records, but %d were acknowledged", reader.Records, acked))
	}
	return err
}

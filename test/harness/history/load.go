package history

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

// Steady is a producer that writes to one partition of a topic after the other, and must meet no error.
type Steady struct {
	Name, Topic string
	Partitions  int32
	Interval    time.Duration
	Fail        func(error)
}

// Produce writes until ctx ends. The client partitions manually; the caller flushes it.
func (l *Ledger) Produce(ctx context.Context, cl *kgo.Client, s Steady) {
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

// ReadAll has a client that consumes nothing yet read every partition from its start, and wants
// exactly what was acknowledged.
func (l *Ledger) ReadAll(ctx context.Context, cl *kgo.Client) (err error) {
	reader, ends := l.Reader(), l.Partitions()
	for p := range ends {
		cl.AddConsumePartitions(map[string]map[int32]kgo.Offset{p.Topic: {p.Partition: kgo.NewOffset().At(0)}})
	}
	for len(ends) > 0 {
		fetches := cl.PollFetches(ctx)
		if ctx.Err() != nil {
			return fmt.Errorf("%d records were read, and not yet all of %v", reader.Records, ends)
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
	for p := range l.Partitions() {
		err = errors.Join(err, reader.AtEnd(p))
	}
	if acked := l.AckedRecords(); reader.Records != acked {
		err = errors.Join(err, fmt.Errorf("%d records are there, and %d were acknowledged", reader.Records, acked))
	}
	return err
}

//go:build e2e

package hostile

import (
	"context"
	"strconv"
	"time"

	"github.com/HdrHistogram/hdrhistogram-go"
	"github.com/twmb/franz-go/pkg/kgo"
)

const goodTopic = "good"

// roundTripTimeout is how long the well-behaved client waits to read back a record.
const roundTripTimeout = 30 * time.Second

// latencies is a histogram of single-record round-trip times in microseconds.
type latencies struct {
	h *hdrhistogram.Histogram
}

func (l *latencies) percentile(p float64) time.Duration {
	return time.Duration(l.h.ValueAtPercentile(p)) * time.Microsecond
}

// measure runs the well-behaved client for the duration d. The client produces one record at a time and reads it back.
func (s *harness) measure(d time.Duration, l *latencies) {
	s.t.Helper()
	l.h = hdrhistogram.New(1, int64(time.Hour/time.Microsecond), 3)
	cl, err := kgo.NewClient(kgo.SeedBrokers(s.process.Addr()), kgo.DefaultProduceTopic(goodTopic),
		kgo.ProducerLinger(0), kgo.ConsumePartitions(
			map[string]map[int32]kgo.Offset{goodTopic: {0: kgo.NewOffset().AtStart()}}))
	if err != nil {
		s.t.Fatal(err)
	}
	defer cl.Close()
	tick := time.NewTicker(5 * time.Millisecond)
	defer tick.Stop()
	if err := roundTrip(cl, strconv.FormatInt(sequence.Add(1), 10)); err != nil {
		s.t.Fatalf("the well-behaved client failed on its first record: %v\n%s", err, s.process.Output())
	}
	for began := time.Now(); time.Since(began) < d; <-tick.C {
		value := strconv.FormatInt(sequence.Add(1), 10)
		sent := time.Now()
		if err := roundTrip(cl, value); err != nil {
			s.t.Fatalf("the well-behaved client failed on record %s after %v: %v\n%s",
				value, time.Since(began), err, s.process.Output())
		}
		// RecordValue cannot fail, because the histogram's range exceeds roundTripTimeout.
		_ = l.h.RecordValue(time.Since(sent).Microseconds())
	}
}

// roundTrip produces a record and consumes until it has read the record back.
func roundTrip(cl *kgo.Client, value string) error {
	ctx, cancel := context.WithTimeout(context.Background(), roundTripTimeout)
	defer cancel()
	if err := cl.ProduceSync(ctx, kgo.StringRecord(value)).FirstErr(); err != nil {
		return err
	}
	for {
		fetches := cl.PollFetches(ctx)
		if err := fetches.Err(); err != nil {
			return err
		}
		for _, r := range fetches.Records() {
			if string(r.Value) == value {
				return nil
			}
		}
	}
}

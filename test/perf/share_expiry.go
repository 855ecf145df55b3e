package main

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/internal/kafka/queueheader"
)

// measureExpiry measures a share group with a back-off and both kinds of expiry, relative to a group without them. Both
// take turns on the same records, which have an expires-at header. No record fails or expires.
func (s *suite) measureExpiry(ctx context.Context) (err error) {
	b, err := s.installation.newBroker(ctx, moldau, map[string]string{
		"group.share.min.heartbeat.interval.ms": fmt.Sprint(fastHeartbeat.Milliseconds()),
	})
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, b.remove()) }()
	if err := b.startAndAwait(ctx, s.options.brokerCore); err != nil {
		return err
	}
	unpin, err := pinThisProcess(s.options.loadCore, 1)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, unpin()) }()
	for _, size := range []int{largeRecords, smallRecords} {
		tomorrow := fmt.Append(nil, time.Now().Add(24*time.Hour).UnixMilli())
		if err := s.fillQueue(ctx, b, size, kgo.RecordHeader{Key: queueheader.ExpiresAt, Value: tomorrow}); err != nil {
			return err
		}
		for round := range s.options.rounds {
			rates := map[bool]float64{}
			for _, enabled := range roundOrder(round, []bool{false, true}) {
				if rates[enabled], err = s.drainQueue(ctx, b, size, enabled); err != nil {
					return err
				}
			}
			s.logf("  records per second: %.0f with and %.0f without", rates[true], rates[false])
			s.record(measurement{
				Metric: fmt.Sprint("share-expiry-", size), Broker: moldau, Round: round,
				Value: rates[true] / rates[false],
			})
		}
	}
	return nil
}

// drainQueue turns back-off and expiry on or off, and returns the records per second that a share group accepts.
func (s *suite) drainQueue(ctx context.Context, b *broker, size int, enabled bool) (float64, error) {
	cl, err := kgo.NewClient(kgo.SeedBrokers(b.addr))
	if err != nil {
		return 0, err
	}
	defer cl.Close()
	altered, err := kadm.NewClient(cl).AlterTopicConfigs(ctx,
		[]kadm.AlterConfig{{Name: "moldau.queue.enable", Value: new(fmt.Sprint(enabled))}}, queueTopic(size))
	switch {
	case err != nil:
		return 0, err
	case altered[0].Err != nil:
		return 0, altered[0].Err
	case !enabled:
		return s.drainMeasure(size)(ctx, b)
	}
	return s.drainMeasure(size, []kmsg.AlterConfigsRequestResourceConfig{
		{Name: "moldau.share.retry.backoff.ms", Value: new("1000")},
		{Name: "moldau.share.record.max.age.ms", Value: new("86400000")},
	}...)(ctx, b)
}

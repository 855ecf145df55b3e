package main

import (
	"context"
	"crypto/rand"
	"errors"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"golang.org/x/sync/errgroup"

	"moldau.dev/moldau/internal/base/pause"
)

const (
	rackRecordSize = 1000
	// rackLoadWarmup is the time at the start of a load whose latencies are discarded. It includes opening connections.
	rackLoadWarmup = 1500 * time.Millisecond
)

// rackLoad is a constant load from one idempotent producer in each rack.
type rackLoad struct {
	topic string
	// interval is the time between two records of the whole load. The producers take turns.
	interval time.Duration
	// duration excludes rackLoadWarmup.
	duration time.Duration
	linger   time.Duration
}

// records returns the number of records, including those of the warm-up.
func (l rackLoad) records() int { return int((rackLoadWarmup + l.duration) / l.interval) }

// produce applies the load. It returns the milliseconds from the scheduled time of each record to its acknowledgement.
func (c *rackCluster) produce(ctx context.Context, l rackLoad) ([]float64, error) {
	options := []kgo.Opt{
		kgo.ProducerLinger(l.linger), kgo.ProducerBatchCompression(kgo.NoCompression()), kgo.MaxBufferedRecords(64_000),
	}
	var clients []*kgo.Client
	for rack := range clusterSize {
		client, err := c.connect(rack, slices.Clone(options)...)
		if err != nil {
			return nil, err
		}
		defer client.Close()
		clients = append(clients, client)
	}
	ctx, fail := context.WithCancelCause(ctx)
	defer fail(nil)
	value := make([]byte, rackRecordSize)
	_, _ = rand.Read(value) // It never fails.
	latenciesMs := make([]float64, l.records())
	began := time.Now()
	for i := range latenciesMs {
		due := began.Add(time.Duration(i) * l.interval)
		if wait := time.Until(due); wait > 0 && pause.For(ctx, max(wait, time.Millisecond)) != nil {
			break
		}
		clients[i%clusterSize].Produce(ctx, &kgo.Record{Topic: l.topic, Value: value}, func(_ *kgo.Record, err error) {
			latenciesMs[i] = ms(time.Since(due))
			if err != nil {
				fail(err)
			}
		})
	}
	for _, client := range clients {
		_ = client.Flush(ctx) // It fails only if ctx has ended.
	}
	return latenciesMs[rackLoadWarmup/l.interval:], context.Cause(ctx)
}

// consume reads the records of a load with a group that has one member in each rack.
func (c *rackCluster) consume(ctx context.Context, l rackLoad) error {
	complete := errors.New("all records have arrived")
	ctx, end := context.WithCancelCause(ctx)
	defer end(nil)
	var members sync.WaitGroup
	var received atomic.Int64
	for rack := range clusterSize {
		members.Go(func() {
			client, err := c.connect(rack, kgo.ConsumerGroup(l.topic), kgo.ConsumeTopics(l.topic))
			if err != nil {
				end(err)
				return
			}
			defer client.Close()
			for ctx.Err() == nil {
				fetches := client.PollFetches(ctx)
				if err := fetches.Err(); err != nil {
					end(err)
				} else if received.Add(int64(fetches.NumRecords())) >= int64(l.records()) {
					end(complete)
				}
			}
		})
	}
	members.Wait()
	if err := context.Cause(ctx); !errors.Is(err, complete) {
		return err
	}
	return nil
}

// produceAndConsume runs produce and consume at the same time.
func (c *rackCluster) produceAndConsume(ctx context.Context, l rackLoad) (latenciesMs []float64, _ error) {
	clients, ctx := errgroup.WithContext(ctx)
	clients.Go(func() error { return c.consume(ctx, l) })
	clients.Go(func() (err error) {
		latenciesMs, err = c.produce(ctx, l)
		return err
	})
	err := clients.Wait()
	return latenciesMs, err
}

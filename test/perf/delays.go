package main

import (
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"golang.org/x/sync/errgroup"

	"moldau.dev/moldau/internal/base/pause"
	"moldau.dev/moldau/internal/client/loadgen"
	"moldau.dev/moldau/internal/kafka/extension/delaytag"
	"moldau.dev/moldau/internal/kafka/extension/rpc"
)

// measureDelays measures delay topics. The records have random keys of 16 bytes, and random values of 100 bytes.
func (s *suite) measureDelays(ctx context.Context) error {
	for round := range s.options.rounds {
		values := metrics{}
		if err := errors.Join(s.measureDeliveries(ctx, values), s.measureWaiting(ctx, values)); err != nil {
			return err
		}
		s.recordWithPrefix(groupDelays, moldau, round, values)
	}
	return nil
}

// measureDeliveries uses three nodes with three replicas. A record counts as delivered when a consumer has it.
func (s *suite) measureDeliveries(ctx context.Context, values metrics) (err error) {
	c, err := s.installation.newCluster(ctx, moldau)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, remove(c.nodes)) }()
	if err := c.start(ctx); err != nil {
		return err
	}
	defer c.client.Close()
	q, err := newDelayedQueue(ctx, c.nodes[0], clusterSize)
	if err != nil {
		return err
	}
	defer q.Close()

	// Each record is produced two seconds before it is due.
	steady, began := s.shrunkTime(percentileTime).Milliseconds(), time.Now()
	var producing errgroup.Group
	producing.Go(func() error {
		return q.schedule(ctx, steady, func(i int64) time.Time {
			at := began.Add(time.Duration(i) * time.Millisecond)
			time.Sleep(time.Until(at))
			return at.Add(2 * time.Second)
		})
	})
	latenessMs, err := q.receive(ctx, steady)
	if err := errors.Join(err, producing.Wait()); err != nil {
		return err
	}
	values["lateness"] = percentile99(latenessMs)
	return nil
}

// measureWaiting uses one node, whose records are due at random times within 90 days. The memory is the peak while they
// arrive.
func (s *suite) measureWaiting(ctx context.Context, values metrics) (err error) {
	b, err := s.installation.newBroker(ctx, moldau, nil)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, b.remove()) }()
	if err := b.startAndAwait(ctx, anyCPU); err != nil {
		return err
	}
	idle, idleErr := loadgen.ReadProcess(b.pid())
	q, err := newDelayedQueue(ctx, b, 1)
	if err = errors.Join(err, idleErr); err != nil {
		return err
	}
	defer q.Close()
	count, began := s.shrunk(10_000_000), time.Now()
	err = q.schedule(ctx, count, func(int64) time.Time { return began.Add(time.Hour + rand.N(90*24*time.Hour)) })
	if err = cmp.Or(err, q.awaitIndex(ctx)); err != nil {
		return err
	}
	peak, err := peakResidentMiB(b.pid())
	values["memory"] = peak - float64(idle.RSS)/(1<<20)
	return err
}

// delayedQueue produces to a delay topic with three partitions, and consumes its target.
type delayedQueue struct{ *kgo.Client }

func newDelayedQueue(ctx context.Context, b *broker, replicas int16) (delayedQueue, error) {
	const target, source = "due", "due.delayed"
	if err := b.withAdmin(func(admin *kadm.Client) error {
		_, targetErr := admin.CreateTopic(ctx, 3, replicas,
			map[string]*string{"moldau.queue.enable": new("true")}, target)
		_, sourceErr := admin.CreateTopic(ctx, 3, replicas,
			map[string]*string{"moldau.delay.target": new(target), "moldau.delay.max.records": new("20000000")}, source)
		return errors.Join(targetErr, sourceErr)
	}); err != nil {
		return delayedQueue{}, err
	}
	cl, err := kgo.NewClient(kgo.SeedBrokers(b.addr), kgo.DefaultProduceTopic(source), kgo.ConsumeTopics(target),
		kgo.MetadataMinAge(50*time.Millisecond), kgo.UnknownTopicRetries(-1),
		kgo.RetryBackoffFn(func(int) time.Duration { return 50 * time.Millisecond }))
	return delayedQueue{cl}, err
}

func (q delayedQueue) schedule(ctx context.Context, count int64, due func(i int64) time.Time) error {
	first := kgo.AbortingFirstErrPromise(q.Client)
	for i := range count {
		dueMs := due(i).UnixMilli()
		data := binary.BigEndian.AppendUint64(make([]byte, 0, 120), uint64(dueMs))
		for len(data) < cap(data) {
			data = binary.BigEndian.AppendUint64(data, rand.Uint64())
		}
		q.Produce(ctx, &kgo.Record{
			Key: data[100:116], Value: data[:100],
			Headers: []kgo.RecordHeader{{Key: "deliver-at", Value: strconv.AppendInt(nil, dueMs, 10)}},
		}, first.Promise())
	}
	return cmp.Or(q.Flush(ctx), first.Err())
}

// receive consumes count records, and returns the lateness of each in milliseconds.
func (q delayedQueue) receive(ctx context.Context, count int64) (latenessMs []float64, _ error) {
	ctx, cancel := context.WithTimeout(ctx, 3*clusterTimeout)
	defer cancel()
	for int64(len(latenessMs)) < count && ctx.Err() == nil {
		for r := range q.PollFetches(ctx).RecordsAll() {
			late := time.Since(time.UnixMilli(int64(binary.BigEndian.Uint64(r.Value))))
			if late < 0 {
				return nil, fmt.Errorf("a record was delivered %v early", -late)
			}
			latenessMs = append(latenessMs, late.Seconds()*1000)
		}
	}
	if int64(len(latenessMs)) != count {
		return nil, fmt.Errorf("received %d of %d records", len(latenessMs), count)
	}
	return latenessMs, nil
}

// awaitIndex waits until a single node has indexed all records.
func (q delayedQueue) awaitIndex(ctx context.Context) error {
	for pause.For(ctx, 200*time.Millisecond) == nil {
		resp, err := q.Request(ctx, rpc.NewRequest(delaytag.Status, struct{}{}))
		if err != nil {
			return err
		}
		all, err := rpc.ResultOf(delaytag.Status, resp)
		if !slices.ContainsFunc(all, func(s delaytag.PartitionStatus) bool { return s.Unindexed > 0 }) {
			return err
		}
	}
	return ctx.Err()
}

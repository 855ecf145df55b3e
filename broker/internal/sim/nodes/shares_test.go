//go:build synctests

package nodes

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker/internal/coordinator/share/sharepartition"
	"moldau.dev/moldau/broker/internal/sim"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/record"
	"moldau.dev/moldau/test/harness/history"
)

const (
	shareGroup      = "workers"
	deadLetterTopic = "dlq.workers"
)

// jobs is the state of the share group workload. It tracks how each consumed record has been acknowledged.
type jobs struct {
	*load
	topicID kafka.UUID
	// handled is the set of records that reached the dead-letter queue, or that a consumer tried to accept.
	//
	// finished has the records whose accept or reject acknowledgement the broker has confirmed. The value is the time
	// at which the acknowledgement was sent.
	handled, finished sync.Map
	// released has the time at which a confirmed release of a delivery was sent.
	released sync.Map
	// backoff and maxAge are the group's settings, and are 0 in some seeds.
	backoff, maxAge time.Duration
}

type delivery struct {
	job
	count int16
}

type job struct {
	partition int32
	offset    int64
}

// sharedRecords checks that a share group accepts each record or writes it to the dead-letter queue, and that a record
// is not redelivered after a confirmed acknowledgement, before the end of its back-off, or after its expiry.
func sharedRecords(l *load) func() error {
	j := &jobs{load: l, backoff: sim.Pick(l.RNG, 0, time.Second, 4*time.Second)}
	if l.retriesAtOnce {
		j.backoff = 0
	}
	j.maxAge = sim.Pick(l.RNG, 0, 5*time.Second, 20*time.Second)
	l.createTopic(deadLetterTopic, 3, map[string]*string{"errors.deadletterqueue.group.enable": new("true")})
	configured, err := (&kmsg.IncrementalAlterConfigsRequest{Resources: []kmsg.IncrementalAlterConfigsRequestResource{{
		ResourceType: kmsg.ConfigResourceTypeGroupConfig,
		ResourceName: shareGroup,
		Configs: []kmsg.IncrementalAlterConfigsRequestResourceConfig{
			{Name: "share.auto.offset.reset", Value: new("earliest")},
			{Name: "share.delivery.count.limit", Value: new(sim.Pick(l.RNG, "2", "5"))},
			{Name: "errors.deadletterqueue.topic.name", Value: new(deadLetterTopic)},
			{Name: "errors.deadletterqueue.copy.record.enable", Value: new("true")},
			{Name: "moldau.share.retry.backoff.ms", Value: new(fmt.Sprint(j.backoff.Milliseconds()))},
			{Name: "moldau.share.retry.backoff.multiplier", Value: new("1")},
			{Name: "moldau.share.record.max.age.ms", Value: new(fmt.Sprint(j.maxAge.Milliseconds()))},
			{Name: "moldau.share.expired.deadletter.enable", Value: new("true")},
		},
	}}}).RequestWith(l.ctx, l.operator)
	l.must(err)
	l.must(kerr.ErrorForCode(configured.Resources[0].ErrorCode))
	pause(l.ctx, time.Second) // Wait until the group configuration has reached all brokers.
	j.topicID = l.image().Topic(keptTopic).ID
	member := l.client(0, kgo.ShareGroup(shareGroup), kgo.ConsumeTopics(keptTopic))
	accept := func(r *kgo.Record) error {
		j.handled.Store(job{r.Partition, r.Offset}, true)
		j.checkBackoff(delivery{job{r.Partition, r.Offset}, int16(r.DeliveryCount())})
		r.Ack(kgo.AckAccept)
		return nil
	}
	l.consume("share consumer", member, accept, func(context.Context) { l.recordSuccess("share consumer") })
	var workers []*worker
	for p := range int32(partitions) {
		w := &worker{jobs: j, cl: l.client(int(p) % 2), partition: p}
		name := fmt.Sprint("worker", p)
		workers = append(workers, w)
		l.repeat(name, 500*time.Millisecond, func(ctx context.Context, rng sim.RNG) {
			if rng.OneIn(10) {
				w.epoch = 0 // Simulate a share consumer that crashes while it holds acquired records.
			}
			if w.step(ctx, rng) {
				l.recordSuccess(name)
			}
		})
	}
	return func() error {
		member.Close()
		deadLetters := l.client(0, kgo.ConsumeTopics(deadLetterTopic))
		l.awaitWithin(2*recoveryBound, func(*cluster) (err error) {
			ctx, cancel := context.WithTimeout(l.ctx, 2*sessionTimeout)
			defer cancel()
			//nolint:staticcheck // A nil context makes PollFetches non-blocking.
			deadLetters.PollFetches(nil).EachRecord(j.recordDeadLetter)
			for _, w := range workers {
				for w.step(ctx, l.RNG); len(w.held) > 0; {
					w.step(ctx, l.RNG)
				}
				err = errors.Join(err, j.checkDone(ctx, w.partition))
			}
			return err
		})
		return nil
	}
}

func (j *jobs) checkBackoff(d delivery) {
	if when, ok := j.released.Load(delivery{d.job, d.count - 1}); ok && time.Since(when.(time.Time)) < j.backoff {
		j.check(fmt.Errorf("%+v was released at %v, and is delivered before the end of its back-off", d, when))
	}
}

// checkExpiry checks that no record that the worker has just acquired had expired when it sent its request.
func (w *worker) checkExpiry(batches []byte, sentAt time.Time) {
	for b, err := range record.Batches(batches) {
		w.check(err)
		if err != nil || w.maxAge == 0 {
			return
		}
		b.VisitHeader("", func(offset kafka.Offset, timestamp int64, _ []byte) bool {
			isHeld := slices.ContainsFunc(w.held, func(d delivery) bool { return d.offset == int64(offset) })
			if isHeld && sentAt.Sub(time.UnixMilli(timestamp)) >= w.maxAge {
				w.check(fmt.Errorf("offset %d of partition %d is delivered after its expiry", offset, w.partition))
			}
			return true
		})
	}
}

func (j *jobs) recordDeadLetter(r *kgo.Record) {
	offset, err := strconv.ParseInt(string(r.Headers[2].Value), 10, 64)
	j.check(err)
	if r.Headers[4].Value[0] == '0' && string(r.Headers[5].Value) != "Record expired." {
		j.check(fmt.Errorf("a dead letter that was never delivered has the reason %q", r.Headers[5].Value))
	}
	if r.Value == nil {
		j.check(fmt.Errorf("the dead letter for offset %d of partition %d has no copy of the record",
			offset, r.Partition))
	}
	j.handled.Store(job{r.Partition, offset}, true)
}

func (j *jobs) checkDone(ctx context.Context, partition int32) error {
	resp, err := (&kmsg.DescribeShareGroupOffsetsRequest{Groups: []kmsg.DescribeShareGroupOffsetsRequestGroup{{
		GroupID: shareGroup,
		Topics:  []kmsg.DescribeShareGroupOffsetsRequestGroupTopic{{Topic: keptTopic, Partitions: []int32{partition}}},
	}}}).RequestWith(ctx, j.operator)
	if err != nil || resp.Groups[0].ErrorCode != 0 {
		return fmt.Errorf("cannot describe the share group: %+v, %w", resp, err)
	}
	p := resp.Groups[0].Topics[0].Partitions[0]
	end := j.ledger.AckedEndOffsets()[history.Partition{Topic: keptTopic, Partition: partition}]
	if p.StartOffset < end || p.Lag != 0 {
		return fmt.Errorf("the share group is stuck before offset %d: %+v", end, p)
	}
	for offset := range p.StartOffset {
		if _, ok := j.handled.Load(job{partition, offset}); !ok {
			return fmt.Errorf("the share group has lost offset %d of partition %d", offset, partition)
		}
	}
	return nil
}

// worker is a share consumer. It sends raw ShareFetch requests instead of using franz-go's share consumer, so that it
// can match each response to the acknowledgements that it confirms.
type worker struct {
	*jobs
	cl        *kgo.Client
	partition int32

	// The fields below describe the worker's share session. An epoch of 0 means that there is no session.
	epoch  int32
	id     string
	broker *machine
	held   []delivery
}

// step acknowledges the records that the share consumer has acquired, and fetches more. It reports whether the broker
// confirmed an acknowledgement.
func (w *worker) step(ctx context.Context, rng sim.RNG) (confirmed bool) {
	if w.epoch == 0 {
		w.id, w.held, w.broker = fmt.Sprint(rng.Uint64()), nil, w.leader(keptTopic, w.partition)
		if w.broker == nil {
			return false
		}
	}
	var acks []kmsg.ShareFetchRequestTopicPartitionAcknowledgementBatch
	held := w.held
	for _, d := range held {
		kind := sim.Pick(rng, sharepartition.Accept, sharepartition.Accept, sharepartition.Accept,
			sharepartition.Release, sharepartition.Reject)
		if kind == sharepartition.Accept {
			w.handled.Store(d.job, true)
		}
		acks = append(acks, kmsg.ShareFetchRequestTopicPartitionAcknowledgementBatch{
			FirstOffset:      d.offset,
			LastOffset:       d.offset,
			AcknowledgeTypes: []int8{kind},
		})
	}
	sentAt := time.Now()
	resp, err := (&kmsg.ShareFetchRequest{
		GroupID:           new(shareGroup),
		MemberID:          new(w.id),
		ShareSessionEpoch: w.epoch,
		MaxWaitMillis:     500,
		MaxBytes:          1 << 20,
		MaxRecords:        1 + rng.Int32N(30),
		ShareAcquireMode:  int8(rng.IntN(2)),
		Topics: []kmsg.ShareFetchRequestTopic{{
			TopicID:    w.topicID,
			Partitions: []kmsg.ShareFetchRequestTopicPartition{{Partition: w.partition, AcknowledgementBatches: acks}},
		}},
	}).RequestWith(ctx, w.cl.SeedBrokers()[slices.Index(w.brokers, w.broker)])
	w.held, w.epoch = nil, w.epoch+1
	if err != nil || resp.ErrorCode != 0 || len(resp.Topics) > 0 && resp.Topics[0].Partitions[0].ErrorCode != 0 {
		w.epoch = 0
	}
	if err != nil || len(resp.Topics) == 0 {
		return false
	}
	p := resp.Topics[0].Partitions[0]
	for i, a := range acks {
		confirmed = p.AcknowledgeErrorCode == 0
		if confirmed && a.AcknowledgeTypes[0] != sharepartition.Release {
			w.finished.Store(job{w.partition, a.FirstOffset}, sentAt)
		} else if confirmed {
			w.released.LoadOrStore(held[i], sentAt)
		}
	}
	for _, a := range p.AcquiredRecords {
		for offset := a.FirstOffset; offset <= a.LastOffset; offset++ {
			if when, ok := w.finished.Load(job{w.partition, offset}); ok {
				w.check(fmt.Errorf("offset %d of partition %d was acknowledged at %v, and %v delivers it again",
					offset, w.partition, when, w.broker))
			}
			d := delivery{job{w.partition, offset}, a.DeliveryCount}
			w.checkBackoff(d)
			w.held = append(w.held, d)
		}
	}
	w.checkExpiry(p.Records, sentAt)
	return confirmed
}

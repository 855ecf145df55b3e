package main

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"golang.org/x/sync/errgroup"

	"moldau.dev/moldau/internal/client"
	"moldau.dev/moldau/internal/client/loadgen"
)

const (
	shareConsumers = 8
	// The share group benchmarks use these two record sizes, in bytes.
	largeRecords, smallRecords = 1024, 100
	// These are the Java client's defaults for batch.size and max.poll.records.
	queueBatchBytes, maxPollRecords = 16 << 10, 500
)

func queueTopic(size int) string { return fmt.Sprint("queue-", size) }

// recordsPerPartition returns the number of records per partition. By default, all partitions together hold 256 MB.
func (s *suite) recordsPerPartition(size int) int64 { return int64(s.options.members * 64_000 / size) }

func (s *suite) fillQueue(ctx context.Context, b *broker, size int, headers ...kgo.RecordHeader) error {
	if err := createTopic(ctx, b, queueTopic(size), shareConsumers); err != nil {
		return err
	}
	cl, err := kgo.NewClient(kgo.SeedBrokers(b.addr), kgo.DefaultProduceTopic(queueTopic(size)),
		kgo.RecordPartitioner(kgo.ManualPartitioner()),
		kgo.ProducerBatchMaxBytes(queueBatchBytes), kgo.ProducerBatchCompression(kgo.NoCompression()),
		kgo.ManualFlushing(), kgo.MaxBufferedRecords(1<<20))
	if err != nil {
		return err
	}
	defer cl.Close()
	// Flush after a fixed number of records, so that both brokers receive the same batches regardless of their speed.
	const flushEvery = 10_000
	value, first := make([]byte, size), kgo.AbortingFirstErrPromise(cl)
	for left := s.recordsPerPartition(size); left > 0; left -= flushEvery {
		for i := range min(left, flushEvery) * shareConsumers {
			r := &kgo.Record{Partition: int32(i % shareConsumers), Value: value, Headers: headers}
			cl.Produce(ctx, r, first.Promise())
		}
		if err := cl.Flush(ctx); err != nil {
			return err
		}
	}
	return first.Err()
}

// drainMeasure returns a function that measures the records per second that a share group fetches and accepts. It
// repeats the measurement with new groups. The time excludes joining and the first fetch, which loads the share
// partition.
func (s *suite) drainMeasure(size int, configs ...kmsg.AlterConfigsRequestResourceConfig) measure {
	return func(ctx context.Context, b *broker) (_ float64, err error) {
		var records int64
		var elapsed time.Duration
		t := groupSpec{
			protocol:  client.ShareGroup,
			topic:     queueTopic(size),
			size:      shareConsumers,
			heartbeat: fastHeartbeat,
			configs:   configs,
		}
		for began := time.Now(); err == nil && time.Since(began) < s.options.duration/2; {
			err = withStableGroups(ctx, b, []groupSpec{t}, func(ctx context.Context, g *groupSet) error {
				var sessions []*shareSession
				for _, a := range g.groups[0] {
					conn, err := loadgen.Dial(ctx, b.addr)
					if err != nil {
						return err
					}
					sessions = append(sessions, &shareSession{
						conn:       conn,
						group:      a.group,
						member:     a.id,
						assignment: a.current.Load(),
					})
				}
				if err := fetchUntil(sessions, func(s *shareSession) bool { return s.next > 0 }); err != nil {
					return err
				}
				for _, session := range sessions {
					session.end = s.recordsPerPartition(size)
					records += session.end - session.next
				}
				began := time.Now()
				defer func() { elapsed += time.Since(began) }()
				return fetchUntil(sessions, func(s *shareSession) bool { return s.closed })
			})
		}
		return float64(records) / elapsed.Seconds(), err
	}
}

func fetchUntil(sessions []*shareSession, done func(*shareSession) bool) error {
	var all errgroup.Group
	for _, s := range sessions {
		all.Go(func() (err error) {
			for err == nil && !done(s) {
				err = s.fetch()
			}
			return err
		})
	}
	return all.Wait()
}

// shareSession is a share consumer that acknowledges the records of each fetch in its next fetch.
type shareSession struct {
	conn          *loadgen.Conn
	group, member string
	assignment    *assignment
	epoch         int32
	// The offsets in [accepted, next) are acquired but not yet acknowledged. The session closes when next reaches end.
	accepted, next, end int64
	closed              bool
}

func (s *shareSession) fetch() error {
	p := kmsg.ShareFetchRequestTopicPartition{Partition: s.assignment.partitions[0]}
	if s.accepted < s.next {
		p.AcknowledgementBatches = []kmsg.ShareFetchRequestTopicPartitionAcknowledgementBatch{
			{FirstOffset: s.accepted, LastOffset: s.next - 1, AcknowledgeTypes: []int8{int8(kgo.AckAccept)}},
		}
	}
	s.closed = s.next > 0 && s.next == s.end
	if s.closed {
		s.epoch = -1
	}
	resp := kmsg.NewPtrShareFetchResponse()
	if err := s.conn.Do(&kmsg.ShareFetchRequest{
		Version: 2, GroupID: &s.group, MemberID: &s.member, ShareSessionEpoch: s.epoch,
		MaxWaitMillis: 500, MinBytes: 1, MaxBytes: 50 << 20, MaxRecords: maxPollRecords, BatchSize: maxPollRecords,
		Topics: []kmsg.ShareFetchRequestTopic{{
			TopicID:    s.assignment.topicID,
			Partitions: []kmsg.ShareFetchRequestTopicPartition{p},
		}},
	}, resp); err != nil {
		return err
	}
	s.epoch, s.accepted = s.epoch+1, s.next
	code := resp.ErrorCode
	for _, t := range resp.Topics {
		for _, p := range t.Partitions {
			code = cmp.Or(code, p.ErrorCode, p.AcknowledgeErrorCode)
			for _, r := range p.AcquiredRecords {
				if r.FirstOffset != s.next || len(p.Records) == 0 {
					return fmt.Errorf("got offset %d with %d bytes of records, want offset %d",
						r.FirstOffset, len(p.Records), s.next)
				}
				s.next = r.LastOffset + 1
			}
		}
	}
	return kerr.ErrorForCode(code)
}

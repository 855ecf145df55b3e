package worker

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"moldau.dev/moldau/internal/client"
)

// metadataMinAge lets a client find a new partition leader quickly. franz-go's default is 5 seconds.
const metadataMinAge = 100 * time.Millisecond

// listRetries lets a request wait about 7 seconds for a partition that has no leader.
const listRetries = 8

// topicLog applies the committed records of a compacted topic to the state of a herder.
//
// In Apache Kafka: KafkaBasedLog.
type topicLog struct {
	herder *herder
	topic  string
	client *kgo.Client
	// stop ends the goroutine that reads, which then closes done.
	stop context.CancelFunc
	done chan struct{}
	// next holds the offset after the last applied record of each partition. The herder's mutex guards it.
	next map[int32]int64
	// isClosed ends the waits of requests that outlive the worker. The herder's mutex guards it.
	isClosed bool
}

// openLog creates the topic if necessary, and returns when it has applied all existing records. It calls apply with the
// herder's mutex held.
func (h *herder) openLog(ctx context.Context, t topicSettings, apply func(*kgo.Record) error) (*topicLog, error) {
	if err := h.prepareTopic(ctx, t); err != nil {
		return nil, err
	}
	consumer, err := h.worker.opts.Host.NewClient(nil,
		kgo.ConsumeTopics(t.name), kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()),
		kgo.FetchIsolationLevel(kgo.ReadCommitted()), client.WatchBrokers(),
		// The last offset of a partition can be a transaction marker, which readToEnd must see.
		kgo.KeepControlRecords(),
		kgo.DefaultProduceTopic(t.name), kgo.RecordPartitioner(client.NewPartitioner()), kgo.ProducerLinger(0),
		kgo.MetadataMinAge(metadataMinAge))
	if err != nil {
		return nil, err
	}
	reading, stop := context.WithCancel(context.WithoutCancel(ctx))
	l := &topicLog{
		herder: h, topic: t.name, client: consumer, stop: stop, done: make(chan struct{}), next: map[int32]int64{},
	}
	go l.follow(reading, apply)
	err = h.retry(ctx, "read its topics", func() error {
		ctx, cancel := context.WithTimeout(ctx, attemptTimeout)
		defer cancel()
		return h.noteObstacle(l.catchUp(ctx))
	})
	if err != nil {
		l.close()
		return nil, err
	}
	return l, nil
}

func (l *topicLog) close() {
	l.stop()
	<-l.done
	l.client.Close()
	l.herder.update(func() { l.isClosed = true })
}

func (l *topicLog) follow(ctx context.Context, apply func(*kgo.Record) error) {
	defer close(l.done)
	logger := l.herder.logger
	for failures := 0; ; {
		fetches := l.client.PollFetches(ctx)
		if ctx.Err() != nil {
			return
		}
		if i := slices.IndexFunc(fetches.Errors(), isLoss); i >= 0 {
			logger.Error("A topic of the Connect worker was deleted or has lost records, so the worker restarts",
				"topic", l.topic, "error", fetches.Errors()[i].Err)
			l.herder.abandon()
			return
		}
		l.herder.update(func() {
			for r := range fetches.RecordsAll() {
				l.next[r.Partition] = r.Offset + 1
				if !r.Attrs.IsControl() && apply(r) != nil {
					// The decoder's error could quote a secret.
					logger.Warn("Skipped a malformed record",
						"topic", l.topic, "key", string(r.Key), "offset", r.Offset)
				}
			}
		})
		if err := fetches.Err(); err == nil {
			failures = 0
		} else {
			logger.Warn("The Connect worker cannot read a topic, and tries again", "topic", l.topic, "error", err)
			failures++
			_ = retryPolicy.Wait(ctx, failures) // The next poll notices the end of ctx.
		}
	}
}

// isLoss reports whether an error means that records which the worker has applied no longer exist.
func isLoss(e kgo.FetchError) bool {
	_, isTruncated := errors.AsType[*kgo.ErrDataLoss](e.Err)
	return isTruncated || errors.Is(e.Err, kerr.UnknownTopicID) || errors.Is(e.Err, kerr.UnknownTopicOrPartition)
}

// catchUp is the first readToEnd. It skips to the start of each partition, because a partition whose records have all
// been deleted has an end above zero, but nothing to consume.
func (l *topicLog) catchUp(ctx context.Context) error {
	starts, err := l.list(ctx, (*kadm.Client).ListStartOffsets)
	if err != nil {
		return err
	}
	l.herder.locked(func() {
		for partition, start := range starts {
			l.next[partition] = max(l.next[partition], start)
		}
	})
	return l.readToEnd(ctx)
}

// readToEnd returns when all records that were committed before the call have been applied.
func (l *topicLog) readToEnd(ctx context.Context) error {
	ends, err := l.list(ctx, (*kadm.Client).ListCommittedOffsets)
	if err != nil {
		return err
	}
	return l.readTo(ctx, ends)
}

// list returns one offset for each partition. It waits for the election of a leader.
func (l *topicLog) list(
	ctx context.Context, method func(*kadm.Client, context.Context, ...string) (kadm.ListedOffsets, error),
) (map[int32]int64, error) {
	for retry := 0; ; retry++ {
		listed, err := method(kadm.NewClient(l.client), ctx, l.topic)
		if err = cmp.Or(err, listed.Error()); err == nil {
			offsets := map[int32]int64{}
			listed.Each(func(o kadm.ListedOffset) { offsets[o.Partition] = o.Offset })
			return offsets, nil
		}
		if !kerr.IsRetriable(err) || retry == listRetries || retryPolicy.Wait(ctx, retry) != nil {
			return nil, fmt.Errorf("cannot list the offsets of the topic %s: %w", l.topic, err)
		}
	}
}

// readTo returns when the records before the given offsets have been applied.
func (l *topicLog) readTo(ctx context.Context, ends map[int32]int64) error {
	var isBehind bool
	err := l.herder.await(ctx, func() bool {
		isBehind = false
		for partition, end := range ends {
			isBehind = isBehind || l.next[partition] < end
		}
		return !isBehind || l.isClosed
	})
	if isBehind {
		err = cmp.Or(err, kgo.ErrClientClosed)
		return fmt.Errorf("cannot read the topic %s to its end: %w", l.topic, err)
	}
	return nil
}

// readPast returns when records that have been produced have also been applied.
func (l *topicLog) readPast(ctx context.Context, records []*kgo.Record) error {
	ends := map[int32]int64{}
	for _, r := range records {
		ends[r.Partition] = max(ends[r.Partition], r.Offset+1)
	}
	return l.readTo(ctx, ends)
}

// append writes records without a transaction, and returns when they have been applied.
func (l *topicLog) append(ctx context.Context, records ...*kgo.Record) error {
	if err := client.ProduceAll(ctx, l.client, records); err != nil {
		return fmt.Errorf("cannot write to the topic %s: %w", l.topic, err)
	}
	return l.readPast(ctx, records)
}

// prepareTopic creates an internal topic if it is missing, and checks it.
func (h *herder) prepareTopic(ctx context.Context, t topicSettings) error {
	admin := kadm.NewClient(h.client)
	return h.retry(ctx, "prepare its topics", func() error {
		ctx, cancel := context.WithTimeout(ctx, attemptTimeout)
		defer cancel()
		partitions, err := h.ensureTopic(ctx, admin, t)
		if err == nil && t.name == h.settings.ConfigTopic && partitions != 1 {
			err = fatalf("it has %d partitions, but must have one. Choose another config.storage.topic", partitions)
		} else if err == nil {
			err = checkCompaction(ctx, admin, t.name)
		}
		if err != nil {
			err = fmt.Errorf("cannot use the topic %s: %w", t.name, err)
		}
		return h.noteObstacle(err)
	})
}

func (h *herder) ensureTopic(ctx context.Context, admin *kadm.Client, t topicSettings) (partitions int, _ error) {
	topics, err := admin.ListTopics(ctx, t.name)
	if err == nil {
		err = topics[t.name].Err
	}
	if errors.Is(err, kerr.UnknownTopicOrPartition) {
		if !h.settings.canCreateInternalTopics {
			return 0, fatalf("it does not exist. Create it, or set internal.topics.automatic.creation.enable to true")
		}
		var created kadm.CreateTopicResponse
		if created, err = admin.CreateTopic(ctx, t.partitions, t.replicationFactor, t.configs, t.name); err == nil {
			return int(created.NumPartitions), nil
		}
		err = client.ExplainError(err, created.ErrMessage)
	}
	for _, fatal := range []error{
		kerr.TopicAuthorizationFailed, kerr.InvalidTopicException, kerr.InvalidConfig, kerr.InvalidPartitions,
		kerr.PolicyViolation,
	} {
		if errors.Is(err, fatal) {
			return 0, fatalError{err}
		}
	}
	return len(topics[t.name].Partitions), err
}

// checkCompaction rejects a topic that would lose records because of their age. As in Kafka, it accepts a topic whose
// settings the worker may not read.
func checkCompaction(ctx context.Context, admin *kadm.Client, topic string) error {
	resources, err := admin.DescribeTopicConfigs(ctx, topic)
	if errors.Is(err, kerr.TopicAuthorizationFailed) {
		return nil
	}
	for _, resource := range resources {
		for _, c := range resource.Configs {
			if c.Key == "cleanup.policy" && c.MaybeValue() != "compact" {
				return fatalf(
					"its cleanup.policy is %s, so it would lose data. Set the policy to compact",
					c.MaybeValue(),
				)
			}
		}
	}
	return err
}

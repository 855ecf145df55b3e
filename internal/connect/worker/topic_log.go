package worker

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"moldau.dev/moldau/internal/base/backoff"
	"moldau.dev/moldau/internal/client"
	"moldau.dev/moldau/internal/kafka/fetch"
)

// metadataMinAge lets a client find a new partition leader quickly. franz-go's default is 5 seconds.
const metadataMinAge = 100 * time.Millisecond

const (
	// listRetries lets a request wait about 7 seconds for a partition that has no leader.
	listRetries = 8
	// followRetries lets the reading goroutine wait about 20 seconds for a leader before it reports an error.
	followRetries = 25
)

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
	cl, err := h.worker.opts.Host.NewClient(nil, client.WatchBrokers(),
		kgo.DefaultProduceTopic(t.name), kgo.RecordPartitioner(client.NewPartitioner()), kgo.ProducerLinger(0),
		kgo.MetadataMinAge(metadataMinAge))
	if err != nil {
		return nil, err
	}
	reading, stop := context.WithCancel(context.WithoutCancel(ctx))
	l := &topicLog{
		herder: h, topic: t.name, client: cl, stop: stop, done: make(chan struct{}), next: map[int32]int64{},
	}
	go l.follow(reading, apply)
	err = h.retry(ctx, "read its topics", func() error {
		ctx, cancel := context.WithTimeout(ctx, attemptTimeout)
		defer cancel()
		return h.noteObstacle(l.readToEnd(ctx))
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

// follow applies the records of the topic until ctx ends. If the topic loses records, it abandons the herder.
func (l *topicLog) follow(ctx context.Context, apply func(*kgo.Record) error) {
	defer close(l.done)
	var follower fetch.Follower
	var topic *fetch.Topic
	hasCaughtUp := false
	read := func() (err error) {
		if !hasCaughtUp {
			topic, err = fetch.Lookup(ctx, l.client, l.topic, fetch.Options{Retries: followRetries})
			if err != nil {
				return err
			}
			err = follower.CatchUp(ctx, topic, func(chunk fetch.Chunk) error {
				l.applyChunk(chunk, apply)
				return nil
			})
			if err != nil {
				return err
			}
			hasCaughtUp = true
		}
		return follower.Follow(ctx, topic, func(chunk fetch.Chunk) { l.applyChunk(chunk, apply) })
	}
	err := l.herder.retry(ctx, "follow the topic "+l.topic, func() error {
		err := read()
		// At first, a broker may not know the topic because the worker has only just created it.
		if fetch.IsLoss(err) || errors.Is(err, fetch.ErrRecreated) || hasCaughtUp && errors.Is(err, fetch.ErrNoTopic) {
			return fatalError{err}
		}
		return err
	})
	if ctx.Err() == nil {
		l.herder.logger.Error("A topic of the Connect worker was deleted or has lost records, so the worker restarts",
			"topic", l.topic, "error", err)
		l.herder.restart()
	}
}

func (l *topicLog) applyChunk(chunk fetch.Chunk, apply func(*kgo.Record) error) {
	l.herder.update(func() {
		for _, r := range chunk.Records {
			if apply(r) != nil {
				// The decoder's error could quote a secret.
				l.herder.logger.Warn("Skipped a malformed record",
					"topic", l.topic, "key", string(r.Key), "offset", r.Offset)
			}
		}
		l.next[chunk.Partition] = chunk.Next.Offset
	})
}

// readToEnd returns when all records that were committed before the call have been applied. It waits for the election
// of a leader.
func (l *topicLog) readToEnd(ctx context.Context) error {
	ends := map[int32]int64{}
	err := backoff.Policy{Min: 50 * time.Millisecond, Max: 2 * time.Second}.Retry(ctx, func() error {
		topic, err := fetch.Lookup(ctx, l.client, l.topic, fetch.Options{})
		if err != nil {
			return err
		}
		listed, err := topic.EndOffsets(ctx)
		for partition, end := range listed {
			ends[int32(partition)] = end
		}
		return err
	}, func(err error, retry int) bool {
		return retry < listRetries && (kerr.IsRetriable(err) || errors.Is(err, fetch.ErrNoTopic))
	})
	if err != nil {
		return err
	}
	return l.readTo(ctx, ends)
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
	return h.retry(ctx, "prepare its topics", func() error {
		ctx, cancel := context.WithTimeout(ctx, attemptTimeout)
		defer cancel()
		partitions, err := h.ensureTopic(ctx, t)
		if err == nil && t.name == h.settings.ConfigTopic && partitions != 1 {
			err = fatalf("it has %d partitions, but must have one. Choose another config.storage.topic", partitions)
		} else if err == nil {
			err = checkCompaction(ctx, h.client, t.name)
		}
		if err != nil {
			err = fmt.Errorf("cannot use the topic %s: %w", t.name, err)
		}
		return h.noteObstacle(err)
	})
}

func (h *herder) ensureTopic(ctx context.Context, t topicSettings) (partitions int, _ error) {
	spec := client.TopicSpec{Name: t.name, Partitions: t.partitions, Replicas: t.replicationFactor, Configs: t.configs}
	partitions, err := client.EnsureTopic(ctx, h.client, spec, func() error {
		if !h.settings.canCreateInternalTopics {
			return fatalf("it does not exist. Create it, or set internal.topics.automatic.creation.enable to true")
		}
		return nil
	})
	for _, fatal := range []error{
		kerr.TopicAuthorizationFailed, kerr.InvalidTopicException, kerr.InvalidConfig, kerr.InvalidPartitions,
		kerr.PolicyViolation,
	} {
		if errors.Is(err, fatal) {
			return 0, fatalError{err}
		}
	}
	return partitions, err
}

// checkCompaction rejects a topic that would lose records because of their age. As in Kafka, it accepts a topic whose
// settings the worker may not read.
func checkCompaction(ctx context.Context, cl *kgo.Client, topic string) error {
	policy, err := client.CleanupPolicy(ctx, cl, topic)
	if errors.Is(err, kerr.TopicAuthorizationFailed) {
		return nil
	}
	if err == nil && policy != "compact" {
		return fatalf("its cleanup.policy is %s, so it would lose data. Set the policy to compact", policy)
	}
	return err
}

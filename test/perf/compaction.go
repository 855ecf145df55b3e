package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strconv"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"moldau.dev/moldau/internal/base/pause"
	"moldau.dev/moldau/internal/client/loadgen"
)

// measureCompaction measures the log cleaner in isolation, on dedicated brokers. It fills a topic first and enables
// compaction afterwards.
func (s *suite) measureCompaction(ctx context.Context) error {
	for _, kind := range s.kinds() {
		b, err := s.installation.newBroker(ctx, kind, nil)
		if err != nil {
			return err
		}
		if err := errors.Join(s.compactOn(ctx, b), b.remove()); err != nil {
			return err
		}
	}
	return nil
}

func (s *suite) compactOn(ctx context.Context, b *broker) error {
	if err := b.startAndAwait(ctx, s.options.brokerCore); err != nil {
		return err
	}
	client, err := kgo.NewClient(kgo.SeedBrokers(b.addr), kgo.ProducerBatchCompression(kgo.NoCompression()),
		kgo.ProducerBatchMaxBytes(64<<10), kgo.MetadataMinAge(pollInterval))
	if err != nil {
		return err
	}
	defer client.Close()
	// Shorten log.cleaner.backoff.ms, so that compaction starts promptly. The measurement would otherwise include the
	// CPU time of an idle broker.
	_, err = kadm.NewClient(client).AlterBrokerConfigs(ctx, []kadm.AlterConfig{{
		Name:  "log.cleaner.backoff.ms",
		Value: new("200"),
	}})
	if err != nil {
		return err
	}
	if _, _, err := compact(ctx, b, client, "warm-up", s.options.compactionKeys/10); err != nil {
		return err
	}
	for round := range min(s.options.rounds, 3) {
		perGB, rss, err := compact(ctx, b, client, fmt.Sprint("table-", round), s.options.compactionKeys)
		if err != nil {
			return err
		}
		s.record(measurement{Metric: "compaction-cpu", Broker: b.kind, Round: round, Value: perGB})
		s.record(measurement{Metric: "compaction-rss", Broker: b.kind, Round: round, Value: float64(rss) / (1 << 20)})
	}
	return nil
}

// compact fills a new topic and waits until it is compacted. It returns the broker's CPU seconds per GB of keys and
// values, and its peak resident memory in bytes.
func compact(
	ctx context.Context, b *broker, client *kgo.Client, topic string, keys int,
) (perGB float64, rss int64, err error) {
	ctx, cancel := context.WithTimeout(ctx, 15*time.Minute)
	defer cancel()
	size, err := fillTable(ctx, client, topic, keys)
	if err := errors.Join(err, prepareMachine()); err != nil {
		return 0, 0, err
	}
	before, err := loadgen.ReadProcess(b.pid())
	if err != nil {
		return 0, 0, err
	}
	admin := kadm.NewClient(client)
	if _, err := admin.AlterTopicConfigs(ctx, []kadm.AlterConfig{{Name: "cleanup.policy", Value: new("compact")}},
		topic); err != nil {
		return 0, 0, err
	}
	for clean := fmt.Appendf(nil, "\n%s 0 %d\n", topic, 2*keys); ; {
		// Ignore a read error, because the log cleaner may not have written its checkpoint file yet.
		checkpoint, _ := os.ReadFile(filepath.Join(b.dir, "data", "cleaner-offset-checkpoint"))
		now, err := loadgen.ReadProcess(b.pid())
		if err := errors.Join(err, pause.For(ctx, pollInterval)); err != nil {
			return 0, 0, fmt.Errorf("wait for the cleaner: %w\n%s", err, b.logTail())
		}
		rss = max(rss, now.RSS)
		if bytes.Contains(checkpoint, clean) {
			_, err := admin.DeleteTopic(ctx, topic)
			return (now.CPUSeconds - before.CPUSeconds) / (float64(size) / 1e9), rss, err
		}
	}
}

// fillTable creates a topic and writes each key twice, in random order. It then writes a record whose timestamp rolls
// the active segment. It returns the total size of the keys and values in bytes.
func fillTable(ctx context.Context, client *kgo.Client, topic string, keys int) (size int64, err error) {
	configs := map[string]*string{
		"min.cleanable.dirty.ratio": new("0"),
		"segment.ms":                new("1200000"),
		"file.delete.delay.ms":      new("0"),
	}
	if _, err := kadm.NewClient(client).CreateTopic(ctx, 1, 1, configs, topic); err != nil {
		return 0, err
	}
	sent := kgo.AbortingFirstErrPromise(client)
	value := make([]byte, 100)
	now := time.Now()
	for i, n := range rand.New(rand.NewPCG(1, 1)).Perm(2 * keys) {
		key := strconv.AppendInt(append(make([]byte, 0, 16), "customer"...), int64(10_000_000+n/2), 10)
		size += int64(len(key) + len(value))
		client.Produce(ctx, &kgo.Record{Topic: topic, Key: key, Value: value, Timestamp: now}, sent.Promise())
		if i == 0 && sent.Err() != nil {
			// Wait until the first record is acknowledged (sent.Err blocks). Later batches could otherwise overtake it
			// while the new topic's leader is not ready.
			break
		}
	}
	if err := sent.Err(); err != nil {
		return 0, err
	}
	return size, client.ProduceSync(ctx, &kgo.Record{Topic: topic, Key: value, Timestamp: now.Add(30 * time.Minute)}).
		FirstErr()
}

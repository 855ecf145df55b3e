package mirror

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"moldau.dev/moldau/connect"
	"moldau.dev/moldau/internal/base/pause"
	"moldau.dev/moldau/internal/connect/catalog"
)

const (
	// batchRecords limits the records of a batch. fetchBytes limits one fetch, and concurrentFetches the fetches that
	// are in flight or buffered.
	batchRecords, fetchBytes, concurrentFetches = 2000, 8 << 20, 3
	// probeInterval is how often a task checks that the source is reachable. Its consumer retries silently.
	probeInterval = 10 * time.Second
)

// source is a task of MirrorSourceConnector. Poll reads the partitions that the task owns. A background goroutine adds
// new partitions to its consumer, and keeps the remote topics up to date.
type source struct {
	flow
	consumerConfig   *connect.Config
	isExcludedConfig func(key string) bool
	consumer         *kgo.Client
	// syncs is nil if the task writes no offset syncs.
	syncs      *syncWriter
	background sync.WaitGroup

	// stored holds the progress of each partition when the task started. assigned holds the partitions that the
	// consumer has, and topics the source topics that have a copy. Only maintain uses them.
	stored   map[connect.TopicPartition]progress
	assigned map[connect.TopicPartition]bool
	topics   []string
}

// progress says how far a partition has been copied.
type progress struct {
	// next is the offset after the last copied record.
	next int64
	// topicID is empty if MirrorMaker 2 has stored the offset, or if the source is older than Kafka 3.1.
	topicID string
}

// topicIDKey is the field of an offset that holds progress.topicID. MirrorMaker 2 ignores it.
const topicIDKey = "topic_id"

func newSource(config *connect.Config) (connect.Source, error) {
	f, flowErr := newFlow(config)
	s := &source{flow: f, stored: map[connect.TopicPartition]progress{}, assigned: map[connect.TopicPartition]bool{}}
	var filterErr, consumerErr error
	s.isExcludedConfig, filterErr = compile(config, "config.properties.exclude")
	s.consumerConfig, consumerErr = connect.NewConfig([]connect.Setting{
		{Name: "auto.offset.reset", Default: "earliest", Values: []string{"earliest", "latest"}},
		{Name: "isolation.level", Default: "read_committed", Values: []string{"read_committed", "read_uncommitted"}},
		{Name: "client.rack"},
		{
			// An interceptor can change records. The accepted one only measures.
			Name: "interceptor.classes", Support: connect.Unsupported,
			Default: "io.confluent.monitoring.clients.interceptor.MonitoringConsumerInterceptor",
		},
	}, (&cluster{config: config, side: "source"}).properties("consumer"))
	for _, e := range catalog.SettingErrors(consumerErr) {
		e.Name = "source.consumer." + e.Name
	}
	return s, errors.Join(flowErr, filterErr, consumerErr)
}

func (s *source) Open(ctx context.Context, task *connect.SourceTask) (err error) {
	if err := s.open(task); err != nil {
		return err
	}
	for _, o := range task.Offsets {
		if partition, next, err := parseOffset(o); err == nil && o.Partition["cluster"] == s.policy.source {
			topicID, _ := o.Offset[topicIDKey].(string)
			s.stored[partition] = progress{next, topicID}
		}
	}
	isolation := kgo.ReadCommitted()
	if s.consumerConfig.String("isolation.level") == "read_uncommitted" {
		isolation = kgo.ReadUncommitted()
	}
	s.consumer, err = s.from.newClient("consumer", kgo.FetchIsolationLevel(isolation),
		kgo.Rack(s.consumerConfig.String("client.rack")), kgo.ConsumeResetOffset(kgo.NoResetOffset()),
		kgo.FetchMaxBytes(fetchBytes), kgo.MaxConcurrentFetches(concurrentFetches), kgo.FetchMaxWait(time.Second/2))
	if err != nil || !s.config.Bool("enabled") {
		return err
	}
	if !task.IsDryRun && s.config.Bool("emit.offset-syncs.enabled") {
		if s.syncs, err = s.newSyncWriter(ctx); err != nil {
			return err
		}
	}
	s.background.Go(func() { s.maintain(ctx) })
	return nil
}

// maintain runs the periodic activities until ctx ends.
func (s *source) maintain(ctx context.Context) {
	refresh := newSchedule(s.config, "refresh.topics")
	configs, acls := newSchedule(s.config, "sync.topic.configs"), newSchedule(s.config, "sync.topic.acls")
	if refresh.interval == 0 {
		refresh.interval = math.MaxInt64 // The first refresh is always needed.
	}
	probe := schedule{interval: probeInterval}
	for {
		s.periodically(ctx, &probe, "source_unreachable", func(ctx context.Context) error {
			return s.from.failed(s.from.client.Ping(ctx), "reach any broker")
		})
		s.periodically(ctx, &refresh, "topics_not_mirrored", s.refreshTopics)
		if !s.task.IsDryRun && len(s.topics) > 0 {
			s.periodically(ctx, &configs, "topic_settings_not_mirrored", s.syncConfigs)
			s.periodically(ctx, &acls, "acls_not_mirrored", s.syncACLs)
		}
		if pause.For(ctx, refresh.wait(time.Now())) != nil {
			return
		}
	}
}

func (s *source) Poll(ctx context.Context) (connect.Batch, error) {
	fetches := s.consumer.PollRecords(ctx, batchRecords)
	for _, e := range fetches.Errors() {
		if err := s.handleError(ctx, e); err != nil {
			return connect.Batch{}, err
		}
	}
	batch := connect.Batch{Records: make([]connect.Record, 0, fetches.NumRecords())}
	origins := make([]connect.Position, 0, cap(batch.Records))
	topicIDs := map[string]kadm.TopicID{}
	fetches.EachTopic(func(t kgo.FetchTopic) { topicIDs[t.Topic] = t.TopicID })
	fetches.EachPartition(func(p kgo.FetchTopicPartition) {
		if len(p.Records) == 0 {
			return
		}
		partition, remote := connect.TopicPartition{Topic: p.Topic, Partition: p.Partition}, s.remote(p.Topic)
		for _, r := range p.Records {
			copied := connect.Record{
				Topic: remote, Partition: &partition.Partition, Key: connect.Bytes(r.Key),
				Value: connect.Bytes(r.Value),
			}
			if r.Timestamp.UnixMilli() >= 0 {
				copied.Timestamp = r.Timestamp
			}
			for _, h := range r.Headers {
				copied.Headers = append(copied.Headers, connect.Header{Key: h.Key, Data: connect.Bytes(h.Value)})
			}
			batch.Records = append(batch.Records, copied)
			origins = append(origins, connect.Position{TopicPartition: partition, Offset: r.Offset})
		}
		last := p.Records[len(p.Records)-1]
		offset := map[string]any{"offset": last.Offset}
		if id := topicIDs[p.Topic]; id != (kadm.TopicID{}) {
			offset[topicIDKey] = id.String()
		}
		batch.Offsets = append(batch.Offsets, connect.Offset{
			Partition: map[string]any{"cluster": s.policy.source, "topic": p.Topic, "partition": p.Partition},
			Offset:    offset,
		})
		s.task.Monitor.SetGauge("record_age_seconds", time.Since(last.Timestamp).Seconds())
	})
	if s.syncs != nil {
		batch.Committed = func(positions []connect.Position) { s.syncs.add(origins, positions) }
	}
	return batch, nil
}

// handleError returns nil if the task can continue after an error of its consumer.
func (s *source) handleError(ctx context.Context, e kgo.FetchError) error {
	partition := connect.TopicPartition{Topic: e.Topic, Partition: e.Partition}
	if lost, ok := errors.AsType[*kgo.ErrDataLoss](e.Err); ok {
		s.task.Monitor.SetAlert("source_truncated", fmt.Sprintf("The source has lost the records of %s from offset %d "+
			"on, which the target has. Compare the clusters, and then restart the connector", partition, lost.ResetTo))
		return nil
	}
	if errors.Is(e.Err, kerr.OffsetOutOfRange) {
		s.task.Monitor.SetAlert("records_missed",
			fmt.Sprintf("The next record of %s no longer exists in the source, so "+
				"the mirror continues at the first one. Raise the retention there, and then restart the connector",
				partition))
		s.consumer.RemoveConsumePartitions(map[string][]int32{e.Topic: {e.Partition}})
		start := kgo.NewOffset().AtStart()
		s.consumer.AddConsumePartitions(map[string]map[int32]kgo.Offset{e.Topic: {e.Partition: start}})
		return nil
	}
	return cmp.Or(ctx.Err(), s.from.failed(e.Err, "read %s", partition))
}

// parseOffset returns the partition of an offset, and the offset of the next record to copy.
func parseOffset(o connect.Offset) (_ connect.TopicPartition, next int64, _ error) {
	topic, hasTopic := o.Partition["topic"].(string)
	partition, hasPartition := o.Partition["partition"].(int64)
	_, hasCluster := o.Partition["cluster"].(string)
	last, hasOffset := o.Offset["offset"].(int64)
	if !hasTopic || !hasPartition || !hasCluster || !hasOffset || last < -1 {
		return connect.TopicPartition{}, 0,
			errors.New(`an offset must have the form {"partition": {"cluster": "source", ` +
				`"topic": "orders", "partition": 0}, "offset": {"offset": 99}}, with the offset of the last copied ` +
				`record`)
	}
	return connect.TopicPartition{Topic: topic, Partition: int32(partition)}, last + 1, nil
}

// EditOffsets implements connect.OffsetEditor.
func (s *source) EditOffsets(_ context.Context, _ string, offsets []connect.Offset) error {
	for _, o := range offsets {
		if _, _, err := parseOffset(o); err != nil && o.Offset != nil {
			return err
		}
	}
	return nil
}

func (s *source) Close() error {
	s.background.Wait()
	return s.flow.Close()
}

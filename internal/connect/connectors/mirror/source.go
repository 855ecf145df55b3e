package mirror

import (
	"bytes"
	"context"
	"errors"
	"math"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"moldau.dev/moldau/connect"
	"moldau.dev/moldau/internal/base/pause"
	"moldau.dev/moldau/internal/client"
	"moldau.dev/moldau/internal/connect/catalog"
	"moldau.dev/moldau/internal/kafka/fetch"
)

const (
	// batchRecords limits the records of a batch. fetchBytes limits one fetch, and concurrentFetches the fetches that
	// are in flight or buffered.
	batchRecords, fetchBytes, concurrentFetches = 2000, 8 << 20, 3
	// probeInterval is how often a task checks that the source is reachable, and looks for elections there. Its
	// consumer retries silently.
	probeInterval = 10 * time.Second
	// checkInterval is how often a task starts the waiting partitions, checks the copies that have grown, and stores a
	// progress that has changed without new records.
	checkInterval = time.Second
)

// source is a task of MirrorSourceConnector. Poll reads the partitions that the task owns. One background goroutine
// finds new partitions and keeps the remote topics up to date. Another one compares the partitions with their progress.
type source struct {
	flow
	consumerConfig   *connect.Config
	isExcludedConfig func(key string) bool
	consumer         *kgo.Client
	// syncs is nil if the task writes no offset syncs.
	syncs      *syncWriter
	background sync.WaitGroup
	// wake tells supervise that a partition waits.
	wake chan struct{}
	// stored holds the progress of each partition when the task started.
	stored map[connect.TopicPartition]progress
	// topics holds the source topics that have a copy. Only maintain uses it.
	topics []string

	mu         sync.Mutex // mu guards the fields below. It is not held during requests.
	partitions map[connect.TopicPartition]*partition
	// unstored holds the partitions whose progress has changed since Poll last returned it.
	unstored map[connect.TopicPartition]bool
	// reelected holds the partitions that have had a leader election in the source. Poll suspends them, because no
	// other goroutine can discard the records that Poll has just fetched.
	reelected map[connect.TopicPartition]bool
	// failure is the error with which Poll must end the task.
	failure error
}

// origin is the place of a copied record in the source.
type origin struct {
	partition connect.TopicPartition
	// after is the position after the record.
	after  mark
	copyID string
}

func newSource(config *connect.Config) (connect.Source, error) {
	f, flowErr := newFlow(config)
	s := &source{
		flow: f, wake: make(chan struct{}, 1), stored: map[connect.TopicPartition]progress{},
		partitions: map[connect.TopicPartition]*partition{}, unstored: map[connect.TopicPartition]bool{},
		reelected: map[connect.TopicPartition]bool{},
	}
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
		if partition, stored, err := parseOffset(o); err == nil && o.Partition["cluster"] == s.policy.source {
			s.stored[partition] = stored
		}
	}
	isolation := kgo.ReadCommitted()
	if s.consumerConfig.String("isolation.level") == "read_uncommitted" {
		isolation = kgo.ReadUncommitted()
	}
	// The progress also passes the markers of transactions. Otherwise a deleted marker would count as a missed record.
	s.consumer, err = s.from.newClient("consumer", kgo.FetchIsolationLevel(isolation), kgo.KeepControlRecords(),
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
	s.background.Go(func() { s.supervise(ctx) })
	return nil
}

func (s *source) locked(do func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	do()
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
		s.periodically(ctx, &probe, "source_unreachable", s.probe)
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

// probe checks that the source is reachable, and looks for elections there.
func (s *source) probe(ctx context.Context) error {
	if err := s.from.client.Ping(ctx); err != nil {
		return s.from.failed(err, "reach any broker")
	}
	described, _ := fetch.Describe(ctx, s.from.client, s.topics...) // refreshTopics reports the errors of topics.
	for _, topic := range described {
		s.locked(func() { s.noteLeadersLocked(topic.Metadata) })
	}
	return nil
}

// supervise starts the waiting partitions and checks the copies, until ctx ends.
func (s *source) supervise(ctx context.Context) {
	start, check := schedule{interval: checkInterval}, schedule{interval: checkInterval}
	checkAll := schedule{interval: probeInterval}
	for ctx.Err() == nil {
		s.periodically(ctx, &start, "partitions_not_started", s.startPartitions)
		s.periodically(ctx, &check, "copies_not_checked", func(ctx context.Context) error {
			isAll := checkAll.take(time.Now())
			return s.checkCopies(ctx, func(p *partition) bool { return isAll || p.landed > p.copied.End })
		})
		select {
		case <-s.wake:
			start.next = time.Time{}
			_ = pause.For(ctx, wakeDelay) // The loop condition handles the end of ctx.
		case <-time.After(start.wait(time.Now())):
		case <-ctx.Done():
		}
	}
}

// wakeDelay collects the partitions that wait for the same reason, and limits the rate of the attempts to start them.
const wakeDelay = 50 * time.Millisecond

func (s *source) Poll(ctx context.Context) (batch connect.Batch, err error) {
	for err == nil && len(batch.Offsets) == 0 {
		limited, cancel := context.WithTimeout(ctx, checkInterval)
		fetches := s.consumer.PollRecords(limited, batchRecords)
		cancel()
		if ctx.Err() != nil {
			return batch, ctx.Err()
		}
		s.locked(func() { batch, err = s.convertLocked(fetches) })
	}
	return batch, err
}

// convertLocked returns the fetched records, and the offsets that have changed.
func (s *source) convertLocked(fetches kgo.Fetches) (connect.Batch, error) {
	for _, e := range fetches.Errors() {
		name := connect.TopicPartition{Topic: e.Topic, Partition: e.Partition}
		_, isLost := errors.AsType[*kgo.ErrDataLoss](e.Err)
		if p := s.partitions[name]; p != nil && (isLost || errors.Is(e.Err, kerr.OffsetOutOfRange)) {
			s.suspendLocked(name, p)
		} else if e.Topic != "" || !errors.Is(e.Err, context.DeadlineExceeded) {
			return connect.Batch{}, s.from.failed(e.Err, "read %s", name)
		}
	}
	for name := range s.reelected {
		s.suspendLocked(name, s.partitions[name])
	}
	clear(s.reelected)
	batch := connect.Batch{Records: make([]connect.Record, 0, fetches.NumRecords())}
	origins := make([]origin, 0, cap(batch.Records))
	for _, fetched := range fetches {
		for _, topic := range fetched.Topics {
			for _, p := range topic.Partitions {
				name := connect.TopicPartition{Topic: topic.Topic, Partition: p.Partition}
				if len(p.Records) > 0 {
					origins = s.acceptLocked(&batch, origins, name, formatID(topic.TopicID), p.Records)
				}
			}
		}
	}
	s.addOffsetsLocked(&batch, origins)
	return batch, s.failure
}

// addOffsetsLocked adds the changed offsets to a batch, and the functions that follow it until it is committed.
func (s *source) addOffsetsLocked(batch *connect.Batch, origins []origin) {
	offsets := map[*partition]map[string]any{}
	var waiting []*partition
	for name := range s.unstored {
		p := s.partitions[name]
		offsets[p] = p.offset()
		batch.Offsets = append(batch.Offsets, connect.Offset{
			Partition: map[string]any{"cluster": s.policy.source, "topic": name.Topic, "partition": name.Partition},
			Offset:    offsets[p],
		})
		if p.awaitsCommit {
			waiting = append(waiting, p)
		}
	}
	clear(s.unstored)
	batch.Written = func(positions []connect.Position) {
		s.locked(func() {
			s.landLocked(origins, positions)
			for p, fields := range offsets {
				p.addWritten(fields)
			}
		})
	}
	batch.Committed = func(positions []connect.Position) {
		for _, p := range waiting {
			s.locked(func() { p.awaitsCommit = false })
			s.wakeUp()
		}
		if s.syncs != nil {
			s.syncs.add(origins, positions)
		}
	}
}

// acceptLocked adds the records of one partition to a batch, and appends their origins. It suspends the partition
// instead if they may belong to another history than the progress. All records of one fetch are from the same history.
func (s *source) acceptLocked(
	batch *connect.Batch, origins []origin, name connect.TopicPartition, topicID string, records []*kgo.Record,
) []origin {
	p, remote := s.partitions[name], s.remotePartition(name)
	if isOtherTopic(p.topicID, topicID) {
		s.failure = recreatedError(name)
	}
	if last := records[len(records)-1]; last.Offset >= p.next {
		s.task.Monitor.SetGauge("record_age_seconds", time.Since(last.Timestamp).Seconds())
	}
	if first := records[0]; p.isReading && !p.continues(first) {
		p.upcoming = epochEnd{first.LeaderEpoch, first.Offset + 1}
		s.suspendLocked(name, p)
	}
	if !p.isReading {
		return origins
	}
	p.upcoming = epochEnd{}
	for _, r := range records {
		if isNew := p.advance(r.Offset, r.LeaderEpoch); isNew && !r.Attrs.IsControl() {
			copied := copyRecord(r, &remote)
			if p.mayHaveConnectors && isUnmarkedConnector(r) {
				copied.Headers = []connect.Header{{Key: client.OriginHeader, Data: connect.Bytes([]byte("mirrored"))}}
			}
			batch.Records = append(batch.Records, copied)
			origins = append(origins, origin{name, mark{p.topicID, epochEnd{r.LeaderEpoch, p.next}}, p.copied.TopicID})
		}
	}
	s.unstored[name] = true
	return origins
}

func copyRecord(r *kgo.Record, to *connect.TopicPartition) connect.Record {
	copied := connect.Record{
		Topic: to.Topic, Partition: &to.Partition, Key: connect.Bytes(r.Key), Value: connect.Bytes(r.Value),
	}
	if r.Timestamp.UnixMilli() >= 0 {
		copied.Timestamp = r.Timestamp
	}
	for _, h := range r.Headers {
		copied.Headers = append(copied.Headers, connect.Header{Key: h.Key, Data: connect.Bytes(h.Value)})
	}
	return copied
}

// isUnmarkedConnector reports whether a record stores or starts a connector, and does not name its cluster. Java
// workers and Moldau 0.2 write such records to a config topic, which can have any name. A worker that reads the copy
// would start the connector a second time.
func isUnmarkedConnector(r *kgo.Record) bool {
	matches := func(key, value string) bool {
		return bytes.HasPrefix(r.Key, []byte(key)) && bytes.HasPrefix(r.Value, []byte(value))
	}
	return len(r.Headers) == 0 && (matches("connector-", `{"properties":`) || matches("target-state-", `{"state`))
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

//go:build e2e

package soak

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"strconv"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"moldau.dev/moldau/test/harness/history"
)

// adminTimeout bounds one admin request. A request that fails because the broker is down may or may not have taken
// effect.
const adminTimeout = 20 * time.Second

// churnTopics creates, uses and deletes topics. It reuses the names for new topics.
func (s *soak) churnTopics(ctx context.Context) {
	for n := 0; sleepWithJitter(ctx, 4*time.Second); n++ {
		name := fmt.Sprintf("churn-%d", n%7)
		if err := s.topicLifecycle(ctx, name, n); err != nil {
			s.stats.adminFailed.Add(1)
			s.deleteTopic(ctx, name) // Delete the topic, so that its name can be reused.
		}
		s.ledger.Forget(name)
	}
}

// topicLifecycle creates a topic, writes to it, reads it back and deletes it. It returns an error if a request fails.
func (s *soak) topicLifecycle(ctx context.Context, name string, n int) error {
	ctx, cancel := context.WithTimeout(ctx, adminTimeout)
	defer cancel()
	cl := s.client(kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.ProducerLinger(0),
		kgo.AllowIdempotentProduceCancellation())
	defer cl.Close()
	adm := kadm.NewClient(cl)
	created, err := adm.CreateTopic(ctx, 1+rand.Int32N(4), 1, configs("retention.ms", strconv.Itoa(100_000+n)), name)
	if err != nil {
		return err
	}
	s.stats.topicsCreated.Add(1)
	partitions := created.NumPartitions
	if rand.IntN(2) == 0 {
		grown, err := adm.CreatePartitions(ctx, 1, name)
		if err != nil || grown.Error() != nil {
			return errors.Join(err, grown.Error())
		}
		partitions++
	}
	offsets := map[int32]kgo.Offset{}
	for i := range 20 {
		p := history.Partition{Topic: name, Partition: int32(i) % partitions}
		offsets[p.Partition] = kgo.NewOffset().At(0)
		a := s.ledger.Attempt(fmt.Sprintf("churn.%d", n), p, 200)
		if err := cl.ProduceSync(ctx, a.Record).FirstErr(); err != nil {
			return err
		}
		if err := s.ledger.Acked(a, a.Record.Offset); err != nil {
			s.reportViolation(err)
		}
	}
	if err := s.readBack(ctx, name, offsets); err != nil {
		return err
	}
	deleted, err := adm.DeleteTopics(ctx, name)
	if err != nil || deleted.Error() != nil {
		return errors.Join(err, deleted.Error())
	}
	s.stats.topicsDeleted.Add(1)
	listed, err := adm.ListTopics(ctx)
	if err == nil && listed.Has(name) {
		s.reportViolation(fmt.Errorf("topic %s was deleted but is still listed", name))
	}
	return err
}

func (s *soak) deleteTopic(ctx context.Context, name string) {
	ctx, cancel := context.WithTimeout(ctx, adminTimeout)
	defer cancel()
	cl := s.client()
	defer cl.Close()
	// Ignore errors from DeleteTopics, because the topic may not exist.
	_, _ = kadm.NewClient(cl).DeleteTopics(ctx, name)
}

// readBack reads and verifies the 20 records that topicLifecycle wrote.
func (s *soak) readBack(ctx context.Context, topic string, offsets map[int32]kgo.Offset) error {
	cl := s.client(kgo.ConsumePartitions(map[string]map[int32]kgo.Offset{topic: offsets}))
	defer cl.Close()
	reader := s.ledger.Reader()
	for reader.Records < 20 {
		fetches := cl.PollFetches(ctx)
		if err := fetches.Err0(); err != nil {
			return err
		}
		fetches.EachRecord(func(r *kgo.Record) {
			if err := reader.Read(r); err != nil {
				s.reportViolation(err)
			}
		})
	}
	for partition := range offsets {
		if err := reader.CheckEnd(history.Partition{Topic: topic, Partition: partition}); err != nil {
			s.reportViolation(err)
		}
	}
	return nil
}

// configChange is a configuration key and the values that it cycles through.
type configChange struct {
	topic  string // topic is the topic to configure, or empty for the cluster-wide broker default.
	key    string
	values []string
}

// changes lists the configuration changes that the test applies under load. None of them affects the test's checks.
var changes = []configChange{
	{timedTopic, "segment.ms", []string{"10000", "7000", "13000"}},
	{timedTopic, "compression.type", []string{"producer", "zstd", "lz4"}},
	{timedTopic, "retention.ms", []string{"45000", "50000"}},
	{sizedTopic, "segment.bytes", []string{"1048576", "2097152"}},
	{sizedTopic, "index.interval.bytes", []string{"4096", "512"}},
	{keptTopic, "segment.ms", []string{"60000", "20000"}},
	{keptTopic, "message.timestamp.type", []string{"CreateTime", "LogAppendTime"}},
	{trimmedTopic, "flush.messages", []string{"9223372036854775807", "1"}},
	{"", "message.max.bytes", []string{"1048588", "2000000"}},
	{"", "log.roll.jitter.ms", []string{"0", "3000"}},
	{"", "log.index.interval.bytes", []string{"4096", "2048"}},
}

// changeConfigs repeatedly changes configurations and checks that the broker returns the acknowledged values.
func (s *soak) changeConfigs(ctx context.Context) {
	cl := s.client()
	defer cl.Close()
	adm := kadm.NewClient(cl)
	// expected holds the last acknowledged value of each configuration key that the test changes.
	expected := map[int]string{}
	for n := 0; sleepWithJitter(ctx, 5*time.Second); n++ {
		i := rand.IntN(len(changes))
		value := changes[i].values[n%len(changes[i].values)]
		delete(expected, i)
		reqCtx, cancel := context.WithTimeout(ctx, adminTimeout)
		if err := changes[i].set(reqCtx, adm, value); err == nil {
			expected[i] = value
			s.stats.configsChanged.Add(1)
		} else {
			s.stats.adminFailed.Add(1)
		}
		for i, want := range expected {
			if got, err := changes[i].get(reqCtx, adm); err == nil && got != want {
				s.reportViolation(fmt.Errorf("%s of topic %q is %q, want %q",
					changes[i].key, changes[i].topic, got, want))
			}
		}
		cancel()
	}
}

func (c configChange) set(ctx context.Context, adm *kadm.Client, value string) error {
	alter := []kadm.AlterConfig{{Op: kadm.SetConfig, Name: c.key, Value: &value}}
	var responses kadm.AlterConfigsResponses
	var err error
	if c.topic == "" {
		responses, err = adm.AlterBrokerConfigs(ctx, alter)
	} else {
		responses, err = adm.AlterTopicConfigs(ctx, alter, c.topic)
	}
	if err != nil {
		return err
	}
	for _, r := range responses {
		if r.Err != nil {
			return r.Err
		}
	}
	return nil
}

func (c configChange) get(ctx context.Context, adm *kadm.Client) (string, error) {
	var resources kadm.ResourceConfigs
	var err error
	if c.topic == "" {
		resources, err = adm.DescribeBrokerConfigs(ctx)
	} else {
		resources, err = adm.DescribeTopicConfigs(ctx, c.topic)
	}
	if err != nil {
		return "", err
	}
	for _, r := range resources {
		for _, entry := range r.Configs {
			if entry.Key == c.key {
				return entry.MaybeValue(), r.Err
			}
		}
	}
	return "", errors.New("no such configuration")
}

// deleteRecords periodically deletes the records of trimmedTopic up to a random offset, whether or not they were
// consumed.
func (s *soak) deleteRecords(ctx context.Context) {
	cl := s.client()
	defer cl.Close()
	adm := kadm.NewClient(cl)
	for sleepWithJitter(ctx, 8*time.Second) {
		reqCtx, cancel := context.WithTimeout(ctx, adminTimeout)
		s.deleteOnce(reqCtx, adm)
		cancel()
	}
}

func (s *soak) deleteOnce(ctx context.Context, adm *kadm.Client) {
	p := history.Partition{Topic: trimmedTopic, Partition: rand.Int32N(2)}
	ends, err := adm.ListEndOffsets(ctx, trimmedTopic)
	end, ok := ends.Lookup(p.Topic, p.Partition)
	if err != nil || !ok || end.Err != nil || end.Offset == 0 {
		return
	}
	before := rand.Int64N(end.Offset) + 1
	s.deletions.recordDeleteRequest(p, before)
	offsets := kadm.Offsets{}
	offsets.AddOffset(p.Topic, p.Partition, before, -1)
	responses, err := adm.DeleteRecords(ctx, offsets)
	if err != nil {
		s.stats.adminFailed.Add(1)
		return
	}
	r, ok := responses.Lookup(p.Topic, p.Partition)
	switch {
	case ok && errors.Is(r.Err, kerr.OffsetOutOfRange):
		// Ignore this DeleteRecords error, which means that the requested offset was already below the log start
		// offset.
	case !ok || r.Err != nil:
		s.stats.adminFailed.Add(1)
	case r.LowWatermark < before:
		s.reportViolation(fmt.Errorf("%v: records before %d were deleted, but the log starts at %d",
			p, before, r.LowWatermark))
	default:
		s.stats.recordsDeleted.Add(1)
	}
}

// watchLogs periodically checks the start offsets, end offsets and sizes of the partitions.
func (s *soak) watchLogs(ctx context.Context) {
	cl := s.client()
	defer cl.Close()
	w := &logWatch{soak: s, adm: kadm.NewClient(cl), starts: map[history.Partition]start{}}
	for sleepWithJitter(ctx, 4*time.Second) {
		reqCtx, cancel := context.WithTimeout(ctx, adminTimeout)
		w.check(reqCtx)
		cancel()
	}
}

// logWatch remembers the last observed start offset of each partition.
type logWatch struct {
	*soak
	adm    *kadm.Client
	starts map[history.Partition]start
}

type start struct {
	offset     int64
	generation int
}

func (w *logWatch) check(ctx context.Context) {
	ends := w.ledger.AckedEndOffsets()
	_, generation, _ := w.node.current()
	starts, err := w.adm.ListStartOffsets(ctx, topicNames()...)
	if err != nil {
		return
	}
	starts.Each(func(o kadm.ListedOffset) {
		if o.Err == nil {
			w.checkStart(history.Partition{Topic: o.Topic, Partition: o.Partition}, start{o.Offset, generation})
		}
	})
	listed, err := w.adm.ListEndOffsets(ctx, topicNames()...)
	if err != nil {
		return
	}
	listed.Each(func(o kadm.ListedOffset) {
		p := history.Partition{Topic: o.Topic, Partition: o.Partition}
		if o.Err == nil && o.Offset < ends[p] {
			w.reportViolation(fmt.Errorf("%v ends at %d, but offset %d was acknowledged", p, o.Offset, ends[p]-1))
		}
	})
	w.checkSizes(ctx)
}

// checkStart checks that no record was deleted too early and that the log start offset never decreases. As in Apache
// Kafka, a kill may restore records that DeleteRecords deleted after the last checkpoint.
func (w *logWatch) checkStart(p history.Partition, now start) {
	if allowed := w.deletions.deletableBelow(p); now.offset > allowed && p.Topic != probeTopic {
		w.reportViolation(fmt.Errorf("%v starts at %d, but records at or above %d must not be deleted yet",
			p, now.offset, allowed))
	}
	before := w.starts[p]
	if now.offset < before.offset && (p.Topic != trimmedTopic || now.generation == before.generation) {
		w.reportViolation(fmt.Errorf("%v starts at %d, but previously started at %d", p, now.offset, before.offset))
	}
	w.starts[p] = now
}

// checkSizes checks that size-based retention keeps at least retention.bytes.
func (w *logWatch) checkSizes(ctx context.Context) {
	dirs, err := w.adm.DescribeAllLogDirs(ctx, nil)
	if err != nil {
		return
	}
	dirs.Each(func(dir kadm.DescribedLogDir) {
		dir.Topics.Each(func(d kadm.DescribedLogDirPartition) {
			p := history.Partition{Topic: d.Topic, Partition: d.Partition}
			if p.Topic == sizedTopic && w.starts[p].offset > 0 && d.Size < sizedRetention {
				w.reportViolation(fmt.Errorf("%v has %d bytes, want at least retention.bytes=%d",
					p, d.Size, sizedRetention))
			}
		})
	})
}

func topicNames() []string {
	var all []string
	for _, t := range topics {
		all = append(all, t.name)
	}
	return all
}

// runRestarts alternately stops and kills the broker at the times that restartTimes returns.
func (s *soak) runRestarts(ctx context.Context) {
	for i, at := range restartTimes(*duration) {
		select {
		case <-time.After(time.Until(s.began.Add(at))):
		case <-ctx.Done():
			return
		}
		clean := i%2 == 0
		if clean {
			s.stats.stops.Add(1)
		} else {
			s.stats.kills.Add(1)
		}
		if err := s.node.restart(clean, true); err != nil {
			s.reportViolation(err)
			return
		}
	}
}

// restartTimes returns the times, relative to the start of the test, at which the broker is restarted. There are no
// restarts in the steady-state period from steadyBegin to steadyEnd.
func restartTimes(run time.Duration) []time.Duration {
	const intervals = 30 // The time between two broker restarts is 1/30 of the test's duration.
	var times []time.Duration
	for i := 1; i < intervals; i++ {
		at := run * time.Duration(i) / intervals
		if at <= steadyBegin(run) || at >= steadyEnd(run) {
			times = append(times, at)
		}
	}
	return times
}

// steadyBegin returns the start of the long period without broker restarts, which is shortly after a restart. run is
// the duration of the test.
func steadyBegin(run time.Duration) time.Duration { return run * 34 / 100 }

func steadyEnd(run time.Duration) time.Duration { return run * 85 / 100 }

// Package grouptest runs a complete group coordinator with an in-memory log and virtual time, for testing group types.
// It supports topic and configuration changes, failovers, and comparison with traffic captured from Apache Kafka.
package grouptest

import (
	"bytes"
	"context"
	"encoding/binary"
	"log/slog"
	"slices"
	"sync"
	"testing"
	"testing/synctest"

	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker/internal/coordinator/coordinatortest"
	"moldau.dev/moldau/broker/internal/coordinator/group"
	"moldau.dev/moldau/broker/internal/coordinator/group/common"
	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/internal/base/bubble"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/config"
	"moldau.dev/moldau/internal/kafka/record"
)

// Options configures a Harness.
type Options struct {
	// Kind is the group type whose records the test inspects.
	Kind *common.Kind
	// Settings lists broker settings as key=value.
	Settings  []string
	Persister group.SharePersister
	// Normalize, if set, removes the differences in a response that ReplayCapture should ignore.
	Normalize func(kmsg.Response)
}

// Harness is a group coordinator with one partition. A failover replaces Service and Log.
type Harness struct {
	*group.Service
	T     *testing.T
	Log   *coordinatortest.Log
	Image *metadata.Image

	options Options
	config  group.Config
	stop    func()
	// seen is the number of log records that NewRecords has already returned or skipped.
	seen int
}

const self kafka.NodeID = 1

var partition = kafka.TopicPartition{Topic: kafka.ConsumerOffsetsTopic}

// Run runs a test in virtual time. The test fails if the coordinator recovers from a panic.
func Run(t *testing.T, o Options, test func(*Harness)) {
	bubble.Test(t, func(t *testing.T) {
		s := &Harness{T: t, options: o}
		static, _, err := config.Load(config.Sources{
			Overrides: append([]string{"offsets.topic.num.partitions=1", "group.coordinator.threads=1"}, o.Settings...),
		})
		s.Must(err)
		s.config = group.ConfigOf(static.Broker)
		s.Image = metadata.EmptyImage()
		s.start(nil)
		defer func() { s.stop() }()
		test(s)
	})
}

// Must stops the test if err is not nil.
func (s *Harness) Must(err error) {
	s.T.Helper()
	if err != nil {
		s.T.Fatal(err)
	}
}

type panicDetector struct{ *testing.T }

func (f panicDetector) Write(line []byte) (int, error) {
	if bytes.Contains(line, []byte("panic")) {
		f.Errorf("%s", line)
	}
	return len(line), nil
}

func (s *Harness) start(entries []entry) {
	s.Log = coordinatortest.NewLog()
	s.seen = len(entries)
	for chunk := range slices.Chunk(entries, 100) {
		b := record.NewBuilder(record.NewOptions(0))
		for _, e := range chunk {
			b.Append(0, e.key, e.value)
		}
		_, err := s.Log.Append(partition, 0, b.Build())
		s.Must(err)
	}
	s.Service = group.NewService(group.Options{
		NodeID: self, Log: s.Log, Config: func() group.Config { return s.config }, SharePersister: s.options.Persister,
		Logger: slog.New(slog.NewTextHandler(panicDetector{s.T}, &slog.HandlerOptions{Level: slog.LevelError})),
	})
	ctx, cancel := context.WithCancel(s.T.Context())
	var running sync.WaitGroup
	running.Go(func() { _ = s.Service.Run(ctx) })
	s.stop = func() {
		cancel()
		running.Wait()
	}
	s.DeleteTopic(partition.Topic)
	s.EnsureTopic(partition.Topic, 1)
}

// Failover loads the log into a new coordinator. compacted is the fraction of the log, from 0 to 1, that is compacted
// first.
func (s *Harness) Failover(compacted float64) {
	s.stop()
	entries, last := s.entries(), map[string]int{}
	clean := int(compacted * float64(len(entries)))
	for i, e := range entries[:clean] {
		last[string(e.key)] = i
	}
	var kept []entry
	for i, e := range entries {
		if i >= clean || last[string(e.key)] == i {
			kept = append(kept, e)
		}
	}
	s.start(kept)
}

// ApplyMetadata applies metadata records to the coordinator.
func (s *Harness) ApplyMetadata(records ...metadata.Record) {
	delta, image := coordinatortest.ApplyRecords(s.Image, records...)
	s.Image = image
	s.Follow(delta, image)
	synctest.Wait()
}

// EnsureTopic creates a topic, or grows it to the given number of partitions.
func (s *Harness) EnsureTopic(name string, partitions int32) {
	var id kafka.UUID
	binary.BigEndian.PutUint64(id[:], uint64(s.Image.Offset())+2)
	records := []metadata.Record{&metadata.TopicRecord{Name: name, TopicID: id}}
	has := int32(0)
	if topic := s.Image.Topic(name); topic != nil {
		records = nil
		has = int32(topic.NumPartitions())
		id = topic.ID
	}
	for p := has; p < partitions; p++ {
		records = append(records, &metadata.PartitionRecord{
			PartitionID: p,
			TopicID:     id,
			Replicas:    []kafka.NodeID{self},
			ISR:         []kafka.NodeID{self},
			Leader:      self,
		})
	}
	s.ApplyMetadata(records...)
}

// DeleteTopic deletes a topic if it exists.
func (s *Harness) DeleteTopic(name string) {
	if topic := s.Image.Topic(name); topic != nil {
		s.ApplyMetadata(&metadata.RemoveTopicRecord{TopicID: topic.ID})
	}
}

// Configure sets a configuration value of a group.
func (s *Harness) Configure(groupID, key, value string) {
	s.ApplyMetadata(&metadata.ConfigRecord{
		ResourceType: metadata.ResourceGroup,
		ResourceName: groupID,
		Name:         key,
		Value:        &value,
	})
}

type entry struct{ key, value []byte }

func (s *Harness) entries() (entries []entry) {
	for _, b := range s.Log.Batches(partition) {
		for r, err := range b.Records(b.Size()) {
			s.Must(err)
			entries = append(entries, entry{slices.Clone(r.Key), slices.Clone(r.Value)})
		}
	}
	return entries
}

// NewRecords waits until the coordinator is idle. It then returns the records of Options.Kind that were written since
// the last call or the last failover.
func (s *Harness) NewRecords() (records []common.Record) {
	synctest.Wait()
	for _, e := range s.entries()[s.seen:] {
		s.seen++
		if format, ok := s.formatOf(e.key); ok {
			r, err := format.Decode(e.key, e.value)
			s.Must(err)
			records = append(records, r)
		}
	}
	return records
}

func (s *Harness) formatOf(key []byte) (common.Format, bool) {
	format, ok := s.options.Kind.Formats[common.RecordType(binary.BigEndian.Uint16(key))]
	return format, ok
}

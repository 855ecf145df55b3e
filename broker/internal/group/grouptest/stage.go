// Package grouptest runs a whole group coordinator on a log in memory and in the time of
// testing/synctest, for the tests of the kinds of groups: with topics and configurations that
// change, with failovers, and beside what Apache Kafka was seen to do.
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
	"moldau.dev/moldau/broker/internal/group"
	"moldau.dev/moldau/broker/internal/group/common"
	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/internal/base/bubble"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/config"
	"moldau.dev/moldau/internal/kafka/record"
)

// Options says what a Stage is for.
type Options struct {
	// Kind is that of the records which the test looks at.
	Kind *common.Kind
	// Settings are the broker's, as key=value.
	Settings  []string
	Persister group.SharePersister
	// Normalize, if set, undoes in an answer what Capture is not to compare.
	Normalize func(kmsg.Response)
}

// Stage is a coordinator of one partition. Service and Log are others after a failover.
type Stage struct {
	*group.Service
	T     *testing.T
	Log   *coordinatortest.Log
	Image *metadata.Image

	options Options
	config  group.Config
	stop    func()
	// seen is how many records Written has given.
	seen int
}

const self kafka.NodeID = 1

var partition = kafka.TopicPartition{Topic: kafka.ConsumerOffsetsTopic}

// Run plays a test in a bubble. It fails if the coordinator has to contain a panic.
func Run(t *testing.T, o Options, play func(*Stage)) {
	bubble.Test(t, func(t *testing.T) {
		s := &Stage{T: t, options: o}
		static, _, err := config.Load(config.Sources{Overrides: append([]string{"offsets.topic.num.partitions=1", "group.coordinator.threads=1"}, o.Settings...)})
		s.Must(err)
		s.config, s.Image = group.ConfigOf(static.Broker), metadata.EmptyImage()
		s.start(nil)
		defer func() { s.stop() }()
		play(s)
	})
}

// Must ends the test at an error.
func (s *Stage) Must(err error) {
	s.T.Helper()
	if err != nil {
		s.T.Fatal(err)
	}
}

type failing struct{ *testing.T }

func (f failing) Write(line []byte) (int, error) {
	if bytes.Contains(line, []byte("panic")) {
		f.Errorf("%s", line)
	}
	return len(line), nil
}

func (s *Stage) start(entries []entry) {
	s.Log, s.seen = coordinatortest.NewLog(), len(entries)
	for some := range slices.Chunk(entries, 100) {
		b := record.NewBuilder(record.NewOptions(0))
		for _, e := range some {
			b.Append(0, e.key, e.value)
		}
		_, err := s.Log.Append(partition, 0, b.Build())
		s.Must(err)
	}
	s.Service = group.NewService(group.Options{
		NodeID: self, Log: s.Log, Config: func() group.Config { return s.config }, SharePersister: s.options.Persister,
		Logger: slog.New(slog.NewTextHandler(failing{s.T}, &slog.HandlerOptions{Level: slog.LevelError})),
	})
	ctx, cancel := context.WithCancel(s.T.Context())
	var running sync.WaitGroup
	running.Go(func() { _ = s.Service.Run(ctx) }) // It ends with ctx.
	s.stop = func() {
		cancel()
		running.Wait()
	}
	s.DeleteTopic(partition.Topic)
	s.Topic(partition.Topic, 1)
}

// Failover hands the log to a new coordinator, compacted up to that part of it: from 0 to 1.
func (s *Stage) Failover(compacted float64) {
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

// Change lets the coordinator follow these records of the metadata.
func (s *Stage) Change(records ...metadata.Record) {
	delta, image := coordinatortest.Changed(s.Image, records...)
	s.Image = image
	s.Follow(delta, image)
	synctest.Wait()
}

// Topic makes one, or lets it grow to so many partitions.
func (s *Stage) Topic(name string, partitions int32) {
	var id kafka.UUID
	binary.BigEndian.PutUint64(id[:], uint64(s.Image.Offset())+2)
	records, has := []metadata.Record{&metadata.TopicRecord{Name: name, TopicID: id}}, int32(0)
	if topic := s.Image.Topic(name); topic != nil {
		records, has, id = nil, int32(topic.NumPartitions()), topic.ID
	}
	for p := has; p < partitions; p++ {
		records = append(records, &metadata.PartitionRecord{PartitionID: p, TopicID: id, Replicas: []kafka.NodeID{self}, ISR: []kafka.NodeID{self}, Leader: self})
	}
	s.Change(records...)
}

// DeleteTopic deletes one, if it is there.
func (s *Stage) DeleteTopic(name string) {
	if topic := s.Image.Topic(name); topic != nil {
		s.Change(&metadata.RemoveTopicRecord{TopicID: topic.ID})
	}
}

// Configure sets a key of a group.
func (s *Stage) Configure(groupID, key, value string) {
	s.Change(&metadata.ConfigRecord{ResourceType: metadata.ResourceGroup, ResourceName: groupID, Name: key, Value: &value})
}

type entry struct{ key, value []byte }

func (s *Stage) entries() (entries []entry) {
	for _, b := range s.Log.Batches(partition) {
		for r, err := range b.Records(b.Size()) {
			s.Must(err)
			entries = append(entries, entry{slices.Clone(r.Key), slices.Clone(r.Value)})
		}
	}
	return entries
}

// Written returns the kind's records since it was last called, or since the failover, when the coordinator is at rest.
func (s *Stage) Written() (records []common.Record) {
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

func (s *Stage) formatOf(key []byte) (common.Format, bool) {
	format, ok := s.options.Kind.Formats[common.RecordType(binary.BigEndian.Uint16(key))]
	return format, ok
}

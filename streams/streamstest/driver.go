package streamstest

import (
	"errors"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"moldau.dev/moldau/internal/streams/bridge"
	"moldau.dev/moldau/internal/streams/driver"
	"moldau.dev/moldau/internal/streams/task"
	"moldau.dev/moldau/streams"
)

// A Driver runs one topology. Its methods fail the test with t.Fatal, so call them from the test's goroutine.
//
// A Driver is a [streams.Queryable], so the Get and Scan methods of tables accept it in place of an instance. These
// queries may run on any goroutine, such as that of an HTTP server, but not during a call of the Driver's own methods.
type Driver struct {
	storesHandle
	t          testing.TB
	definition *bridge.Definition
	topology   *task.Topology
	driver     *driver.Driver
	// bubbleTime is the time of the synctest bubble at the latest call. It is zero outside a bubble.
	bubbleTime time.Time
	// checked holds the output records that Want or Read has consumed.
	checked map[*kgo.Record]bool
}

// Start returns a Driver in which every topic has the given number of partitions, unless the topology sets the count
// in its streams.RepartitionOptions. It fails the test if the topology is invalid.
func Start(t testing.TB, topology *streams.Topology, partitions int) *Driver {
	t.Helper()
	if partitions < 1 {
		t.Fatalf("a topic cannot have %d partitions; pass at least 1", partitions)
	}
	d := &Driver{t: t, definition: bridge.Open(topology), checked: map[*kgo.Record]bool{}}
	var err error
	d.topology, err = d.definition.Builder.Build()
	d.must(err)
	d.storesHandle = bridge.NewStoresHandle(d.topology, &stores{driver: d})
	start := time.Date(2000, time.January, 1, 0, 0, 0, 0, time.UTC)
	// Package synctest cannot report whether it is active, but only the clock of a bubble is this far in the past.
	if now := time.Now(); now.Before(start.AddDate(20, 0, 0)) {
		d.bubbleTime, start = now, now.UTC()
	}
	d.driver, err = driver.New(d.topology, d.definition.Config, int32(partitions), start)
	d.must(err)
	return d
}

// Send writes a record to a topic that the topology reads, and processes it. By default, the record has the current
// time, and its key selects the partition. Send fails the test if the application stops.
func (d *Driver) Send(topic string, key, value any, options ...SendOption) {
	d.t.Helper()
	d.must(d.TrySend(topic, key, value, options...))
}

// TrySend is like [Driver.Send], but returns the *streams.RecordError with which the application stops, or nil. The
// Driver is unusable after an error.
func (d *Driver) TrySend(topic string, key, value any, options ...SendOption) error {
	d.t.Helper()
	codecs, ok := d.definition.Inputs[topic]
	if !ok {
		d.t.Fatalf("the topology does not read the topic %q; it reads %q", topic, sortedKeys(d.definition.Inputs))
	}
	r := &kgo.Record{
		Topic: topic, Partition: -1, Timestamp: d.Now(),
		Key:   d.encode(codecs.Key, task.Field{Topic: topic, IsKey: true}, key),
		Value: d.encode(codecs.Value, task.Field{Topic: topic}, value),
	}
	for _, apply := range options {
		apply(r)
	}
	if count := d.driver.Partitions(topic); r.Partition >= count {
		d.t.Fatalf("topic %s has no partition %d; it has %d partitions", topic, r.Partition, count)
	}
	err := d.driver.Advance(r.Timestamp.Sub(d.Now()))
	if err == nil {
		err = d.driver.Send(r)
	}
	if failure, ok := errors.AsType[*task.RecordError](err); ok {
		return (*streams.RecordError)(failure)
	}
	return err
}

// A SendOption sets a property of the record that [Driver.Send] writes.
type SendOption func(*kgo.Record)

// At sets the timestamp of the record. If it is in the future, the clock first advances to it. If it is in the past,
// the record may be out of order or late.
func At(timestamp time.Time) SendOption { return func(r *kgo.Record) { r.Timestamp = timestamp } }

// InPartition puts the record into a partition regardless of its key, as a producer with another hash would.
func InPartition(partition int32) SendOption { return func(r *kgo.Record) { r.Partition = partition } }

// Header adds a header to the record.
func Header(key, value string) SendOption {
	return func(r *kgo.Record) { r.Headers = append(r.Headers, kgo.RecordHeader{Key: key, Value: []byte(value)}) }
}

// Now returns the time of the virtual clock, in UTC.
func (d *Driver) Now() time.Time {
	d.t.Helper()
	d.followBubble()
	return d.driver.Now()
}

// Advance moves the virtual clock forward. Operators that have been idle for the topology's idle timeout close their
// windows and fire their timers.
func (d *Driver) Advance(duration time.Duration) {
	d.t.Helper()
	d.followBubble()
	d.must(d.driver.Advance(duration))
}

// Restart rebuilds all state from the changelogs and the committed offsets, as after the loss of an instance with its
// disk.
func (d *Driver) Restart() {
	d.t.Helper()
	d.followBubble()
	d.must(d.driver.Restart())
}

// Failures returns all records that were skipped or written to the dead-letter topic, in the order of their failure.
// To see the dead letters themselves, pass the dead-letter topic to [Driver.Read] or [Driver.Want].
func (d *Driver) Failures() []*streams.RecordError {
	d.t.Helper()
	d.followBubble()
	var failures []*streams.RecordError
	for _, failure := range d.driver.Failures {
		failures = append(failures, (*streams.RecordError)(failure))
	}
	return failures
}

// Dropped describes each record that an operator ignored by design, such as a late record or one without a partner in
// an inner join. An example of a description is "Count counts: the key is null". A join of two streams reports a record
// without a partner only when later records have made it expire. A join of two tables reports a row whenever it changes
// without having a partner, even if one arrives later.
func (d *Driver) Dropped() []string {
	d.t.Helper()
	d.followBubble()
	var dropped []string
	for _, drop := range d.driver.Drops {
		dropped = append(dropped, drop.Operator+": "+string(drop.Reason))
	}
	return dropped
}

// followBubble advances the virtual clock by the time that has passed in the synctest bubble, if there is one.
func (d *Driver) followBubble() {
	d.t.Helper()
	d.must(d.tryFollowBubble())
}

func (d *Driver) tryFollowBubble() error {
	if d.bubbleTime.IsZero() {
		return nil
	}
	elapsed := time.Since(d.bubbleTime)
	d.bubbleTime = d.bubbleTime.Add(elapsed)
	return d.driver.Advance(elapsed)
}

func (d *Driver) must(err error) {
	d.t.Helper()
	if err != nil {
		d.t.Fatal(err)
	}
}

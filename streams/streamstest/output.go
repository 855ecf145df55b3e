package streamstest

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"moldau.dev/moldau/internal/streams/task"
)

// A Record is a decoded output record. Key and Value have the types that the topology writes, or are nil for null. In
// the dead-letter topic they have the type [Raw].
type Record struct {
	Key, Value any
	Time       time.Time
	Partition  int32
	Headers    []kgo.RecordHeader
}

// Want consumes the next record that has the given key in an output topic. It fails the test if there is no such
// record, or if its value is different. The order between different keys does not matter.
func (d *Driver) Want(topic string, key, value any) {
	d.t.Helper()
	codecs, unread := d.unread(topic)
	key = d.normalize(codecs.Key, task.Field{Topic: topic, IsKey: true}, key)
	value = d.normalize(codecs.Value, task.Field{Topic: topic}, value)
	for _, raw := range unread {
		if r := d.decodeRecord(codecs, raw); equal(r.Key, key) {
			if !equal(r.Value, value) {
				d.t.Fatalf("the next record in %s with the key %s has another value:\n got: %s\nwant: %s%s",
					topic, format(key), format(r.Value), format(value), d.report(topic))
			}
			d.checked[raw] = true
			return
		}
	}
	d.t.Fatalf("%s has no unread record with the key %s; want one with the value %s%s",
		topic, format(key), format(value), d.report(topic))
}

// WantNone fails the test if an output topic has a record that [Driver.Want] or [Driver.Read] has not consumed.
func (d *Driver) WantNone(topic string) {
	d.t.Helper()
	if _, unread := d.unread(topic); len(unread) > 0 {
		d.t.Fatalf("%s has unexpected records%s", topic, d.report(topic))
	}
}

// Read consumes all remaining records of an output topic, and returns them in the order in which they were written.
func (d *Driver) Read(topic string) []Record {
	d.t.Helper()
	codecs, unread := d.unread(topic)
	var records []Record
	for _, raw := range unread {
		d.checked[raw] = true
		records = append(records, d.decodeRecord(codecs, raw))
	}
	return records
}

// WantValue fails the test unless a key has the given value in the store with the given name. A nil value means that
// the key is absent. For the store of a windowed table, the key is a [Windowed].
func (d *Driver) WantValue(store string, key, value any) {
	d.t.Helper()
	s := d.findStore(store)
	got, want := d.Get(store, key), d.normalize(s.Codecs.Value, task.Field{Topic: s.Changelog}, value)
	if !equal(got, want) {
		d.t.Fatalf("the key %s has another value in store %s:\n got: %s\nwant: %s%s",
			format(key), store, format(got), format(want), d.report(""))
	}
}

// Get returns the value of a key in the store with the given name, or nil if the key is absent. For the store of a
// windowed table, the key is a [Windowed].
func (d *Driver) Get(store string, key any) any {
	d.t.Helper()
	d.followBubble()
	s := d.findStore(store)
	windowed, isWindowed := key.(Windowed)
	if isWindowed != (s.Windows != "") {
		d.t.Fatalf("store %s cannot be read with a key of type %T; use a Windowed key for windowed tables only",
			store, key)
	}
	if isWindowed {
		key = windowed.Key
	}
	for _, entry := range d.driver.Query(s, d.encode(s.Codecs.Key, task.Field{Topic: s.Changelog, IsKey: true}, key)) {
		if !isWindowed || entry.Start == windowed.Start.UnixMilli() && entry.End == windowed.End.UnixMilli() {
			return d.decode(s.Codecs.Value, task.Field{Topic: s.Changelog}, entry.Value)
		}
	}
	return nil
}

func (d *Driver) findStore(name string) *task.Store {
	d.t.Helper()
	store, _ := d.topology.FindStore(name)
	if store == nil {
		d.t.Fatalf("the topology has no store named %q; this is its plan:\n%s", name, d.topology.Plan)
	}
	return store
}

// unread returns the codecs of an output topic, and the records that the test has not consumed.
func (d *Driver) unread(topic string) (task.Codecs, []*kgo.Record) {
	d.t.Helper()
	d.followBubble()
	records := slices.Clone(d.driver.Records(topic))
	return d.outputCodecs(topic), slices.DeleteFunc(records, func(r *kgo.Record) bool { return d.checked[r] })
}

func (d *Driver) outputCodecs(topic string) task.Codecs {
	d.t.Helper()
	if codecs, ok := d.definition.Outputs[topic]; ok {
		return codecs
	}
	routed := d.definition.Routed
	switch {
	case topic == d.definition.Config.OnError.DeadLetterTopic || topic == d.definition.Config.OnError.LateTopic:
	case len(routed) == 0:
		d.t.Fatalf("the topology does not write the topic %q; it writes %q", topic, sortedKeys(d.definition.Outputs))
	case !slices.ContainsFunc(routed, func(c task.Codecs) bool { return !sameTypes(c, routed[0]) }):
		return routed[0]
	}
	// The topic has dead letters, or one of several calls of ToEach with different types has written it.
	return task.Codecs{Key: rawCodec{}, Value: rawCodec{}}
}

func (d *Driver) decodeRecord(codecs task.Codecs, r *kgo.Record) Record {
	d.t.Helper()
	return Record{
		Key:   d.decode(codecs.Key, task.Field{Topic: r.Topic, IsKey: true}, r.Key),
		Value: d.decode(codecs.Value, task.Field{Topic: r.Topic}, r.Value),
		Time:  r.Timestamp.UTC(), Partition: r.Partition, Headers: r.Headers,
	}
}

// report lists what can explain a failed expectation: the unread records of a topic, unless the name is empty, and the
// records that failed or were dropped.
func (d *Driver) report(topic string) string {
	d.t.Helper()
	var text strings.Builder
	if topic != "" {
		codecs, unread := d.unread(topic)
		for _, raw := range unread {
			r := d.decodeRecord(codecs, raw)
			fmt.Fprintf(&text, "\nunread: key %s, value %s", format(r.Key), format(r.Value))
		}
	}
	for _, failure := range d.Failures() {
		fmt.Fprintf(&text, "\nskipped: %v", failure)
	}
	for _, drop := range d.Dropped() {
		fmt.Fprintf(&text, "\ndropped by %s", drop)
	}
	return text.String()
}

func sortedKeys(topics map[string]task.Codecs) []string { return slices.Sorted(maps.Keys(topics)) }

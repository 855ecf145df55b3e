package objectstore

import (
	"context"
	"io"
	"maps"
	"math"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"moldau.dev/moldau/connect"
	"moldau.dev/moldau/connect/connecttest"
	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/objstore"
	"moldau.dev/moldau/internal/objstore/memstore"
	"moldau.dev/moldau/internal/schema/converters"
)

const (
	confluent = iota
	aiven
)

// fixture runs a connector against a store in memory, with a clock that the test sets.
type fixture struct {
	t      testing.TB
	store  *memstore.Store
	now    time.Time
	plugin connect.Plugin
	config map[string]string
	// limits replaces the limits of new tasks, unless it is zero.
	limits limits
	// sink is the latest task.
	sink *sink
}

func newFixture(t testing.TB, vendor int, settings map[string]string) *fixture {
	f := &fixture{
		t: t, store: memstore.New(), now: time.Date(2026, 3, 7, 9, 30, 0, 0, time.UTC), plugin: Plugins()[vendor],
		config: map[string]string{"aws.s3.bucket.name": "b", "file.compression.type": "none"},
	}
	if vendor == confluent {
		f.config = map[string]string{"s3.bucket.name": "b", "format.class": jsonClass, "flush.size": "1000000"}
	}
	f.config[accessKeySetting], f.config[secretKeySetting] = "id", "secret"
	maps.Copy(f.config, settings)
	f.plugin.NewSink = func(config *connect.Config) (connect.Sink, error) {
		s, err := Plugins()[vendor].NewSink(config)
		if err != nil {
			return nil, err
		}
		f.sink = s.(*sink)
		f.sink.now = func() time.Time { return f.now }
		f.sink.bucket.openStore = func(l objstore.Location) (objstore.Store, error) {
			if l.CanOverwrite {
				return overwritingStore{f.store}, nil
			}
			return f.store, nil
		}
		if f.limits != (limits{}) {
			f.sink.limits = f.limits
		}
		return s, nil
	}
	return f
}

func (f *fixture) start() *connecttest.SinkRun { return connecttest.StartSink(f.t, f.plugin, f.config) }

// deliver passes records to the task, and flushes it once.
func (f *fixture) deliver(run *connecttest.SinkRun, records ...connect.Record) {
	f.t.Helper()
	run.Append(records...)
	if _, err := run.Deliver(math.MaxInt); err != nil {
		f.t.Fatal(err)
	}
	run.Commit()
}

// drain delivers records, and lets a day pass so that all objects are due.
func (f *fixture) drain(run *connecttest.SinkRun, records ...connect.Record) {
	f.t.Helper()
	f.deliver(run, records...)
	f.now = f.now.Add(24 * time.Hour)
	if !run.Commit() {
		f.t.Fatal("the sink still holds records")
	}
}

// objects returns the content of all objects except for plans.
func (f *fixture) objects() map[string]string {
	objects := map[string]string{}
	for _, key := range f.store.Keys() {
		if data, _ := f.store.Get(key); !strings.Contains(key, journalRoot) {
			objects[key] = string(data)
		}
	}
	return objects
}

func (f *fixture) checkObjects(want map[string]string) {
	f.t.Helper()
	if diff := cmp.Diff(want, f.objects()); diff != "" {
		f.t.Errorf("the objects differ (-want +got):\n%s", diff)
	}
}

// checkEachOnce checks that the objects have exactly one line for each of the records.
func checkEachOnce(t testing.TB, objects map[string]string, records []connect.Record) {
	t.Helper()
	counts := map[string]int{}
	for _, content := range objects {
		for line := range strings.Lines(content) {
			counts[connecttest.Text(must.Get(converters.ParseJSON([]byte(line)))(t))]++
		}
	}
	for _, r := range records {
		if text := connecttest.Text(r.Value.Value); counts[text] != 1 {
			t.Fatalf("the record %.100s was written %d times", text, counts[text])
		}
	}
	if len(counts) != len(records) {
		t.Fatalf("the objects have %d different lines, want %d", len(counts), len(records))
	}
}

type overwritingStore struct{ objstore.Store }

func (s overwritingStore) Create(ctx context.Context, key string, r io.Reader, _ int64) error {
	data, err := io.ReadAll(r)
	if err != nil {
		return err
	}
	return s.Replace(ctx, key, data)
}

// jsonRecords returns one record of the topic t for each JSON text.
func jsonRecords(t testing.TB, texts ...string) (records []connect.Record) {
	for _, text := range texts {
		value := connect.Data{Value: must.Get(converters.ParseJSON([]byte(text)))(t)}
		records = append(records, connect.Record{Topic: "t", Value: value})
	}
	return records
}

// numbered returns distinct records in three partitions, whose field g has the given number of values.
func numbered(count, groups int) (records []connect.Record) {
	random := rand.New(rand.NewPCG(1, 2))
	for n := range count {
		value := map[string]any{"n": int64(n), "g": random.Int64N(int64(groups))}
		records = append(
			records,
			connect.Record{Topic: "t", Partition: new(random.Int32N(3)), Value: connect.Data{Value: value}},
		)
	}
	return records
}

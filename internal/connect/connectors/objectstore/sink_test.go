package objectstore

import (
	"context"
	"errors"
	"io"
	"math"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"moldau.dev/moldau/connect"
	"moldau.dev/moldau/connect/connecttest"
	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/objstore"
	"moldau.dev/moldau/internal/objstore/memstore"
)

func byField() map[string]string {
	return map[string]string{
		"partitioner.class": fieldPartitioner, "partition.field.name": "g", "rotate.schedule.interval.ms": "60000",
	}
}

// crashing turns the retriable errors of Write into failures of the task, half of the time.
type crashing struct {
	*sink
	random *rand.Rand
}

func (c crashing) Write(ctx context.Context, records []connect.SinkRecord) error {
	for {
		if err := c.sink.Write(ctx, records); !connect.IsRetriable(err) {
			return err
		} else if c.random.IntN(2) == 0 {
			return memstore.ErrInjected
		}
	}
}

func TestEachRecordIsWrittenOnceDespiteCrashesAndFaults(t *testing.T) {
	for seed := range uint64(20) {
		settings := byField()
		if seed%2 == 0 { // The directories then depend on the clock too.
			settings["partitioner.class"] = hourlyPartitioner
		}
		settings["flush.size"] = "25"
		f, random := newFixture(t, confluent, settings), rand.New(rand.NewPCG(seed, 0))
		f.limits = limits{memory: 300, index: 5000, disk: 500}
		newSink := f.plugin.NewSink
		f.plugin.NewSink = func(config *connect.Config) (connect.Sink, error) {
			_, err := newSink(config)
			return crashing{f.sink, random}, err
		}
		var mu sync.Mutex
		faults := memstore.Faults{Inject: func(op memstore.Op) memstore.Fault {
			mu.Lock()
			defer mu.Unlock()
			if random.IntN(12) > 0 {
				return memstore.None
			}
			return []memstore.Fault{memstore.FailBefore, memstore.FailAfter}[random.IntN(2)]
		}}
		run, records := f.start(), numbered(400, 5)
		run.Append(records...)
		for range 60 {
			f.now = f.now.Add(time.Duration(random.IntN(2)*random.IntN(40)) * time.Minute)
			f.store.SetFaults(faults)
			_, err := run.Deliver(1 + random.IntN(30))
			f.store.SetFaults(memstore.Faults{})
			if err != nil && !errors.Is(err, memstore.ErrInjected) {
				t.Fatal(err)
			}
			if err != nil || random.IntN(6) == 0 {
				run.Restart()
			} else if random.IntN(3) == 0 {
				run.Commit()
			}
		}
		f.drain(run)
		checkEachOnce(t, f.objects(), records)
	}
}

// The old owner is paused before each of its requests in turn, while the new owner writes with other boundaries.
func TestPausedTaskWritesNoDuplicates(t *testing.T) {
	records := numbered(30, 1)
	for i := range records {
		records[i].Partition = nil
	}
	wasFenced := false
	for pauseAt, wasPaused := 0, true; wasPaused; pauseAt++ {
		f := newFixture(t, confluent, map[string]string{"flush.size": "4", "rotate.schedule.interval.ms": "60000"})
		successor := newFixture(t, confluent, map[string]string{"flush.size": "3", "rotate.schedule.interval.ms": "1"})
		successor.store = f.store.NewClient()
		requests := 0
		wasPaused = false
		f.store.SetHook(func(_ context.Context, _ memstore.Op, phase memstore.Phase) {
			if phase == memstore.Before {
				requests++
				if requests == pauseAt+1 {
					wasPaused = true
					successor.drain(successor.start(), records...)
				}
			}
		})
		run := f.start()
		run.Append(records[:10]...)
		if _, err := run.Deliver(math.MaxInt); errors.Is(err, errFenced) {
			wasFenced = true
		} else if err != nil {
			t.Fatal(err)
		}
		if wasPaused {
			checkEachOnce(t, f.objects(), records)
		}
	}
	if !wasFenced {
		t.Error("the old owner was never fenced")
	}
}

func TestObjectOfAnotherWriterIsReplaced(t *testing.T) {
	for _, isExactlyOnce := range []string{"true", "false"} {
		f := newFixture(t, confluent, map[string]string{"flush.size": "2", exactlyOnceSetting: isExactlyOnce})
		const key = "topics/t/partition=0/t+0+0000000000.json"
		f.store.Put(key, []byte("1\n"))
		f.start().Write(jsonRecords(t, "1", "2")...)
		f.checkObjects(map[string]string{key: "1\n2\n"})
	}
}

func TestOnlyTheLatestPlanIsKeptUntilOffsetsAreEdited(t *testing.T) {
	f := newFixture(t, confluent, map[string]string{"flush.size": "1"})
	f.start().Write(jsonRecords(t, "1", "2", "3")...)
	if keys := f.store.Keys(); len(keys) != 4 || keys[0] != "topics/_moldau/test/t-0/0000000000000000003.plan" {
		t.Fatalf("the store has %q", keys)
	}
	edited := []connect.Offset{{Partition: map[string]any{"kafka_topic": "t", "kafka_partition": int64(0)}}}
	if err := f.sink.EditOffsets(t.Context(), "test", edited); err != nil {
		t.Fatal(err)
	}
	again := jsonRecords(t, "4", "5", "6")
	f.start().Write(again...)
	checkEachOnce(t, f.objects(), again)
}

func TestBuffersAreBounded(t *testing.T) {
	for name, test := range map[string]struct {
		limits         limits
		isUnwritable   bool
		hasFullObjects bool
	}{
		"on disk":           {limits: limits{memory: 8 << 10, index: 1 << 20, disk: 1 << 20}, hasFullObjects: true},
		"full disk":         {limits: limits{memory: 8 << 10, index: 1 << 20, disk: 16 << 10}},
		"missing directory": {limits: limits{memory: 8 << 10, index: 1 << 20, disk: 1 << 20}, isUnwritable: true},
		"many groups":       {limits: limits{memory: 8 << 10, index: 16 << 10, disk: 1 << 20}},
	} {
		t.Run(name, func(t *testing.T) {
			if test.isUnwritable {
				t.Setenv("TMPDIR", filepath.Join(t.TempDir(), "missing"))
			}
			f := newFixture(t, confluent, byField())
			f.limits = test.limits
			run, records := f.start(), numbered(3000, 20)
			run.Append(records...)
			for must.Get(run.Deliver(50))(t) > 0 {
				const slack = 1 << 10
				if u, l := f.sink.usage(), f.limits; u.memory > l.memory+slack || u.index > l.index+slack ||
					u.disk > l.disk {
					t.Fatalf("the sink uses %+v, but its limits are %+v", u, l)
				}
			}
			f.drain(run)
			checkEachOnce(t, f.objects(), records)
			if count := len(f.objects()); (count == 3*20) != test.hasFullObjects {
				t.Errorf("there are %d objects", count)
			}
			if alert := run.Alert(spillAlert); (alert != "") != test.isUnwritable {
				t.Errorf("the alert is %q", alert)
			}
		})
	}
}

func TestRecordsCannotChooseArbitraryKeys(t *testing.T) {
	f := newFixture(t, confluent, byField())
	run := f.start()
	run.IsTolerant = true
	f.drain(
		run,
		jsonRecords(t, `{"g":"/../../x"}`, `{"g":"/_moldau"}`, `{"g":"`+strings.Repeat("x", 300)+`"}`, `{}`, `null`,
			`{"g":1.5}`, `{"g":null}`)...)
	f.checkObjects(map[string]string{"topics/t/g=null/t+0+0000000006.json": "{\"g\":null}\n"})
	if len(run.Rejected) != 6 {
		t.Errorf("%d records were rejected, want 6", len(run.Rejected))
	}
}

func TestInvalidSettings(t *testing.T) {
	for _, test := range []struct {
		vendor   int
		settings map[string]string
		want     string
	}{
		{confluent, map[string]string{accessKeySetting: "", secretKeySetting: ""}, "moldau.connect.allowed.buckets"},
		{confluent, map[string]string{accessKeySetting: "", secretKeySetting: "", "s3.bucket.name": "allowed"}, ""},
		{confluent, map[string]string{
			accessKeySetting: "", secretKeySetting: "", "s3.bucket.name": "allowed", "store.url": "http://elsewhere",
		}, "not sent to a connector's endpoint"},
		{confluent, map[string]string{"store.url": "file:///data", "s3.bucket.name": ".."}, "s3.bucket.name: "},
		{confluent, map[string]string{"s3.region": "example.com/"}, "s3.region: "},
		{aiven, map[string]string{"aws.s3.region": "example.com/"}, "aws.s3.region: "},
		{confluent, map[string]string{"store.url": "file:///etc"}, "moldau.connect.allowed.paths"},
		{confluent, map[string]string{"partitioner.class": timePartitioner}, "path.format: "},
		{confluent, map[string]string{
			"partitioner.class": timePartitioner, "path.format": "MMM", "partition.duration.ms": "1", "locale": "fr-FR",
		}, "locale: "},
		{confluent, map[string]string{"behavior.on.null.values": "write"}, "store.kafka.keys"},
		{aiven, map[string]string{"file.name.template": "{{key}}"}, "needs {{topic}}"},
		{aiven, map[string]string{"file.name.template": "{{topics}}"}, "{{topics}} is unknown"},
	} {
		f := newFixture(t, test.vendor, test.settings)
		config := connecttest.Config(t, f.plugin, f.config)
		config.Files, config.Buckets = connect.Files{"/data"}, []string{"allowed"}
		_, err := f.plugin.NewSink(config)
		if (err == nil) != (test.want == "") || err != nil && !strings.Contains(err.Error(), test.want) {
			t.Errorf("%v: got the error %v, want %q", test.settings, err, test.want)
		}
	}
}

func FuzzDecodePlan(f *testing.F) {
	f.Add([]byte(`{"start":5,"end":9,"names":["a","b"],"routes":"AQECAA=="}`))
	f.Fuzz(func(t *testing.T, data []byte) {
		if p, err := decodePlan(data); err == nil {
			if _, err := newReplay(p, 1).plannedGroup(p.End - 1); err != nil {
				t.Fatal(err)
			}
		}
	})
}

func TestPlanOfDeletedTopicSkipsNoRecords(t *testing.T) {
	f := newFixture(t, confluent, map[string]string{"flush.size": "2"})
	f.deliver(f.start(), jsonRecords(t, "1", "2", "3", "4")...)
	run := f.start()
	run.TopicID = "second"
	run.Append(jsonRecords(t, "5", "6", "7", "8")...)
	if _, err := run.Deliver(math.MaxInt); err == nil || !strings.Contains(err.Error(), "created again") {
		t.Fatalf("got the error %v, want one about the new topic", err)
	}
	if err := f.sink.EditOffsets(t.Context(), "test", nil); err != nil {
		t.Fatal(err)
	}
	run.Restart()
	f.deliver(run)
	checkEachOnce(t, f.objects(), jsonRecords(t, "5", "6", "7", "8"))
}

func TestPlanOfLostRecordsSkipsNoRecords(t *testing.T) {
	f := newFixture(t, confluent, map[string]string{"flush.size": "2"})
	run := f.start()
	f.deliver(run, jsonRecords(t, "1", "2", "3", "4", "0")...)
	run.Truncate(4) // The store does not have the last record.
	run.Restart()
	f.deliver(run, jsonRecords(t, "5", "6")...)
	checkEachOnce(t, f.objects(), jsonRecords(t, "1", "2", "3", "4", "5", "6"))

	run.Truncate(2)
	run.Restart()
	run.Append(jsonRecords(t, "7", "8", "9", "10", "11", "12")...)
	if _, err := run.Deliver(math.MaxInt); err == nil || !strings.Contains(err.Error(), "has lost records") {
		t.Fatalf("got the error %v, want one about the lost records", err)
	}
	must.OK(t, f.sink.EditOffsets(t.Context(), "test", nil))
	run.Restart()
	f.deliver(run)
	checkEachOnce(t, f.objects(), jsonRecords(t, "1", "2", "7", "8", "9", "10", "11", "12"))
}

func TestPlanWithoutHistoryIsAccepted(t *testing.T) {
	p := must.Get(decodePlan([]byte(`{"start":5,"end":9,"names":["a"]}`)))(t)
	if p.History != connect.HistoryBefore(9) {
		t.Errorf("got the history %v", p.History)
	}
}

type readerFunc func([]byte) (int, error)

func (f readerFunc) Read(p []byte) (int, error) { return f(p) }

func TestLinkInABucketCannotLeaveTheAllowedDirectories(t *testing.T) {
	allowed, outside := t.TempDir(), t.TempDir()
	b := &bucket{
		location: objstore.Location{Scheme: objstore.File, Dir: allowed}, files: connect.Files{allowed},
		openStore: storeOpener(connect.Files{allowed}),
	}
	if err := errors.Join(os.Symlink(outside, filepath.Join(allowed, "link")), b.open()); err != nil {
		t.Fatal(err)
	}
	if err := b.store.Create(t.Context(), "topics/new", strings.NewReader("x"), 1); err != nil {
		t.Fatal(err)
	}
	errs := map[string]error{
		"Create":  b.overwriting.Create(t.Context(), "link/dir/new", strings.NewReader("x"), 1),
		"Replace": b.store.Replace(t.Context(), "link/new", nil),
		"Delete":  b.store.Delete(t.Context(), "link/new"),
		"List":    nil,
	}
	// The link appears while the object is being written.
	racing := readerFunc(func([]byte) (int, error) {
		_ = os.Symlink(outside, filepath.Join(allowed, "late"))
		return 0, io.EOF
	})
	errs["Create with a race"] = b.store.Create(t.Context(), "late/new", racing, objstore.UnknownSize)
	_, errs["Open"] = b.store.Open(t.Context(), "link/new", 0, 1)
	for _, err := range b.store.List(t.Context(), "link/") {
		errs["List"] = err
	}
	for method, err := range errs {
		if !errors.Is(err, os.ErrPermission) {
			t.Errorf("%s returns %v", method, err)
		}
	}
}

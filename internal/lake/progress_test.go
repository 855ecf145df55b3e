package lake

import (
	"context"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/internal/base/bubble"
	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/base/testtier"
	"moldau.dev/moldau/internal/kafka/record"
	"moldau.dev/moldau/internal/kafka/tableconfig"
	"moldau.dev/moldau/internal/lake/source"
	"moldau.dev/moldau/internal/lake/table"
	"moldau.dev/moldau/internal/objstore/memstore"
)

func TestRejectedMergesDoNotFillStore(t *testing.T) {
	f := newFixture(t, tableconfig.Append, 1)
	m := f.newMaintainer(5)
	f.rejectCommits()
	for range 20 {
		_, _ = m.maintain(t.Context())
	}
	if got := len(f.keys(".parquet")); got > 6 {
		t.Errorf("got %d Parquet files, want 5 committed files and one orphan", got)
	}
}

// produceWithWriters runs the writers while it produces one record per second. It returns when they have stopped.
func (f *fixture) produceWithWriters(t *testing.T, records int, writers ...*Writer) {
	ctx, stop := context.WithCancel(t.Context())
	var running sync.WaitGroup
	for _, w := range writers {
		running.Go(func() { w.Run(ctx) })
	}
	for range records {
		f.produceValues("v")
		time.Sleep(time.Second)
	}
	stop()
	running.Wait()
}

// A merge of all files takes longer than the snapshot retention.
func TestSlowMergeSucceedsOnBusyTable(t *testing.T) {
	testtier.RequireFull(t)
	bubble.Test(t, func(t *testing.T) {
		f := newFixture(t, tableconfig.Append, 1)
		f.settings.MaintenanceInterval = 10 * time.Second
		f.newMaintainer(150) // This is the backlog of an interruption of maintenance.
		var reads int
		f.store.SetHook(func(_ context.Context, op memstore.Op, phase memstore.Phase) {
			if op.Kind == memstore.Open && strings.HasSuffix(op.Key, ".parquet") && phase == memstore.Before {
				reads++
				time.Sleep(100 * time.Millisecond)
			}
		})
		f.produceWithWriters(t, 300, f.newWriter())
		if p := f.progress; p.Counters.MergedFiles == 0 {
			t.Errorf("no merge after %d reads: %d files, %d small manifests, %q", reads, p.Table.DataFiles,
				must.Get(f.load().Inventory(t.Context(), func() {}))(t).SmallManifests, p.Warnings)
		}
	})
}

// partitionLeader is a broker that leads only one partition.
type partitionLeader struct {
	*fixture
	partition int
}

func (l partitionLeader) Topic(name string) (source.Topic, bool) {
	topic, ok := l.fixture.Topic(name)
	topic.Led = topic.Led[l.partition : l.partition+1]
	return topic, ok
}

// A full round of one broker takes longer than the snapshot retention, while another broker keeps committing.
func TestSlowWriterIsNotStarved(t *testing.T) {
	testtier.RequireFull(t)
	bubble.Test(t, func(t *testing.T) {
		f := newFixture(t, tableconfig.Append, 2)
		f.settings.MaintenanceInterval = 10 * time.Second
		f.settings.PartitionBy = []tableconfig.PartitionField{{Column: "kafka.offset", Transform: "bucket[200]"}}
		f.produce(1, plain, make([]record.Record, 1000)...)
		f.store.SetHook(func(_ context.Context, op memstore.Op, phase memstore.Phase) {
			if op.Kind == memstore.Create && strings.HasSuffix(op.Key, ".parquet") && phase == memstore.Before {
				time.Sleep(100 * time.Millisecond)
			}
		})
		first, second := f.newWriter(), f.newWriter()
		first.Broker, second.Broker = partitionLeader{f, 0}, partitionLeader{f, 1}
		f.produceWithWriters(t, 150, first, second)
		if got := f.load().Checkpoint.Offsets[1]; got == 0 {
			t.Error("partition 1 has no rows")
		}
	})
}

func TestIdleTableAtSizeLimitKeepsSnapshots(t *testing.T) {
	testtier.RequireFull(t)
	f := newFixture(t, tableconfig.Append, 1)
	f.settings.SnapshotRetention = 24 * time.Hour
	m := f.newMaintainer(1)
	must.Get(0, m.task.commit(t.Context(), f.load().NewDraft(), time.Hour, func(c *table.Checkpoint) error {
		for p := range int32(25000) {
			c.Offsets[p+1] = 1 << 62
		}
		return nil
	}))(t)
	m = f.newMaintainer(14)
	must.Get(m.maintain(t.Context()))(t)
	before := f.load()
	for range 14 {
		must.Get(m.maintain(t.Context()))(t)
	}
	if after := f.load(); after.LastSequenceNumber > before.LastSequenceNumber+1 {
		t.Errorf("%d empty commits have expired the %d snapshots of an idle table",
			after.LastSequenceNumber-before.LastSequenceNumber, len(before.Snapshots))
	}
}

func TestRepairOfDivergenceIsCommittedOnce(t *testing.T) {
	f := newFixture(t, tableconfig.Append, 1)
	f.produceValues("a", "lost")
	f.mustIngest()
	f.logs[0].batches, f.logs[0].end, f.leaderEpoch = f.logs[0].batches[:1], 1, 1
	f.produceValues("new")
	f.store.SetHook(func(_ context.Context, op memstore.Op, _ memstore.Phase) {
		if op.Kind == memstore.Create { // The next leader overtakes this one.
			f.store.SetHook(nil)
			if f.leaderEpoch == 1 {
				f.leaderEpoch = 2
				f.mustIngest()
			}
		}
	})
	f.mustIngest()
	f.expectRows(testRow{"value": "a"}, testRow{"value": "lost"}, testRow{"value": "new"})
}

func TestMetadataFilesAreRemovedDespiteLateListing(t *testing.T) {
	testtier.RequireFull(t)
	bubble.Test(t, func(t *testing.T) {
		f := newFixture(t, tableconfig.Append, 1)
		f.store.SetFaults(memstore.Faults{ListDelay: 2 * time.Second})
		f.produceWithWriters(t, 200, f.newWriter())
		time.Sleep(time.Minute)
		if got := len(f.keys(".metadata.json")); got > 120 {
			t.Errorf("got %d metadata files, and %d versions", got, f.load().LastSequenceNumber)
		}
	})
}

func TestHintSurvivesPausedWriter(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		f := newFixture(t, tableconfig.Append, 1)
		f.newMaintainer(1)
		f.produceValues("v")
		f.store.SetHook(func(_ context.Context, op memstore.Op, _ memstore.Phase) {
			if op.Kind == memstore.Create && strings.HasSuffix(op.Key, ".metadata.json") {
				f.store.SetHook(nil)
				m := f.newMaintainer(15)
				for range 8 {
					time.Sleep(20 * time.Second)
					must.Get(m.maintain(t.Context()))(t)
				}
			}
		})
		_ = f.ingest()
		m := f.newMaintainer(0)
		for range 10 {
			time.Sleep(time.Minute)
			must.Get(m.maintain(t.Context()))(t)
		}
		hint, _ := f.store.Get(f.keys("version-hint.text")[0])
		if len(f.keys("/v"+string(hint)+".metadata.json")) == 0 {
			t.Errorf("the hint names the deleted version %s, and the table is at %s", hint, f.load().MetadataLocation)
		}
	})
}

// slowBroker takes half a millisecond for each request.
type slowBroker struct {
	*fixture
	fetches int
}

func (b *slowBroker) Request(ctx context.Context, req kmsg.Request) (kmsg.Response, error) {
	b.fetches++
	time.Sleep(500 * time.Microsecond)
	return b.fixture.Request(ctx, req)
}

func TestIdlePartitionsDoNotKeepWriterBusy(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		f := newFixture(t, tableconfig.Append, 300)
		for p := range f.logs {
			f.produce(p, plain, record.Record{Value: []byte("v")})
		}
		f.mustIngest()
		f.settings.CommitInterval, f.leaderEpoch = 100*time.Millisecond, 1
		b, task := &slowBroker{fixture: f}, f.newTask()
		task.Connect = func() (kmsg.Requestor, func(), error) { return b, func() {}, nil }
		for range 100 {
			if !must.Get(task.ingest(t.Context()))(t) {
				return
			}
		}
		t.Errorf("an idle table has more work after 100 rounds and %d fetches", b.fetches)
	})
}

package cleaner

import (
	"context"
	"fmt"
	"log/slog"
	"math"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"moldau.dev/moldau/broker/internal/base/throttle"
	"moldau.dev/moldau/broker/internal/storage"
	"moldau.dev/moldau/broker/internal/storage/producerstate"
	"moldau.dev/moldau/internal/base/bubble"
	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/base/vfs/faultfs"
	"moldau.dev/moldau/internal/base/vfs/memfs"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/config"
	"moldau.dev/moldau/internal/kafka/record"
)

// node is a test fixture with a Cleaner that scans its logs once per second of virtual time.
type node struct {
	*Cleaner
	t        *testing.T
	fs       *faultfs.FS
	settings atomic.Pointer[config.CleanerSettings]
	lagging  atomic.Bool
	// age is subtracted from the current time to get the timestamps of the records that the test writes.
	age time.Duration
}

func withNode(t *testing.T, test func(*node)) {
	bubble.Test(t, func(t *testing.T) {
		n := &node{t: t, fs: faultfs.New(memfs.New())}
		n.settings.Store(&config.CleanerSettings{
			LogCleanerEnable:              true,
			LogCleanerThreads:             2,
			LogCleanerDedupeBufferSize:    1 << 20,
			LogCleanerIOBufferLoadFactor:  0.9,
			LogCleanerIOMaxBytesPerSecond: math.MaxFloat64,
			LogCleanerBackoff:             time.Second,
		})
		topic := &config.Topic{
			SegmentBytes:         1 << 20,
			SegmentMs:            math.MaxInt32,
			SegmentIndexBytes:    1 << 20,
			FlushMessages:        math.MaxInt64,
			FlushMs:              math.MaxInt64,
			Cleanup:              config.Cleanup{Compact: true},
			MaxCompactionLagMs:   500,
			TimestampBeforeMaxMs: math.MaxInt64,
		}
		logs, err := storage.Open(t.Context(), storage.Options{
			FS:        n.fs,
			Dirs:      []string{"/data"},
			ConfigFor: func(string) *config.Topic { return topic },
		})
		must.OK(n.t, err)
		n.Cleaner = New(Options{
			Logs:   logs,
			Config: n.settings.Load,
			InSync: func(kafka.TopicPartition) bool { return !n.lagging.Load() },
			Logger: slog.New(slog.DiscardHandler),
		})
		ended := make(chan error)
		go func() { ended <- n.Run(t.Context()) }()
		t.Cleanup(func() {
			must.OK(n.t, <-ended)
			must.OK(n.t, logs.Close(context.Background(), 1))
		})
		n.advance(0)
		test(n)
	})
}

func (n *node) advance(d time.Duration) {
	time.Sleep(d)
	synctest.Wait()
}

func (n *node) set(change func(*config.CleanerSettings)) {
	settings := *n.settings.Load()
	change(&settings)
	n.settings.Store(&settings)
	n.Reconfigure()
}

// write appends two records with the given value for each of the given number of keys.
func (n *node) write(partition int32, keys int, value []byte) *storage.Log {
	tp := kafka.TopicPartition{Topic: "table", Partition: partition}
	l, ok := n.options.Logs.Log(tp)
	var err error
	if !ok {
		l, err = n.options.Logs.Create(tp, kafka.NewUUID(), kafka.UUID{})
		must.OK(n.t, err)
	}
	b := record.NewBuilder(record.NewOptions(0))
	for i := range 2 * keys {
		b.Append(time.Now().Add(-n.age).UnixMilli(), fmt.Append(nil, i%keys), value)
	}
	_, err = l.AppendAsLeader(b.Build(), 0, producerstate.Append{Origin: record.Client})
	must.OK(n.t, err)
	l.SetHighWatermark(l.LogEndOffset())
	return l
}

// want checks the log's cleaner state and the number of records in its first segment.
func (n *node) want(l *storage.Log, state string, records int32) {
	n.t.Helper()
	slice, err := l.Read(0, 1<<20, l.LogEndOffset(), true)
	must.OK(n.t, err)
	defer slice.Release()
	data, err := slice.ReadAll(nil)
	must.OK(n.t, err)
	count := int32(0)
	for b := range record.Batches(data) {
		count += b.Count()
	}
	if s, _ := n.Status(l); s.State != state || count != records {
		n.t.Fatalf("%v: got %d records and status %+v, want %d records and state %s", l, count, s, records, state)
	}
}

func TestAllDirtyLogsAreCompactedWithinOneBackoffInterval(t *testing.T) {
	withNode(t, func(n *node) {
		n.set(func(s *config.CleanerSettings) { s.LogCleanerDedupeBufferSize = 4096 })
		large := n.write(0, 1000, []byte("v"))
		var small []*storage.Log
		for p := range int32(300) {
			small = append(small, n.write(p+1, 3, []byte("v")))
		}
		n.want(large, "waiting", 2000)
		n.advance(time.Second)
		n.want(large, "clean", 1000)
		for _, l := range small {
			n.want(l, "clean", 3)
		}
	})
}

func TestCompactionRateLimitIsSharedByLogsAndCanBeChanged(t *testing.T) {
	withNode(t, func(n *node) {
		n.set(func(s *config.CleanerSettings) { s.LogCleanerIOMaxBytesPerSecond = 1000 })
		a, b := n.write(0, 5, make([]byte, 1000)), n.write(1, 5, make([]byte, 1000))
		// Each of the two logs holds 10 kB, which compaction reads twice. At a shared limit of 1,000 bytes per second
		// that takes 40 seconds, so neither log is compacted after 39 seconds.
		n.advance(39 * time.Second)
		n.want(a, "cleaning", 10)
		n.want(b, "cleaning", 10)
		n.set(func(s *config.CleanerSettings) { s.LogCleanerIOMaxBytesPerSecond = 1e9 })
		n.advance(throttle.Step)
		n.want(a, "clean", 5)
		n.set(func(s *config.CleanerSettings) { s.LogCleanerIOMaxBytesPerSecond = 0 })
		n.write(0, 5, nil)
		n.advance(time.Second)
		// Leave a throttled compaction pass running, to check that shutdown does not wait for it.
		n.want(a, "cleaning", 5)
	})
}

func TestTombstonesAreRetainedWhileReplicaIsOutOfSync(t *testing.T) {
	withNode(t, func(n *node) {
		n.lagging.Store(true)
		l := n.write(0, 10, nil)
		for range 3 {
			n.write(0, 1, []byte("v"))
			n.advance(time.Second)
		}
		n.want(l, "clean", 10)
		n.lagging.Store(false)
		n.write(0, 1, []byte("v"))
		n.advance(time.Minute)
		// Tombstones are retained for a while after the replica rejoins the ISR, because it may not have written them
		// to disk yet.
		n.want(l, "clean", 10)
		n.write(0, 1, []byte("v"))
		n.advance(time.Second)
		n.want(l, "clean", 1)
	})
}

func TestUncleanableLogDoesNotBlockOtherLogs(t *testing.T) {
	withNode(t, func(n *node) {
		full := n.fs.Inject(faultfs.Fault{
			Kinds: []faultfs.Kind{faultfs.Write},
			Path:  "/data/table-0/*.cleaned",
			Err:   syscall.ENOSPC,
		})
		a, b := n.write(0, 5, nil), n.write(1, 5, nil)
		n.advance(10 * time.Second)
		n.want(a, "uncleanable", 10)
		n.want(b, "clean", 5)
		if s := n.Stats(); s.UncleanableBytes["/data"] != a.Size() || full.Hits() != 1 || a.IsDiskFull() {
			n.t.Errorf("%+v after %d attempts", s, full.Hits())
		}
		full.Remove()
		n.advance(transientBackoff)
		n.want(a, "clean", 5)
	})
}

func TestDisabledCleanerReportsPaused(t *testing.T) {
	withNode(t, func(n *node) {
		n.set(func(s *config.CleanerSettings) { s.LogCleanerEnable = false })
		l := n.write(0, 5, nil)
		n.advance(time.Minute)
		n.want(l, "paused", 10)
	})
}

// Records from MirrorMaker, or those that a lagging follower fetches, may already be older than max.compaction.lag.ms
// when they are appended. They must not trigger a compaction pass after every append.
func TestRecordsWithOldTimestampsDoNotCauseRepeatedCompaction(t *testing.T) {
	withNode(t, func(n *node) {
		n.age = time.Hour
		n.set(func(s *config.CleanerSettings) { s.LogCleanerBackoff = minBackoff })
		n.advance(0)
		l := n.write(0, 5, []byte("v"))
		for range 10 {
			n.advance(minBackoff)
			n.write(0, 5, []byte("v"))
		}
		if l.FirstDirtyOffset() != 10 {
			n.t.Errorf("got first dirty offset %d before max.compaction.lag.ms has passed, want 10",
				l.FirstDirtyOffset())
		}
		n.advance(500 * time.Millisecond)
		n.want(l, "clean", 5)
	})
}

package cleaner

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math"
	"slices"
	"strings"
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

// newNode returns a node whose Cleaner is not running. Only the topic "table" is compacted.
func newNode(t *testing.T, dirs ...string) *node {
	n := &node{t: t, fs: faultfs.New(memfs.New())}
	n.settings.Store(&config.CleanerSettings{
		LogCleanerEnable:              true,
		LogCleanerThreads:             2,
		LogCleanerDedupeBufferSize:    1 << 20,
		LogCleanerIOBufferLoadFactor:  0.9,
		LogCleanerIOMaxBytesPerSecond: math.MaxFloat64,
		LogCleanerBackoff:             time.Second,
	})
	shared := config.Topic{
		SegmentBytes:         1 << 20,
		SegmentMs:            math.MaxInt32,
		SegmentIndexBytes:    1 << 20,
		FlushMessages:        math.MaxInt64,
		FlushMs:              math.MaxInt64,
		MaxCompactionLagMs:   500,
		TimestampBeforeMaxMs: math.MaxInt64,
	}
	logs, err := storage.Open(t.Context(), storage.Options{
		FS:   n.fs,
		Dirs: dirs,
		ConfigFor: func(topic string) *config.Topic {
			c := shared
			c.Cleanup.Compact = topic == "table"
			return &c
		},
	})
	must.OK(n.t, err)
	n.Cleaner = New(Options{
		Logs:   logs,
		Config: n.settings.Load,
		InSync: func(kafka.TopicPartition) bool { return !n.lagging.Load() },
		Logger: slog.New(slog.DiscardHandler),
	})
	t.Cleanup(func() { must.OK(t, logs.Close(context.Background(), 1)) })
	return n
}

func withNode(t *testing.T, test func(*node)) {
	bubble.Test(t, func(t *testing.T) {
		n := newNode(t, "/data")
		ended := make(chan error)
		go func() { ended <- n.Run(t.Context()) }()
		t.Cleanup(func() { must.OK(t, <-ended) })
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
		if got := n.Stats().UncleanablePartitions["/data"]; got != 1 {
			n.t.Errorf("got %d uncleanable partitions, want 1", got)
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
		if backlog := must.Get(l.Backlog())(n.t); !backlog.RollDue {
			n.t.Errorf("the active segment was rolled: %+v", backlog)
		}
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

// wantDue scans the logs and checks which of them need cleaning.
func (n *node) wantDue(want ...*storage.Log) {
	n.t.Helper()
	if got := n.scan(); !slices.EqualFunc(got, want, func(c candidate, l *storage.Log) bool { return c.log == l }) {
		n.t.Fatalf("got the due logs %v, want %v", got, want)
	}
}

func TestOnlyDueLogsThatAreNotMovingAreCleaned(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		n := newNode(t, "/a", "/b")
		l := n.write(10, 5, []byte("v"))
		var moving *storage.Log
		for p := range int32(10) {
			plain := kafka.TopicPartition{Topic: "plain", Partition: p}
			must.Get(n.options.Logs.Create(plain, kafka.NewUUID(), kafka.UUID{}))(t)
			moving = n.write(p, 1, nil)
			must.OK(t, moving.Roll())
			other := map[string]string{"/a": "/b", "/b": "/a"}[moving.LogDir()]
			must.Get(n.options.Logs.Move(moving.TopicPartition(), other))(t)
		}
		n.advance(500 * time.Millisecond)
		n.wantDue()
		for _, l := range []*storage.Log{l, moving} {
			if err := n.clean(t.Context(), l); !errors.Is(err, storage.ErrCleaningAborted) {
				t.Errorf("%v: got %v, want ErrCleaningAborted", l, err)
			}
		}
		n.want(moving, "paused", 2)

		n.advance(200 * time.Millisecond)
		n.wantDue(l)
		if got := n.Stats().ScanStats; got != (ScanStats{1, 200 * time.Millisecond}) {
			t.Errorf("got %+v, want a dirty ratio of 1 and a delay of 200 ms", got)
		}
		size := l.Size()
		n.write(10, 5, []byte("v"))
		if s, ok := n.Status(l); !ok || s.State != "due" || s.DirtyBytes != size || s.WaitingBytes != size {
			t.Errorf("got %+v, %t, want %d dirty and waiting bytes", s, ok, size)
		}
	})
}

func TestCleaningIsReportedInMetricsAndInTheLog(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		n := newNode(t, "/data")
		var output strings.Builder
		n.options.Logger = slog.New(slog.NewTextHandler(&output, nil))
		// Each of the two threads has memory for 50 keys.
		n.set(func(s *config.CleanerSettings) { s.LogCleanerDedupeBufferSize = 2 * 50 * 16 })
		n.age = time.Hour
		l := n.write(0, 5, []byte("v"))
		before := l.Size()
		n.wantDue(l)
		must.OK(t, n.clean(t.Context(), l))
		want := Cleaning{BufferUtilization: 0.1, RecopyRatio: float64(l.Size()) / float64(before)}
		if got := n.Stats().Last; got != want {
			t.Errorf("got %+v, want %+v", got, want)
		}
		if got := output.String(); !strings.Contains(got, "bufferUtilization=10.0%") || strings.Contains(got, "WARN") {
			t.Errorf("got the log output %s", got)
		}
		n.wantDue()
		if len(n.backlogs) > 0 {
			t.Error("a clean log still counts as falling behind")
		}

		n.write(0, 5, []byte("v"))
		n.advance(500 * time.Millisecond) // The segment may be rolled again after exactly max.compaction.lag.ms.
		n.wantDue(l)
	})
}

func TestPermanentErrorDelaysTheNextCleaningForAnHour(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		n := newNode(t, "/data")
		l := n.write(0, 5, nil)
		n.finish(t.Context(), candidate{log: l}, errors.New("malformed batch"))
		n.advance(time.Hour - time.Second)
		n.wantDue()
		n.advance(time.Second)
		n.wantDue(l)
	})
}

func TestReplicaCountsAsInSyncAfterTheWriteBackTime(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		n := newNode(t, "/data")
		l := n.write(0, 5, nil)
		n.lagging.Store(true)
		n.checkInSync(l)
		n.lagging.Store(false)
		for _, step := range []time.Duration{writeBackTime - time.Nanosecond, time.Nanosecond} {
			if n.checkInSync(l) {
				t.Error("the replica counts as in sync too early")
			}
			n.advance(step)
		}
		if !n.checkInSync(l) {
			t.Error("the replica does not count as in sync")
		}
	})
}

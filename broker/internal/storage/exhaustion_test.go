package storage

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"moldau.dev/moldau/internal/base/bubble"
	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/base/vfs/faultfs"
	"moldau.dev/moldau/internal/base/vfs/memfs"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/config"
)

// runningManager is a Manager whose background tasks run in virtual time.
type runningManager struct {
	*Manager
	mem  *memfs.FS
	fs   *faultfs.FS
	logs bytes.Buffer
	stop func()
}

func startManager(t *testing.T, c *config.Topic) *runningManager {
	r := &runningManager{mem: memfs.New()}
	r.fs = faultfs.New(r.mem)
	r.Manager = mustOpen(t, Options{
		FS:        r.fs,
		Dirs:      []string{"/data"},
		ConfigFor: func(string) *config.Topic { return c },
		Logger:    slog.New(slog.NewTextHandler(&r.logs, nil)),
	})
	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan error)
	go func() { done <- r.Run(ctx) }()
	r.stop = func() {
		cancel()
		if err := <-done; err != nil {
			t.Error(err)
		}
		mustClose(t, r.Manager)
	}
	return r
}

// fill reduces the disk's capacity to the space that is in use.
func (r *runningManager) fill(t *testing.T) {
	total, usable, err := r.mem.DiskUsage("/data")
	if err != nil {
		t.Fatal(err)
	}
	r.mem.SetCapacity(total - usable)
}

// appendUntilRejected appends to l until an append fails because the disk is full.
func (r *runningManager) appendUntilRejected(t *testing.T, l *Log) {
	t.Helper()
	for range 100 {
		if _, err := l.AppendAsLeader(newBatch(1, 1000, time.Now().UnixMilli()), 1, clientAppend); err != nil {
			if !errors.Is(err, kerr.KafkaStorageError) {
				t.Fatal(err)
			}
			return
		}
	}
	t.Fatal("the disk is not full")
}

// A log directory is reported as full from the first rejected write until a periodic test write succeeds, even if no
// client appends in between. The start and the end of the condition are each logged once.
func TestFullDiskIsReportedUntilSpaceIsFreed(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		r := startManager(t, topicConfig(1<<20))
		defer r.stop()
		l := mustCreate(t, r.Manager, testPartition)
		time.Sleep(time.Hour) // Let the background tasks write the checkpoints.
		r.fill(t)
		time.Sleep(time.Hour)
		if s := r.Exhaustions(); s != nil {
			t.Errorf("got %v before any write was rejected, want no exhaustion", s)
		}
		r.appendUntilRejected(t, l)
		since := time.Now()
		time.Sleep(time.Minute)
		r.appendUntilRejected(t, l)
		time.Sleep(time.Minute)
		s := r.Exhaustions()
		if len(s) != 1 || s[0].Dir != "/data" || !s[0].Since.Equal(since) || !errors.Is(s[0].Err, errNoSpace) {
			t.Errorf("on a full disk: %v", s)
		}
		r.mem.SetCapacity(-1)
		time.Sleep(3 * time.Second)
		synctest.Wait()
		if s := r.Exhaustions(); s != nil {
			t.Errorf("with space again: %v", s)
		}
		text := r.logs.String()
		if strings.Count(text, "is full") != 1 || strings.Count(text, "is writable again") != 1 ||
			!strings.Contains(text, "after=2m") {
			t.Error(text)
		}
		if err := l.Flush(t.Context(), l.LogEndOffset()); err != nil {
			t.Error(err)
		}
		time.Sleep(time.Hour)
		before := r.fs.Count()
		time.Sleep(24 * time.Hour)
		if n := r.fs.Count() - before; n > 0 {
			t.Errorf("%d operations on the disk of an idle node", n)
		}
	})
}

// On a full disk, deleted data is removed immediately, regardless of file.delete.delay.ms, and even if renames fail.
func TestDeletionFreesSpaceImmediatelyOnFullDisk(t *testing.T) {
	for name, remove := range map[string]func(r *runningManager, l *Log) error{
		"topic":   func(r *runningManager, _ *Log) error { return r.Delete(testPartition) },
		"records": func(_ *runningManager, l *Log) error { return l.IncrementLogStartOffset(l.LogEndOffset()) },
		"retention.bytes": func(_ *runningManager, l *Log) error {
			changeConfig(l, func(c *config.Topic) { c.RetentionBytes = 0 })
			return nil
		},
		"retention.ms": func(_ *runningManager, l *Log) error {
			changeConfig(l, func(c *config.Topic) { c.RetentionMs = 1000 })
			return nil
		},
	} {
		for _, segmentBytes := range []int{20_000, 1 << 30} {
			for _, renames := range []bool{true, false} {
				t.Run(fmt.Sprintf("%s, segment.bytes=%d, renames=%v", name, segmentBytes, renames), func(t *testing.T) {
					bubble.Test(t, func(t *testing.T) { checkSpaceIsFreed(t, segmentBytes, renames, remove) })
				})
			}
		}
	}
}

func checkSpaceIsFreed(t *testing.T, segmentBytes int, renames bool, remove func(r *runningManager, l *Log) error) {
	c := topicConfig(segmentBytes)
	c.FileDeleteDelayMs, c.IndexIntervalBytes = 24*time.Hour.Milliseconds(), 1000
	r := startManager(t, c)
	defer r.stop()
	l := mustCreate(t, r.Manager, testPartition)
	for range 200 {
		mustAppend(t, l, newBatch(1, 1000, time.Now().UnixMilli()))
	}
	commitAll(l)
	other := mustCreate(t, r.Manager, kafka.TopicPartition{Topic: "payments"})
	time.Sleep(2 * time.Second)
	r.fill(t)
	r.appendUntilRejected(t, other)
	synctest.Wait()
	if !renames {
		for _, path := range []string{"/data/orders-3", "/data/orders-3/*"} {
			r.fs.Inject(faultfs.Fault{Kinds: []faultfs.Kind{faultfs.Rename}, Path: path, Err: errNoSpace})
		}
	}
	must.OK(t, remove(r, l))
	synctest.Wait()
	if _, usable, _ := r.mem.DiskUsage("/data"); usable < 150_000 {
		t.Errorf("got %d free bytes with segments %v, want at least 150000", usable, l.Segments())
	}
}

func changeConfig(l *Log, change func(*config.Topic)) {
	c := *l.Config()
	change(&c)
	l.UpdateConfig(&c)
}

// Retention logs one line per log, with the reason for the deletion.
func TestRetentionLogsDeletionReason(t *testing.T) {
	for want, change := range map[string]func(l *Log){
		`reason="their records were deleted"`: func(l *Log) { _ = l.IncrementLogStartOffset(25) },
		`retention.bytes=20000 breached by`: func(l *Log) {
			changeConfig(l, func(c *config.Topic) { c.RetentionBytes = 20_000 })
		},
		`retention.ms=1000 breached, the largest`: func(l *Log) {
			changeConfig(l, func(c *config.Topic) { c.RetentionMs = 1000 })
		},
		`were deleted; retention.ms=1000 breached`: func(l *Log) {
			_ = l.IncrementLogStartOffset(25)
			changeConfig(l, func(c *config.Topic) { c.RetentionMs = 1000 })
		},
	} {
		t.Run(want, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				r := startManager(t, topicConfig(11_500)) // A segment holds ten records of one kilobyte.
				defer r.stop()
				l := mustCreate(t, r.Manager, testPartition)
				for range 40 {
					mustAppend(t, l, newBatch(1, 1000, time.Now().UnixMilli()))
				}
				commitAll(l)
				time.Sleep(time.Minute)
				change(l)
				synctest.Wait()
				text := r.logs.String()
				if strings.Count(text, "Deleting old segments") != 1 || !strings.Contains(text, want) {
					t.Error(text)
				}
			})
		})
	}
}

func TestDeletedLogIsRemovedWithinOneSecondOfItsDelay(t *testing.T) {
	for _, delay := range []time.Duration{2 * time.Second, 40 * time.Second} {
		bubble.Test(t, func(t *testing.T) {
			c := topicConfig(1 << 20)
			c.FileDeleteDelayMs = delay.Milliseconds()
			r := startManager(t, c)
			defer r.stop()
			mustCreate(t, r.Manager, testPartition)
			synctest.Wait()
			must.OK(t, r.Delete(testPartition))
			for _, step := range []struct {
				sleep   time.Duration
				pending bool
			}{{delay - time.Millisecond, true}, {time.Second, false}} {
				time.Sleep(step.sleep)
				synctest.Wait()
				if got := r.dirs[0].pendingDeletions.hasDue(math.MaxInt64); got != step.pending {
					t.Errorf("with a delay of %v: pending is %v, want %v", delay, got, step.pending)
				}
			}
		})
	}
}

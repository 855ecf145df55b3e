package storage

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"sync"
	"syscall"
	"testing"

	"moldau.dev/moldau/broker/internal/storage/checkpoint"
	"moldau.dev/moldau/broker/internal/storage/producerstate"
	"moldau.dev/moldau/internal/base/vfs/faultfs"
	"moldau.dev/moldau/internal/base/vfs/memfs"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/config"
	"moldau.dev/moldau/internal/kafka/record"
)

// history is the model of a log's content. It holds the current batches and, during a truncation, also the batches from
// before the truncation.
type history struct {
	mu  sync.Mutex
	now []record.Batch
	// before holds the batches that the log had before the truncation in progress. It is nil at other times.
	before []record.Batch
	synced kafka.Offset
}

// validContents describes the acceptable contents of a log after a power failure. The log must hold a contiguous range
// of one of the batch lists in histories, and its end offset must be at least synced.
type validContents struct {
	histories [][]record.Batch
	synced    kafka.Offset
}

// validContentsDuring calls crash and returns the log contents that are acceptable after recovery. It samples the
// expected contents both before and after the call, because appends and truncations run concurrently.
func (h *history) validContentsDuring(crash func()) validContents {
	var a validContents
	look := func() {
		h.mu.Lock()
		defer h.mu.Unlock()
		a.histories = append(a.histories, slices.Clone(h.now), slices.Clone(h.before))
		a.synced = min(a.synced, h.synced)
	}
	a.synced = math.MaxInt64
	look()
	crash()
	look()
	return a
}

func (a *validContents) check(l *Log, got []record.Batch) error {
	if l.LogEndOffset() < a.synced {
		return fmt.Errorf("got %v, want an end offset of at least %d", l, a.synced)
	}
	if !slices.ContainsFunc(a.histories, func(h []record.Batch) bool { return isContiguousRange(h, got) }) {
		return fmt.Errorf("%v has batches %v, want a contiguous range of one of %v", l, got, a.histories)
	}
	return nil
}

// isContiguousRange reports whether got is a contiguous range of history.
func isContiguousRange(history, got []record.Batch) bool {
	if len(got) == 0 {
		return true
	}
	i := slices.IndexFunc(history, func(b record.Batch) bool { return b.BaseOffset() == got[0].BaseOffset() })
	if i < 0 || len(got) > len(history)-i {
		return false
	}
	return slices.EqualFunc(got, history[i:i+len(got)], func(a, b record.Batch) bool { return bytes.Equal(a, b) })
}

// retryingClient operates on a log like a client or follower that retries every failed operation.
type retryingClient struct {
	m      *Manager
	h      *history
	failed error // failed is the error of the first operation that still failed after all retries.
}

func (p *retryingClient) do(name string, operation func() error) {
	var err error
	for range 20 {
		if p.failed != nil {
			return
		}
		if err = operation(); err == nil {
			return
		}
	}
	p.failed = fmt.Errorf("%s: %w", name, err)
}

func (p *retryingClient) append(l *Log, b record.Batch, epoch kafka.LeaderEpoch) {
	p.do("append", func() error {
		again := b.Clone()
		// Record the batch as expected before appending it, because it may survive a crash during the append.
		p.h.mu.Lock()
		expected := again.Clone()
		expected.SetBaseOffset(l.LogEndOffset())
		expected.SetLeaderEpoch(epoch)
		p.h.now = append(p.h.now, expected)
		p.h.mu.Unlock()
		origin := record.Client
		if b.IsControl() {
			origin = record.Coordinator
		}
		info, err := l.AppendAsLeader(again, epoch, producerstate.Append{Origin: origin})
		if err != nil {
			p.h.mu.Lock()
			p.h.now = p.h.now[:len(p.h.now)-1]
			p.h.mu.Unlock()
			return err
		}
		if info.Duplicate {
			return errors.New("the batch was wrongly detected as a duplicate")
		}
		return nil
	})
}

func (p *retryingClient) flush(l *Log) {
	p.do("flush", func() error { return l.Flush(context.Background(), l.LogEndOffset()) })
	p.h.mu.Lock()
	defer p.h.mu.Unlock()
	if p.failed == nil {
		p.h.synced = l.LogEndOffset()
	}
}

// truncate shortens the list of expected batches to the first keep batches. It then truncates the real log by calling
// the given function, and retries on errors.
func (p *retryingClient) truncate(keep int, truncate func() error) {
	p.h.mu.Lock()
	p.h.before = p.h.now
	p.h.now = slices.Clone(p.h.now[:keep])
	p.h.synced = 0
	if keep > 0 {
		p.h.synced = p.h.now[keep-1].NextOffset()
	}
	p.h.mu.Unlock()
	p.do("truncate", truncate)
	p.h.mu.Lock()
	defer p.h.mu.Unlock()
	if p.failed == nil {
		p.h.before = nil
	}
}

// run exercises appends, syncs, rolls, truncations, retention and checkpoints on one log.
func (p *retryingClient) run() {
	var l *Log
	p.do("create", func() (err error) {
		l, err = p.m.Create(testPartition, kafka.UUID{1}, kafka.UUID{})
		return err
	})
	if p.failed != nil {
		return
	}
	for i := range 6 {
		p.append(l, producerBatch(7, int32(i), false), 1)
	}
	p.append(l, producerBatch(8, 0, true), 1)
	p.append(l, record.NewEndTxnBatch(record.EndTxnMarker{}, 1_700_000_000_000, 8, 0), 1)
	p.flush(l)
	p.m.env.handles.CloseIdle() // Close the files, so that the following operations have to open them again.
	p.m.env.handles.CloseIdle()
	p.m.checkpointRecoveryPoints()
	p.truncate(4, func() error { return l.TruncateTo(4) })
	for i := 4; i < 7; i++ {
		// Resend the sequence numbers of the truncated batches. They must be appended, not treated as duplicates.
		p.append(l, producerBatch(7, int32(i), false), 2)
	}
	p.flush(l)
	p.do("roll", l.Roll)
	p.append(l, newBatch(2, 50, 5), 2)
	p.flush(l)
	p.m.env.handles.CloseIdle()
	p.m.env.handles.CloseIdle()
	p.truncate(2, func() error { return l.TruncateTo(2) })
	p.append(l, newBatch(1, 60, 6), 3)
	p.flush(l)
	l.SetHighWatermark(l.LogEndOffset())
	p.do("delete records", func() error { return l.IncrementLogStartOffset(2) })
	p.do("retention", func() error {
		_, err := l.DeleteOldSegments(p.m.env.now())
		return err
	})
	p.truncate(0, func() error { return l.TruncateFullyAndStartAt(20) })
	for i := range 3 {
		p.append(l, newBatch(1, 70, int64(i)), 4)
	}
	p.flush(l)
	p.m.checkpointRecoveryPoints()
	p.m.checkpointLogStarts()
	p.m.checkpointHighWatermarks()
	p.m.removeAllDeleted()
}

// The test injects a transient error into each file operation in turn. Retries must succeed, the log directory must
// stay online, and the log must have only valid records, also after a power failure.
func TestOperationsSucceedAfterTransientIOError(t *testing.T) {
	t.Parallel()
	for _, cause := range []error{syscall.EMFILE, syscall.ENOSPC} {
		for _, times := range []int{1, 3} {
			t.Run(fmt.Sprintf("%v, %d times", cause, times), func(t *testing.T) {
				for n := 0; ; n += faultStride(7) {
					if !runWithTransientFault(t, n, times, cause) || t.Failed() {
						return
					}
				}
			})
		}
	}
}

// manualRollConfig returns a topic configuration whose segments are so large that only explicit rolls occur.
func manualRollConfig() *config.Topic {
	c := crashConfig()
	c.SegmentBytes = 1 << 20
	return c
}

// runWithTransientFault runs the test workload with injected errors: the first n file operations succeed, and the next
// times operations fail with cause. It reports whether the workload ran long enough to trigger all those failures.
func runWithTransientFault(t *testing.T, n, times int, cause error) bool {
	mem := memfs.New()
	fs := faultfs.New(mem)
	m := mustOpen(t, testOptions(fs, manualRollConfig(), "/data"))
	p := &retryingClient{m: m, h: new(history)}
	injected := fs.Inject(faultfs.Fault{Kinds: failingKinds(cause), Skip: n, Times: times, Err: cause})
	type crash struct {
		at   faultfs.Op
		fs   *memfs.FS
		want validContents
	}
	var mu sync.Mutex
	var crashes []crash
	fs.SetHook(func(op faultfs.Op) {
		if hits := injected.Hits(); !op.Kind.IsMutation() || hits == 0 {
			return
		}
		mu.Lock()
		defer mu.Unlock()
		if len(crashes) < 12 {
			// Simulate crashes only during the first few operations after the injected I/O error, because later crashes
			// are not affected by that error.
			c := crash{at: op}
			c.want = p.h.validContentsDuring(func() {
				c.fs = mem.CrashClone(memfs.CrashOptions{
					Seed:        uint64(n*100 + len(crashes)),
					KeepPercent: 50,
					TearPercent: 20,
				})
			})
			crashes = append(crashes, c)
		}
	})
	p.run()
	fs.SetHook(nil)
	fs.Clear()
	if err := errors.Join(p.failed, m.Dirs()[0].Err); err != nil {
		t.Errorf("operation %d: %v", n, err)
		return false
	}
	l, _ := m.Log(testPartition)
	got := readAll(t, l, l.LogStartOffset())
	if !slices.EqualFunc(got, p.h.now, func(a, b record.Batch) bool { return bytes.Equal(a, b) }) {
		t.Errorf("operation %d: %v holds %v, want %v", n, l, got, p.h.now)
	}
	l.dir.flusher.wait()
	last := crash{}
	last.want = p.h.validContentsDuring(func() { last.fs = mem.CrashClone(memfs.CrashOptions{}) })
	crashes = append(crashes, last)
	if err := m.Close(context.Background(), checkpoint.NoBrokerEpoch); err != nil {
		t.Errorf("operation %d: close: %v", n, err)
	}
	for _, c := range crashes {
		if err := checkRecovered(t, c.fs, c.want); err != nil {
			t.Errorf("operation %d failed, then a power failure before %v: %v", n, c.at, err)
		}
	}
	return injected.Hits() == times
}

func checkRecovered(t *testing.T, fs *memfs.FS, want validContents) error {
	m, err := Open(context.Background(), testOptions(fs, manualRollConfig(), "/data"))
	if err != nil {
		return err
	}
	l, ok := m.Log(testPartition)
	if !ok {
		if want.synced > 0 {
			return errors.New("the log is gone")
		}
		return nil
	}
	if err := want.check(l, readAll(t, l, l.LogStartOffset())); err != nil {
		return err
	}
	if _, err := l.AppendAsLeader(newBatch(1, 10, 1), 9, clientAppend); err != nil {
		return err
	}
	return l.Flush(context.Background(), l.LogEndOffset())
}

// failingKinds returns the kinds of file operations that can fail with the given transient error.
func failingKinds(cause error) []faultfs.Kind {
	if errors.Is(cause, syscall.EMFILE) {
		return []faultfs.Kind{faultfs.Open, faultfs.Create, faultfs.ReadDir, faultfs.SyncDir}
	}
	return []faultfs.Kind{faultfs.Create, faultfs.Write, faultfs.Preallocate, faultfs.Rename, faultfs.MkdirAll}
}

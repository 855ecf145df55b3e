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

// history is what a log may hold: the batches that are in it, or during a truncation also
// those before.
type history struct {
	mu     sync.Mutex
	now    []record.Batch
	before []record.Batch // Set while a truncation goes on.
	synced kafka.Offset
}

// allowed is what a power failure may leave of a log: a part without gaps of one of the
// histories, with all that was synced.
type allowed struct {
	histories [][]record.Batch
	synced    kafka.Offset
}

// during runs crash, and gives what is allowed after it, whatever else goes on meanwhile.
func (h *history) during(crash func()) allowed {
	var a allowed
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

func (a *allowed) check(l *Log, got []record.Batch) error {
	if l.LogEndOffset() < a.synced {
		return fmt.Errorf("%v: what was acknowledged ends at %d", l, a.synced)
	}
	if !slices.ContainsFunc(a.histories, func(h []record.Batch) bool { return matches(h, got) }) {
		return fmt.Errorf("%v has records of several histories: %v, want a part of one of %v", l, got, a.histories)
	}
	return nil
}

// matches reports whether got is a part of the history without gaps.
func matches(history, got []record.Batch) bool {
	if len(got) == 0 {
		return true
	}
	i := slices.IndexFunc(history, func(b record.Batch) bool { return b.BaseOffset() == got[0].BaseOffset() })
	if i < 0 || len(got) > len(history)-i {
		return false
	}
	return slices.EqualFunc(got, history[i:i+len(got)], func(a, b record.Batch) bool { return bytes.Equal(a, b) })
}

// persistent does what a client or follower does that tries again: everything that fails
// is repeated until it succeeds.
type persistent struct {
	m      *Manager
	h      *history
	failed error // An operation that does not heal.
}

func (p *persistent) do(what string, operation func() error) {
	var err error
	for range 20 {
		if p.failed != nil {
			return
		}
		if err = operation(); err == nil {
			return
		}
	}
	p.failed = fmt.Errorf("%s: %w", what, err)
}

func (p *persistent) append(l *Log, b record.Batch, epoch kafka.LeaderEpoch) {
	p.do("append", func() error {
		again := b.Clone()
		// Before it is in the file, or a crash in between would find it without the history.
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
			return errors.New("taken for a batch that was sent before")
		}
		return nil
	})
}

func (p *persistent) flush(l *Log) {
	p.do("flush", func() error { return l.Flush(context.Background(), l.LogEndOffset()) })
	p.h.mu.Lock()
	defer p.h.mu.Unlock()
	if p.failed == nil {
		p.h.synced = l.LogEndOffset()
	}
}

// truncate keeps that many batches.
func (p *persistent) truncate(keep int, truncate func() error) {
	p.h.mu.Lock()
	p.h.before, p.h.now, p.h.synced = p.h.now, slices.Clone(p.h.now[:keep]), 0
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

// run goes through what can happen to a log.
func (p *persistent) run() {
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
	p.m.env.handles.CloseIdle() // What follows has to open files.
	p.m.env.handles.CloseIdle()
	p.m.checkpointRecoveryPoints()
	p.truncate(4, func() error { return l.TruncateTo(4) })
	for i := 4; i < 7; i++ { // Sent again: these are no duplicates any more.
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
	p.m.removeDoomed()
}

// Whatever operation on the disk fails for a moment: who tries again succeeds, the
// directory stays in service, and neither then nor after a power failure at any moment is
// there a record that should not be.
func TestWhatHealsIsTriedAgain(t *testing.T) {
	for _, cause := range []error{syscall.EMFILE, syscall.ENOSPC} {
		for _, times := range []int{1, 3} {
			t.Run(fmt.Sprintf("%v, %d times", cause, times), func(t *testing.T) {
				for n := 0; ; n++ {
					if !healsAt(t, n, times, cause) || t.Failed() {
						return
					}
				}
			})
		}
	}
}

// healConfig rolls when it is asked to.
func healConfig() *config.Topic {
	c := crashConfig()
	c.SegmentBytes = 1 << 20
	return c
}

// healsAt lets some operations fail from the n-th on, and reports whether there were as many.
func healsAt(t *testing.T, n, times int, cause error) bool {
	mem := memfs.New()
	fs := faultfs.New(mem)
	m := mustOpen(t, testOptions(fs, healConfig(), "/data"))
	p := &persistent{m: m, h: new(history)}
	injected := fs.Inject(faultfs.Fault{Kinds: healing(cause), Skip: n, Times: times, Err: cause})
	type crash struct {
		at   faultfs.Op
		fs   *memfs.FS
		want allowed
	}
	var mu sync.Mutex
	var crashes []crash
	fs.SetHook(func(op faultfs.Op) {
		if hits := injected.Hits(); !op.Kind.Changes() || hits == 0 {
			return
		}
		mu.Lock()
		defer mu.Unlock()
		if len(crashes) < 12 { // What follows at once; later ones are as without the fault.
			c := crash{at: op}
			c.want = p.h.during(func() {
				c.fs = mem.CrashClone(memfs.CrashOptions{Seed: uint64(n*100 + len(crashes)), KeepPercent: 50, TearPercent: 20})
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
	if got := readAll(t, l, l.LogStartOffset()); !slices.EqualFunc(got, p.h.now, func(a, b record.Batch) bool { return bytes.Equal(a, b) }) {
		t.Errorf("operation %d: %v holds %v, want %v", n, l, got, p.h.now)
	}
	l.dir.flusher.wait()
	last := crash{}
	last.want = p.h.during(func() { last.fs = mem.CrashClone(memfs.CrashOptions{}) })
	crashes = append(crashes, last)
	if err := m.Close(context.Background(), checkpoint.NoBrokerEpoch); err != nil {
		t.Errorf("operation %d: close: %v", n, err)
	}
	for _, c := range crashes {
		if err := survives(t, c.fs, c.want); err != nil {
			t.Errorf("operation %d failed, then a power failure before %v: %v", n, c.at, err)
		}
	}
	return injected.Hits() == times
}

func survives(t *testing.T, fs *memfs.FS, want allowed) error {
	m, err := Open(context.Background(), testOptions(fs, healConfig(), "/data"))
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
	if _, err := l.AppendAsLeader(newBatch(1, 10, 1), 9, client); err != nil {
		return err
	}
	return l.Flush(context.Background(), l.LogEndOffset())
}

// healing are the operations that can fail for that cause.
func healing(cause error) []faultfs.Kind {
	if errors.Is(cause, syscall.EMFILE) {
		return []faultfs.Kind{faultfs.Open, faultfs.Create, faultfs.ReadDir, faultfs.SyncDir}
	}
	return []faultfs.Kind{faultfs.Create, faultfs.Write, faultfs.Preallocate, faultfs.Rename, faultfs.MkdirAll}
}

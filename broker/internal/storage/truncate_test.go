package storage

import (
	"sync"
	"sync/atomic"
	"testing"

	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/base/vfs/memfs"
	"moldau.dev/moldau/internal/kafka"
)

// A truncation first updates the in-memory state and then the files. A sync worker may complete the second phase, but
// must wait until the first phase is done. Otherwise it would miss segments that must be removed. The test relies on
// the race detector.
func TestTruncationUpdatesMemoryBeforeModifyingFiles(t *testing.T) {
	m, l := openMoving(t, memfs.New())
	defer mustClose(t, m)
	var done atomic.Bool
	var flusher sync.WaitGroup
	defer flusher.Wait()
	defer done.Store(true)
	flusher.Go(func() {
		for !done.Load() {
			if err := l.finishTruncation(); err != nil {
				t.Error(err)
				return
			}
		}
	})
	for epoch := range kafka.LeaderEpoch(300) {
		for range 2 {
			_, err := l.AppendAsLeader(newBatch(1, 50, 1000), epoch, clientAppend)
			must.OK(t, err)
			must.OK(t, l.Roll())
		}
		must.OK(t, l.TruncateTo(1))
	}
}

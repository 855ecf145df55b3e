package storage

import (
	"sync"
	"sync/atomic"
	"testing"

	"moldau.dev/moldau/internal/base/vfs/memfs"
	"moldau.dev/moldau/internal/kafka"
)

// A flusher that meets a truncation finishes it, but not before it has begun as a whole: it would
// leave the segments on disk that it does not know of yet. The race detector tells.
func TestTruncationIsFinishedByOthersOnlyWhenItHasBegun(t *testing.T) {
	m, l := openMoving(t, memfs.New())
	defer mustClose(t, m)
	var over atomic.Bool
	var flusher sync.WaitGroup
	defer flusher.Wait()
	defer over.Store(true)
	flusher.Go(func() {
		for !over.Load() {
			if err := l.finishTruncation(); err != nil {
				t.Error(err)
				return
			}
		}
	})
	for epoch := range kafka.LeaderEpoch(300) {
		for range 2 {
			_, err := l.AppendAsLeader(newBatch(1, 50, 1000), epoch, client)
			must(t, err)
			must(t, l.Roll())
		}
		must(t, l.TruncateTo(1))
	}
}

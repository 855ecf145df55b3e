package storage

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"testing"

	"github.com/cockroachdb/datadriven"

	"moldau.dev/moldau/broker/internal/storage/checkpoint"
	"moldau.dev/moldau/internal/base/vfs/faultfs"
	"moldau.dev/moldau/internal/base/vfs/memfs"
	"moldau.dev/moldau/internal/kafka"
)

// TestFileOperationOrderMatchesGoldenFile compares the order of writes, syncs, renames and removals with a golden file.
// Change that file only if you understand why the new order is still crash-safe.
func TestFileOperationOrderMatchesGoldenFile(t *testing.T) {
	datadriven.RunTest(t, "testdata/trace", newTracer(t).run)
}

// tracer runs the commands of a data-driven test against a Manager and records the resulting file operations.
type tracer struct {
	t  *testing.T
	fs *faultfs.FS
	m  *Manager
	c  Options

	// gate blocks background syncs during an append, which makes the order of operations deterministic.
	gate sync.RWMutex

	mu    sync.Mutex
	lines []string
}

func newTracer(t *testing.T) *tracer {
	c := topicConfig(400)
	c.IndexIntervalBytes = 100
	tr := &tracer{t: t, fs: faultfs.New(memfs.New())}
	tr.c = testOptions(tr.fs, c, "/data")
	tr.fs.SetHook(func(op faultfs.Op) {
		if !op.Kind.IsMutation() || op.Kind == faultfs.Preallocate {
			return
		}
		if op.Kind == faultfs.Sync || op.Kind == faultfs.SyncDir {
			tr.gate.RLock()
			defer tr.gate.RUnlock()
		}
		tr.mu.Lock()
		defer tr.mu.Unlock()
		tr.lines = append(tr.lines, op.String())
	})
	return tr
}

func (tr *tracer) run(t *testing.T, d *datadriven.TestData) string {
	err := tr.command(t, d)
	if tr.m != nil {
		tr.m.dirs[0].flusher.wait()
	}
	tr.mu.Lock()
	defer tr.mu.Unlock()
	lines := tr.lines
	tr.lines = nil
	if err != nil {
		lines = append(lines, "error: "+err.Error())
	}
	if len(lines) == 0 {
		return "nothing"
	}
	text := strings.Join(lines, "\n")
	for tr.m != nil && strings.Contains(text, "-delete") {
		at := strings.Index(text, "-delete") // Replace the random ID in the directory name.
		text = text[:at-32] + "<id>-DELETE" + text[at+len("-delete"):]
	}
	return text
}

func (tr *tracer) command(t *testing.T, d *datadriven.TestData) error {
	var n int
	if d.HasArg("n") {
		d.ScanArgs(t, "n", &n)
	}
	var l *Log
	if tr.m != nil {
		l, _ = tr.m.Log(testPartition)
	}
	var err error
	switch d.Cmd {
	case "open":
		tr.m, err = Open(context.Background(), tr.c)
	case "create":
		_, err = tr.m.Create(testPartition, kafka.UUID{1}, kafka.UUID{})
	case "append":
		for range max(n, 1) {
			tr.gate.Lock()
			mustAppend(t, l, newBatch(1, 100, 1000))
			tr.gate.Unlock()
			l.dir.flusher.wait()
		}
		l.SetHighWatermark(l.LogEndOffset())
	case "flush":
		err = l.Flush(context.Background(), l.LogEndOffset())
	case "truncate":
		err = l.TruncateTo(kafka.Offset(n))
	case "delete-records":
		if err = l.IncrementLogStartOffset(kafka.Offset(n)); err == nil {
			_, err = l.DeleteOldSegments(tr.c.Now())
		}
	case "checkpoint":
		tr.m.checkpointRecoveryPoints()
		tr.m.checkpointLogStarts()
		tr.m.checkpointHighWatermarks()
	case "remove-deleted":
		tr.m.removeAllDeleted()
	case "delete":
		err = tr.m.Delete(testPartition)
	case "close":
		err = tr.m.Close(context.Background(), checkpoint.NoBrokerEpoch)
	default:
		return fmt.Errorf("unknown command %s", d.Cmd)
	}
	return err
}

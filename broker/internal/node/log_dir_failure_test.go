package node

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"moldau.dev/moldau/internal/base/bubble"
	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/base/pause"
	"moldau.dev/moldau/internal/base/testtier"
	"moldau.dev/moldau/internal/base/vfs/faultfs"
	"moldau.dev/moldau/internal/base/vfs/memfs"
)

// TestLogDirFailureAffectsOnlyItsPartitions makes an operation fail in the second of two log directories. The
// partitions in that directory respond with KAFKA_STORAGE_ERROR and lose their leader, while the others keep working. A
// restart after the repair brings all partitions back.
func TestLogDirFailureAffectsOnlyItsPartitions(t *testing.T) {
	t.Parallel()
	for name, fault := range map[string]faultfs.Fault{
		"write a batch":     {Kinds: []faultfs.Kind{faultfs.Write}, Path: "/b/t-*/*.log"},
		"torn write":        {Kinds: []faultfs.Kind{faultfs.Write}, Path: "/b/t-*/*.log", Torn: true},
		"sync":              {Kinds: []faultfs.Kind{faultfs.Sync}, Path: "/b/t-*/*.log"},
		"sync, once":        {Kinds: []faultfs.Kind{faultfs.Sync}, Path: "/b/t-*/*.log", Times: 1},
		"create a segment":  {Kinds: []faultfs.Kind{faultfs.Create}, Path: "/b/t-*/*.log"},
		"write an index":    {Kinds: []faultfs.Kind{faultfs.Write}, Path: "/b/t-*/*index"},
		"write checkpoint":  {Kinds: []faultfs.Kind{faultfs.Write}, Path: "/b/*checkpoint*"},
		"rename checkpoint": {Kinds: []faultfs.Kind{faultfs.Rename}, Path: "/b/*checkpoint"},
		"everything": {
			Path:  "/b/*/*",
			Kinds: []faultfs.Kind{faultfs.Write, faultfs.Sync, faultfs.Create, faultfs.Read, faultfs.Rename},
		},
	} {
		t.Run(name, func(t *testing.T) {
			if name != "torn write" && name != "sync, once" && name != "write checkpoint" {
				testtier.RequireFull(t)
			}
			mem := memfs.New()
			faulty := faultfs.New(mem)
			n := startNodeOn(t, faulty, syncEveryWrite, rollSegmentsOften, "log.flush.offset.checkpoint.interval.ms=50",
				"log.index.interval.bytes=0")
			n.createTopic("t", 8, nil)
			c := n.raw()
			for p := range int32(8) {
				if err := c.produce("t", p); err != nil {
					t.Fatal(err)
				}
			}
			partitionsByDir, _ := c.logDirs("t")
			if len(partitionsByDir["/a"]) != 4 || len(partitionsByDir["/b"]) != 4 {
				t.Fatalf("partitions %v", partitionsByDir)
			}
			fault.Err = syscall.EIO
			injected := faulty.Inject(fault)
			must.Eventually(t, "the log directory is offline", func() bool {
				for _, p := range partitionsByDir["/b"] {
					err := c.produce("t", p)
					if err == nil && injected.Hits() > 0 && fault.Times != 1 &&
						slices.Contains(fault.Kinds, faultfs.Sync) {
						t.Fatalf("partition %d: acknowledged although a sync failed", p)
					}
				}
				_, errs := c.logDirs("t")
				return errors.Is(errs["/b"], kerr.KafkaStorageError)
			})
			checkDirIsOffline(t, c, partitionsByDir)
			faulty.Clear()
			checkDirIsOffline(t, c, partitionsByDir) // A failed log directory stays offline until a restart.
			n.restart()
			acknowledged := c.history
			c = n.raw()
			c.history = acknowledged
			for p := range int32(8) {
				if err := c.produce("t", p); err != nil {
					t.Errorf("partition %d after the repair: %v", p, err)
				}
			}
			if _, errs := c.logDirs("t"); errs["/b"] != nil {
				t.Errorf("log directories after the repair: %v", errs)
			}
			c.history.checkRecords(t, readAll(t, n, "t"))
		})
	}
}

// One of two disks fails while the starting node renames an unknown partition directory to -stray. Only that disk's log
// directory goes offline.
func TestRenameErrorTakesOnlyOneLogDirOffline(t *testing.T) {
	t.Parallel()
	mem := memfs.New()
	faulty := faultfs.New(mem)
	n := startNodeOn(t, faulty)
	n.createTopic("t", 2, nil)
	partitionsByDir, _ := n.raw().logDirs("t")
	n.stop()
	if err := mem.MkdirAll("/b/unknown-0", 0o755); err != nil {
		t.Fatal(err)
	}
	faulty.Inject(faultfs.Fault{Kinds: []faultfs.Kind{faultfs.Rename}, Path: "/b/unknown-0", Err: syscall.EIO})
	n.start()
	checkDirIsOffline(t, n.raw(), partitionsByDir)
}

func checkDirIsOffline(t *testing.T, c *rawClient, partitionsByDir map[string][]int32) {
	t.Helper()
	for _, p := range partitionsByDir["/b"] {
		must.Eventually(t, "the partition loses its leader", func() bool { return c.leader("t", p) == -1 })
		if err := c.produce("t", p); !errors.Is(err, kerr.KafkaStorageError) {
			t.Errorf("produce to partition %d of the failed directory: %v", p, err)
		}
		if _, err := c.fetch("t", p); !errors.Is(err, kerr.KafkaStorageError) {
			t.Errorf("fetch from partition %d of the failed directory: %v", p, err)
		}
	}
	for _, p := range partitionsByDir["/a"] {
		if err := c.produce("t", p); err != nil {
			t.Errorf("produce to partition %d of the good directory: %v", p, err)
		}
		if records, err := c.fetch("t", p); err != nil || len(records) == 0 {
			t.Errorf("fetch from partition %d of the good directory: %d bytes, %v", p, len(records), err)
		}
	}
}

// TestNodeStopsWithoutWorkingLogDir makes all log directories fail, or the one with the metadata log. The node must
// close its Done channel, and Shutdown must return the I/O error.
func TestNodeStopsWithoutWorkingLogDir(t *testing.T) {
	t.Parallel()
	for name, paths := range map[string][]string{
		"all directories":        {"/a/t-*/*.log", "/b/t-*/*.log"},
		"the metadata directory": {"/a/__cluster_metadata-0/*.log"},
	} {
		t.Run(name, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) { checkNodeStopsAfterFailureOf(t, paths) })
		})
	}
}

func checkNodeStopsAfterFailureOf(t *testing.T, paths []string) {
	faulty := faultfs.New(memfs.New())
	n := prepareNodeOn(t, faulty, syncEveryWrite)
	n.useVirtualNetwork()
	node, err := Start(t.Context(), n.cfg)
	if err != nil {
		t.Fatal(err)
	}
	n.Node = node
	n.createTopic("t", 2, nil)
	if err := n.raw().produce("t", 0); err != nil {
		t.Fatal(err)
	}
	admin := n.admin()
	for _, path := range paths {
		faulty.Inject(faultfs.Fault{
			Kinds: []faultfs.Kind{faultfs.Write, faultfs.Sync},
			Path:  path,
			Err:   syscall.EIO,
		})
	}
	ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
	var writing sync.WaitGroup
	writing.Go(func() {
		for pause.For(ctx, time.Millisecond) == nil {
			_, _ = admin.CreateTopic(ctx, 1, 1, nil, fmt.Sprintf("other-%d", sequence.Add(1)))
			cl := n.client(kgo.DefaultProduceTopic("t"), kgo.RecordRetries(0))
			cl.ProduceSync(ctx, kgo.StringRecord("x"))
			cl.Close()
		}
	})
	defer writing.Wait()
	defer cancel()
	select {
	case <-n.Done():
	case <-ctx.Done():
		t.Fatal("the node keeps running without its log directories")
	}
	cancel()
	began := time.Now()
	err = n.Shutdown(context.Background())
	if !errors.Is(err, syscall.EIO) {
		t.Errorf("shutdown: got %v, want EIO", err)
	}
	if took := time.Since(began); took > 10*time.Second {
		t.Errorf("shutdown took %v", took)
	}
}

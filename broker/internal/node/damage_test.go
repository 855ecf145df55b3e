package node

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"

	"moldau.dev/moldau/broker/internal/node/logdirs"
	"moldau.dev/moldau/broker/internal/storage/checkpoint"
	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/base/testtier"
	"moldau.dev/moldau/internal/base/vfs"
	"moldau.dev/moldau/internal/base/vfs/memfs"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/record"
)

// damages lists the ways in which a faulty disk or an operator can damage a file.
var damages = []struct {
	name string
	do   func(fs vfs.FS, path string, content []byte) error
}{
	{"bit flip near the beginning", flipAt(func(n int) int { return min(n/8, n-1) }, 0)},
	{"bit flip in the middle", flipAt(func(n int) int { return n / 2 }, 2)},
	{"bit flip near the end", flipAt(func(n int) int { return max(n-3, 0) }, 0)},
	{"cut", func(fs vfs.FS, path string, content []byte) error {
		return vfs.WriteFile(fs, path, content[:len(content)/2])
	}},
	{"emptied", func(fs vfs.FS, path string, _ []byte) error { return vfs.WriteFile(fs, path, nil) }},
	{"removed", func(fs vfs.FS, path string, _ []byte) error { return fs.Remove(path) }},
	{"zeroed", func(fs vfs.FS, path string, content []byte) error {
		return vfs.WriteFile(fs, path, make([]byte, len(content)))
	}},
}

func flipAt(at func(size int) int, bit int) func(vfs.FS, string, []byte) error {
	return func(fs vfs.FS, path string, content []byte) error {
		if len(content) == 0 {
			return nil
		}
		f, err := fs.OpenFile(path, os.O_RDWR, 0)
		if err != nil {
			return err
		}
		i := at(len(content))
		_, err = f.WriteAt([]byte{content[i] ^ 1<<bit}, int64(i))
		return err
	}
}

const (
	damagedTopic = "events"
	// damagedRecords is the number of records that the file corruption tests write to each partition.
	damagedRecords  = 14
	deletedRecords  = 2 // deletedRecords is the number of records deleted from partition 0.
	damagedMetadata = "__cluster_metadata-0"
)

var damagedPartition = kafka.TopicPartition{Topic: damagedTopic}

func startDamageTestNode(t *testing.T, fs vfs.FS) *testNode {
	n := prepareNodeOn(t, fs, "log.dirs=/a", "log.roll.ms=3500", "log.index.interval.bytes=0", syncEveryWrite,
		"log.flush.offset.checkpoint.interval.ms=20", "log.flush.start.offset.checkpoint.interval.ms=20")
	return n
}

// intactDisks returns the files of a node that was stopped cleanly, and of a node that was killed after it had synced
// its records.
func intactDisks(t *testing.T) map[string]*memfs.FS {
	mem := memfs.New()
	n := startDamageTestNode(t, mem)
	n.start()
	n.createTopic(damagedTopic, 2, nil)
	c := n.raw()
	began := time.Now().Add(-time.Hour).UnixMilli()
	produce := func(from, to int) {
		for i := from; i < to; i++ {
			for partition := range int32(2) {
				b := record.NewBuilder(record.NewOptions(0))
				b.Append(began+int64(i)*1000, nil, fmt.Appendf(nil, "%s-%d/%d", damagedTopic, partition, i))
				if err := c.produceBatch(damagedTopic, partition, b.Build()); err != nil {
					t.Fatal(err)
				}
			}
		}
	}
	produce(0, damagedRecords-1)
	offsets := kadm.Offsets{}
	offsets.Add(kadm.Offset{Topic: damagedTopic, At: deletedRecords})
	if _, err := n.admin().DeleteRecords(t.Context(), offsets); err != nil {
		t.Fatal(err)
	}
	// Produce one more record, because syncing it also writes the leader epoch checkpoint to disk.
	produce(damagedRecords-1, damagedRecords)
	must.Eventually(t, "the recovery points and epochs are on disk", func() bool {
		points, err := checkpoint.ReadOffsets(mem, "/a/"+checkpoint.RecoveryPointFile)
		epochs, epochsErr := vfs.ReadFile(mem, "/a/events-0/leader-epoch-checkpoint")
		return err == nil && epochsErr == nil && string(epochs) == fmt.Sprintf("0\n1\n0 %d\n", deletedRecords) &&
			points[damagedPartition] == damagedRecords &&
			points[kafka.TopicPartition{Topic: damagedTopic, Partition: 1}] == damagedRecords
	})
	killed := mem.CrashClone(memfs.CrashOptions{KeepPercent: 100})
	n.stop()
	return map[string]*memfs.FS{"killed": killed, "stopped": mem}
}

// readFileTree returns the contents of all files below a directory, by path.
func readFileTree(t *testing.T, fs vfs.FS, dir string) map[string]string {
	t.Helper()
	files := map[string]string{}
	entries, err := fs.ReadDir(dir)
	if err != nil {
		t.Fatal(err)
	}
	for _, e := range entries {
		path := filepath.Join(dir, e.Name())
		if e.IsDir() {
			maps.Copy(files, readFileTree(t, fs, path))
			continue
		}
		data, err := vfs.ReadFile(fs, path)
		if err != nil {
			t.Fatal(err)
		}
		files[path] = string(data)
	}
	return files
}

// storedRecords filters files down to the non-empty log segments, excluding those of the metadata log.
func storedRecords(files map[string]string) map[string]string {
	logs := map[string]string{}
	for path, content := range files {
		if filepath.Ext(path) == ".log" && !strings.Contains(path, damagedMetadata) && content != "" {
			logs[path] = content
		}
	}
	return logs
}

// This test corrupts each file of a log directory in turn. The node must report any lost records, must not make deleted
// records readable again, must not delete segments, and must keep serving its other partitions.
func TestDamagedFilesCauseNoSilentDataLoss(t *testing.T) {
	t.Parallel()
	starts := 0
	// The short test run covers only every ninth case. Because nine and len(damages) have no common divisor, the run
	// still covers every kind of file corruption.
	every := testtier.Pick(9, 1)
	disks := intactDisks(t)
	for _, how := range slices.Sorted(maps.Keys(disks)) {
		fs := disks[how]
		files := readFileTree(t, fs, "/a")
		for _, path := range slices.Sorted(maps.Keys(files)) {
			if strings.HasPrefix(path, "/a/events-1") || filepath.Base(path) == logdirs.LockFile {
				continue
			}
			for _, damage := range damages {
				starts++
				if starts%every != 0 {
					continue
				}
				t.Run(fmt.Sprintf("%s/%s/%s", how, strings.TrimPrefix(path, "/a/"), damage.name), func(t *testing.T) {
					damaged := fs.CrashClone(memfs.CrashOptions{KeepPercent: 100})
					if err := damage.do(damaged, path, []byte(files[path])); err != nil {
						t.Fatal(err)
					}
					checkDamage(t, damaged, path)
				})
			}
		}
	}
	if starts < 284 {
		t.Errorf("only %d combinations of file and damage, want at least 284", starts)
	}
}

// A node that has lost its metadata log does not create a new cluster, because the new cluster would not know the
// existing partitions.
func TestNodeWithoutMetadataLogRefusesToCreateNewCluster(t *testing.T) {
	t.Parallel()
	fs := intactDisks(t)["stopped"]
	if err := fs.RemoveAll("/a/" + damagedMetadata); err != nil {
		t.Fatal(err)
	}
	before := storedRecords(readFileTree(t, fs, "/a"))
	for _, override := range []string{"node.id=1", "node.id=1", "controller.quorum.voters=1@localhost:9093"} {
		cfg := startDamageTestNode(t, fs).cfg
		cfg.Overrides = append(cfg.Overrides, override)
		_, err := Start(t.Context(), cfg)
		if err == nil || !strings.Contains(err.Error(), "restore the directory "+damagedMetadata) {
			t.Fatalf("start with %s: got %v, want a hint to restore the metadata log", override, err)
		}
	}
	if !maps.Equal(storedRecords(readFileTree(t, fs, "/a")), before) {
		t.Error("the files were changed")
	}
}

// When a new directory is prepended to log.dirs, the node must not create a second metadata log there, because all
// topics and configurations would be lost.
func TestStartSuggestsMetadataLogDirIfLogIsElsewhere(t *testing.T) {
	t.Parallel()
	for name, override := range map[string]string{
		"bootstrap servers": "node.id=1",
		"static voters":     "controller.quorum.voters=1@localhost:9093",
	} {
		t.Run(name, func(t *testing.T) {
			fs := memfs.New()
			n := startDamageTestNode(t, fs)
			n.start()
			n.stop()
			cfg := startDamageTestNode(t, fs).cfg
			cfg.Overrides = append(cfg.Overrides, "log.dirs=/new,/a", override)
			_, err := Start(t.Context(), cfg)
			if err == nil || !strings.Contains(err.Error(), "set metadata.log.dir=/a") {
				t.Fatalf("start: got %v, want a hint to set metadata.log.dir", err)
			}
			cfg.Overrides = append(cfg.Overrides, "metadata.log.dir=/a", "controller.quorum.voters=")
			node, err := Start(t.Context(), cfg)
			if err != nil {
				t.Fatal(err)
			}
			n.Node = node
			n.stop()
		})
	}
}

func checkDamage(t *testing.T, fs *memfs.FS, damaged string) {
	before := storedRecords(readFileTree(t, fs, "/a"))
	n := startDamageTestNode(t, fs)
	mustStart := strings.HasPrefix(damaged, "/a/events-0") ||
		strings.Contains(damaged, "checkpoint") && !strings.Contains(damaged, damagedMetadata)
	limit := 10 * time.Second // With other damage, the start may also fail or never end.
	if mustStart {
		limit = must.Timeout
	}
	ctx, cancel := context.WithTimeout(t.Context(), limit)
	defer cancel()
	node, err := Start(ctx, n.cfg)
	if err == nil {
		n.Node = node
		for _, l := range n.broker.logs.Logs() {
			_, _ = l.DeleteOldSegments(time.Now()) // A corrupt time index must not cause retention to delete segments.
		}
		checkPartition(t, n, 1)
		checkPartition(t, n, 0)
		n.stop()
	} else if mustStart {
		t.Errorf("the node does not start: %v", err)
	}
	after := storedRecords(readFileTree(t, fs, "/a"))
	for path, content := range before {
		if after[path] != content {
			t.Errorf("%s had %d bytes and has %d", path, len(content), len(after[path]))
		}
	}
}

// checkPartition verifies that a partition either returns all its records or reports an error.
func checkPartition(t *testing.T, n *testNode, partition int32) {
	t.Helper()
	tp := kafka.TopicPartition{Topic: damagedTopic, Partition: partition}
	next := kafka.Offset(0)
	if partition == 0 {
		next = deletedRecords
	}
	r, err := n.broker.replicas.Replica(tp)
	if err == nil && r.Log().LogStartOffset() != next {
		t.Errorf("%v starts at %d", tp, r.Log().LogStartOffset())
	}
	for err == nil && next < damagedRecords {
		slice, readErr := r.Log().Read(next, 1, math.MaxInt64, true)
		if err = readErr; err != nil {
			break
		}
		b, readErr := slice.ReadAll(nil)
		slice.Release()
		if err = readErr; err == nil {
			if len(b) == 0 {
				t.Errorf("%v: no record at offset %d, and no error", tp, next)
				return
			}
			err = record.Batch(b).Check() // Verify the batch checksum, as a consumer would.
		}
		if err == nil && record.Batch(b).BaseOffset() != next {
			t.Errorf("%v: offset %d where %d should be", tp, record.Batch(b).BaseOffset(), next)
			return
		}
		next++
	}
	switch {
	case err != nil && partition != 0:
		t.Errorf("%v: %v", tp, err)
	case err == nil && r.Log().LogEndOffset() != damagedRecords:
		t.Errorf("%v ends at %d", tp, r.Log().LogEndOffset())
	case r == nil && !strings.Contains(fmt.Sprint(n.shared.health.Readiness()), tp.String()):
		t.Errorf("%v: %v, but the node is %+v", tp, err, n.shared.health.Readiness())
	}
}

// A damaged partition responds with KAFKA_STORAGE_ERROR, and /readyz and DescribeLogDirs report the damage. Its topic
// can be deleted and created again.
func TestDamagedPartitionCanBeDeleted(t *testing.T) {
	t.Parallel()
	fs := intactDisks(t)["stopped"]
	if err := fs.Remove("/a/events-0/00000000000000000004.log"); err != nil {
		t.Fatal(err)
	}
	n := startDamageTestNode(t, fs)
	n.start()
	c := n.raw()
	if err := c.produce(damagedTopic, 0); !errors.Is(err, kerr.KafkaStorageError) {
		t.Errorf("produce: %v", err)
	}
	if _, err := c.fetch(damagedTopic, 0); !errors.Is(err, kerr.KafkaStorageError) {
		t.Errorf("fetch: %v", err)
	}
	if err := c.produce(damagedTopic, 1); err != nil {
		t.Errorf("produce to the other partition: %v", err)
	}
	r := n.shared.health.Readiness()
	if !r.OK || len(r.Reasons) != 1 ||
		!strings.Contains(r.Reasons[0].Detail,
			"partition events-0 is offline, its log is damaged: /a/events-0/00000000000000000004.log") {
		t.Errorf("ready: %+v", r)
	}
	dirs, err := n.admin().DescribeAllLogDirs(t.Context(), nil)
	if err != nil {
		t.Fatal(err)
	}
	dirs.Each(func(d kadm.DescribedLogDir) {
		if p, ok := d.Topics.Lookup(damagedTopic, 0); !ok || p.OffsetLag != -1 || p.Size == 0 {
			t.Errorf("log directories: %+v", p)
		}
	})
	if _, err := n.admin().DeleteTopics(t.Context(), damagedTopic); err != nil {
		t.Fatal(err)
	}
	must.Eventually(t, "the damaged log is gone", func() bool { return len(n.broker.logs.DamagedLogs()) == 0 })
	n.createTopic(damagedTopic, 2, nil)
	if err := n.raw().produce(damagedTopic, 0); err != nil {
		t.Errorf("produce to the new topic: %v", err)
	}
	if r := n.shared.health.Readiness(); len(r.Reasons) != 0 {
		t.Errorf("ready: %+v", r)
	}
}

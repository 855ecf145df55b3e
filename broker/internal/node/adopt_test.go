package node

import (
	"errors"
	"fmt"
	"maps"
	"strings"
	"syscall"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"

	"moldau.dev/moldau/broker/internal/storage"
	"moldau.dev/moldau/broker/internal/storage/checkpoint"
	"moldau.dev/moldau/broker/offline"
	"moldau.dev/moldau/internal/base/testtier"
	"moldau.dev/moldau/internal/base/vfs"
	"moldau.dev/moldau/internal/base/vfs/faultfs"
	"moldau.dev/moldau/internal/base/vfs/memfs"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/config"
	"moldau.dev/moldau/internal/nodehooks"
)

// filesWithoutMetadataLog returns the files of a node that has lost its metadata log, and the history of the writes
// that the node acknowledged.
func filesWithoutMetadataLog(t *testing.T) (*memfs.FS, *history) {
	t.Helper()
	fs := memfs.New()
	h, err := runNodeOnce(t.Context(), t, faultfs.New(fs))
	if err != nil {
		t.Fatal(err)
	}
	if err := fs.RemoveAll("/a/" + damagedMetadata); err != nil {
		t.Fatal(err)
	}
	return fs.CrashClone(memfs.CrashOptions{KeepPercent: 100}), h
}

func adopt(t *testing.T, fs vfs.FS) error {
	t.Helper()
	a, err := findAdoption(t,
		prepareNodeOn(t, fs, syncEveryWrite, rollSegmentsOften, "offsets.topic.num.partitions=1").cfg)
	if err != nil {
		return err
	}
	defer a.Close()
	return a.Apply()
}

// Rebuilding a lost metadata log from the partition directories must be atomic. After an I/O error or a power failure,
// there is either no metadata log, so that the rebuild can be repeated, or a metadata log with all topics.
func TestMetadataRebuildCanBeRetriedAfterInterruption(t *testing.T) {
	t.Parallel()
	base, h := filesWithoutMetadataLog(t)
	step := testtier.Pick(4, 1)
	operations := 0
	for n, hit := 1, true; hit; n += step {
		fs := base.CrashClone(memfs.CrashOptions{KeepPercent: 100})
		faulty := faultfs.New(fs)
		fault := faulty.FailNth(n, syscall.EIO, faultfs.MkdirAll, faultfs.Write, faultfs.Sync, faultfs.Rename,
			faultfs.SyncDir)
		err := adopt(t, faulty)
		hit = fault.Hits() > 0
		if !hit && err != nil {
			t.Fatalf("without a fault: %v", err)
		}
		for keep := range 2 {
			crashed := faultfs.New(fs.CrashClone(memfs.CrashOptions{KeepPercent: keep * 60, Seed: uint64(n)}))
			if err := adopt(t, crashed); err != nil && !strings.Contains(err.Error(), "already describes the topics") {
				t.Fatalf("operation %d: the adoption cannot be repeated: %v", n, err)
			}
			checkRecovery(t, crashed, h)
		}
		operations += step
	}
	if operations < 10 {
		t.Errorf("only %d operations", operations)
	}
}

// Rebuilding the metadata must also recover partition directories with the suffix -stray. An earlier version of Moldau
// added that suffix to every partition directory when it started without its metadata log.
func TestMetadataRebuildRecoversStrayPartitionDirectories(t *testing.T) {
	t.Parallel()
	fs, h := filesWithoutMetadataLog(t)
	for _, dir := range []string{"/a/", "/b/"} {
		entries, err := fs.ReadDir(dir)
		if err != nil {
			t.Fatal(err)
		}
		for i, e := range entries {
			if _, state, ok := storage.ParseDirName(e.Name()); ok && state == storage.DirOK {
				if err := fs.Rename(dir+e.Name(), fmt.Sprintf("%s%s.%032x-stray", dir, e.Name(), i)); err != nil {
					t.Fatal(err)
				}
			}
		}
	}
	if err := adopt(t, fs); err != nil {
		t.Fatal(err)
	}
	checkRecovery(t, faultfs.New(fs), h)
}

// After a lost metadata log has been rebuilt from the partition directories, leader epochs and producer IDs must be
// higher than before. Running clients may still use old values, even ones that were never written to a partition log.
func TestMetadataRebuildDoesNotReuseLeaderEpochsOrProducerIDs(t *testing.T) {
	t.Parallel()
	fs := memfs.New()
	n := prepareNodeOn(t, fs)
	n.start()
	n.createTopic("t", 1, nil)
	n.produce("t", 0, 3)
	n.restart()
	n.restart()
	before := n.meta.metadata.Image()
	n.stop()
	if err := errors.Join(fs.RemoveAll("/a/"+damagedMetadata), adopt(t, fs)); err != nil {
		t.Fatal(err)
	}
	n.start()
	defer n.stop()
	now := n.meta.metadata.Image()
	a, b := before.Topic("t"), now.Topic("t")
	if a.ID != b.ID || a.Partition(0).LeaderEpoch >= b.Partition(0).LeaderEpoch {
		t.Errorf("partition after the adoption: %+v; before: %+v", b.Partition(0), a.Partition(0))
	}
	if a, b := before.NextProducerID(), now.NextProducerID(); a == 0 || a >= b {
		t.Errorf("the next producer id is %d, and was %d", b, a)
	}
	n.produce("t", 3, 3)
	checkContiguous(t, "t", n.consume("t", 6), 6)
}

// A node that has partition data but no metadata log must refuse to bootstrap a new cluster, and must not change any
// file.
func TestStartWithoutMetadataLogFailsAndChangesNoFiles(t *testing.T) {
	t.Parallel()
	base, _ := filesWithoutMetadataLog(t)
	for name, prepare := range map[string]func(fs vfs.FS) error{
		"lost metadata log": func(vfs.FS) error { return nil },
		"lost disk":         func(fs vfs.FS) error { return errors.Join(fs.RemoveAll("/a"), fs.MkdirAll("/a", 0o755)) },
		"lost disk with all partitions": func(fs vfs.FS) error {
			entries, err := fs.ReadDir("/b")
			for _, e := range entries {
				if e.IsDir() {
					err = errors.Join(err, fs.RemoveAll("/b/"+e.Name()))
				}
			}
			return errors.Join(err, fs.RemoveAll("/a"), fs.MkdirAll("/a", 0o755))
		},
		"metadata log in another directory": func(fs vfs.FS) error {
			dir := "/b/" + damagedMetadata
			return errors.Join(fs.MkdirAll(dir, 0o755), vfs.WriteFile(fs, dir+"/00000000000000000000.log", nil))
		},
		"ZooKeeper": func(fs vfs.FS) error {
			for _, dir := range []string{"/a/", "/b/"} {
				err := vfs.WriteFile(fs, dir+checkpoint.MetaPropertiesFile,
					[]byte("version=0\nbroker.id=1\ncluster.id=abc\n"))
				if err != nil {
					return err
				}
			}
			return nil
		},
	} {
		fs := base.CrashClone(memfs.CrashOptions{KeepPercent: 100})
		if err := prepare(fs); err != nil {
			t.Fatal(err)
		}
		before := readFileTree(t, fs, "/")
		_, err := Start(t.Context(), prepareNodeOn(t, fs).cfg)
		if err == nil || !strings.Contains(err.Error(), "metadata.log.dir") {
			t.Errorf("%s: got %v, want an error that names metadata.log.dir", name, err)
		}
		after := readFileTree(t, fs, "/")
		for _, lock := range []string{"/a/.lock", "/b/.lock"} {
			delete(before, lock)
			delete(after, lock)
		}
		if !maps.Equal(before, after) {
			t.Errorf("%s: files were changed", name)
		}
	}
}

// Directories that the operating system or Kubernetes creates on a volume, such as lost+found, are not partitions.
func TestSystemDirectoriesInLogDirAreIgnored(t *testing.T) {
	t.Parallel()
	fs := memfs.New()
	for _, name := range []string{"lost+found", ".snapshot", ".Trash-1000/files", "..data"} {
		if err := fs.MkdirAll("/a/"+name, 0o755); err != nil {
			t.Fatal(err)
		}
	}
	n := prepareNodeOn(t, fs)
	n.start()
	n.restart()
	defer n.stop()
	if exists, err := vfs.Exists(fs, "/a/.Trash-1000/files"); err != nil || !exists || len(n.broker.logs.Logs()) > 0 {
		t.Errorf("the trash directory was treated as a partition: %v", err)
	}
}

// After the metadata log is lost, FindAdoption scans the log directories for topics to recover. It must report missing
// partitions, directories with conflicting topic IDs, and topics that were deleted and re-created.
func TestMetadataRebuildReportsMissingAndConflictingPartitions(t *testing.T) {
	t.Parallel()
	id, other := kafka.NewUUID(), kafka.NewUUID()
	for name, c := range map[string]struct {
		ids     map[string]kafka.UUID
		missing int
		want    string // want is a substring of the expected error.
	}{
		"whole":              {ids: map[string]kafka.UUID{"/a/t-0": id, "/b/t-1": id}},
		"without ids":        {ids: map[string]kafka.UUID{"/a/t-0": {}, "/b/t-1": {}}},
		"missing partitions": {ids: map[string]kafka.UUID{"/a/t-0": id, "/b/t-4": {}}, missing: 3},
		"re-created topic": {
			ids:  map[string]kafka.UUID{"/a/t-0": id, "/b/t-1": other},
			want: "deleted and created again",
		},
		"duplicate topic ID": {ids: map[string]kafka.UUID{"/a/t-0": id, "/b/u-0": id}, want: "the same id"},
		"huge partition number": {
			ids:  map[string]kafka.UUID{"/a/t-2147483647": id},
			want: "partitions without a directory",
		},
	} {
		fs := memfs.New()
		for path, id := range c.ids {
			err := fs.MkdirAll(path, 0o755)
			if err == nil && !id.IsZero() {
				err = checkpoint.WritePartitionMetadata(fs, path, checkpoint.PartitionMetadata{TopicID: id})
			}
			if err != nil {
				t.Fatal(err)
			}
		}
		a, err := findAdoption(t, prepareNodeOn(t, fs).cfg)
		if err != nil {
			if c.want == "" || !strings.Contains(err.Error(), c.want) {
				t.Errorf("%s: %v", name, err)
			}
			continue
		}
		topic := a.Topics[0]
		if c.want != "" || len(a.Topics) != 1 || len(topic.Missing) != c.missing || topic.TopicID.IsZero() ||
			topic.Configs["retention.ms"] != "-1" {
			t.Errorf("%s: %+v", name, topic)
		}
		a.Close()
	}
}

// A lost disk held the metadata log and some partitions of __consumer_offsets. The rebuilt metadata must have the
// topic's original partition count, because the count determines which partition holds a group's offsets.
func TestMetadataRebuildInfersOffsetsTopicPartitionCount(t *testing.T) {
	t.Parallel()
	for _, configured := range []string{"7", "50"} {
		fs := memfs.New()
		n := prepareNodeOn(t, fs, "log.dirs=/a", "offsets.topic.num.partitions=7")
		n.start()
		n.createTopic("t", 1, nil)
		offsets := kadm.Offsets{}
		offsets.AddOffset("t", 0, 3, -1)
		admin := n.admin()
		for i := range 20 {
			if err := commitGroup(t.Context(), admin, fmt.Sprint("group-", i), offsets); err != nil {
				t.Fatal(err)
			}
		}
		n.stop()
		for _, gone := range []string{damagedMetadata, "__consumer_offsets-6", "__consumer_offsets-5"} {
			if err := fs.RemoveAll("/a/" + gone); err != nil {
				t.Fatal(err)
			}
		}
		a, err := findAdoption(t, prepareNodeOn(t, fs, "log.dirs=/a", "offsets.topic.num.partitions="+configured).cfg)
		if err != nil {
			t.Fatal(err)
		}
		defer a.Close()
		topic := a.Topics[0]
		if topic.Name != kafka.ConsumerOffsetsTopic || topic.Partitions != 7 || len(topic.Missing) != 2 {
			t.Errorf("configured %s: %+v", configured, topic)
		}
	}
}

// findAdoption searches the log directories of the node that cfg configures for topics that can be recovered after the
// loss of the metadata log.
func findAdoption(t *testing.T, cfg Config) (*offline.Adoption, error) {
	sources := config.Sources{Overrides: cfg.Overrides}
	return offline.FindAdoption(t.Context(), nodehooks.Of(cfg).FS, sources, cfg.Logger)
}

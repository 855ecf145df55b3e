package storage

import (
	"bytes"
	"errors"
	"fmt"
	"log/slog"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"

	"moldau.dev/moldau/broker/internal/storage/checkpoint"
	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/base/vfs/faultfs"
	"moldau.dev/moldau/internal/base/vfs/memfs"
	"moldau.dev/moldau/internal/kafka"
)

// If the log directory of a partition is offline or unknown, the error names the directory and includes a hint.
func TestCreateErrorIdentifiesUnavailableLogDir(t *testing.T) {
	m := mustOpen(t, testOptions(memfs.New(), topicConfig(1<<20), "/a", "/b"))
	a := kafka.UUID{1}
	b := kafka.UUID{2}
	gone := kafka.UUID{3}
	m.dirs[0].id, m.dirs[1].id = a, b
	m.dirs[0].fail(syscall.EIO)
	for id, want := range map[kafka.UUID]string{
		a:    "the partition's log directory /a is offline: repair or replace the disk",
		gone: "directory.id=" + gone.String() + " in its meta.properties) is not listed in log.dirs",
	} {
		if _, err := m.Create(testPartition, kafka.NewUUID(), id); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %s", err, want)
		}
	}
	if _, err := m.Create(testPartition, kafka.NewUUID(), b); err != nil {
		t.Error(err)
	}
}

// If several partition directories are missing, an error must be logged for each of them, even after the first one has
// been recreated.
func TestErrorIsLoggedForEachMissingPartitionDirectory(t *testing.T) {
	fs := memfs.New()
	var log bytes.Buffer
	o := testOptions(fs, topicConfig(1<<20), "/data")
	o.Logger = slog.New(slog.NewTextHandler(&log, nil))
	partitions := []kafka.TopicPartition{testPartition, {Topic: "payments"}, {Topic: "payments", Partition: 1}}
	m := mustOpen(t, o)
	for _, tp := range partitions {
		mustAppend(t, mustCreate(t, m, tp), newBatch(1, 1, 1))
	}
	mustClose(t, m)
	for _, tp := range partitions {
		if err := fs.RemoveAll("/data/" + tp.String()); err != nil {
			t.Fatal(err)
		}
	}
	m = mustOpen(t, o)
	for _, tp := range partitions {
		if _, err := m.Resume(tp, kafka.NewUUID(), kafka.UUID{}); err != nil {
			t.Fatal(err)
		}
	}
	mustClose(t, m)
	if n := strings.Count(log.String(), "starts with an empty log"); n != len(partitions) {
		t.Errorf("got %d log messages, want %d: %s", n, len(partitions), log.String())
	}
}

func TestNewLogGoesToTheUncordonedDirectoryWithTheFewestLogs(t *testing.T) {
	t.Parallel()
	fx := newLogFixture(t)
	partition := int32(0)
	wantPlacement := func(want ...string) {
		t.Helper()
		for _, dir := range want {
			partition++
			l := mustCreate(t, fx.m, kafka.TopicPartition{Topic: "new", Partition: partition})
			wantEqual(t, fmt.Sprint("the directory of partition ", partition), l.LogDir(), dir)
		}
	}
	fx.restart()
	wantPlacement("/b", "/c", "/a", "/b", "/c")
	promote(t, mustMove(t, fx.m, "/b"))
	wantPlacement("/a", "/a", "/c")
	must.OK(t, fx.m.Delete(testPartition))
	wantPlacement("/b")
	fx.m.Cordon([]string{"/a"})
	fx.m.dirs[1].fail(syscall.EIO)
	wantPlacement("/c", "/c")
	wantEqual(t, "the online directories", fx.m.OnlineDirs(), []string{"/a", "/c"})
	for id, want := range map[kafka.UUID]bool{dirIDs["/a"]: false, dirIDs["/b"]: true, {0xd}: true, {}: false} {
		wantEqual(t, fmt.Sprint("unavailable ", id), fx.m.IsDirUnavailable(id), want)
	}
}

func TestLocateReportsWhatHasBecomeOfALog(t *testing.T) {
	t.Parallel()
	a, b, unknown := dirIDs["/a"], dirIDs["/b"], kafka.UUID{0xd}
	makeStray := func(fx *logFixture) { must.OK(fx.t, fx.m.MarkStray(testPartition)) }
	remove := func(fx *logFixture) { fx.restart(func() { must.OK(fx.t, fx.mem.RemoveAll(fx.Dir())) }) }
	deleteLog := func(fx *logFixture) { must.OK(fx.t, fx.m.Delete(testPartition)) }
	failB := func(fx *logFixture) { fx.m.dirs[1].fail(syscall.EIO) }
	createEmpty := func(fx *logFixture) { fx.Log = must.Get(fx.m.Create(testPartition, otherTopic, a))(fx.t) }
	appendOne := func(fx *logFixture) { fx.fill(1) }
	type steps = []func(*logFixture)
	for name, test := range map[string]struct {
		steps steps
		dirID kafka.UUID
		want  Presence
		end   kafka.Offset
	}{
		"in its directory":                 {nil, a, Present, 0},
		"in another directory":             {nil, b, Present, 0},
		"its directory is offline":         {steps{failB}, b, Ambiguous, 0},
		"its directory is unknown":         {steps{failB}, unknown, Displaced, 2},
		"stray":                            {steps{makeStray}, kafka.LostDirectory, Present, 0},
		"stray in an unknown directory":    {steps{makeStray}, unknown, Displaced, 2},
		"stray beside an empty log":        {steps{makeStray, createEmpty}, unknown, Displaced, 2},
		"stray beside a log with records":  {steps{makeStray, createEmpty, appendOne}, unknown, Displaced, 1},
		"removed":                          {steps{remove}, a, Lost, 0},
		"removed from an online directory": {steps{remove, failB}, a, Lost, 0},
		"perhaps in an offline directory":  {steps{remove, failB}, b, Present, 0},
		"never had records":                {steps{deleteLog}, a, Present, 0},
		"absent with its directory":        {steps{deleteLog}, unknown, Lost, 0},
		"assigned to the lost directory":   {steps{deleteLog}, kafka.LostDirectory, Lost, 0},
	} {
		fx := newLogFixture(t).fill(2)
		for _, step := range test.steps {
			step(fx)
		}
		got := fx.m.Locate(testPartition, fixtureTopic, test.dirID)
		wantEqual(t, name, []any{got.Presence, got.End}, []any{test.want, test.end})
	}
}

func TestCreateChecksTheTopicIDOfAnExistingLog(t *testing.T) {
	t.Parallel()
	fx := newLogFixture(t).fill(1)
	wantError(t, errorOf(fx.m.Create(testPartition, kafka.UUID{5, 5, 1}, kafka.UUID{})), kerr.InconsistentTopicID)
	for _, step := range [][2]kafka.UUID{{{}, fixtureTopic}, {{5, 1, 1}, {5, 1, 1}}} {
		must.OK(t, fx.resume(step[0]))
		fx.restart()
		wantEqual(t, "the topic ID", fx.TopicID(), step[1])
	}
}

func TestDeleteHandlesAFailedRename(t *testing.T) {
	t.Parallel()
	results := map[error]error{errNoSpace: nil, syscall.ENOENT: nil, syscall.EIO: kerr.KafkaStorageError}
	for cause, want := range results {
		fx := newLogFixture(t).fill(1, 1)
		fx.fail(faultfs.Rename, "orders-3", cause)
		var lastRemoved string
		fx.fs.SetHook(func(op faultfs.Op) {
			if op.Kind == faultfs.Remove {
				lastRemoved = filepath.Base(op.Path)
			}
		})
		wantError(t, fx.m.Delete(testPartition), want)
		left := partitionDirs(t, fx.mem.CrashClone(powerFailure))
		wantEqual(t, "the log is removed", left == "", errors.Is(cause, errNoSpace))
		wantEqual(t, "the topic ID is removed early", lastRemoved == checkpoint.PartitionMetadataFile, false)
	}
}

func TestLongestStrayLogOfThePartitionIsRestored(t *testing.T) {
	t.Parallel()
	fx := newLogFixture(t)
	var moved []string
	for i, records := range []int{1, 3, 2} {
		must.OK(t, fx.resume(fixtureTopic))
		must.OK(t, fx.fill(records).m.MarkStray(testPartition))
		wantEqual(t, "the recovery point", fx.RecoveryPoint(), kafka.Offset(records))
		moved = append(moved, fx.Dir())
		fx.restart(func() { must.OK(t, fx.mem.Rename(moved[i], fmt.Sprint("/", i))) })
	}
	fx.restart(func() {
		for i, path := range moved {
			must.OK(t, fx.mem.Rename(fmt.Sprint("/", i), path))
		}
	})
	otherPartition := kafka.TopicPartition{Topic: testPartition.Topic}
	wantRange(t, must.Get(fx.m.Create(otherPartition, fixtureTopic, kafka.UUID{}))(t), 0, 0)
	fx.m.ReportStrays()
	wantEqual(t, "warnings", []bool{fx.hasLogged("only copy"), fx.hasLogged("two directories")}, []bool{true, false})
	must.OK(t, fx.resume(fixtureTopic))
	wantRange(t, fx.Log, 0, 3)
	wantEqual(t, "the directory", filepath.Base(fx.Dir()), "orders-3")
	fx.m.ReportStrays()
	wantEqual(t, "warnings about two directories", strings.Count(fx.messages.String(), "two directories"), 2)
}

package storage

import (
	"bytes"
	"errors"
	"fmt"
	"math"
	"path/filepath"
	"slices"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"

	"moldau.dev/moldau/broker/internal/storage/checkpoint"
	"moldau.dev/moldau/broker/internal/storage/leaderepoch"
	"moldau.dev/moldau/broker/internal/storage/segment"
	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/config"
)

// writeCheckpoint replaces a checkpoint file of /a with one that has the given offset for the log.
func (fx *logFixture) writeCheckpoint(name string, offset kafka.Offset) {
	entries := map[kafka.TopicPartition]kafka.Offset{testPartition: offset}
	must.OK(fx.t, checkpoint.WriteOffsets(fx.mem, "/a/"+name, entries))
}

// replaceSegments replaces the files of a closed log. Each key is a base offset, and its value is a .log file.
func (fx *logFixture) replaceSegments(files map[kafka.Offset][]byte) {
	must.OK(fx.t, errors.Join(fx.mem.RemoveAll(fx.Dir()), makeDurableDir(fx.mem, fx.Dir())))
	for base, data := range files {
		fx.write(fx.file(base, segment.LogSuffix), data)
	}
	must.OK(fx.t, fx.mem.SyncDir(fx.Dir()))
}

func TestRecoveryDistinguishesLostWritesFromDamage(t *testing.T) {
	t.Parallel()
	type files = map[kafka.Offset][]byte
	const far = math.MaxInt32
	at := func(offset kafka.Offset) []byte { return fetched(offset, 1) } // The batch has two records.
	torn := append(at(0), make([]byte, 80)...)
	garbage := append(at(0), at(2)...)
	garbage[len(garbage)-1]++
	gap := files{0: at(0), 4: at(4), 6: at(6)}
	for name, test := range map[string]struct {
		files                  files
		synced, start, cleaned kafka.Offset
		// want holds the base offsets of the recovered segments and the log end offset. It is nil for a damaged log.
		want offsetList
	}{
		"zeros after the records":  {files: files{0: torn}, synced: 2, want: offsetList{0, 2}},
		"zeros in synced records":  {files: files{0: torn}, synced: 3},
		"bytes never written":      {files: files{0: garbage}},
		"gap in unsynced records":  {files: gap, synced: 2, want: offsetList{0, 2}},
		"gap in synced records":    {files: gap, synced: 4},
		"gap in compacted records": {files: gap, synced: 4, cleaned: 1, want: offsetList{0, 4, 6, 8}},
		"largest gap that fits":    {files: files{2: at(2), far + 2: at(far + 2)}, want: offsetList{2, 4}},
		"gap that does not fit":    {files: files{0: at(0), far + 1: nil}, want: offsetList{0, far + 1, far + 1}},
		"overlapping segments":     {files: files{0: at(0), 1: at(1)}},
		"compacted overlap":        {files: files{0: at(0), 1: at(1)}, cleaned: 3},
		"failed roll":              {files: files{0: at(0), 1: nil, 2: at(2)}, want: offsetList{0, 2, 4}},
		"empty active segment":     {files: files{0: at(0), 2: nil}, want: offsetList{0, 2, 2}},
		"loss of deleted records":  {files: files{0: at(0)}, synced: 4, start: 4, want: offsetList{4, 4}},
		"all records were deleted": {files: files{0: at(0)}, synced: 2, start: 2, want: offsetList{0, 2}},
		"emptied by compaction":    {files: files{0: nil, 2: at(2)}, synced: 2, cleaned: 2, want: offsetList{0, 2, 4}},
	} {
		t.Run(name, func(t *testing.T) {
			fx := newLogFixture(t)
			fx.crash(keepAll, func() {
				fx.replaceSegments(test.files)
				fx.writeCheckpoint(checkpoint.RecoveryPointFile, test.synced)
				fx.writeCheckpoint(checkpoint.LogStartOffsetFile, test.start)
				fx.writeCheckpoint(checkpoint.CleanerOffsetFile, test.cleaned)
			})
			if test.want == nil {
				wantEqual(t, "the damaged logs", len(fx.m.DamagedLogs()), 1)
				wantEqual(t, "segments", fx.NumSegments(), len(test.files))
				wantEqual(t, "it may be removed as unused", fx.isUnused(), false)
				return
			}
			bases, end := test.want[:len(test.want)-1], test.want[len(test.want)-1]
			wantRange(t, fx.Log, max(bases[0], test.start), end)
			wantSegments(t, fx.Log, bases...)
			first := fx.Segments()[0]
			wantEqual(t, "the size of the first file", int64(len(fx.contents(first.Path))), first.Size)
			fx.wantFiles(segment.LogSuffix, bases...)
			fx.mem = fx.mem.CrashClone(powerFailure)
			wantEqual(t, "removed records return", fx.exists(fx.file(6, segment.LogSuffix)), slices.Contains(bases, 6))
		})
	}
}

func TestWrongLeaderEpochCheckpointIsRebuiltFromTheRecords(t *testing.T) {
	t.Parallel()
	const correct = "0\n3\n0 0\n2 4\n3 8\n"
	for _, text := range []string{
		correct,
		"corrupt",
		"0\n0\n",
		"0\n2\n0 0\n2 4\n",
		"0\n2\n2 4\n3 8\n",
		"0\n3\n0 2\n2 4\n3 8\n",
		"0\n3\n1 0\n2 4\n3 8\n",
		"0\n3\n0 0\n2 2\n3 8\n",
		"0\n3\n0 0\n2 6\n3 8\n",
	} {
		fx := newLogFixture(t)
		fx.fetch(fetched(0, 0), fetched(2, 0), fetched(4, 2))
		fx.fill(0, 0).fetch(fetched(6, 2), fetched(8, 3))
		want := fx.fill(0, 0).Epochs()
		fx.restart(func() { fx.write(filepath.Join(fx.Dir(), leaderepoch.File), []byte(text)) })
		wantEqual(t, text, fx.Epochs(), want)
		wantEqual(t, text, fx.hasLogged("Rebuilding"), text != correct)
	}
}

func TestLogStartOffsetComesFromTheLeaderEpochsIfItsCheckpointIsWrong(t *testing.T) {
	t.Parallel()
	for text, want := range map[string]kafka.Offset{
		"corrupt":            1,
		"0\n1\norders 3 4\n": 1,
		"0\n1\norders 3 3\n": 3,
	} {
		fx := newLogFixture(t).fill(2)
		mustAppend(t, fx.Log, producerBatch(7, 0, false))
		must.OK(t, fx.IncrementLogStartOffset(1))
		fx.restart(func() { fx.write("/a/"+checkpoint.LogStartOffsetFile, []byte(text)) })
		wantRange(t, fx.Log, want, 3)
	}
}

func TestOffloadedRecordsAreKnownAfterTieringIsDisabled(t *testing.T) {
	t.Parallel()
	for hasTier, want := range map[bool]kafka.Offset{true: 0, false: 2} {
		fx := newLogFixture(t).fill(2, 2)
		must.OK(t, fx.Offload(t.Context(), 2))
		fx.options.HasTier = hasTier
		fx.restart()
		wantRange(t, fx.Log, want, 4)
	}
}

func TestCleanerOffsetIsKeptOnlyIfItIsWithinTheLog(t *testing.T) {
	t.Parallel()
	for cleaned, want := range map[kafka.Offset]kafka.Offset{1: 1, 2: 2, 3: 0} {
		fx := newLogFixture(t, withCompaction).fill(2, 0)
		fx.restart(func() { fx.writeCheckpoint(checkpoint.CleanerOffsetFile, cleaned) })
		wantEqual(t, "the first dirty offset", fx.FirstDirtyOffset(), want)
		wantEqual(t, "its checkpoint", fx.checkpointEntry(checkpoint.CleanerOffsetFile), want)
	}
}

func TestMissingIndexesOfSealedSegmentsAreRebuilt(t *testing.T) {
	t.Parallel()
	fx := newLogFixture(t, func(c *config.Topic) { c.IndexIntervalBytes = int(batchBytes) }).fill(1, 4, 4, 1)
	paths := []string{fx.file(1, segment.IndexSuffix), fx.file(5, segment.TimeIndexSuffix)}
	want := [][]byte{fx.contents(paths[0]), fx.contents(paths[1])}
	removeIndexes := func() { must.OK(t, errors.Join(fx.mem.Remove(paths[0]), fx.mem.Remove(paths[1]))) }
	fx.restart(removeIndexes)
	wantRange(t, fx.Log, 0, 10)
	wantEqual(t, "the indexes", [][]byte{fx.contents(paths[0]), fx.contents(paths[1])}, want)

	path := fx.file(5, segment.LogSuffix)
	fx.restart(removeIndexes, func() { fx.write(path, fx.contents(path)[:4*batchBytes-1]) })
	wantError(t, fx.Offline(), kerr.KafkaStorageError)
}

func TestMissingSegmentIsDamageUnlessItsRecordsWereDeleted(t *testing.T) {
	t.Parallel()
	for start := range kafka.Offset(7) {
		fx := newLogFixture(t).fill(2, 2, 2, 2)
		must.OK(t, fx.IncrementLogStartOffset(start))
		fx.restart(func() {
			must.OK(t, fx.mem.Remove(fx.file(0, segment.LogSuffix)))
			fx.write(fx.file(4, segment.LogSuffix), nil)
		})
		wantEqual(t, fmt.Sprint("damage with the log start offset ", start), fx.Damage() != nil, start < 6)
	}
}

func TestRecoveryWritesAProducerSnapshotBeforeEachLaterSegment(t *testing.T) {
	t.Parallel()
	fx := newLogFixture(t)
	fx.crash(keepAll, func() {
		fx.replaceSegments(map[kafka.Offset][]byte{2: fetched(2, 1), 4: fetched(4, 1), 6: fetched(6, 1)})
	})
	fx.wantFiles(segment.SnapshotSuffix, 4, 6)
}

func TestInterruptedSwapIsCompletedOrRolledBackAtStartup(t *testing.T) {
	t.Parallel()
	merged := slices.Concat(fetched(2, 1), fetched(4, 1))
	for isCommitted, want := range map[bool]offsetList{true: {0, 2, 6}, false: {0, 2, 4, 6}} {
		fx := newLogFixture(t).fill(2, 2, 2, 1)
		fx.restart(func() {
			fx.write(fx.file(2, segment.LogSuffix+segment.SwapSuffix), merged)
			fx.write(fx.file(2, segment.TxnIndexSuffix), nil)
			if !isCommitted {
				fx.write(fx.file(2, segment.IndexSuffix+segment.CleanedSuffix), nil)
			}
		})
		wantRange(t, fx.Log, 0, 7)
		fx.wantFiles(segment.LogSuffix, want...)
		wantEqual(t, "replaced", bytes.Equal(fx.contents(fx.file(2, segment.LogSuffix)), merged), isCommitted)
		wantEqual(t, "the old index exists", fx.exists(fx.file(2, segment.TxnIndexSuffix)), !isCommitted)
	}
}

func TestLogDirectoryThatFailsAtStartupLosesOnlyItsOwnLogs(t *testing.T) {
	t.Parallel()
	fx := newLogFixture(t).fill(1)
	mustMove(t, fx.m, "/b")
	other := must.Get(fx.m.Create(kafka.TopicPartition{Topic: "other"}, otherTopic, dirIDs["/b"]))(t)
	// The checkpoint cannot be read, because it is a directory.
	fx.restart(func() { must.OK(t, fx.mem.MkdirAll("/a/unreadable-0/"+leaderepoch.File, dirPerm)) })
	wantEqual(t, "the online directories", fx.m.OnlineDirs(), []string{"/b", "/c"})
	current, future := fx.m.AllLogs()
	wantEqual(t, "current and future logs", []int{len(current), len(future)}, []int{1, 1})
	wantEqual(t, "the current log", current[0].Dir(), other.Dir())
}

package segment

import (
	"bytes"
	"encoding/binary"
	"errors"
	"hash/crc32"
	"math"
	"reflect"
	"slices"
	"strings"
	"testing"

	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/base/vfs"
	"moldau.dev/moldau/internal/base/vfs/faultfs"
	"moldau.dev/moldau/internal/base/vfs/memfs"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/record"
)

// These are the base offset of a fixture, the leader epoch of its batches, and the size of a batch with one record.
const (
	testBase  = 100
	testEpoch = 3
	batchSize = 100
)

// With fixtureLimits, the indexes have an entry for every second batch of batchSize bytes.
var fixtureLimits = Limits{SegmentBytes: 1 << 30, SegmentMs: 1000, IndexBytes: 1 << 20, IndexInterval: batchSize}

var errInjected = errors.New("injected failure")

func testOptions(base kafka.Offset) record.Options {
	o := record.NewOptions(base)
	o.LeaderEpoch = testEpoch
	return o
}

// batchOf returns a batch with one record for each timestamp. Each record after the first adds 39 bytes to batchSize.
func batchOf(base kafka.Offset, timestamps ...int64) record.Batch {
	b := record.NewBuilder(testOptions(base))
	for _, timestamp := range timestamps {
		b.Append(timestamp, nil, bytes.Repeat([]byte("v"), 32))
	}
	return b.Build()
}

// batchAt returns a batch of batchSize bytes with the timestamp 1000.
func batchAt(offset kafka.Offset) record.Batch { return batchOf(offset, 1000) }

func batchWithValue(offset kafka.Offset, value []byte) record.Batch {
	b := record.NewBuilder(testOptions(offset))
	b.Append(1000, nil, value)
	return b.Build()
}

// batchOfSize returns a batch with one record and the given size in bytes.
func batchOfSize(offset kafka.Offset, size int) record.Batch {
	lengthSize := len(binary.AppendVarint(nil, int64(size-batchSize)))
	return batchWithValue(offset, bytes.Repeat([]byte("v"), size-record.HeaderSize-5-2*lengthSize))
}

// emptyBatch returns a batch whose records compaction has removed.
func emptyBatch(o record.Options, last kafka.Offset, timestamp int64) record.Batch {
	b := record.NewBuilder(o)
	b.SetLastOffset(last)
	b.SetMaxTimestamp(timestamp)
	return b.Build()
}

func placeholderAt(first, last kafka.Offset) record.Batch {
	return emptyBatch(testOptions(first), last, 1000)
}

func txnOptions(offset kafka.Offset, id kafka.ProducerID) record.Options {
	o := testOptions(offset)
	o.ProducerID = id
	o.Transactional = true
	return o
}

func txnBatch(offset kafka.Offset, id kafka.ProducerID) record.Batch {
	b := batchAt(offset)
	b.SetTransactional(id, 0, 0)
	return b
}

func markerAt(offset kafka.Offset, id kafka.ProducerID, kind record.ControlType) record.Batch {
	o := txnOptions(offset, id)
	o.Control = true
	b := record.NewBuilder(o)
	b.Append(1000, kind.Key(), nil)
	return b.Build()
}

func aborted(id kafka.ProducerID, first, last, lastStable kafka.Offset) AbortedTxn {
	return AbortedTxn{ProducerID: id, FirstOffset: first, LastOffset: last, LastStableOffset: lastStable}
}

func referenceAt(offset kafka.Offset, sequence int64) record.Batch {
	return record.NewReference(batchAt(offset), record.ObjectID{Sequence: sequence}, 0)
}

// oldMessage returns a message of magic 1 with a null key and a null value. It has 34 bytes.
func oldMessage(offset kafka.Offset, timestamp int64) record.Batch {
	body := binary.BigEndian.AppendUint64([]byte{1, 0}, uint64(timestamp))
	body = binary.BigEndian.AppendUint64(body, math.MaxUint64)
	b := binary.BigEndian.AppendUint64(nil, uint64(offset))
	b = binary.BigEndian.AppendUint32(b, uint32(4+len(body)))
	b = binary.BigEndian.AppendUint32(b, crc32.ChecksumIEEE(body))
	return append(b, body...)
}

// These are the positions of bytes in a batch that the tests damage.
const (
	lengthByte    = 9 // Flipping this byte adds 64 KiB to the length.
	epochByte     = 15
	magicByte     = 16
	codecByte     = 22
	timestampByte = 30
)

// flipped returns a copy of b in which the lowest bit of one byte is inverted.
func flipped(b record.Batch, at int) record.Batch {
	b = b.Clone()
	b[at] ^= 1
	return b
}

type batchList = []record.Batch

// uniformBatches returns n batches. Batch i has position 100*i, offset 100+i and timestamp 1000+10*i.
func uniformBatches(n int) (all batchList) {
	for i := range n {
		all = append(all, batchOf(testBase+kafka.Offset(i), 1000+10*int64(i)))
	}
	return all
}

// mixedBatches returns batches of several sizes, with a gap in the offsets and timestamps that repeat and decrease.
func mixedBatches() batchList {
	return batchList{
		batchOf(100, 1000), batchOf(101, 1010, 1030, 1020), batchOf(104, 1030), batchOf(107, 1025, 1015),
		batchOf(109, 1040), batchOf(110, 1050, 1050), batchOf(112, 1045), batchOf(113, 1060),
		batchOf(114, 1060, 1055), batchOf(116, 1035),
	}
}

// offsetIndexOf encodes pairs of a relative offset and a position.
func offsetIndexOf(pairs ...int32) (b []byte) {
	for _, n := range pairs {
		b = binary.BigEndian.AppendUint32(b, uint32(n))
	}
	return b
}

// timeIndexOf encodes pairs of a timestamp and a relative offset.
func timeIndexOf(pairs ...int64) (b []byte) {
	for pair := range slices.Chunk(pairs, 2) {
		b = binary.BigEndian.AppendUint64(b, uint64(pair[0]))
		b = binary.BigEndian.AppendUint32(b, uint32(pair[1]))
	}
	return b
}

// These are the index files of uniformBatches(10).
var (
	uniformOffsets = offsetIndexOf(2, 200, 4, 400, 6, 600, 8, 800)
	uniformTimes   = timeIndexOf(1020, 2, 1040, 4, 1060, 6, 1080, 8, 1090, 9)
)

// fixture is a segment with the base offset testBase, which was created at the time 500.
type fixture struct {
	*Segment
	t      *testing.T
	memory *memfs.FS
	faults *faultfs.FS
}

// newFixture returns an active segment. The test fails if it leaves one of the segment's files in use.
func newFixture(t *testing.T, batches ...record.Batch) *fixture {
	f := &fixture{t: t, memory: memfs.New()}
	f.faults = faultfs.New(f.memory)
	must.OK(t, f.memory.MkdirAll("/p-0", 0o755))
	handles := NewHandles(0)
	f.Segment = must.Get(Create(NewDir(f.faults, "/p-0", handles), testBase, fixtureLimits, 500))(t)
	t.Cleanup(func() {
		f.faults.Clear()
		handles.CloseAll()
		if n := handles.NumOpen(); n != 0 {
			t.Errorf("%d files are still in use", n)
		}
	})
	f.add(batches...)
	return f
}

// closedFixture returns a segment that was sealed and opened again.
func closedFixture(t *testing.T, batches ...record.Batch) *fixture {
	f := newFixture(t, batches...)
	must.OK(t, f.Seal())
	return f.reopen(f.NextOffset())
}

// rawFixture returns an opened segment without index files. Its batches may be invalid.
func rawFixture(t *testing.T, next kafka.Offset, batches ...record.Batch) *fixture {
	f := newFixture(t)
	f.writeFile(LogSuffix, slices.Concat(batches...))
	return f.reopen(next)
}

func (f *fixture) add(batches ...record.Batch) {
	for _, b := range batches {
		must.OK(f.t, f.Append(b, fixtureLimits))
	}
}

// reopen replaces the segment with one that knows only the size of the .log file and the next offset.
func (f *fixture) reopen(next kafka.Offset) *fixture {
	f.Segment = Open(f.dir, testBase, must.Get(f.memory.Stat(f.Path()))(f.t).Size(), next, 500)
	return f
}

func (f *fixture) content(suffix string) []byte {
	return must.Get(vfs.ReadFile(f.memory, f.path(suffix)))(f.t)
}

func (f *fixture) writeFile(suffix string, b []byte) {
	must.OK(f.t, vfs.WriteFile(f.memory, f.path(suffix), b))
}

// zero overwrites a byte range of the .log file with zeros.
func (f *fixture) zero(from, to int) {
	b := f.content(LogSuffix)
	clear(b[from:to])
	f.writeFile(LogSuffix, b)
}

// slice reads at least one batch, and up to maxBytes. The Slice is released when the test ends.
func (f *fixture) slice(from kafka.Offset, maxBytes int) *Slice {
	slice, _, err := f.Read(from, maxBytes, math.MaxInt64, true)
	must.OK(f.t, err)
	f.t.Cleanup(slice.Release)
	return &slice
}

// shortNames removes the directory and the base offset from the file names in s.
func shortNames(s string) string { return strings.ReplaceAll(s, "/p-0/"+FileName(testBase, ""), "") }

// checkChanges runs an operation and compares its changes of the disk with want. It ignores writes and new files.
func (f *fixture) checkChanges(operation func() error, want ...string) {
	f.t.Helper()
	var got []string
	f.faults.SetHook(func(op faultfs.Op) {
		if op.Kind.IsMutation() && op.Kind != faultfs.Create && op.Kind != faultfs.Write {
			got = append(got, shortNames(op.String()))
		}
	})
	defer f.faults.SetHook(nil)
	must.OK(f.t, operation())
	if !slices.Equal(got, want) {
		f.t.Errorf("got the operations %q, want %q", got, want)
	}
}

// checkFiles compares the suffixes of the files in the directory with want, which must be sorted.
func (f *fixture) checkFiles(want ...string) {
	f.t.Helper()
	var got []string
	for _, entry := range must.Get(f.memory.ReadDir("/p-0"))(f.t) {
		got = append(got, shortNames("/p-0/"+entry.Name()))
	}
	checkEqual(f.t, "files", got, want)
}

func (f *fixture) checkIndexes(offsets, times []byte) {
	f.t.Helper()
	checkEqual(f.t, "offset index", f.content(IndexSuffix), offsets)
	checkEqual(f.t, "time index", f.content(TimeIndexSuffix), times)
}

// checkEqual compares two values deeply. A nil slice equals an empty one.
func checkEqual[T any](t *testing.T, what string, got, want T) {
	t.Helper()
	a := reflect.ValueOf(got)
	bothEmpty := a.Kind() == reflect.Slice && a.Len() == 0 && reflect.ValueOf(want).Len() == 0
	if !bothEmpty && !reflect.DeepEqual(got, want) {
		t.Errorf("%s: got %+v, want %+v", what, got, want)
	}
}

func checkErrorIs(t *testing.T, what string, err, want error) {
	t.Helper()
	if !errors.Is(err, want) {
		t.Errorf("%s: got the error %v, want %v", what, err, want)
	}
}

func checkErrorContains(t *testing.T, err error, want string) {
	t.Helper()
	if err == nil || !strings.Contains(err.Error(), want) {
		t.Errorf("got the error %v, want one that contains %q", err, want)
	}
}

// checkCorruptAt checks that err is a *CorruptError for a file position.
func checkCorruptAt(t *testing.T, what string, err error, position int64) {
	t.Helper()
	if corrupt, ok := errors.AsType[*CorruptError](err); !ok || corrupt.Position != position {
		t.Errorf("%s: got the error %v, want corruption at position %d", what, err, position)
	}
}

// errorOf and errorOf3 return the last result of a call.
func errorOf[T any](_ T, err error) error { return err }

func errorOf3[T, U any](_ T, _ U, err error) error { return err }

func ignoreBatch(record.Batch) error { return nil }

func alwaysTestEpoch(kafka.Offset) (kafka.LeaderEpoch, bool) { return testEpoch, true }

var testVerifyOptions = VerifyOptions{EpochAt: alwaysTestEpoch, OnRead: func(int) error { return nil }}

// verify verifies the segment as one that is not active.
func (f *fixture) verify(o VerifyOptions) (*Damage, error) {
	return f.Verify(f.t.Context(), f.Written(nil), o)
}

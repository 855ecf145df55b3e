package layout

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"slices"
	"strings"
	"testing"
	"testing/iotest"
	"time"

	"github.com/google/go-cmp/cmp"

	"moldau.dev/moldau/broker/internal/remote/tiering/remotemeta"
	"moldau.dev/moldau/broker/internal/storage/leaderepoch"
	"moldau.dev/moldau/internal/base/bubble"
	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/base/vfs"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/config"
	"moldau.dev/moldau/internal/objstore"
	"moldau.dev/moldau/internal/objstore/memstore"
)

var (
	testPartition = remotemeta.Partition{Topic: "orders.eu-1", TopicID: uuid("AQIDBAUGBwgJCgsMDQ4PEA"), Partition: 3}
	testIndexes   = Indexes{[]byte("offsets"), nil, []byte("producers"), []byte("epochs"), []byte("aborts")}
)

const (
	testLogSize = 9000
	filesStem   = "kafka-tiered-storage/orders.eu-1-3-AQIDBAUGBwgJCgsMDQ4PEA/" +
		"00000000000000001000-8PHy8_T19vf4-fr7_P3-_w"
	aivenStem = "orders.eu-1-AQIDBAUGBwgJCgsMDQ4PEA/3/00000000000000001000-8PHy8_T19vf4-fr7_P3-_w"
)

func uuid(text string) kafka.UUID {
	id, _ := kafka.ParseUUID(text)
	return id
}

func testSegment(size int) *remotemeta.Segment {
	return &remotemeta.Segment{
		ID: uuid("8PHy8_T19vf4-fr7_P3-_w"), Start: 1000, End: 2000, Size: int32(size), Broker: 7, FirstEpoch: 2,
		MaxTimestampMs: 1700000000123, CreatedMs: 1700000000456,
		Extra: &remotemeta.Extra{LaterEpochs: []leaderepoch.Entry{{Epoch: 17, StartOffset: 1500}}},
	}
}

// testLog returns the first size bytes of the text "0 1 2 3 ...".
func testLog(size int) []byte {
	var log []byte
	for i := 0; len(log) < size; i++ {
		log = fmt.Appendf(log, "%d ", i)
	}
	return log[:size]
}

// properties parses words of the form key=value. A later word replaces an earlier one.
func properties(text string) map[string]string {
	all := map[string]string{}
	for word := range strings.FieldsSeq(text) {
		key, value, _ := strings.Cut(word, "=")
		all[key] = value
	}
	return all
}

const (
	compression = " compression.enabled=true "
	encryption  = ` encryption.enabled=true encryption.key.pair.id=a encryption.key.pairs=a
		encryption.key.pairs.a.public.key.file=testdata/a.public.pem
		encryption.key.pairs.a.private.key.file=testdata/a.private.pem `
)

// variants maps names to the settings of Aiven's plug-in. The variant "files" is the layout of LocalTieredStorage.
var variants = map[string]string{
	"files": "", "plain": "", "compressed": compression, "encrypted": encryption, "both": compression + encryption,
}

func openAiven(t testing.TB, store objstore.Store, plugin string) Layout {
	t.Helper()
	settings := config.StoreSettings{
		URL: "s3://bucket", Timeout: time.Minute, ManagerConfig: properties("chunk.size=4096 " + plugin),
	}
	l, _, err := Open(settings, vfs.Default, func(objstore.Location) (objstore.Store, error) { return store, nil })
	must.OK(t, err)
	return l
}

func openVariant(t testing.TB, store objstore.Store, name string) Layout {
	t.Helper()
	if name == "files" {
		return NewFiles(store)
	}
	return openAiven(t, store, variants[name])
}

func forEachVariant(t *testing.T, test func(t *testing.T, l Layout, store *memstore.Store)) {
	for _, name := range slices.Sorted(maps.Keys(variants)) {
		t.Run(name, func(t *testing.T) {
			store := memstore.New()
			test(t, openVariant(t, store, name), store)
		})
	}
}

func write(t testing.TB, l Layout, log []byte, indexes Indexes) *remotemeta.Segment {
	t.Helper()
	s := testSegment(len(log))
	must.OK(t, l.Write(t.Context(), testPartition, s, bytes.NewReader(log), func() Indexes { return indexes }))
	return s
}

func readLog(ctx context.Context, r Reader, position, length int) ([]byte, error) {
	body, err := r.Log(ctx, int64(position), int64(length))
	if err != nil {
		return nil, err
	}
	defer body.Close()
	return io.ReadAll(body)
}

// readSegment reads the batches and all indexes.
func readSegment(ctx context.Context, l Layout, s *remotemeta.Segment) (log []byte, indexes Indexes, err error) {
	r, err := l.Open(ctx, testPartition, s)
	for index := range numIndexes {
		if err == nil {
			indexes[index], err = r.Index(ctx, index)
		}
	}
	if err == nil {
		log, err = readLog(ctx, r, 0, int(s.Size))
	}
	return log, indexes, err
}

func checkSegment(t *testing.T, l Layout, s *remotemeta.Segment, wantLog []byte, wantIndexes Indexes) {
	t.Helper()
	log, indexes, err := readSegment(t.Context(), l, s)
	must.OK(t, err)
	if !bytes.Equal(log, wantLog) || !slices.EqualFunc(indexes[:], wantIndexes[:], bytes.Equal) {
		t.Errorf("got %d bytes and the indexes %q, want %d bytes and %q", len(log), indexes, len(wantLog), wantIndexes)
	}
}

func TestWrittenSegmentCanBeRead(t *testing.T) {
	withoutAborts := testIndexes
	withoutAborts[TxnIndex] = nil
	for i, size := range []int{0, 1, 4095, 4096, 4097, 8192, testLogSize} {
		forEachVariant(t, func(t *testing.T, l Layout, _ *memstore.Store) {
			indexes := []Indexes{testIndexes, withoutAborts}[i%2]
			checkSegment(t, l, write(t, l, testLog(size), indexes), testLog(size), indexes)
		})
	}
}

func TestRangeTakesOneRequest(t *testing.T) {
	forEachVariant(t, func(t *testing.T, l Layout, store *memstore.Store) {
		log := testLog(testLogSize)
		r, err := l.Open(t.Context(), testPartition, write(t, l, log, testIndexes))
		must.OK(t, err)
		borders := []int{0, 1, 4095, 4096, 4097, 8192, testLogSize - 1, testLogSize, testLogSize + 1}
		for i, start := range borders {
			for _, end := range borders[i:] {
				before := store.Stats().Requests[memstore.Open]
				got, err := readLog(t.Context(), r, start, end-start)
				want, requests := log[min(start, len(log)):min(end, len(log))], store.Stats().Requests[memstore.Open]
				if err != nil || !bytes.Equal(got, want) || requests-before != min(len(want), 1) {
					t.Errorf("%d to %d: got %d bytes and %v in %d requests", start, end, len(got), err, requests-before)
				}
			}
		}
	})
}

func TestKeys(t *testing.T) {
	for name, want := range map[string][]string{
		"files": {
			filesStem + ".index", filesStem + ".leader_epoch_checkpoint", filesStem + ".log", filesStem + ".snapshot",
			filesStem + ".timeindex", filesStem + ".txnindex",
		},
		"plain": {aivenStem + ".indexes", aivenStem + ".log", aivenStem + ".rsm-manifest"},
	} {
		store := memstore.New()
		l := openVariant(t, store, name)
		s := write(t, l, testLog(1), testIndexes)
		var listed []string
		for _, key := range l.Keys(testPartition, s) {
			listed = append(listed, key.Name)
			if id, ok := l.SegmentID(key.Name); id != s.ID || !ok {
				t.Errorf("SegmentID(%s) = %v, %t", key.Name, id, ok)
			}
			for _, foreign := range []string{"other/" + key.Name, "_moldau/" + key.Name, key.Name + ".bak"} {
				if _, ok := l.SegmentID(foreign); ok {
					t.Errorf("SegmentID accepts %s", foreign)
				}
			}
		}
		slices.Sort(listed)
		if diff := cmp.Diff(want, store.Keys()) + cmp.Diff(want, listed); diff != "" {
			t.Errorf("%s: (-want +got):\n%s", name, diff)
		}
	}
}

func TestFailedSourceCreatesNoObject(t *testing.T) {
	errDisk := errors.New("disk failure")
	forEachVariant(t, func(t *testing.T, l Layout, store *memstore.Store) {
		failAfter := func(n int) io.Reader {
			return io.MultiReader(bytes.NewReader(testLog(n)), iotest.ErrReader(errDisk))
		}
		for name, log := range map[string]io.Reader{
			"error in the middle":      failAfter(5000),
			"error after the end":      failAfter(testLogSize),
			"error with the last byte": iotest.DataErrReader(failAfter(testLogSize)),
			"too short":                bytes.NewReader(testLog(8192)),
			"too long":                 bytes.NewReader(testLog(testLogSize + 1)),
		} {
			err := l.Write(t.Context(), testPartition, testSegment(testLogSize), log, nil)
			if err == nil || errors.Is(err, errDisk) != strings.HasPrefix(name, "error") || len(store.Keys()) > 0 {
				t.Errorf("%s: got %v and the objects %q", name, err, store.Keys())
			}
		}
	})
}

func TestManifestIsWrittenLast(t *testing.T) {
	for _, suffix := range []string{logSuffix, indexesSuffix} {
		store := memstore.New()
		store.SetFaults(memstore.Faults{Inject: func(op memstore.Op) memstore.Fault {
			if strings.HasSuffix(op.Key, suffix) {
				return memstore.FailAfter
			}
			return memstore.None
		}})
		err := NewAiven(store).Write(t.Context(), testPartition, testSegment(1), strings.NewReader("x"),
			func() Indexes { return testIndexes })
		if _, exists := store.Get(aivenStem + manifestSuffix); exists || !errors.Is(err, memstore.ErrInjected) {
			t.Errorf("failure of %s: got %v and the objects %q", suffix, err, store.Keys())
		}
	}
}

func TestUploadsOverlap(t *testing.T) {
	for name, roundTrips := range map[string]time.Duration{"files": 1, "plain": 2} {
		bubble.Test(t, func(t *testing.T) {
			store, began := memstore.New(), time.Now()
			store.SetHook(func(_ context.Context, _ memstore.Op, phase memstore.Phase) {
				if phase == memstore.After {
					time.Sleep(time.Second)
				}
			})
			write(t, openVariant(t, store, name), testLog(testLogSize), testIndexes)
			if got := time.Since(began); got != roundTrips*time.Second {
				t.Errorf("%s: got %v, want %d round trips of 1s", name, got, roundTrips)
			}
		})
	}
}

// cutStore ends every long response early, without an error.
type cutStore struct{ objstore.Store }

func (s cutStore) Open(ctx context.Context, key string, position, length int64) (io.ReadCloser, error) {
	return s.Store.Open(ctx, key, position, min(length, 100))
}

func TestOnlyShortObjectIsDamaged(t *testing.T) {
	for name := range variants {
		store := memstore.New()
		l := openVariant(t, store, name)
		s := write(t, l, testLog(testLogSize), testIndexes)
		key := l.Keys(testPartition, s)[0].Name
		expect := func(situation string, l Layout, want error) {
			_, _, err := readSegment(t.Context(), l, s)
			if err == nil || want != nil && !errors.Is(err, want) ||
				errors.Is(err, ErrDamaged) != errors.Is(want, ErrDamaged) {
				t.Errorf("%s, %s: got %v, want %v", name, situation, err, want)
			}
		}
		expect("response cut off", openVariant(t, cutStore{store}, name), nil)
		store.SetFaults(memstore.Faults{Inject: func(op memstore.Op) memstore.Fault {
			return map[string]memstore.Fault{key: memstore.BreakRead}[op.Key]
		}})
		expect("broken connection", l, memstore.ErrInjected)
		store.SetFaults(memstore.Faults{})
		data, _ := store.Get(key)
		store.Put(key, data[:len(data)-1])
		expect("truncated", l, ErrDamaged)
		store.Remove(key)
		expect("missing", l, fs.ErrNotExist)
	}
}

func TestKnownTxnIndexMustExist(t *testing.T) {
	store := memstore.New()
	l := NewFiles(store)
	s := write(t, l, testLog(1), testIndexes)
	s.TxnIndexCRC = 1
	store.Remove(filesStem + ".txnindex")
	if _, _, err := readSegment(t.Context(), l, s); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("got %v, want a missing object", err)
	}
}

func TestSegmentWithoutAbortsHasNoTxnIndex(t *testing.T) {
	store := memstore.New()
	l := NewFiles(store)
	indexes := testIndexes
	indexes[TxnIndex] = nil
	s := write(t, l, testLog(1), indexes)
	if _, exists := store.Get(filesStem + ".txnindex"); exists {
		t.Error("an empty transaction index was uploaded")
	}
	s.NoTxnIndex = true
	checkSegment(t, l, s, testLog(1), indexes)
	if got := store.Stats().Requests[memstore.Open]; got != len(store.Keys()) {
		t.Errorf("%d objects were read with %d requests", len(store.Keys()), got)
	}
}

// rangeStore records the last range that was requested. Its responses continue to the end of the object.
type rangeStore struct {
	objstore.Store
	last [2]int64
}

func (s *rangeStore) Open(ctx context.Context, key string, position, length int64) (io.ReadCloser, error) {
	s.last = [2]int64{position, length}
	return s.Store.Open(ctx, key, position, -1)
}

func TestRangeRequestsOnlyItsOwnBytes(t *testing.T) {
	const sealed = 4096 + 12 + 16 // An encrypted chunk has a nonce and a tag.
	log := testLog(testLogSize)
	for name, want := range map[string][2]int64{"files": {5000, 3192}, "encrypted": {sealed, sealed}} {
		store := &rangeStore{Store: memstore.New()}
		l := openVariant(t, store, name)
		r := must.Get(l.Open(t.Context(), testPartition, write(t, l, log, testIndexes)))(t)
		got, err := readLog(t.Context(), r, 5000, 3192)
		if err != nil || !bytes.Equal(got, log[5000:8192]) || store.last != want {
			t.Errorf("%s: got %d bytes from the range %v: %v", name, len(got), store.last, err)
		}
	}
}

func TestObjectMayHaveExactlyItsMaximumSize(t *testing.T) {
	store := memstore.New()
	store.Put("key", testLog(10))
	must.Get(readObject(t.Context(), store, "key", 10))(t)
}

package resolve

import (
	"bytes"
	"io"
	"io/fs"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"moldau.dev/moldau/broker/internal/remote/cache"
	"moldau.dev/moldau/broker/internal/remote/diskless/objects"
	"moldau.dev/moldau/broker/internal/replica"
	"moldau.dev/moldau/broker/internal/storage"
	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/base/vfs/faultfs"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/record"
	"moldau.dev/moldau/internal/objstore/memstore"
)

const latency = 10 * time.Millisecond

// upperBound reads cached records up to the end of the log, and returns the upper bound of the result.
func (p *topic) upperBound(from kafka.Offset, maxBytes int) kafka.Offset {
	q := replica.RemoteRead{From: from, UpTo: p.Log().LogEndOffset(), MaxBytes: maxBytes}
	got := must.Get(p.f.Read(p.Replica, q))(p.f.t)
	defer got.Records.Release()
	return got.Records.UpperBound
}

func TestReadDownloadsEachBatchOnceAndReadsAhead(t *testing.T) {
	withFixture(t, func(t *testing.T, f *fixture) {
		p := f.create("t")
		p.appendReferences(12)
		p.load(4, 2, 0)
		must.OK(t, p.read(7))
		wantEqual(t, "the bound before a cached run", p.upperBound(2, cacheBytes), 4)
		p.wantRuns("[0,2) [2,4) [4,8)")

		f.store.SetFaults(memstore.Faults{Latency: latency})
		wantEqual(t, "the bound of a full result", p.upperBound(4, 4*batchSize), 8)
		wantEqual(t, "the bound of a result that will grow", p.upperBound(4, cacheBytes), 12)
		time.Sleep(latency)
		p.wantRuns("[0,2) [2,4) [4,8) [8,12)")
		wantEqual(t, "requests", f.requests(), 4)
		wantEqual(t, "downloaded bytes", f.store.Stats().BytesRead, 12*batchSize)
	})
}

func TestReadAheadBeginsOneChunkBeforeTheEndOfTheRun(t *testing.T) {
	withFixture(t, func(t *testing.T, f *fixture) {
		const perChunk = maxChunkBytes / batchSize
		p := f.create("t")
		p.appendReferences(1)
		f.limit.Store(1 << 30)
		cached := f.partitionOf(p.Replica)
		b := newBatch(0)
		for offset := range kafka.Offset(perChunk + 1) {
			b.SetBaseOffset(offset)
			must.OK(t, cached.add(p.Log().Generation(), []record.Batch{b}))
		}
		for from, want := range []kafka.Offset{perChunk + 1, perChunk + 2} {
			q := replica.RemoteRead{From: kafka.Offset(from), UpTo: perChunk + 2, MaxBytes: cacheBytes * 8}
			got := must.Get(f.Read(p.Replica, q))(t)
			got.Records.Release()
			wantEqual(t, "the upper bound", got.Records.UpperBound, want)
		}
	})
}

func TestFillsOfAPartitionAreLimited(t *testing.T) {
	withFixture(t, func(t *testing.T, f *fixture) {
		p := f.create("t")
		p.appendReferences(maxFills + 1)
		f.store.SetFaults(memstore.Faults{Inject: memstore.Always(memstore.Hang)})
		for offset := range kafka.Offset(maxFills + 1) {
			wantError(t, p.read(offset), replica.ErrRemotePending)
			wantError(t, p.read(offset), replica.ErrRemotePending)
			synctest.Wait()
			wantEqual(t, "requests", f.requests(), min(int(offset)+1, maxFills))
		}
	})
}

func TestUnreadableObjectFailsOnlyItsOwnRecords(t *testing.T) {
	withFixture(t, func(t *testing.T, f *fixture) {
		failOn := func(key string) {
			f.store.SetFaults(memstore.Faults{Inject: func(op memstore.Op) memstore.Fault {
				return map[string]memstore.Fault{key: memstore.FailBefore}[op.Key]
			}})
		}
		const lost = "give up all records below offset 2 "
		for _, c := range []struct {
			name    string
			breaks  func(key string)
			code    error
			message string
		}{
			{"missing", f.store.Remove, kerr.KafkaStorageError, lost},
			{"truncated", func(key string) { f.store.Put(key, []byte{1}) }, kerr.CorruptMessage, lost},
			{"damaged", func(key string) { f.store.Damage(key, batchSize/2) }, kerr.CorruptMessage, lost},
			{"failing", failOn, kerr.KafkaStorageError, "read the object"},
		} {
			t.Log(c.name)
			p := f.create(c.name)
			p.append("r")
			key := objects.Key(p.append("r"))
			p.append("r")
			intact, _ := f.store.Get(key)
			c.breaks(key)
			p.load(0)
			if c.name == "missing" {
				must.OK(t, p.Log().IncrementLogStartOffset(1)) // The failure also counts at the start of the log.
			}
			wantError(t, p.read(1), replica.ErrRemotePending)
			p.load(2)
			_, err := f.Batch(t.Context(), p.Replica, 1)
			wantError(t, err, c.code)
			if _, _, err := f.Stats(); err == nil || !strings.Contains(err.Error(), c.message) {
				t.Errorf("the last failure is %v", err)
			}

			// Not even a read ahead asks the store again before the failure has expired.
			f.store.SetFaults(memstore.Faults{})
			f.store.Put(key, intact)
			time.Sleep(cache.FailureTTL - 1)
			p.upperBound(0, cacheBytes)
			p.wantRuns("[0,1) [2,3)")
			wantError(t, p.read(1), c.code)
			time.Sleep(time.Nanosecond)
			p.load(1)
		}
		time.Sleep(time.Minute - cache.FailureTTL)
		_, _, err := f.Stats()
		must.OK(t, err)
	})
}

func TestFillThatLosesARaceHasNoEffect(t *testing.T) {
	withFixture(t, func(t *testing.T, f *fixture) {
		f.store.SetFaults(memstore.Faults{Latency: latency})
		truncate := func(p *topic, _ string) { must.OK(t, p.Log().TruncateTo(0)) }
		for _, c := range []struct {
			name   string
			change func(p *topic, key string)
		}{
			{"truncated", truncate},
			{"truncated-and-collected", func(p *topic, key string) {
				truncate(p, key)
				f.store.Remove(key)
			}},
			{"deleted-and-collected", func(p *topic, key string) {
				must.OK(t, p.Log().IncrementLogStartOffset(1))
				f.store.Remove(key)
			}},
			{"dropped", func(p *topic, _ string) { f.partitionOf(p.Replica).close() }},
			{"stopped", func(*topic, string) { f.cancel() }},
		} {
			p := f.create(c.name)
			key := objects.Key(p.append("r"))
			wantError(t, p.read(0), replica.ErrRemotePending)
			synctest.Wait()
			c.change(p, key)
			time.Sleep(latency)
			p.wantRuns("")
			if _, _, err := f.Stats(); err != nil {
				t.Errorf("%s: %v", c.name, err)
			}
		}
	})
}

func TestUnreadableRunIsReplacedFromTheStore(t *testing.T) {
	withFixture(t, func(t *testing.T, f *fixture) {
		p := f.create("t")
		p.appendReferences(8)
		p.load(0, 4)
		f.faults.Inject(faultfs.Fault{Kinds: []faultfs.Kind{faultfs.Read}, Times: 1, Err: fs.ErrPermission})
		p.load(1)
		p.wantRuns("[1,4) [4,8)")

		damaged := bytes.Clone(p.batches[0])
		damaged[batchSize/2]++
		must.OK(t, f.partitionOf(p.Replica).add(p.Log().Generation(), []record.Batch{damaged}))
		for offset, want := range p.batches {
			if !bytes.Equal(must.Get(f.Batch(t.Context(), p.Replica, kafka.Offset(offset)))(t), want) {
				t.Errorf("the batch at offset %d is wrong", offset)
			}
		}
		p.wantRuns("[1,4) [4,8)")
		wantEqual(t, "requests", f.requests(), 4)
	})
}

func TestOpenReturnsExactlyTheRangeOrFails(t *testing.T) {
	withFixture(t, func(t *testing.T, f *fixture) {
		p := f.create("t")
		p.append("rror")
		must.OK(t, p.Log().Roll())
		key := objects.Key(p.append("rrr"))
		p.load(1)
		open := func(from, to kafka.Offset) io.Reader {
			r, size, err := f.Open(t.Context(), p.Replica, from, to)
			must.OK(t, err)
			wantEqual(t, "the size", size, int64(to-from)*batchSize)
			return r
		}
		for _, c := range [][2]kafka.Offset{{0, 7}, {2, 5}, {3, 3}} {
			if got := must.Get(io.ReadAll(open(c[0], c[1])))(t); !bytes.Equal(got, p.want(c[0], c[1])) {
				t.Errorf("the %d bytes of the offsets %v are wrong", len(got), c)
			}
		}
		_, _, err := f.Open(t.Context(), p.Replica, 4, 8)
		wantError(t, err, storage.ErrLogChanged)

		f.store.Remove(key)
		must.OK(t, p.Log().IncrementLogStartOffset(4))
		_, err = io.ReadAll(open(4, 7))
		wantError(t, err, fs.ErrNotExist)

		deleted := open(4, 7)
		truncated := open(6, 7)
		must.OK(t, p.Log().IncrementLogStartOffset(5))
		must.OK(t, p.Log().TruncateTo(6))
		for _, r := range []io.Reader{deleted, truncated} {
			_, err = io.ReadAll(r)
			wantError(t, err, storage.ErrLogChanged)
		}
		_, _, err = f.Open(t.Context(), p.Replica, 4, 6)
		wantError(t, err, storage.ErrLogChanged)

		// The error of the log is returned if the records have not been deleted.
		_, _, err = f.Open(t.Context(), p.Replica, 7, 8)
		wantError(t, err, kerr.OffsetOutOfRange)
	})
}

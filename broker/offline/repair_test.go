package offline

import (
	"bytes"
	"context"
	"fmt"
	"math"
	"math/rand/v2"
	"path/filepath"
	"testing"

	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/broker/internal/storage/segment"
	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/base/testtier"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/record"
)

// repair finds and applies all repairs, and returns them.
func (w *fixture) repair() []*Repair {
	w.t.Helper()
	repairs, err := findRepairs(w.t.Context(), w.fs, []string{testDir})
	must.OK(w.t, err)
	for _, r := range repairs {
		must.OK(w.t, r.Apply())
	}
	return repairs
}

// readEvents opens the log of the topic "events", checks that it is online and has no offset gaps, and returns its end
// offset and record count.
func (w *fixture) readEvents() (end kafka.Offset, records int) {
	w.t.Helper()
	m := w.storage()
	l, ok := m.Log(kafka.TopicPartition{Topic: "events"})
	if !ok || l.Damage() != nil {
		w.t.Fatalf("still damaged: %v", l.Damage())
	}
	end = l.LogEndOffset()
	for next := l.LogStartOffset(); next < end; {
		s, err := l.Read(next, math.MaxInt32, end, true)
		must.OK(w.t, err)
		b, err := s.ReadAll(nil)
		s.Release()
		must.OK(w.t, err)
		if len(b) == 0 {
			w.t.Fatalf("no batch at offset %d; the log ends at %d", next, end)
		}
		for len(b) > 0 {
			batch, rest, err := record.Read(b)
			must.OK(w.t, err)
			if err := batch.Check(); err != nil || batch.BaseOffset() != next {
				w.t.Fatalf("got base offset %d, want %d: %v", batch.BaseOffset(), next, err)
			}
			next = batch.NextOffset()
			b = rest
			records = records + int(batch.Count())
		}
	}
	must.OK(w.t, m.Close(context.Background(), 43))
	return end, records
}

// Repair must correct a flipped bit anywhere in a batch without data loss. The exception is the leader epoch, which
// cannot be validated.
func TestRepairCorrectsFlippedBit(t *testing.T) {
	t.Parallel()
	w := newFixture(t)
	rng := rand.New(rand.NewPCG(1, 2))
	segments := len(w.segments())
	for i := range testtier.Pick(40, 200) {
		path := w.file(rng.IntN(segments), segment.LogSuffix)
		intact := w.read(path)
		at := rng.IntN(len(intact))
		if i%2 == 0 {
			// In half of the runs, flip a bit in the batch header, where the repair has the most special cases.
			at -= positionInBatch(intact, at) - rng.IntN(record.HeaderSize)
		}
		damaged := bytes.Clone(intact)
		damaged[at] ^= 1 << rng.IntN(8)
		w.write(path, damaged)
		repairs := w.repair()
		if now := w.read(path); !bytes.Equal(now, intact) && !isLeaderEpoch(positionInBatch(intact, at)) {
			t.Errorf("byte %d, %d of its batch: %d bytes instead of %d after %+v",
				at, positionInBatch(intact, at), len(now), len(intact), repairs)
		}
		w.write(path, intact)
	}
}

func isLeaderEpoch(at int) bool { return at >= 12 && at < 16 }

func positionInBatch(batches []byte, at int) int {
	for at >= record.Batch(batches).Size() {
		size := record.Batch(batches).Size()
		batches, at = batches[size:], at-size
	}
	return at
}

// Repair must replace lost records with empty batches, so that the log keeps all offsets and its end offset.
func TestRepairKeepsReadableBatches(t *testing.T) {
	t.Parallel()
	w := newFixture(t)
	wantEnd, all := w.readEvents()
	last := len(w.segments()) - 1
	for n := range last + 1 {
		for name, damage := range map[string]func(b []byte) []byte{
			"cut":     func(b []byte) []byte { return b[:len(b)/2] },
			"emptied": func([]byte) []byte { return nil },
			"zeroed":  func(b []byte) []byte { return make([]byte, len(b)) },
			"a hole": func(b []byte) []byte {
				clear(b[1000:3000])
				return b
			},
			"removed": nil,
		} {
			t.Run(fmt.Sprintf("%s %d", name, n), func(t *testing.T) {
				t.Parallel()
				w := newFixture(t)
				path := w.file(n, segment.LogSuffix)
				before := w.read(path)
				if damage == nil {
					must.OK(w.t, w.fs.Remove(path))
				} else {
					w.edit(path, damage)
				}
				if len(w.repair()) != 1 {
					t.Fatal("want exactly one repair")
				}
				if again := w.repair(); len(again) != 0 {
					t.Fatalf("a second run found another repair: %+v", again[0])
				}
				end, records := w.readEvents()
				if end != wantEnd || records >= all || records < all-len(before)/50 {
					t.Errorf("%d records up to offset %d, before the damage %d up to %d", records, end, all, wantEnd)
				}
			})
		}
	}
}

func TestRepairRejectsDataLossOnReplicatedPartition(t *testing.T) {
	t.Parallel()
	for _, dir := range []string{testDir, testPartitionDir} {
		w := newFixture(t)
		change := metadata.NewPartitionChange(2, 0, testTopicID)
		change.Replicas = []kafka.NodeID{1, 2}
		change.Directories = []kafka.UUID{testDirectory, {2}}
		w.edit(testMetadataDir+"/"+segment.FileName(0, segment.LogSuffix), func(b []byte) []byte {
			return append(b, metadataBatches(5, change)...)
		})
		path := w.file(1, segment.LogSuffix)
		w.edit(path, func(b []byte) []byte {
			b[1000] ^= 1
			return b
		})
		if len(w.repair()) != 1 {
			t.Fatal("the flipped bit was not corrected")
		}
		w.edit(path, func(b []byte) []byte {
			clear(b[1000:3000])
			return b
		})
		damaged := w.read(path)
		repairs, err := findRepairs(t.Context(), w.fs, []string{dir})
		must.OK(w.t, err)
		if err := repairs[0].Apply(); err == nil || !bytes.Equal(w.read(path), damaged) {
			t.Fatalf("repair of %s dropped records that another replica has: %v", dir, err)
		}
		repairs[0].DespiteReplicas = true
		must.OK(w.t, repairs[0].Apply())
		w.readEvents()
	}
}

// Repair must correct a flipped bit in the metadata log. It must fail if metadata records are lost, because later
// records depend on them.
func TestRepairOfMetadataLogNeverDropsRecords(t *testing.T) {
	t.Parallel()
	w := newFixture(t)
	path := testMetadataDir + "/" + segment.FileName(0, segment.LogSuffix)
	intact := w.read(path)
	for at := 0; at < len(intact); at += testtier.Pick(11, 3) {
		if isLeaderEpoch(positionInBatch(intact, at)) {
			continue
		}
		damaged := bytes.Clone(intact)
		damaged[at] ^= 1 << (at % 8)
		w.write(path, damaged)
		if repairs := w.repair(); !bytes.Equal(w.read(path), intact) {
			t.Fatalf("byte %d of %d (byte %d of its batch) was not corrected: %+v",
				at, len(intact), positionInBatch(intact, at), repairs)
		}
	}
	w.edit(path, func(b []byte) []byte {
		clear(b[100:400])
		return b
	})
	damaged := w.read(path)
	repairs, err := findRepairs(t.Context(), w.fs, []string{testDir})
	must.OK(w.t, err)
	if len(repairs) != 1 || repairs[0].Apply() == nil || !bytes.Equal(w.read(path), damaged) {
		t.Errorf("want one repair that fails without changing the log, got %+v", repairs)
	}
}

// The node's error message tells the operator to repair the partition directory, so repair must accept that directory
// even if all of its segments are lost.
func TestRepairAcceptsPartitionDirWithoutSegments(t *testing.T) {
	t.Parallel()
	w := newFixture(t)
	partitionDir := testPartitionDir
	entries, err := w.fs.ReadDir(partitionDir)
	must.OK(w.t, err)
	for _, e := range entries {
		if filepath.Ext(e.Name()) == segment.LogSuffix {
			must.OK(w.t, w.fs.Remove(filepath.Join(partitionDir, e.Name())))
		}
	}
	for _, dir := range []string{testDir, partitionDir} {
		repairs, err := findRepairs(t.Context(), w.fs, []string{dir})
		if err != nil || len(repairs) != 1 {
			t.Errorf("%s: %+v, %v", dir, repairs, err)
		}
	}
}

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
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/record"
)

// repair repairs everything and gives what was done.
func (w *world) repair() []*Repair {
	w.t.Helper()
	repairs, err := findRepairs(w.t.Context(), w.fs, []string{testDir})
	w.must(err)
	for _, r := range repairs {
		w.must(r.Apply())
	}
	return repairs
}

// readEvents opens the repaired log, which must be online and without gaps, and counts its
// records.
func (w *world) readEvents() (end kafka.Offset, records int) {
	w.t.Helper()
	m := w.storage()
	l, ok := m.Log(kafka.TopicPartition{Topic: "events"})
	if !ok || l.Damage() != nil {
		w.t.Fatalf("still damaged: %v", l.Damage())
	}
	end = l.LogEndOffset()
	for next := l.LogStartOffset(); next < end; {
		s, err := l.Read(next, math.MaxInt32, end, true)
		w.must(err)
		b, err := s.ReadAll(nil)
		s.Release()
		w.must(err)
		if len(b) == 0 {
			w.t.Fatalf("nothing at offset %d of %d", next, end)
		}
		for len(b) > 0 {
			batch, rest, err := record.Read(b)
			w.must(err)
			if err := batch.Check(); err != nil || batch.BaseOffset() != next {
				w.t.Fatalf("offset %d where %d should be: %v", batch.BaseOffset(), next, err)
			}
			next, b, records = batch.NextOffset(), rest, records+int(batch.Count())
		}
	}
	w.must(m.Close(context.Background(), 43))
	return end, records
}

// A flipped bit costs nothing, wherever it is but in a leader epoch, which nothing vouches for.
func TestRepairTurnsBackAFlippedBit(t *testing.T) {
	w := newWorld(t)
	random := rand.New(rand.NewPCG(1, 2))
	segments := len(w.segments())
	for i := range 200 {
		path := w.file(random.IntN(segments), segment.LogSuffix)
		sound := w.read(path)
		at := random.IntN(len(sound))
		if i%2 == 0 {
			at -= placeInBatch(sound, at) - random.IntN(record.HeaderSize) // Most is in the headers.
		}
		damaged := bytes.Clone(sound)
		damaged[at] ^= 1 << random.IntN(8)
		w.write(path, damaged)
		repairs := w.repair()
		if now := w.read(path); !bytes.Equal(now, sound) && !isLeaderEpoch(placeInBatch(sound, at)) {
			t.Errorf("byte %d, %d of its batch: %d bytes instead of %d after %+v", at, placeInBatch(sound, at), len(now), len(sound), repairs)
		}
		w.write(path, sound)
	}
}

func isLeaderEpoch(at int) bool { return at >= 12 && at < 16 }

func placeInBatch(batches []byte, at int) int {
	for at >= record.Batch(batches).Size() {
		size := record.Batch(batches).Size()
		batches, at = batches[size:], at-size
	}
	return at
}

// What is lost is replaced by empty batches: the log has all its offsets, and goes on where it did.
func TestRepairKeepsAllThatCanBeRead(t *testing.T) {
	w := newWorld(t)
	wantEnd, all := w.readEvents()
	last := len(w.segments()) - 1
	for n := range last + 1 {
		for name, damage := range map[string]func(b []byte) []byte{
			"cut":     func(b []byte) []byte { return b[:len(b)/2] },
			"emptied": func([]byte) []byte { return nil },
			"zeroed":  func(b []byte) []byte { return make([]byte, len(b)) },
			"a hole":  func(b []byte) []byte { clear(b[1000:3000]); return b },
			"removed": nil,
		} {
			t.Run(fmt.Sprintf("%s %d", name, n), func(t *testing.T) {
				w := newWorld(t)
				path := w.file(n, segment.LogSuffix)
				before := w.read(path)
				if damage == nil {
					w.must(w.fs.Remove(path))
				} else {
					w.edit(path, damage)
				}
				if len(w.repair()) != 1 {
					t.Fatal("nothing to repair")
				}
				if again := w.repair(); len(again) != 0 {
					t.Fatalf("again: %+v", again[0])
				}
				end, records := w.readEvents()
				if end != wantEnd || records >= all || records < all-len(before)/50 {
					t.Errorf("%d records up to offset %d, before the damage %d up to %d", records, end, all, wantEnd)
				}
			})
		}
	}
}

func TestRepairLeavesNoHoleInOneOfSeveralReplicas(t *testing.T) {
	for _, dir := range []string{testDir, testFolder} {
		w := newWorld(t)
		change := metadata.NewPartitionChange(2, 0, testTopicID)
		change.Replicas, change.Directories = []kafka.NodeID{1, 2}, []kafka.UUID{testDirectory, {2}}
		w.edit(metaFolder+"/"+segment.FileName(0, segment.LogSuffix), func(b []byte) []byte { return append(b, metadataBatches(5, change)...) })
		path := w.file(1, segment.LogSuffix)
		w.edit(path, func(b []byte) []byte { b[1000] ^= 1; return b })
		if len(w.repair()) != 1 {
			t.Fatal("a flipped bit is not turned back")
		}
		w.edit(path, func(b []byte) []byte { clear(b[1000:3000]); return b })
		damaged := w.read(path)
		repairs, err := findRepairs(t.Context(), w.fs, []string{dir})
		w.must(err)
		if err := repairs[0].Apply(); err == nil || !bytes.Equal(w.read(path), damaged) {
			t.Fatalf("in %s records are given up that another replica has: %v", dir, err)
		}
		repairs[0].DespiteReplicas = true
		w.must(repairs[0].Apply())
		w.readEvents()
	}
}

// A flipped bit in the cluster's metadata is turned back; records that are lost are not
// replaced, since others rest on them.
func TestRepairOfMetadata(t *testing.T) {
	w := newWorld(t)
	path := metaFolder + "/" + segment.FileName(0, segment.LogSuffix)
	sound := w.read(path)
	for at := 0; at < len(sound); at += 3 {
		if isLeaderEpoch(placeInBatch(sound, at)) {
			continue
		}
		damaged := bytes.Clone(sound)
		damaged[at] ^= 1 << (at % 8)
		w.write(path, damaged)
		if repairs := w.repair(); !bytes.Equal(w.read(path), sound) {
			t.Fatalf("byte %d of %d, %d of its batch, is not mended: %+v", at, len(sound), placeInBatch(sound, at), repairs)
		}
	}
	w.edit(path, func(b []byte) []byte { clear(b[100:400]); return b })
	damaged := w.read(path)
	repairs, err := findRepairs(t.Context(), w.fs, []string{testDir})
	w.must(err)
	if len(repairs) != 1 || repairs[0].Apply() == nil || !bytes.Equal(w.read(path), damaged) {
		t.Errorf("lost metadata: %+v", repairs)
	}
}

// The node names the directory of a damaged partition for the repair: it can be given even when
// all of its segments are lost.
func TestRepairTakesAFolderWithoutSegments(t *testing.T) {
	w := newWorld(t)
	folder := testFolder
	entries, err := w.fs.ReadDir(folder)
	w.must(err)
	for _, e := range entries {
		if filepath.Ext(e.Name()) == segment.LogSuffix {
			w.must(w.fs.Remove(filepath.Join(folder, e.Name())))
		}
	}
	for _, dir := range []string{testDir, folder} {
		repairs, err := findRepairs(t.Context(), w.fs, []string{dir})
		if err != nil || len(repairs) != 1 {
			t.Errorf("%s: %+v, %v", dir, repairs, err)
		}
	}
}

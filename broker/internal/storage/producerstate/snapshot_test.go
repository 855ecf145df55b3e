package producerstate

import (
	"bytes"
	"encoding/binary"
	"errors"
	"hash/crc32"
	"os"
	"reflect"
	"slices"
	"testing"

	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/base/vfs"
	"moldau.dev/moldau/internal/base/vfs/faultfs"
	"moldau.dev/moldau/internal/base/vfs/memfs"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/record"
)

// golden returns a file that Apache Kafka 4.4.0 wrote.
func golden(t testing.TB, name string) []byte {
	t.Helper()
	data, err := os.ReadFile("testdata/" + name)
	must.OK(t, err)
	return data
}

func TestSnapshotMatchesApacheKafka(t *testing.T) {
	m := managerWith(
		dataSpec{id: 1, count: 5, offset: 10, timestamp: 1700000000000}.batch(),
		dataSpec{id: 1, sequence: 5, count: 5, offset: 15, timestamp: 1700000000005}.batch(),
		markerSpec{id: 2, epoch: 7, coordinator: 3}.batch(),
		dataSpec{
			id:            2,
			epoch:         7,
			sequence:      -1,
			count:         3,
			offset:        20,
			timestamp:     1700000000100,
			transactional: true,
		}.batch(),
		markerSpec{id: 3, epoch: 9, coordinator: 12, timestamp: 1700000000200, offset: 23}.batch(),
	)
	// Set the producer's last sequence number directly to match the golden file. No valid sequence of batches produces
	// that value.
	m.producers[2].last().LastSequence = 1
	data := golden(t, "00000000000000000024.snapshot")
	if got := asKafkaReads(encodeSnapshot(m.producers)); !bytes.Equal(got, data) {
		t.Errorf("wrote\n%x, Apache Kafka\n%x", got, data)
	}
	if got := encodeSnapshot(nil); !bytes.Equal(got, golden(t, "00000000000000000000.snapshot")) {
		t.Errorf("no producers: %x", got)
	}
	fsys := memfs.New()
	must.OK(t, vfs.WriteFile(fsys, "/00000000000000000024.snapshot", data))
	read := New(partition, nil)
	from, err := read.Load(fsys, "/", 0, 30, 1700000000300)
	must.OK(t, err)
	if from != 24 || !reflect.DeepEqual(read.ActiveProducers(), m.ActiveProducers()) {
		t.Errorf("from %d, producers %+v, want %+v", from, read.ActiveProducers(), m.ActiveProducers())
	}
	wantUnstable(t, read, 20)
	if again := encodeSnapshot(read.producers); !bytes.Equal(again, data) {
		t.Errorf("came back as %x", again)
	}
}

// asKafkaReads reduces a snapshot to the last entry of each producer, which is the entry that Apache Kafka uses.
func asKafkaReads(data []byte) []byte {
	kept := data[:snapshotHeaderSize:snapshotHeaderSize]
	for rest := data[snapshotHeaderSize:]; len(rest) > 0; rest = rest[snapshotEntrySize:] {
		if next := rest[snapshotEntrySize:]; len(next) > 0 && bytes.Equal(next[:8], rest[:8]) {
			continue
		}
		kept = append(kept, rest[:snapshotEntrySize]...)
	}
	return modified(kept, func(b []byte) []byte {
		binary.BigEndian.PutUint32(b[snapshotCRCEnd:], uint32((len(b)-snapshotHeaderSize)/snapshotEntrySize))
		return b
	})
}

// Every batch that a client may still retry must be detected as a duplicate after a restart. Otherwise a batch that was
// written but not acknowledged would be written twice.
func TestDuplicateBatchesAreDetectedAfterLoadingSnapshot(t *testing.T) {
	m := New(partition, nil)
	var batches []record.Batch
	for i := range 8 {
		b := dataSpec{
			id:        1,
			sequence:  int32(2 * i),
			count:     2,
			offset:    kafka.Offset(10 * i),
			timestamp: int64(i),
		}.batch()
		batches = append(batches, b)
		m.Update(b)
	}
	fsys := memfs.New()
	if _, err := m.TakeSnapshot(fsys, "/", 100); err != nil {
		t.Fatal(err)
	}
	loaded := New(partition, nil)
	if _, err := loaded.Load(fsys, "/", 0, 100, 0); err != nil {
		t.Fatal(err)
	}
	if !reflect.DeepEqual(loaded.ActiveProducers(), m.ActiveProducers()) {
		t.Errorf("producers %+v, want %+v", loaded.ActiveProducers(), m.ActiveProducers())
	}
	for i, b := range batches[len(batches)-maxRecentBatches:] {
		d, err := loaded.Check(b, record.Client)
		if err != nil || d == nil || d.LastOffset != b.LastOffset() || d.Timestamp != b.MaxTimestamp() {
			t.Errorf("batch %d of the last %d, sent again: %+v, %v", i, maxRecentBatches, d, err)
		}
	}
	if d, err := loaded.Check(batches[0], record.Client); d != nil || err == nil {
		t.Errorf("a batch that is forgotten: %+v, %v", d, err)
	}
}

// modified applies change to a copy of a snapshot and recomputes its CRC.
func modified(data []byte, change func(b []byte) []byte) []byte {
	b := change(bytes.Clone(data))
	binary.BigEndian.PutUint32(b[2:], crc32.Checksum(b[snapshotCRCEnd:], castagnoli))
	return b
}

func TestDecodeSnapshotRejectsCorruption(t *testing.T) {
	data := golden(t, "00000000000000000024.snapshot")
	for i := range data { // Decoding must reject a snapshot with a flipped bit in any byte.
		b := bytes.Clone(data)
		b[i] ^= 1 << (i % 8)
		if _, err := decodeSnapshot(b); err == nil {
			t.Errorf("a change of byte %d was not noticed", i)
		}
	}
	for n := range data { // Decoding must reject a snapshot that is cut off at any length.
		if _, err := decodeSnapshot(data[:n]); err == nil {
			t.Errorf("a truncation to %d bytes was not detected", n)
		}
	}
	const first, second, third = snapshotHeaderSize, snapshotHeaderSize + snapshotEntrySize, snapshotHeaderSize +
		2*snapshotEntrySize
	for name, change := range map[string]func(b []byte) []byte{
		"other version": func(b []byte) []byte {
			b[1] = 2
			return b
		},
		"too many entries": func(b []byte) []byte {
			binary.BigEndian.PutUint32(b[6:], 1<<30)
			return b
		},
		"negative entries": func(b []byte) []byte {
			binary.BigEndian.PutUint32(b[6:], 1<<31)
			return b
		},
		"truncated entry": func(b []byte) []byte { return b[:len(b)-1] },
		"id twice": func(b []byte) []byte {
			copy(b[second:second+8], b[first:])
			return b
		},
		"id again": func(b []byte) []byte {
			copy(b[third:third+8], b[first:])
			return b
		},
		"negative id": func(b []byte) []byte {
			b[first] = 0xff
			return b
		},
		"negative delta": func(b []byte) []byte {
			b[first+22] = 0xff
			return b
		},
		"delta over offset": func(b []byte) []byte {
			b[first+23] = 1
			return b
		},
	} {
		_, err := decodeSnapshot(modified(data, change))
		if corrupt := (*CorruptSnapshotError)(nil); !errors.As(err, &corrupt) {
			t.Errorf("%s: %v", name, err)
		}
	}
	if _, err := decodeSnapshot(modified(data, func(b []byte) []byte { return append(b, 0) })); err != nil {
		// Bytes after the last snapshot entry are ignored, as in Apache Kafka.
		t.Errorf("bytes after the last entry: %v", err)
	}
}

func TestSnapshotFileNamesAreFormattedAndParsed(t *testing.T) {
	if got := SnapshotFileName(42); got != "00000000000000000042.snapshot" {
		t.Error(got)
	}
	for name, want := range map[string]kafka.Offset{
		"00000000000000000042.snapshot":         42,
		"00000000000000000000.snapshot":         0,
		"42.snapshot":                           -1,
		"0000000000000000004x.snapshot":         -1,
		"00000000000000000042.log":              -1,
		"-0000000000000000001.snapshot":         -1,
		"00000000000000000042.snapshot.deleted": -1,
		"99999999999999999999.snapshot":         -1,
	} {
		if got, ok := ParseSnapshotFileName(name); ok != (want >= 0) || ok && got != want {
			t.Errorf("%s: %d, %t", name, got, ok)
		}
	}
}

// offsetsIn lists the snapshots in the root of a file system.
func offsetsIn(t *testing.T, fsys vfs.FS) []kafka.Offset {
	t.Helper()
	m := New(partition, nil)
	must.OK(t, m.listSnapshots(fsys, "/"))
	return m.snapshots
}

// managerWithSnapshots appends 35 single-record batches of one producer and takes snapshots at offsets 10, 20 and 30.
func managerWithSnapshots(t *testing.T, fsys vfs.FS) (*Manager, []record.Batch) {
	t.Helper()
	m := New(partition, nil)
	var log []record.Batch
	for o := range int32(35) {
		if o > 0 && o%10 == 0 {
			written, err := m.TakeSnapshot(fsys, "/", kafka.Offset(o))
			must.OK(t, err)
			if !written {
				t.Fatalf("no snapshot at %d", o)
			}
		}
		b := dataSpec{id: 1, sequence: o, offset: kafka.Offset(o), timestamp: int64(o)}.batch()
		log = append(log, b)
		m.Update(b)
	}
	return m, log
}

func TestTakeSnapshotDoesNotRewriteExistingSnapshot(t *testing.T) {
	fsys := memfs.New()
	m, _ := managerWithSnapshots(t, fsys)
	for offset, want := range map[kafka.Offset]bool{30: false} {
		if got, err := m.TakeSnapshot(fsys, "/", offset); got != want || err != nil {
			t.Errorf("snapshot at %d: %t, %v", offset, got, err)
		}
	}
	if latest, _ := m.LatestSnapshotOffset(); latest != 30 {
		t.Errorf("latest %d", latest)
	}
	if oldest := m.snapshots[0]; oldest != 10 {
		t.Errorf("oldest %d", oldest)
	}
}

func TestLoadUsesNewestValidSnapshot(t *testing.T) {
	for name, test := range map[string]struct {
		damage     func(fsys *memfs.FS) error
		start, end kafka.Offset
		from       kafka.Offset
		left       []kafka.Offset
	}{
		"newest":              {end: 35, from: 30, left: []kafka.Offset{10, 20, 30}},
		"log ends before it":  {end: 29, from: 20, left: []kafka.Offset{10, 20}},
		"log ends at it":      {end: 30, from: 30, left: []kafka.Offset{10, 20, 30}},
		"log begins after it": {start: 15, end: 35, from: 30, left: []kafka.Offset{20, 30}},
		"log begins at it":    {start: 30, end: 35, from: 30, left: nil},
		"newest is empty":     {end: 35, from: 20, left: []kafka.Offset{10, 20}, damage: damage(30, nil)},
		"two are torn": {
			end:    35,
			from:   10,
			left:   []kafka.Offset{10},
			damage: both(damage(30, []byte("x")), damage(20, make([]byte, 56))),
		},
		"all are gone": {
			end:    35,
			from:   0,
			damage: func(fsys *memfs.FS) error { return fsys.Remove("/" + SnapshotFileName(10)) },
			start:  0,
		},
		"other files are left": {
			end:    35,
			from:   30,
			left:   []kafka.Offset{10, 20, 30},
			damage: func(fsys *memfs.FS) error { return vfs.WriteFile(fsys, "/00000000000000000031.log", nil) },
		},
	} {
		t.Run(name, func(t *testing.T) {
			fsys := memfs.New()
			_, log := managerWithSnapshots(t, fsys)
			if name == "all are gone" {
				must.OK(t, fsys.Remove("/"+SnapshotFileName(20)))
				must.OK(t, fsys.Remove("/"+SnapshotFileName(30)))
			}
			if test.damage != nil {
				must.OK(t, test.damage(fsys))
			}
			m := New(partition, nil)
			from, err := m.Load(fsys, "/", test.start, test.end, 100)
			must.OK(t, err)
			if from != test.from || m.MapEndOffset() != from {
				t.Errorf("replay from %d, want %d", from, test.from)
			}
			if left := offsetsIn(t, fsys); !slices.Equal(left, test.left) {
				t.Errorf("snapshots left %v, want %v", left, test.left)
			}
			for _, b := range log[from:test.end] {
				_, err := m.Replay(b)
				must.OK(t, err)
			}
			if e := m.ActiveProducers()[0]; e.LastSequence != int32(test.end)-1 || m.MapEndOffset() != test.end {
				t.Errorf("after replay %+v, map end %d", e, m.MapEndOffset())
			}
		})
	}
}

func damage(offset kafka.Offset, content []byte) func(fsys *memfs.FS) error {
	return func(fsys *memfs.FS) error { return vfs.WriteFile(fsys, "/"+SnapshotFileName(offset), content) }
}

func both(a, b func(*memfs.FS) error) func(*memfs.FS) error {
	return func(fsys *memfs.FS) error { return errors.Join(a(fsys), b(fsys)) }
}

func TestLoadRestoresProducerStateAfterTruncation(t *testing.T) {
	fsys := memfs.New()
	m, _ := managerWithSnapshots(t, fsys)
	if from, err := m.Load(fsys, "/", 0, 35, 100); from != 35 || err != nil || m.producers[1].n != maxRecentBatches {
		t.Errorf("nothing truncated: replay from %d, %v", from, err)
	}
	if from, err := m.Load(fsys, "/", 0, 25, 100); from != 20 || err != nil || m.producers[1].n != maxRecentBatches {
		t.Errorf("truncated to 25: replay from %d, %v", from, err)
	}
	// A state without producers needs no replay after a truncation.
	m = New(partition, nil)
	m.SetMapEndOffset(50)
	if from, err := m.Load(memfs.New(), "/", 0, 25, 100); from != 25 || err != nil {
		t.Errorf("no producers: replay from %d, %v", from, err)
	}
}

func TestLoadDropsExpiredProducers(t *testing.T) {
	fsys := memfs.New()
	config := new(Config)
	config.ExpirationMs.Store(50)
	m := New(partition, config)
	m.Update(dataSpec{id: 1, timestamp: 100}.batch())
	m.Update(dataSpec{id: 2, offset: 1, timestamp: 100, transactional: true}.batch())
	m.Update(dataSpec{id: 3, offset: 2, timestamp: 101}.batch())
	_, err := m.TakeSnapshot(fsys, "/", 3)
	must.OK(t, err)
	m = New(partition, config)
	_, err = m.Load(fsys, "/", 0, 3, 150)
	must.OK(t, err)
	if m.Len() != 2 || m.producers[1] != nil {
		t.Errorf("producers %+v", m.ActiveProducers())
	}
}

func TestRaisingLogStartOffsetUpdatesProducerState(t *testing.T) {
	fsys := memfs.New()
	m, _ := managerWithSnapshots(t, fsys)
	m.Update(dataSpec{id: 2, offset: 35, transactional: true}.batch())
	m.Update(markerSpec{id: 2, offset: 36}.batch())
	m.OnLogStartOffsetIncremented(40)
	wantUnstable(t, m, -1)
	if m.MapEndOffset() != 40 || m.Len() != 2 {
		t.Errorf("map end %d, %d producers", m.MapEndOffset(), m.Len())
	}
}

func TestSnapshotRemovalDeletesOnlySelectedOffsets(t *testing.T) {
	for name, test := range map[string]struct {
		remove func(m *Manager, fsys vfs.FS) error
		left   []kafka.Offset
	}{
		"before 20": {
			func(m *Manager, fsys vfs.FS) error { return m.DeleteSnapshotsBefore(fsys, "/", 20) },
			[]kafka.Offset{20, 30},
		},
		"of a segment": {
			func(m *Manager, fsys vfs.FS) error { return m.RemoveSnapshot(fsys, "/", 20) },
			[]kafka.Offset{10, 30},
		},
		"of no segment": {
			func(m *Manager, fsys vfs.FS) error { return m.RemoveSnapshot(fsys, "/", 25) },
			[]kafka.Offset{10, 20, 30},
		},
	} {
		t.Run(name, func(t *testing.T) {
			fsys := memfs.New()
			m, _ := managerWithSnapshots(t, fsys)
			for _, o := range []kafka.Offset{10, 20, 30} {
				must.OK(t, vfs.SyncFile(fsys, "/"+SnapshotFileName(o)))
			}
			must.OK(t, fsys.SyncDir("/"))
			must.OK(t, test.remove(m, fsys))
			for where, fsys := range map[string]vfs.FS{
				"now":                   fsys,
				"after a power failure": fsys.CrashClone(memfs.CrashOptions{}),
			} {
				if left := offsetsIn(t, fsys); !slices.Equal(left, test.left) {
					t.Errorf("%s: snapshots left %v, want %v", where, left, test.left)
				}
			}
			if !slices.Equal(m.snapshots, test.left) {
				t.Errorf("remembered %v, want %v", m.snapshots, test.left)
			}
		})
	}
}

// The test simulates a power failure after writing unsynced snapshots. Loading and replaying must restore the same
// state, whichever snapshots survive.
func TestLoadRestoresProducerStateAfterCrash(t *testing.T) {
	froms := map[kafka.Offset]int{}
	for seed := range uint64(300) {
		mem := memfs.New()
		live, log := managerWithSnapshots(t, mem)
		fsys := mem.CrashClone(memfs.CrashOptions{Seed: seed, KeepPercent: 60, TearPercent: 30})
		m := New(partition, nil)
		from, err := m.Load(fsys, "/", 0, 35, 100)
		must.OK(t, err)
		froms[from]++
		for _, b := range log[from:] {
			_, err := m.Replay(b)
			must.OK(t, err)
		}
		if !reflect.DeepEqual(m.ActiveProducers(), live.ActiveProducers()) {
			t.Fatalf("seed %d, from %d: %+v, want %+v", seed, from, m.ActiveProducers(), live.ActiveProducers())
		}
	}
	if len(froms) != 4 {
		t.Errorf("replays from %v, want all of 0, 10, 20, 30", froms)
	}
}

// The test fails each file operation of taking, loading and removing snapshots in turn. The error must be returned, and
// the steps must succeed when they are repeated.
func TestSnapshotOperationsReturnIOErrors(t *testing.T) {
	boom := errors.New("boom")
	steps := func(fsys vfs.FS) error {
		m := managerWith(dataSpec{id: 1, count: 10}.batch())
		_, err := m.TakeSnapshot(fsys, "/", 10)
		if err == nil {
			m = New(partition, nil)
			_, err = m.Load(fsys, "/", 0, 10, 100)
		}
		if err == nil {
			_, err = m.Load(fsys, "/", 0, 5, 100)
		}
		if err == nil {
			_, err = m.TakeSnapshot(fsys, "/", 20)
		}
		if err == nil {
			err = m.RemoveSnapshot(fsys, "/", 20)
		}
		return err
	}
	for n := 1; ; n++ {
		fsys := faultfs.New(memfs.New())
		// Do not inject an error into Close, because close errors are ignored for files that were only read.
		fault := fsys.FailNth(n, boom, faultfs.Create, faultfs.Open, faultfs.Read, faultfs.Size, faultfs.Write,
			faultfs.Sync, faultfs.Remove, faultfs.ReadDir, faultfs.SyncDir)
		err := steps(fsys)
		if fault.Hits() == 0 {
			must.OK(t, err)
			if n < 12 {
				t.Errorf("only %d operations", n-1)
			}
			return
		}
		if !errors.Is(err, boom) {
			t.Fatalf("n = %d: %v", n, err)
		}
		must.OK(t, steps(fsys))
	}
}

func FuzzDecodeSnapshot(f *testing.F) {
	f.Add(golden(f, "00000000000000000024.snapshot")[snapshotCRCEnd:])
	f.Add([]byte{0, 0, 0, 0})
	f.Fuzz(func(t *testing.T, body []byte) {
		data := modified(append([]byte{0, snapshotVersion, 0, 0, 0, 0}, body...), func(b []byte) []byte { return b })
		entries, err := decodeSnapshot(data)
		if err != nil {
			return
		}
		m := New(partition, nil)
		m.restore(entries, 0)
		m.RemoveExpired(0)
		for _, e := range m.ActiveProducers() {
			_, _ = m.Check(dataSpec{id: e.ProducerID, epoch: e.ProducerEpoch}.batch(), record.Client)
			m.Update(dataSpec{id: e.ProducerID, epoch: e.ProducerEpoch, transactional: true}.batch())
			m.Update(markerSpec{id: e.ProducerID, epoch: e.ProducerEpoch, offset: 1}.batch())
		}
		if _, err := decodeSnapshot(encodeSnapshot(m.producers)); err != nil {
			t.Fatal(err)
		}
	})
}

func TestParseSnapshotListsEachRecentBatch(t *testing.T) {
	m := managerWith(
		dataSpec{id: 1, count: 2, timestamp: 10, transactional: true}.batch(),
		dataSpec{id: 1, sequence: 2, offset: 2, timestamp: 20, transactional: true}.batch(),
		markerSpec{id: 2, epoch: 4, offset: 3, timestamp: 30, coordinator: 7}.batch(),
	)
	want := []SnapshotEntry{
		{Entry{1, 0, 1, 10, -1, -1}, 1, 1},
		{Entry{1, 0, 2, 20, -1, 0}, 2, 0},
		{Entry{2, 4, -1, 30, 7, -1}, -1, 0},
	}
	if got := must.Get(ParseSnapshot(m.Snapshot()))(t); !slices.Equal(got, want) {
		t.Errorf("got %+v, want %+v", got, want)
	}
	if got := m.SnapshotEntries(); !slices.Equal(got, want[1:]) {
		t.Errorf("got the current state %+v, want %+v", got, want[1:])
	}
	if got := must.Get(ParseSnapshot(New(partition, nil).Snapshot()))(t); len(got) > 0 {
		t.Errorf("got %+v for no producers", got)
	}

	// Two entries of one producer must both have a batch, even if their epochs are equal.
	for _, entry := range []int{0, 1} {
		_, err := ParseSnapshot(modified(m.Snapshot(), func(b []byte) []byte {
			const lastOffsetAt = 14
			b[snapshotHeaderSize+entry*snapshotEntrySize+lastOffsetAt] = 0xff
			return b
		}))
		if _, corrupt := errors.AsType[*CorruptSnapshotError](err); !corrupt {
			t.Errorf("entry %d has no batch: got %v", entry, err)
		}
	}
}

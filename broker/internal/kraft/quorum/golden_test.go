package quorum

import (
	"bytes"
	"encoding/binary"
	"errors"
	"os"
	"path/filepath"
	"reflect"
	"testing"

	"moldau.dev/moldau/broker/internal/kraft/metadatalog"
	"moldau.dev/moldau/broker/internal/kraft/snapshot"
	"moldau.dev/moldau/internal/base/vfs"
	"moldau.dev/moldau/internal/base/vfs/memfs"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/record"
)

// The directories in testdata/kafka were written by Apache Kafka 4.4.0, which was formatted, started, given one or two
// topics, and stopped. "dynamic" uses kraft.version 1, and "static" uses controller.quorum.voters.

// loadKafkaDir copies a directory from testdata/kafka into an in-memory file system.
func loadKafkaDir(t testing.TB, kind string) *memfs.FS {
	t.Helper()
	fsys := memfs.New()
	dir := filepath.Join(testDir, metadatalog.DirName)
	if err := errors.Join(fsys.MkdirAll(dir, 0o755), fsys.SyncDir("/"), fsys.SyncDir(testDir)); err != nil {
		t.Fatal(err)
	}
	entries, err := os.ReadDir(filepath.Join("testdata", "kafka", kind))
	if err != nil {
		t.Fatal(err)
	}
	for _, e := range entries {
		if err := vfs.WriteFileAtomic(fsys, filepath.Join(dir, e.Name()), golden(t, kind, e.Name())); err != nil {
			t.Fatal(err)
		}
	}
	return fsys
}

func golden(t testing.TB, kind, name string) []byte {
	t.Helper()
	b, err := os.ReadFile(filepath.Join("testdata", "kafka", kind, name))
	if err != nil {
		t.Fatal(err)
	}
	return b
}

// kafkaVoter returns the only voter in testdata/kafka/dynamic.
func kafkaVoter(t testing.TB) Voter {
	directory, err := kafka.ParseUUID("qrJwD7OMSpCnBBS5X3C5PA")
	if err != nil {
		t.Fatal(err)
	}
	return StandaloneVoter(1, directory, Endpoint{Name: "CONTROLLER", Host: "127.0.0.1", Port: 29193})
}

func kafkaOptions(t testing.TB, kind string, fsys vfs.FS) Options {
	o := testOptions(t, fsys)
	if kind == "static" {
		o.Voters = []Voter{{ID: 1}}
	} else {
		o.DirectoryID = kafkaVoter(t).DirectoryID
	}
	return o
}

// Format writes the same bytes as Apache Kafka, except for timestamps.
func TestFormatWritesSameBytesAsKafka(t *testing.T) {
	for kind, voters := range map[string][]Voter{"dynamic": {kafkaVoter(t)}, "static": nil} {
		t.Run(kind, func(t *testing.T) {
			fsys := memfs.New()
			if err := fsys.MkdirAll(testDir, 0o755); err != nil {
				t.Fatal(err)
			}
			format(t, fsys, voters...)
			got, err := vfs.ReadFile(fsys, filepath.Join(testDir, metadatalog.DirName, snapshot.Bootstrap.Name()))
			if err != nil {
				t.Fatal(err)
			}
			want := golden(t, kind, snapshot.Bootstrap.Name())
			if got, want := withoutTimes(t, got), withoutTimes(t, want); !bytes.Equal(got, want) {
				t.Fatalf("got\n%x\nwant\n%x", got, want)
			}
		})
	}
}

// withoutTimes blanks the timestamps of batches and snapshot headers, and the CRCs.
func withoutTimes(t *testing.T, b []byte) []byte {
	t.Helper()
	b = bytes.Clone(b)
	for rest := b; len(rest) > 0; {
		batch, next, err := record.Read(rest)
		if err != nil {
			t.Fatal(err)
		}
		for r, err := range batch.Records(maxBatchBytes) {
			if err != nil {
				t.Fatal(err)
			}
			kind, err := record.ParseControlKey(r.Key)
			if batch.IsControl() && err == nil && kind == record.ControlSnapshotHeader {
				binary.BigEndian.PutUint64(r.Value[2:], 0)
			}
		}
		clear(batch[17:21]) // Clear the CRC.
		clear(batch[27:43]) // Clear the base and max timestamps.
		rest = next
	}
	return b
}

func TestQuorumStateFileMatchesKafka(t *testing.T) {
	dynamic := newVoterSet(1, []Voter{kafkaVoter(t)}, 2)
	static := newVoterSet(0, []Voter{{ID: 1}}, -1)
	for kind, set := range map[string]voterSet{"dynamic": dynamic, "static": static} {
		want := golden(t, kind, quorumStateFile)
		state, err := decodeQuorumState(want)
		if err != nil {
			t.Fatal(err)
		}
		if state != (quorumState{leader: 1, epoch: 1, voted: -1}) {
			t.Errorf("%s: %+v", kind, state)
		}
		if got := state.encode(set); !bytes.Equal(got, want) {
			t.Errorf("%s: wrote %s, want %s", kind, got, want)
		}
	}
}

// The quorum opens a directory written by Apache Kafka, and appends to it without changing the existing bytes.
func TestOpensDirectoryWrittenByKafka(t *testing.T) {
	for kind, topics := range map[string][]string{"dynamic": {"alpha", "beta"}, "static": {"alpha"}} {
		t.Run(kind, func(t *testing.T) {
			fsys := loadKafkaDir(t, kind)
			q := open(t, kafkaOptions(t, kind, fsys))
			before := q.log.end
			if err := q.becomeLeader(); err != nil {
				t.Fatal(err)
			}
			for _, topic := range topics {
				if q.Metadata.Image().Topic(topic) == nil {
					t.Errorf("topic %s is missing", topic)
				}
			}
			if q.leadership.epoch != 2 || q.applied.offset != before.offset+1 {
				t.Errorf("epoch %d, offset %d; want 2 and one record after %d",
					q.leadership.epoch, q.applied.offset, before.offset)
			}
			if err := q.do(setConfig("a", "1")); err != nil {
				t.Fatal(err)
			}
			if err := q.Close(); err != nil {
				t.Fatal(err)
			}
			// The bytes that Kafka wrote must be unchanged.
			log := golden(t, kind, "00000000000000000000.log")
			now, err := vfs.ReadFile(fsys, q.log.records.Segments()[0].Path)
			if size := q.log.records.Size(); err != nil || !bytes.HasPrefix(now, log) || size <= int64(len(log)) {
				t.Fatalf("the log of %d bytes became %d bytes, %v", len(log), size, err)
			}
		})
	}
}

// A new log starts with the same control records as Apache Kafka's.
func TestInitialControlRecordsMatchKafka(t *testing.T) {
	for kind, voters := range map[string][]Voter{"dynamic": {kafkaVoter(t)}, "static": nil} {
		control := func(q *steppedQuorum) (records []record.ControlRecord) {
			err := q.log.records.Scan(0, q.log.end.offset, func(b record.Batch) {
				if some, err := b.ControlRecords(); b.IsControl() && err == nil {
					records = append(records, some...)
				}
			})
			if err = errors.Join(err, q.Close()); err != nil {
				t.Fatal(err)
			}
			return records
		}
		want := control(open(t, kafkaOptions(t, kind, loadKafkaDir(t, kind))))
		fsys := newFormattedFS(t)
		format(t, fsys, voters...)
		ours := open(t, kafkaOptions(t, kind, fsys))
		if err := ours.becomeLeader(); err != nil {
			t.Fatal(err)
		}
		if got := control(ours); len(want) == 0 || !reflect.DeepEqual(got, want) {
			t.Errorf("%s: got\n%x\nwant\n%x", kind, got, want)
		}
	}
}

func FuzzDecodeQuorumState(f *testing.F) {
	f.Add(golden(f, "dynamic", quorumStateFile))
	f.Add(golden(f, "static", quorumStateFile))
	f.Add([]byte(`{"leaderId":1}`))
	f.Fuzz(func(t *testing.T, data []byte) {
		s, err := decodeQuorumState(data)
		if err != nil {
			return
		}
		again, err := decodeQuorumState(s.encode(voterSet{kraftVersion: 1}))
		if err != nil || again != s {
			t.Fatalf("%+v became %+v, %v", s, again, err)
		}
	})
}

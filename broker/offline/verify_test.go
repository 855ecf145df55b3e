package offline

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"moldau.dev/moldau/broker/internal/kraft/quorum"
	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/broker/internal/storage/checkpoint"
	"moldau.dev/moldau/broker/internal/storage/leaderepoch"
	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/base/vfs"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/record"
)

func TestVerifyAcceptsCleanLogDir(t *testing.T) {
	t.Parallel()
	w := newFixture(t)
	findings, s := w.verify()
	for _, f := range findings {
		t.Error(f)
	}
	if s.Partitions != 2 || s.Records < 600 || s.Batches < 200 || s.Bytes < 100_000 || s.Segments < 4 {
		t.Errorf("too little was read: %+v", s)
	}
	if findings, _ := w.verify(testPartitionDir); len(findings) > 0 {
		t.Errorf("got findings for the partition directory alone: %v", findings)
	}
}

func TestVerifyAcceptsOffloadedLog(t *testing.T) {
	t.Parallel()
	w := newFixture(t)
	for _, suffix := range []string{".index", ".timeindex", ".txnindex", ".log"} {
		must.OK(w.t, w.fs.Remove(w.file(0, suffix)))
	}
	w.write(testDir+"/remote-log-metadata.snapshot", []byte("snapshot"))
	for _, dir := range []string{"/.remote-cache", "/remote-log-index-cache"} {
		must.OK(w.t, w.fs.MkdirAll(testDir+dir, 0o755))
		w.write(testDir+dir+"/00000000000000000000.log", []byte("partial"))
	}
	if findings, _ := w.verify(); len(findings) > 0 {
		t.Errorf("got the findings %v", findings)
	}
}

// nthBatch returns the position of the n-th batch in a .log file.
func nthBatch(b []byte, n int) int {
	position := 0
	for range n {
		size, err := record.PeekSize(b[position:])
		if err != nil {
			panic(err)
		}
		position += size
	}
	return position
}

// modifyBatch modifies the batch at position in place and recomputes its checksum.
func modifyBatch(b []byte, position int, change func(batch record.Batch)) []byte {
	size, err := record.PeekSize(b[position:])
	if err != nil {
		panic(err)
	}
	batch := record.Batch(b[position : position+size])
	change(batch)
	t, max := batch.TimestampType(), batch.MaxTimestamp()
	// Recompute the batch's checksum by changing the max timestamp and changing it back, because SetMaxTimestamp
	// updates the CRC.
	batch.SetMaxTimestamp(t, max+1)
	batch.SetMaxTimestamp(t, max)
	return b
}

// damages lists ways to damage a log directory, each with the severities and codes of the expected findings.
var damages = []struct {
	name string
	do   func(w *fixture)
	want []string
}{
	{"a flipped bit in a value", func(w *fixture) {
		w.edit(w.file(1, ".log"), func(b []byte) []byte {
			b[nthBatch(b, 3)+100] ^= 4
			return b
		})
	}, []string{"error batch-crc"}},
	{"a batch length beyond the end of the file", func(w *fixture) {
		w.edit(w.file(1, ".log"), func(b []byte) []byte {
			b[nthBatch(b, 3)+8] = 0x70
			return b
		})
	}, []string{"error batch-torn", "error records-unreadable"}},
	{"an impossible length", func(w *fixture) {
		w.edit(w.file(1, ".log"), func(b []byte) []byte {
			b[nthBatch(b, 3)+8] = 0xff
			return b
		})
	}, []string{"error batch-framing", "error records-unreadable"}},
	{"an invalid magic byte", func(w *fixture) {
		w.edit(w.file(1, ".log"), func(b []byte) []byte {
			b[nthBatch(b, 3)+16] = 9
			return b
		})
	}, []string{"error batch-framing", "error records-unreadable"}},
	{"a hole of zeros", func(w *fixture) {
		w.edit(w.file(1, ".log"), func(b []byte) []byte {
			clear(b[nthBatch(b, 3) : nthBatch(b, 5)+20])
			return b
		})
	}, []string{"error batch-framing", "error records-unreadable"}},
	{"zeros at the end of a segment", func(w *fixture) {
		w.edit(w.file(1, ".log"), func(b []byte) []byte { return append(b, make([]byte, 100)...) })
	}, []string{"error zero-bytes"}},
	{"the end of the last segment cut off", func(w *fixture) {
		n := len(w.segments()) - 1
		w.edit(w.file(n, ".log"), func(b []byte) []byte { return b[:len(b)-7] })
	}, []string{"error batch-torn"}},
	{"the end of the last segment cut off in a crash", func(w *fixture) {
		n := len(w.segments()) - 1
		w.edit(w.file(n, ".log"), func(b []byte) []byte { return b[:len(b)-7] })
		w.removeCleanShutdown()
		must.OK(w.t, w.fs.Remove(testPartitionDir+"/00000000000000000600.snapshot"))
		for _, name := range []string{checkpoint.HighWatermarkFile, checkpoint.RecoveryPointFile} {
			w.write(testDir+"/"+name, []byte("0\n1\nevents 0 590\n"))
		}
	}, []string{"warning batch-torn"}},
	{"missing records below the recovery point", func(w *fixture) {
		n := len(w.segments()) - 1
		w.edit(w.file(n, ".log"), func(b []byte) []byte { return b[:nthBatch(b, 2)] })
		for _, suffix := range []string{".index", ".timeindex", ".txnindex"} {
			must.OK(w.t, vfs.RemoveIfExists(w.fs, w.file(n, suffix)))
		}
		w.edit(testDir+"/"+checkpoint.HighWatermarkFile, func([]byte) []byte { return []byte("0\n1\nevents 0 10\n") })
	}, []string{"error recovery-point-beyond-end", "warning producer-snapshot-beyond-end"}},
	{"a malformed record", func(w *fixture) {
		w.edit(w.file(1, ".log"), func(b []byte) []byte {
			return modifyBatch(b, nthBatch(b, 3), func(batch record.Batch) { batch[61] = 0x03 })
		})
	}, []string{"error record-corrupt"}},
	{"a record offset outside its batch", func(w *fixture) {
		w.edit(w.file(1, ".log"), func(b []byte) []byte {
			return modifyBatch(b, nthBatch(b, 3), func(batch record.Batch) {
				at := bytes.Index(batch[61:], []byte("key")) + 61
				// Set the record's offset delta to 20 (zigzag-encoded as 40), which is outside the batch's offset
				// range.
				batch[at-2] = 40
			})
		})
	}, []string{"error record-offset"}},
	{"a wrong maximum timestamp", func(w *fixture) {
		w.edit(w.file(1, ".log"), func(b []byte) []byte {
			return modifyBatch(b, nthBatch(b, 3), func(batch record.Batch) {
				batch.SetMaxTimestamp(record.CreateTime, batch.MaxTimestamp()-1)
			})
		})
	}, []string{"warning batch-max-timestamp", "error timeindex-mismatch"}},
	{"a missing segment", func(w *fixture) {
		for _, suffix := range []string{".log", ".index", ".timeindex", ".txnindex"} {
			must.OK(w.t, vfs.RemoveIfExists(w.fs, w.fileAfterRemoval(1, suffix)))
		}
	}, []string{"error offset-gap"}},
	{"a gap in a log that was compacted in the past", func(w *fixture) {
		for _, suffix := range []string{".log", ".index", ".timeindex", ".txnindex"} {
			must.OK(w.t, vfs.RemoveIfExists(w.fs, w.fileAfterRemoval(1, suffix)))
		}
		w.write(testDir+"/"+checkpoint.CleanerOffsetFile, []byte("0\n1\nevents 0 600\n"))
	}, nil},
	{"a duplicate batch", func(w *fixture) {
		w.edit(w.file(1, ".log"), func(b []byte) []byte {
			at, end := nthBatch(b, 3), nthBatch(b, 4)
			return slices.Concat(b[:end], b[at:end], b[end:])
		})
		must.OK(w.t, w.fs.Remove(w.file(1, ".index")))
	}, []string{"error offset-order", "warning index-missing"}},
	{"a decreasing leader epoch", func(w *fixture) {
		n := len(w.segments()) - 1
		w.edit(w.file(n, ".log"), func(b []byte) []byte {
			record.Batch(b[nthBatch(b, 1):]).SetLeaderEpoch(0)
			return b
		})
	}, []string{"error leader-epoch-order"}},
	{"an index that is missing", func(w *fixture) {
		must.OK(w.t, w.fs.Remove(w.file(1, ".index")))
	}, []string{"warning index-missing"}},
	{"an index without its log", func(w *fixture) {
		w.write(testPartitionDir+"/00000000000000099999.index", []byte("12345678"))
	}, []string{"warning index-without-log"}},
	{"a wrong position in an index entry", func(w *fixture) {
		w.edit(w.file(1, ".index"), func(b []byte) []byte {
			b[15]++
			return b
		})
	}, []string{"error index-position"}},
	{"a wrong offset in an index entry", func(w *fixture) {
		w.edit(w.file(1, ".index"), func(b []byte) []byte {
			b[11]--
			return b
		})
	}, []string{"error index-offset"}},
	{"index entries out of order", func(w *fixture) {
		w.edit(w.file(1, ".index"), func(b []byte) []byte { return slices.Concat(b[:8], b[16:24], b[8:16], b[24:]) })
	}, []string{"error index-order"}},
	{"an index beyond the end", func(w *fixture) {
		w.edit(w.file(1, ".index"), func(b []byte) []byte { return append(b, 0, 0, 0x10, 0, 0, 1, 0, 0) })
	}, []string{"error index-position"}},
	{"half an index entry", func(w *fixture) {
		w.edit(w.file(1, ".index"), func(b []byte) []byte { return b[:len(b)-3] })
	}, []string{"warning index-size"}},
	{"an index filled with zeros", func(w *fixture) {
		w.edit(w.file(1, ".index"), func(b []byte) []byte { return append(b, make([]byte, 800)...) })
	}, []string{"warning zero-bytes"}},
	{"a wrong timestamp in the time index", func(w *fixture) {
		w.edit(w.file(1, ".timeindex"), func(b []byte) []byte {
			b[19]++
			return b
		})
	}, []string{"error timeindex-mismatch"}},
	{"time index entries out of order", func(w *fixture) {
		w.edit(w.file(1, ".timeindex"), func(b []byte) []byte {
			b[12] = 0x80
			return b
		})
	}, []string{"error index-order"}},
	{"a missing transaction index", func(w *fixture) {
		must.OK(w.t, w.fs.Remove(w.file(0, ".txnindex")))
	}, []string{"error txnindex-missing-entry"}},
	{"a transaction that was not aborted", func(w *fixture) {
		w.edit(w.file(0, ".txnindex"), func(b []byte) []byte {
			extra := slices.Clone(b[:34])
			binary.BigEndian.PutUint64(extra[10:], 1)
			binary.BigEndian.PutUint64(extra[18:], 2)
			return append(extra, b...)
		})
	}, []string{"warning txnindex-extra-entry"}},
	{"a transaction index of another version", func(w *fixture) {
		w.edit(w.file(0, ".txnindex"), func(b []byte) []byte {
			b[1] = 7
			return b
		})
	}, []string{"error txnindex-format"}},
	{"a torn producer snapshot", func(w *fixture) {
		w.edit(w.file(1, ".snapshot"), func(b []byte) []byte { return b[:len(b)-5] })
	}, []string{"warning producer-snapshot-corrupt"}},
	{"a producer snapshot from another offset", func(w *fixture) {
		w.write(w.file(1, ".snapshot"), w.read(w.file(2, ".snapshot")))
	}, []string{"error producer-snapshot-mismatch"}},
	{"a malformed leader epoch checkpoint", func(w *fixture) {
		w.write(testPartitionDir+"/"+leaderepoch.File, []byte("garbage"))
	}, []string{"warning leader-epoch-corrupt"}},
	{"a wrong start offset of a leader epoch", func(w *fixture) {
		w.edit(testPartitionDir+"/"+leaderepoch.File, func(b []byte) []byte {
			lines := strings.Split(string(b), "\n")
			lines[3] = lines[3] + "1"
			return []byte(strings.Join(lines, "\n"))
		})
	}, []string{"error leader-epoch-mismatch"}},
	{"a missing leader epoch checkpoint", func(w *fixture) {
		must.OK(w.t, w.fs.Remove(testPartitionDir+"/"+leaderepoch.File))
	}, []string{"error leader-epoch-mismatch"}},
	{"a directory without files", func(w *fixture) {
		must.OK(w.t, w.fs.RemoveAll(testPartitionDir))
		must.OK(w.t, w.fs.MkdirAll(testPartitionDir, 0o755))
		must.OK(w.t, checkpoint.WritePartitionMetadata(w.fs, testPartitionDir,
			checkpoint.PartitionMetadata{TopicID: testTopicID}))
	}, []string{"error no-segments"}},
	{"a directory that is missing", func(w *fixture) {
		must.OK(w.t, w.fs.RemoveAll(testPartitionDir))
	}, []string{"error partition-missing"}},
	{"a wrong topic ID", func(w *fixture) {
		must.OK(w.t, checkpoint.WritePartitionMetadata(w.fs, testPartitionDir,
			checkpoint.PartitionMetadata{TopicID: kafka.UUID{15: 99}}))
	}, []string{"error topic-id-mismatch"}},
	{"a malformed topic ID", func(w *fixture) {
		w.write(testPartitionDir+"/partition.metadata", []byte("version: 0\ntopic_id: x y\n"))
	}, []string{"warning partition-metadata", "warning partition-metadata"}},
	{"a partition that is not in the metadata", func(w *fixture) {
		w.copyDir(testPartitionDir, "/data/unknown-0")
	}, []string{"warning stray"}},
	{"meta.properties that is missing", func(w *fixture) {
		must.OK(w.t, w.fs.Remove(testDir+"/meta.properties"))
	}, []string{"error meta-properties"}},
	{"meta.properties without node id", func(w *fixture) {
		w.write(testDir+"/meta.properties", []byte("version=1\ncluster.id=x\n"))
	}, []string{"error meta-properties"}},
	{"a malformed offset checkpoint", func(w *fixture) {
		w.write(testDir+"/"+checkpoint.HighWatermarkFile, []byte("0\n7\n"))
	}, []string{"warning checkpoint-corrupt"}},
	{"a high watermark beyond the end", func(w *fixture) {
		w.write(testDir+"/"+checkpoint.HighWatermarkFile, []byte("0\n1\nevents 0 999999\n"))
	}, []string{"error high-watermark-beyond-end"}},
	{"a log start beyond the end", func(w *fixture) {
		w.write(testDir+"/"+checkpoint.LogStartOffsetFile, []byte("0\n1\nevents 0 999999\n"))
	}, []string{"error log-start-beyond-end"}},
	{"a malformed quorum-state file", func(w *fixture) {
		w.write(testMetadataDir+"/"+quorum.StateFile, []byte("{"))
	}, []string{"error quorum-state"}},
	{"a metadata record of an unknown type", func(w *fixture) {
		w.edit(testMetadataDir+"/00000000000000000000.log", func(b []byte) []byte {
			next := record.NewBuilder(record.Options{
				BaseOffset:    5,
				LeaderEpoch:   1,
				ProducerID:    -1,
				ProducerEpoch: -1,
				BaseSequence:  -1,
			})
			next.Append(1000, nil, []byte{1, 99, 0})
			return append(b, next.Build()...)
		})
	}, []string{"error metadata-record"}},
	{"a partition record for an unknown topic", func(w *fixture) {
		w.edit(testMetadataDir+"/00000000000000000000.log", func(b []byte) []byte {
			return append(b, metadataBatches(5, &metadata.PartitionRecord{Version: 2, TopicID: kafka.UUID{3: 3}})...)
		})
	}, []string{"error metadata-replay"}},
	{"a torn metadata snapshot", func(w *fixture) {
		w.edit(testMetadataDir+"/00000000000000000000-0000000000.checkpoint",
			func(b []byte) []byte { return b[:len(b)/2] })
		must.OK(w.t, w.fs.Rename(testMetadataDir+"/00000000000000000000-0000000000.checkpoint",
			testMetadataDir+"/00000000000000000003-0000000001.checkpoint"))
	}, []string{"error metadata-snapshot-corrupt"}},
	{"a gap at the start of the metadata log", func(w *fixture) {
		must.OK(w.t, w.fs.Rename(testMetadataDir+"/00000000000000000000.log",
			testMetadataDir+"/00000000000000000004.log"))
	}, []string{"error metadata-gap", "error offset-order"}},
}

// fileAfterRemoval returns the path of a file of the n-th segment. Unlike the method file, it still finds the index
// files of segment 1 after a test case has removed that segment's .log file.
func (w *fixture) fileAfterRemoval(n int, suffix string) string {
	const second = 1
	if n == second && suffix != ".log" {
		return filepath.Join(testPartitionDir, fmt.Sprintf("%020d%s", w.removedSegmentBase(), suffix))
	}
	return w.file(n, suffix)
}

// removedSegmentBase returns the base offset of the segment whose .log file is missing, or -1.
func (w *fixture) removedSegmentBase() int64 {
	f, err := scanPartitionDir(w.fs, testPartitionDir)
	must.OK(w.t, err)
	for _, orphan := range f.orphans {
		var base int64
		_, err := fmt.Sscanf(filepath.Base(orphan), "%d.", &base)
		must.OK(w.t, err)
		return base
	}
	return -1
}

func (w *fixture) removeCleanShutdown() {
	must.OK(w.t, w.fs.Remove(testDir+"/"+checkpoint.CleanShutdownFile))
}

func (w *fixture) copyDir(from, to string) {
	w.t.Helper()
	must.OK(w.t, w.fs.MkdirAll(to, 0o755))
	entries, err := w.fs.ReadDir(from)
	must.OK(w.t, err)
	for _, e := range entries {
		w.write(filepath.Join(to, e.Name()), w.read(filepath.Join(from, e.Name())))
	}
}

// findingCodes returns the severity and code of each finding that is not informational.
func findingCodes(findings []*Finding) (codes []string) {
	for _, f := range findings {
		if f.Severity != Info {
			codes = append(codes, string(f.Severity)+" "+f.Code)
		}
	}
	return codes
}

func TestVerifyDetectsDamage(t *testing.T) {
	t.Parallel()
	for _, d := range damages {
		t.Run(d.name, func(t *testing.T) {
			t.Parallel()
			w := newFixture(t)
			d.do(w)
			findings, _ := w.verify()
			got := findingCodes(findings)
			for _, f := range findings {
				if f.Severity == Info {
					continue
				}
				if f.Problem == "" || f.Cause == "" || f.Hint == "" || f.File == "" {
					t.Errorf("an incomplete finding: %+v", f)
				}
			}
			want := slices.Sorted(slices.Values(d.want))
			if got := slices.Sorted(slices.Values(got)); !slices.Equal(slices.Compact(got), slices.Compact(want)) {
				for _, f := range findings {
					t.Log(f)
				}
				t.Errorf("found %v, want %v", got, want)
			}
		})
	}
}

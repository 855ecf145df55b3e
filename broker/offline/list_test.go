package offline

import (
	"encoding/binary"
	"fmt"
	"slices"
	"strings"
	"testing"

	"moldau.dev/moldau/broker/internal/storage/checkpoint"
	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/record"
)

func TestListReportsPartitionStatesAndOffsets(t *testing.T) {
	t.Parallel()
	w := newFixture(t)
	w.copyDir(testPartitionDir, "/data/unknown-2")
	w.copyDir(testPartitionDir, "/data/events-1.0123456789abcdef0123456789abcdef-delete")
	got, findings := w.list()
	for _, f := range findings {
		t.Error(f)
	}
	want := map[string]struct {
		state string
		end   int64
		high  int64
	}{
		"__cluster_metadata-0": {"ok", 5, -1}, "events-0": {"ok", 600, 600}, "unknown-2": {"stray", 600, -1},
		"events-1.0123456789abcdef0123456789abcdef-delete": {"deleted", 600, -1},
	}
	for _, p := range got {
		x, ok := want[p.DirName]
		if !ok || p.State != x.state || p.LogEndOffset != x.end || p.HighWatermark != x.high || p.Size == 0 {
			t.Errorf("%+v, want %+v", p, x)
		}
		delete(want, p.DirName)
	}
	for name := range want {
		t.Errorf("%s is missing", name)
	}
}

// list calls List and returns the partitions and all findings except informational ones.
func (w *fixture) list() (partitions []Partition, findings []*Finding) {
	w.t.Helper()
	v := &verifier{fs: w.fs, isLocked: func(string) (bool, error) { return false, nil }, node: kafka.NoNode}
	partitions, err := v.list(w.t.Context(), []string{testDir}, func(f *Finding) {
		if f.Severity != Info {
			findings = append(findings, f)
		}
	})
	must.OK(w.t, err)
	return partitions, findings
}

// List must take the log end offset from the last complete batch, and report any bytes after that batch.
func TestListReportsDamageAtLogEnd(t *testing.T) {
	t.Parallel()
	last := func(w *fixture) string { return w.file(len(w.segments())-1, ".log") }
	cut := func(w *fixture, n int) {
		w.edit(last(w), func(b []byte) []byte { return b[:len(b)-n] })
	}
	// indexed adds an offset index entry for the last batch, regardless of the index interval.
	indexed := func(w *fixture) {
		w.edit(strings.TrimSuffix(last(w), ".log")+".index", func(b []byte) []byte {
			log := w.read(last(w))
			position := 0
			for {
				size, err := record.PeekSize(log[position:])
				must.OK(w.t, err)
				if position+size == len(log) {
					break
				}
				position += size
			}
			base := w.segments()[len(w.segments())-1]
			b = binary.BigEndian.AppendUint32(b, uint32(record.Batch(log[position:]).LastOffset()-base))
			return binary.BigEndian.AppendUint32(b, uint32(position))
		})
	}
	checkpoints := func(w *fixture, offset int) {
		for _, name := range []string{checkpoint.HighWatermarkFile, checkpoint.RecoveryPointFile} {
			w.write(testDir+"/"+name, fmt.Appendf(nil, "0\n1\nevents 0 %d\n", offset))
		}
	}
	for _, test := range []struct {
		name string
		do   func(w *fixture)
		end  int64
		want []string
	}{
		{"a torn batch", func(w *fixture) { cut(w, 7) }, 599, []string{"error batch-torn"}},
		{"a torn batch that is indexed", func(w *fixture) {
			indexed(w)
			cut(w, 7)
		}, 599, []string{"error batch-torn"}},
		{"an indexed batch with a truncated header", func(w *fixture) {
			indexed(w)
			cut(w, 70)
		}, 599, []string{"error batch-torn"}},
		{"an indexed batch with only its offset and length left", func(w *fixture) {
			indexed(w)
			cut(w, 66)
		}, 599, []string{"error batch-torn"}},
		{"a torn batch after a crash", func(w *fixture) {
			cut(w, 7)
			w.removeCleanShutdown()
			checkpoints(w, 590)
		}, 599, []string{"warning batch-torn"}},
		{"a torn batch that was synced", func(w *fixture) {
			cut(w, 7)
			w.removeCleanShutdown()
		}, 599, []string{
			"warning batch-torn", "error high-watermark-beyond-end", "error recovery-point-beyond-end",
		}},
		{"a removed batch that is still in the index", func(w *fixture) {
			indexed(w)
			cut(w, 78)
			checkpoints(w, 599)
		}, 599, nil},
		{
			"zeros", func(w *fixture) { w.edit(last(w), func(b []byte) []byte { return append(b, 0, 0, 0) }) }, 600,
			[]string{"error zero-bytes"},
		},
		{"zeros after a crash", func(w *fixture) {
			w.edit(last(w), func(b []byte) []byte { return append(b, 0, 0, 0) })
			w.removeCleanShutdown()
		}, 600, []string{"warning zero-bytes"}},
		{"a flipped bit in the last batch", func(w *fixture) {
			w.edit(last(w), func(b []byte) []byte {
				b[len(b)-1] ^= 1
				return b
			})
		}, -1, []string{"error batch-crc"}},
	} {
		t.Run(test.name, func(t *testing.T) {
			t.Parallel()
			w := newFixture(t)
			test.do(w)
			partitions, findings := w.list()
			if got := findingCodes(findings); !slices.Equal(got, test.want) {
				t.Errorf("found %v, want %v", got, test.want)
			}
			for _, p := range partitions {
				if p.DirName == "events-0" && p.LogEndOffset != test.end {
					t.Errorf("the log ends at %d, want %d", p.LogEndOffset, test.end)
				}
			}
		})
	}
}

// Verify must report every finding of List, with the same text.
func TestListFindingsAreSubsetOfVerifyFindings(t *testing.T) {
	t.Parallel()
	for _, d := range damages {
		t.Run(d.name, func(t *testing.T) {
			t.Parallel()
			w := newFixture(t)
			d.do(w)
			verified, _ := w.verify()
			_, listed := w.list()
			for _, f := range listed {
				if !slices.ContainsFunc(verified, func(v *Finding) bool { return v.String() == f.String() }) {
					t.Errorf("List reported a finding that Verify did not: %s", f)
				}
			}
		})
	}
}

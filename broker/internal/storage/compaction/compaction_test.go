package compaction

import (
	"encoding/hex"
	"fmt"
	"math"
	"strconv"
	"strings"
	"testing"

	"github.com/cockroachdb/datadriven"
	"pgregory.net/rapid"

	"moldau.dev/moldau/broker/internal/storage/producerstate"
	"moldau.dev/moldau/internal/base/proptest"
	"moldau.dev/moldau/internal/base/testtier"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/compress"
	"moldau.dev/moldau/internal/kafka/config"
	"moldau.dev/moldau/internal/kafka/record"
)

// trace is an in-memory log that runs the commands of a data-driven test:
//
//	reset
//	append [epoch=N]
//	    Appends one batch per input line. A line has an optional producer, pN[/epoch] or tN[/epoch],
//	    followed by key=value, key= (a tombstone), =value (no key), commit or abort.
//	expire
//	    Expires all producers.
//	copied
//	    Marks the whole log as dirty, as on a replica that has just fetched it.
//	clean [now=ms] [end=offset] [keys=N] [keep-deletes] [lost-index]
//	    Runs a Pass with delete.retention.ms=100.
//	assess dirty=offset stable=offset [now=ms] [ratio=percent] [min-lag=ms] [max-lag=ms]
//	    Calls ComputeBacklog. Each input line is a segment: base, end, size, first and largest timestamp.
//	group bytes=N
//	    Calls GroupSize for the segments in the input.
type trace struct {
	batches    []record.Batch
	end, dirty kafka.Offset
	producers  *producerstate.Manager
	aborted    []producerstate.AbortedTxn
}

func TestCompactionMatchesGoldenFiles(t *testing.T) {
	datadriven.Walk(t, "testdata", func(t *testing.T, path string) {
		var tr trace
		datadriven.RunTest(t, path, func(t *testing.T, d *datadriven.TestData) string {
			arg := func(name string, value int64) int64 {
				if d.HasArg(name) {
					var given int
					d.ScanArgs(t, name, &given)
					return int64(given)
				}
				return value
			}
			switch d.Cmd {
			case "reset":
				tr = trace{producers: producerstate.New(kafka.TopicPartition{}, nil)}
			case "append":
				for line := range strings.Lines(d.Input) {
					tr.append(kafka.LeaderEpoch(arg("epoch", -1)), strings.Fields(line))
				}
			case "expire":
				tr.producers.RemoveExpired(math.MaxInt64)
			case "copied":
				tr.dirty = 0
			case "clean":
				o := Options{
					FirstDirtyOffset:       tr.dirty,
					FirstUncleanableOffset: kafka.Offset(arg("end", int64(tr.end))),
					Producers:              tr.producers.LastRecords(tr.end),
					NowMs:                  arg("now", 0),
					DeleteRetentionMs:      100,
					DeletesEnd:             deletesEnd(d.HasArg("keep-deletes")),
					Memory:                 make([]byte, (2*arg("keys", 100)+1)*entrySize),
					LoadFactor:             0.5,
				}
				if !d.HasArg("lost-index") {
					o.Aborted = tr.aborted
				}
				return tr.clean(NewPass(o))
			case "assess":
				c := &config.Topic{
					MinCleanableDirtyRatio: float64(arg("ratio", 50)) / 100,
					MinCompactionLagMs:     arg("min-lag", 0),
					MaxCompactionLagMs:     arg("max-lag", math.MaxInt64),
				}
				b := ComputeBacklog(segmentsOf(d.Input), kafka.Offset(arg("dirty", 0)), kafka.Offset(arg("stable", 0)),
					c, arg("now", 0))
				return fmt.Sprintf("%d bytes clean, %d dirty; offset %d waits for %s\ndue=%t delay=%d roll=%t",
					b.CleanBytes, b.DirtyBytes, b.FirstUncleanableOffset, b.Obstacle, b.Due, b.DelayMs, b.RollDue)
			case "group":
				return fmt.Sprint(GroupSize(segmentsOf(d.Input), &config.Topic{
					SegmentBytes:      int(arg("bytes", 0)),
					SegmentIndexBytes: 1 << 20,
				}))
			default:
				t.Fatalf("unknown command %s", d.Cmd)
			}
			return ""
		})
	})
}

func segmentsOf(input string) (all []Segment) {
	for line := range strings.Lines(input) {
		var s Segment
		fmt.Sscan(line, &s.BaseOffset, &s.End, &s.Size, &s.FirstTimestampMs, &s.LargestTimestampMs)
		all = append(all, s)
	}
	return all
}

func (tr *trace) append(epoch kafka.LeaderEpoch, words []string) {
	o := record.NewOptions(0)
	if !strings.Contains(words[0], "=") {
		o.Transactional = words[0][0] == 't'
		o.ProducerEpoch = 0
		o.BaseSequence = 0
		fmt.Sscanf(words[0][1:], "%d/%d", &o.ProducerID, &o.ProducerEpoch)
		words = words[1:]
	}
	b := record.NewEndTxnBatch(record.EndTxnMarker{Commit: words[0] == "commit"}, 0, o.ProducerID, o.ProducerEpoch)
	if strings.Contains(words[0], "=") {
		builder := record.NewBuilder(o)
		for _, word := range words {
			key, value, _ := strings.Cut(word, "=")
			builder.Append(0, append([]byte(nil), key...), append([]byte(nil), value...))
		}
		b = builder.Build()
	}
	b.SetBaseOffset(tr.end)
	b.SetLeaderEpoch(epoch)
	tr.batches, tr.end = append(tr.batches, b), b.NextOffset()
	if done := tr.producers.Update(b); done != nil && done.Aborted {
		tr.aborted = append(tr.aborted, done.AbortedTxn())
	}
}

func (tr *trace) clean(p *Pass) string {
	for _, b := range tr.batches {
		if b.NextOffset() <= tr.dirty {
			continue
		}
		if more, err := p.Index(b); err != nil {
			return err.Error()
		} else if !more {
			break
		}
	}
	var out strings.Builder
	old := tr.batches
	tr.batches, tr.dirty = nil, p.End()
	for _, b := range old {
		if kept, err := p.Filter(b); err != nil {
			return err.Error()
		} else if kept != nil {
			tr.batches = append(tr.batches, kept.Clone())
			fmt.Fprintln(&out, describe(kept))
		}
	}
	return fmt.Sprint(&out, "clean below ", tr.dirty)
}

func describe(b record.Batch) string {
	text := fmt.Sprintf("[%d, %d)", b.BaseOffset(), b.NextOffset())
	if b.LeaderEpoch() >= 0 {
		text += fmt.Sprint(" epoch ", b.LeaderEpoch())
	}
	if b.HasProducerID() {
		text += fmt.Sprintf(" %s%d/%d",
			map[bool]string{false: "p", true: "t"}[b.IsTransactional()], b.ProducerID(), b.ProducerEpoch())
	}
	for r := range b.Records(1 << 20) {
		if marker, _ := record.ParseControlKey(r.Key); b.IsControl() {
			text += " " + marker.String()
		} else {
			text += fmt.Sprintf(" %d:%s=%s", b.Offset(&r), r.Key, r.Value)
		}
	}
	if horizon, ok := b.DeleteHorizon(); ok {
		text += fmt.Sprint(" horizon ", horizon)
	}
	return text
}

// The test covers two edge cases: keys that consist of zeros and differ only in length, and offsets that are too large
// for the offset map's bitmap of superseded records.
func TestOffsetMapMatchesGoMap(t *testing.T) {
	keys := rapid.SliceOfN(rapid.ByteRange(0, 1), 0, 40)
	proptest.Check(t, func(t *rapid.T) {
		const base = 1000
		m := newOffsetMap(base, make([]byte, rapid.IntRange(MinMemory, 3000).Draw(t, "memory")),
			rapid.Float64Range(-1, 2).Draw(t, "load"), [16]byte{})
		latest := map[string]kafka.Offset{}
		all := map[kafka.Offset][]byte{}
		offset := kafka.Offset(base)
		for range 300 {
			key := keys.Draw(t, "key")
			if !m.put(key, offset) {
				if len(latest) != m.limit {
					t.Fatalf("full with %d of %d keys", len(latest), m.limit)
				}
				break
			}
			latest[string(key)], all[offset] = offset, key
			offset += kafka.Offset(rapid.IntRange(1, 20).Draw(t, "leap"))
		}
		m.insertPending()
		for offset := range kafka.Offset(50) {
			all[offset] = keys.Draw(t, "clean key")
		}
		for offset, key := range all {
			if got := m.isReplaced(key, offset); got != (latest[string(key)] > offset) {
				t.Fatalf("%x at %d is replaced: %t, the latest is at %d", key, offset, got, latest[string(key)])
			}
		}
		if m.put(nil, base+math.MaxUint32) {
			t.Fatal("put accepted a relative offset that does not fit in 32 bits")
		}
	})
}

// The two keys have the same MD5 hash (Stevens, 2012).
func TestKeyDigestResistsMD5Collisions(t *testing.T) {
	const block = "4dc968ff0ee35c209572d4777b721587d36fa7b21bdc56b74a3dc0783e7b9518afbfa2%s" +
		"a8284bf36e8e4b55b35f427593d849676da0d1%s5d8360fb5f07fea2"
	a, _ := hex.DecodeString(fmt.Sprintf(block, "00", "55"))
	b, _ := hex.DecodeString(fmt.Sprintf(block, "02", "d5"))
	m := newOffsetMap(0, make([]byte, MinMemory), 1, [16]byte{1})
	other := newOffsetMap(0, make([]byte, MinMemory), 1, [16]byte{2})
	if m.digest(a) == m.digest(b) || m.digest(a) == other.digest(a) {
		t.Error("digests are equal, or do not depend on the secret")
	}
}

// BenchmarkPass cleans a million keys with two values of 100 bytes each.
func BenchmarkPass(b *testing.B) {
	const keys, perBatch = 1_000_000, 125
	var batches []record.Batch
	for offset := int64(0); offset < 2*keys; {
		builder := record.NewBuilder(record.NewOptions(kafka.Offset(offset)))
		for ; builder.Count() < perBatch; offset++ {
			builder.Append(0, strconv.AppendInt(nil, keys+offset/2, 10), make([]byte, 100))
		}
		batches = append(batches, builder.Build())
	}
	b.SetBytes(int64(len(batches) * len(batches[0])))
	for b.Loop() {
		p := NewPass(Options{
			FirstUncleanableOffset: 2 * keys,
			Memory:                 make([]byte, MemoryFor(2*keys, 128<<20, 0.9)),
			LoadFactor:             0.9,
		})
		for _, batch := range batches {
			p.Index(batch)
		}
		for _, batch := range batches {
			p.Filter(batch)
		}
	}
}

// Setting a batch's delete horizon re-encodes its record timestamps as deltas from that horizon, which can take more
// bytes. The cleaner must be able to read such a batch even if it now exceeds the size limit for producers.
func TestBatchEnlargedByDeleteHorizonCanBeCleaned(t *testing.T) {
	testtier.RequireFull(t)
	build := func(codec compress.Codec, horizonMs int64, value []byte) record.Batch {
		o := record.NewOptions(0)
		o.Codec = codec
		o.HasDeleteHorizon = horizonMs > 0
		o.DeleteHorizonMs = horizonMs
		b := record.NewBuilder(o)
		b.Append(0, []byte{}, value)
		return b.Build()
	}
	least := len(build(compress.None, 0, nil).Payload())
	most := len(build(compress.None, math.MaxInt64, nil).Payload())
	if record.DefaultMaxDecompressed/least*most > record.MaxStoredDecompressed {
		t.Errorf("a record of %d bytes grows to %d", least, most)
	}
	p := NewPass(Options{FirstUncleanableOffset: 1, Memory: make([]byte, MinMemory)})
	_, err := p.Index(build(compress.Zstd, math.MaxInt64, make([]byte, record.DefaultMaxDecompressed-least-8)))
	if err != nil {
		t.Error(err)
	}
}

func deletesEnd(keepDeletes bool) kafka.Offset {
	if keepDeletes {
		return 0
	}
	return math.MaxInt64
}

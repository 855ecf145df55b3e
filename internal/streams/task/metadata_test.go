package task_test

import (
	"bytes"
	"encoding/base64"
	"encoding/binary"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"moldau.dev/moldau/internal/kafka/extension/resettag"
	"moldau.dev/moldau/internal/streams/task"
)

func passThrough(b *task.Builder) *task.Node { return streamOf(b, "in") }

// recommit returns the metadata as another program writes it again. It reads the given number of entries, or all.
func recommit(o task.Offset, limit uint32) task.Offset {
	data, _ := base64.StdEncoding.DecodeString(o.Metadata)
	end, count := 13, uint32(0)
	for ; count < limit && end < len(data); count++ {
		end += 4 + int(binary.BigEndian.Uint32(data[end:])) + 8
	}
	binary.BigEndian.PutUint32(data[9:], count)
	return task.Offset{Next: o.Next, Metadata: base64.StdEncoding.EncodeToString(data[:end])}
}

// throughKafkaStreams returns the offset that Kafka Streams commits after one more record.
func throughKafkaStreams(o task.Offset) task.Offset {
	data, _ := base64.StdEncoding.DecodeString(o.Metadata)
	o.Next++
	return recommit(o, binary.BigEndian.Uint32(data[9:]))
}

// offsetOfRelease02 returns an offset with the metadata of that release.
func offsetOfRelease02(next, partitionTime int64, counters map[string]int64) task.Offset {
	data := binary.BigEndian.AppendUint64([]byte{2}, uint64(partitionTime))
	data = binary.BigEndian.AppendUint32(data, uint32(len(counters)))
	for _, name := range slices.Sorted(maps.Keys(counters)) {
		data = append(binary.BigEndian.AppendUint32(data, uint32(len(name))), name...)
		data = binary.BigEndian.AppendUint64(data, uint64(counters[name]))
	}
	return task.Offset{Next: next, Metadata: base64.StdEncoding.EncodeToString(data)}
}

func TestMetadataOfRelease02IsContinued(t *testing.T) {
	old := offsetOfRelease02(3, 50, map[string]int64{"@": 3, "@s": 10, "@/limit": 9})
	if limit, ok := old.TimeLimit(); limit != 9 || !ok {
		t.Errorf("got the time limit %d, %v, want 9", limit, ok)
	}
	reset := task.Offset{Next: 7, Metadata: resettag.Add(old.Next, old.Metadata)}
	for _, offset := range []task.Offset{old, old.MovedTo(7), reset} {
		startTask(t, interpreter(""), nil, offset).send("in:k=set/0", "k=now10@0")
	}

	old = offsetOfRelease02(3, 10, map[string]int64{"@": 3, "@j-this-join-store/sequence": 5})
	h := startTask(t, joinOf(task.InnerJoin, 1, 1, 0), nil, old)
	h.send("l:k=a@10", "")
	h.wantChangelog("j-this-join-store", "6b000000000000000a40000005=a@10")
}

func TestRelease02KeepsTheClocksAndInvalidatesTheSections(t *testing.T) {
	h := startTask(t, interpreter(""), nil, task.Offset{})
	h.send("in:k=@10 in:null=@50", "")
	offset := recommit(h.offset().WithMarks(task.NewMark("in", [16]byte{}, 2, 0)), 99)
	if _, marks := offset.CutMarks(); marks != nil || offset.Flows("app", "in") != nil {
		t.Errorf("got the outdated marks %v and flows %v", marks, offset.Flows("app", "in"))
	}
	startTask(t, interpreter(""), nil, offset).send("in:k=set/0", "k=now10@0")
}

func TestMetadataOfLargeSubtopologiesFitsTheDefaultLimit(t *testing.T) {
	for _, c := range []struct {
		count int
		add   func(b *task.Builder, left, right *task.Node, name string) *task.Node
	}{
		{15, func(b *task.Builder, in, _ *task.Node, name string) *task.Node {
			return namedTally(b, in, name, tumbling(10, 0))
		}},
		{11, func(b *task.Builder, left, right *task.Node, name string) *task.Node {
			return b.JoinStreams(left, right, task.StreamJoin{
				Name: name, Kind: task.InnerJoin, Left: plain, Right: plain, Join: joinWithPlus,
			})
		}},
		{70, func(b *task.Builder, in, _ *task.Node, name string) *task.Node { return b.Aggregate(in, history(name)) }},
	} {
		stores := 0
		h := startAligned(t, func(b *task.Builder) *task.Node {
			left, right := streamOf(b, "l"), streamOf(b, "r")
			for i := range c.count {
				b.Sink(c.add(b, left, right, fmt.Sprintf("%020d", i)), fmt.Sprint("out", i), plain)
			}
			return b.Merge(left, right)
		}, nil, func(h *restoredHost) { stores = len(h.stores) })
		h.fetch("r", "", 0)
		h.fetch("l", "l:k=a@1800000000000 l:k=a@1800000000020 l:null=a@1", 0)
		if _, err := h.task.Process(9); err != nil {
			t.Fatal(err)
		}
		marks := slices.Repeat([]task.Mark{task.NewMark("t", [16]byte{}, 1e12, 500).InCluster("c")}, 18+stores)
		ofInput, ofOutputs, ofState := marks[:3], marks[3:18], marks[18:]
		most := h.task.Inputs()[0].MaxMetadataSize(ofInput, ofState, ofOutputs)
		offset, added := h.offset().WithMarks(ofInput...).WithMarks(ofState...).WithOutputMarks(most, ofOutputs...)
		size := len(offset.PaddedTo(most).Metadata)
		if size > most || most > 4096 || added < len(ofOutputs) || len(h.offset().Flows("app", "l")) != c.count+1 {
			t.Errorf("%d operators: the metadata has %d bytes, and can reach %d", c.count, size, most)
		}
	}
}

func TestCommittedMetadataRestoresStreamTime(t *testing.T) {
	for metadata, want := range map[string]int64{
		javaMetadata:            25,
		javaMetadataWithCounter: 25,
		"AQAAAAAAAAAZ":          25, // Version 1 has only the time.
		"AwAAAAAAAAAZ":          -1, // Version 3 is unknown.
		"consumer-1-4f2a":       -1,
		"":                      -1,
	} {
		if got := startTask(t, passThrough, nil, task.Offset{Metadata: metadata}).task.StreamTime(); got != want {
			t.Errorf("%q: got the stream time %d, want %d", metadata, got, want)
		}
	}
}

func TestMetadataKeepsUnknownCounters(t *testing.T) {
	h := startTask(t, passThrough, nil, task.Offset{Next: 7, Metadata: javaMetadataWithCounter})
	h.send("in:k=a@32", "k=a@32")
	data, _ := base64.StdEncoding.DecodeString(h.offset().Metadata)
	// The sections follow the counters.
	want := unhex("02" + "0000000000000020" + "00000002" + "00000001400000000000000008" + "0000000173000000000000000a")
	if got := h.offset(); got.Next != 8 || !bytes.HasPrefix(data, want) {
		t.Errorf("got offset %d with the metadata %x, want 8 with the prefix %x", got.Next, data, want)
	}
}

func TestFlowsAreIgnoredAfterAnotherProgramHasCommitted(t *testing.T) {
	offset := startTask(t, passThrough, nil, task.Offset{}).offset()
	if flows := offset.Flows("app", "in"); len(flows) != 1 || !flows[0].Writes("out") {
		t.Errorf("got the flows %v, want one to the topic out", flows)
	}
	offset = throughKafkaStreams(offset)
	if flows := offset.Flows("app", "in"); len(flows) != 0 {
		t.Errorf("got the flows %v from outdated metadata", flows)
	}
}

func TestSkippedRecordsAreCounted(t *testing.T) {
	lookUp := func(b *task.Builder) *task.Node {
		return b.JoinTable(streamOf(b, "l"), tableOf(b, "r"), task.InnerJoin, joinWithPlus)
	}
	regroup := func(b *task.Builder) *task.Node {
		return b.AggregateTable(b.GroupTable(tableOf(b, "r"), "g", groupByInitial, 0, plain), history("s"))
	}
	joinTables := func(b *task.Builder) *task.Node {
		return b.JoinTables(tableOf(b, "l"), tableOf(b, "r"), task.InnerJoin, joinWithPlus)
	}
	reportRows := func(b *task.Builder) *task.Node {
		b.ReportUnjoinedRows()
		return joinTables(b)
	}
	for _, c := range []struct {
		build       func(*task.Builder) *task.Node
		input, want string
	}{
		{lookUp, "r:k=x l:k=a l:j=b l:null=c l:k=null", "map[no_partner:1 null_key:1 null_value:1]"},
		{joinTables, "l:k=a", "map[]"},
		{reportRows, "l:k=a r:k=x r:j=y r:j=null", "map[no_partner:2]"},
		{regroup, "r:k=_ r:k=a r:k=null", "map[null_key:1]"},
		{finalsOf(tumbling(10, 0)), "in:k=a@10 in:k=b@9 in:k=undecodable", "map[late:1 undecodable:1]"},
		{
			joinOf(task.InnerJoin, 5, 5, 0), "l:k=a@1 l:j=b@1 r:k=x@2 r:i=y@2 r:k=!@3 l:h=c@99 r:h=z@99",
			"map[failed:1 no_partner:2]",
		},
		{joinOf(task.LeftJoin, 5, 5, 0), "l:j=b@1 r:i=y@2 l:h=c@99 r:h=z@99", "map[no_partner:1]"},
	} {
		f := newFixture(t, 1, task.Config{OnError: task.ErrorPolicy{Continue: true}}, c.build)
		for record := range strings.FieldsSeq(c.input) {
			f.send(record)
		}
		f.check(f.Restart())
		counts := map[string]int64{}
		for _, offsets := range f.Snapshot().Committed {
			for code, n := range offsets[0].Skipped() {
				counts[code] += n
			}
		}
		if got := fmt.Sprint(counts); got != c.want {
			t.Errorf("%s: got %s, want %s", c.input, got, c.want)
		}
	}
}

func TestTimeOfTheLastUnexpectedSkipIsCommitted(t *testing.T) {
	now := time.UnixMilli(1000)
	f := newFixture(t, 1, task.Config{Now: func() time.Time { return now }}, func(b *task.Builder) *task.Node {
		return b.JoinTable(streamOf(b, "l"), tableOf(b, "r"), task.InnerJoin, joinWithPlus)
	})
	for _, step := range []struct {
		record string
		want   time.Time
	}{{"l:k=a", time.Time{}}, {"l:null=b", time.UnixMilli(2000)}, {"l:k=c", time.UnixMilli(2000)}} {
		f.send(step.record)
		f.check(f.Restart())
		got := f.Snapshot().Committed[task.Subscription{Application: "app", Topic: "l"}][0].LastSkipped(now)
		if !got.Equal(step.want) {
			t.Errorf("after %s: got %v, want %v", step.record, got, step.want)
		}
		now = now.Add(time.Second)
	}
}

func TestTruncatedMetadataIsAnError(t *testing.T) {
	_, err := tryStartTask(t, passThrough, nil, task.Offset{Metadata: javaMetadataWithCounter[:28]})
	wantErrorWith(t, err, "metadata of in-0", "truncated")
}

func TestOnlyAHandoverMovesAnOperatorToTheTimeOfItsTask(t *testing.T) {
	h := startTask(t, interpreter(""), nil, task.Offset{})
	h.send("in:k=@10 in:null=@50", "")
	offset := h.offset()
	startTask(t, interpreter(""), nil, offset).send("in:k=set/0", "k=now10@0")
	offset = throughKafkaStreams(offset)
	startTask(t, interpreter(""), nil, offset).send("in:k=set/0", "k=now50@0")
}

func FuzzMetadata(f *testing.F) {
	for _, seed := range []string{javaMetadata, javaMetadataWithCounter} {
		data, _ := base64.StdEncoding.DecodeString(seed)
		f.Add(data)
	}
	f.Fuzz(func(t *testing.T, data []byte) {
		build := finalsOf(tumbling(10, 0))
		h, err := tryStartTask(t, build, nil, task.Offset{Metadata: base64.StdEncoding.EncodeToString(data)})
		if err != nil {
			return
		}
		if again := startTask(t, build, nil, h.offset()); again.offset() != h.offset() {
			t.Errorf("the offset %v is committed again as %v", h.offset(), again.offset())
		}
	})
}

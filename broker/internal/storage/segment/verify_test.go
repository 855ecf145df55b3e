package segment

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"io"
	"os"
	"slices"
	"syscall"
	"testing"

	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/base/vfs"
	"moldau.dev/moldau/internal/base/vfs/faultfs"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/record"
)

// spoiled returns a batch with a wrong checksum.
func spoiled(offset kafka.Offset) record.Batch { return flipped(batchAt(offset), timestampByte) }

func TestVerifyFindsTheDamagedRanges(t *testing.T) {
	at := batchAt
	wrongEpoch := func(offset kafka.Offset) record.Batch { return flipped(at(offset), epochByte) }
	noEpoch := at(101)
	noEpoch.SetLeaderEpoch(kafka.NoLeaderEpoch)
	nested := flipped(batchWithValue(101, at(101)), timestampByte)
	tooLong := at(101)
	tooLong[lengthByte+2] += batchSize
	type ranges = []DamagedRange
	second := ranges{{100, 200, 101, 102}}
	// The batches follow one with offset 100, and the segment ends before offset 110.
	for name, test := range map[string]struct {
		batches batchList
		want    ranges
	}{
		"intact with gaps":        {batchList{at(102), oldMessage(105, -1), at(109)}, nil},
		"checksum":                {batchList{spoiled(101), at(102)}, second},
		"length":                  {batchList{flipped(at(101), lengthByte), at(102)}, second},
		"length of two batches":   {batchList{tooLong, at(102), at(103)}, second},
		"magic":                   {batchList{flipped(at(101), magicByte), at(102)}, second},
		"old format":              {batchList{flipped(oldMessage(101, 0), 30), at(102)}, ranges{{100, 134, 101, 102}}},
		"before an old format":    {batchList{spoiled(101), oldMessage(102, 0)}, second},
		"last batch":              {batchList{spoiled(101)}, ranges{{100, 200, 101, 110}}},
		"adjacent batches":        {batchList{spoiled(101), spoiled(102), at(103)}, ranges{{100, 300, 101, 103}}},
		"batch in a value":        {batchList{nested, at(102)}, ranges{{100, 100 + int64(len(nested)), 101, 102}}},
		"two ranges":              {batchList{spoiled(101), at(102), at(99)}, append(second, span{300, 400, 103, 110})},
		"epoch":                   {batchList{wrongEpoch(101), at(102)}, second},
		"epoch of the last":       {batchList{wrongEpoch(101)}, ranges{{100, 200, 101, 110}}},
		"epoch before an overlap": {batchList{wrongEpoch(101), wrongEpoch(100)}, ranges{{100, 300, 101, 110}}},
		"wrong epoch cache":       {batchList{wrongEpoch(101), flipped(at(102), epochByte-1), at(103)}, nil},
		"no epoch":                {batchList{noEpoch}, nil},
		"offset too low":          {batchList{at(100), at(102)}, second},
		"offset at the end":       {batchList{at(110), at(102)}, second},
		"offset moved up":         {batchList{at(105), at(102), at(103)}, second},
		"either offset moved":     {batchList{at(105), at(103), at(107)}, ranges{{100, 300, 101, 107}}},
		"moved to the gap start":  {batchList{at(105), at(101), at(107)}, ranges{{200, 300, 106, 107}}},
		"too long after a gap":    {batchList{at(105), placeholderAt(106, 110)}, ranges{{200, 261, 106, 110}}},
		"moved, then too long":    {batchList{at(105), placeholderAt(102, 110)}, ranges{{100, 261, 101, 110}}},
		"moved after damage":      {batchList{spoiled(101), at(105), at(103), at(104)}, ranges{{100, 400, 101, 104}}},
	} {
		setUp := func() *fixture { return rawFixture(t, 110, at(100), slices.Concat(test.batches...)) }
		damage := must.Get(setUp().verify(testVerifyOptions))(t)
		if damage == nil || test.want == nil {
			checkEqual(t, name+" is intact", damage == nil, test.want == nil)
			continue
		}
		checkEqual(t, name, damage.Ranges, test.want)
		checkCorruptAt(t, name, damage.Err, test.want[0].Position)
	}
	checkEachFailure(t, "Verify", func(f *fixture) error { return errorOf(f.verify(testVerifyOptions)) },
		func() *fixture { return rawFixture(t, 110, spoiled(100), spoiled(101), at(102)) })
	checkEqual(t, "empty segment", must.Get(rawFixture(t, 110).verify(testVerifyOptions))(t), nil)
}

func TestVerifyAcceptsAnEpochThatTheCacheCannotJudge(t *testing.T) {
	f := closedFixture(t, uniformBatches(3)...)
	o := testVerifyOptions
	for name, epochAt := range map[string]EpochFunc{
		"unknown":                func(offset kafka.Offset) (kafka.LeaderEpoch, bool) { return 9, offset > 102 },
		"as in the batch before": func(offset kafka.Offset) (kafka.LeaderEpoch, bool) { return 9, offset == 102 },
	} {
		o.EpochAt = epochAt
		checkEqual(t, name, must.Get(f.verify(o))(t), nil)
	}
}

func TestVerifyLimitsTheNumberOfRanges(t *testing.T) {
	const end = testBase + 2*(maxDamagedRanges+1)
	var batches batchList
	for offset := kafka.Offset(testBase); offset < end; offset += 2 {
		batches = append(batches, spoiled(offset), batchAt(offset+1))
	}
	got := must.Get(rawFixture(t, end, batches...).verify(testVerifyOptions))(t).Ranges
	const size = (end - testBase) * batchSize
	checkEqual(t, "last range", got[maxDamagedRanges-1:], []DamagedRange{{size - 400, size - 100, end - 4, end - 1}})
}

func TestVerifyLoadsALargeBatchOnlyIfItsChecksumIsValid(t *testing.T) {
	large := batchOfSize(101, maxUncheckedLength+1)
	f := rawFixture(t, 102, batchAt(100), large)
	checkEqual(t, "damage", must.Get(f.verify(testVerifyOptions))(t), nil)

	// The length of the first batch now includes the second one. The second read must not load both.
	file := must.Get(f.memory.OpenFile(f.Path(), os.O_RDWR, 0))(t)
	defer file.Close()
	must.Get(file.WriteAt(binary.BigEndian.AppendUint32(nil, uint32(f.Size()-record.LogOverhead)), 8))(t)
	var reads []int
	o := VerifyOptions{File: file, EpochAt: alwaysTestEpoch, OnRead: func(size int) error {
		reads = append(reads, size)
		return nil
	}}
	checkEqual(t, "ranges", must.Get(f.verify(o))(t).Ranges, []DamagedRange{{0, 100, 100, 101}})
	checkEqual(t, "second read is small", reads[1] <= readChunkSize, true)
	o.OnRead = func(int) error { return errInjected }
	checkErrorIs(t, "failing OnRead", errorOf(f.verify(o)), errInjected)
}

// badPageFile is a file whose second page of 4 KiB cannot be read.
type badPageFile struct {
	vfs.File
	data []byte
	// atEnd is the error of a read that reaches the end of the data.
	atEnd error
}

func (f badPageFile) ReadAt(p []byte, position int64) (int, error) {
	if position < 8192 && position+int64(len(p)) > 4096 {
		return 0, syscall.EIO
	}
	n := copy(p, f.data[position:])
	if int(position)+n == len(f.data) {
		return n, f.atEnd
	}
	return n, nil
}

func TestUnreadablePageReadsAsZeros(t *testing.T) {
	data := bytes.Repeat([]byte("abcdefg"), 2000)
	want := bytes.Clone(data)
	clear(want[4096:8192])
	for _, test := range []struct {
		end         int
		atEnd, want error
	}{
		{9000, io.EOF, nil},
		{len(data), io.EOF, nil},
		{len(data) + 1, io.EOF, io.EOF},
		{len(data), errInjected, errInjected},
	} {
		p := bytes.Repeat([]byte("?"), test.end-100)
		n, err := tolerantFile{badPageFile{data: data, atEnd: test.atEnd}, testVerifyOptions.OnRead}.ReadAt(p, 100)
		checkErrorIs(t, fmt.Sprint(test), err, test.want)
		checkEqual(t, fmt.Sprint(test), bytes.Equal(p[:n], want[100:min(test.end, len(want))]), true)
	}
}

func TestForEachIntactVisitsTheBatchesBetweenTwoRanges(t *testing.T) {
	visit := func(f *fixture, before, after DamagedRange) (got batchList, err error) {
		err = f.ForEachIntact(t.Context(), before, after, testVerifyOptions, func(b []byte) error {
			got = append(got, bytes.Clone(b))
			return nil
		})
		return got, err
	}
	f := damagedFixture(t)
	all := uniformBatches(10)
	bounds := slices.Concat([]DamagedRange{{}}, f.Damage().Ranges, []DamagedRange{{}})
	for i, want := range []batchList{all[:2], all[4:6], all[7:]} {
		checkEqual(t, "batches", must.Get(visit(f, bounds[i], bounds[i+1]))(t), want)
	}
	err := f.ForEachIntact(t.Context(), span{}, bounds[1], testVerifyOptions, func([]byte) error { return errInjected })
	checkErrorIs(t, "failing callback", err, errInjected)

	got, err := visit(rawFixture(t, 110, batchAt(101), batchOf(101, 2000)), span{}, span{})
	checkCorruptAt(t, "moved batch", err, 0)
	checkEqual(t, "batches before the overlap", got, batchList{batchAt(101)})
}

func TestVerifyReadReportsOnlyDamageThatAffectsTheRead(t *testing.T) {
	at := batchAt
	// The batches follow one with offset 100.
	for name, test := range map[string]struct {
		batches  batchList
		from     kafka.Offset
		maxBytes int
		corrupt  bool
	}{
		"in the slice":           {batchList{at(101), spoiled(102)}, 101, 101, true},
		"after the slice":        {batchList{at(101), spoiled(102)}, 101, 100, false},
		"before the slice":       {batchList{spoiled(101), at(102)}, 102, 100, false},
		"before the first batch": {batchList{spoiled(101), placeholderAt(102, 103)}, 103, 100, false},
		"before an empty slice":  {batchList{spoiled(101), at(102)}, 102, 0, false},
		"after an empty slice":   {batchList{at(101), spoiled(102)}, 101, 0, true},
		"skipped batch":          {batchList{placeholderAt(100, 101), at(103)}, 102, 100, true},
		"moved above from":       {batchList{at(102), at(102)}, 101, 100, true},
		"moved from below":       {batchList{at(105), at(102)}, 104, 100, true},
		"after a confirmed gap":  {batchList{at(102), at(104), spoiled(105)}, 101, 100, false},
	} {
		f := rawFixture(t, 110, at(100), slices.Concat(test.batches...))
		slice, _, err := f.Read(test.from, test.maxBytes, 110, false)
		must.OK(t, err)
		err = f.VerifyRead(test.from, &slice, alwaysTestEpoch)
		slice.Release()
		must.OK(t, ignoreCorruption(err))
		checkEqual(t, name, err != nil, test.corrupt)
	}
	f := closedFixture(t, at(100), spoiled(101), at(102))
	checkCorruptAt(t, "before an index entry", f.VerifyRead(101, f.slice(101, 1), alwaysTestEpoch), 100)
}

func TestIndexesAreComparedWithTheBatches(t *testing.T) {
	batches := mixedBatches()
	for name, test := range map[string]struct {
		offsets, times []byte
		// index and offset name the first defect.
		index  string
		offset int
	}{
		"no entries":                 {},
		"some entries":               {offsetIndexOf(4, 278, 16, 1095), timeIndexOf(1030, 3, 1060, 13), "", 0},
		"entry for several batches":  {offsets: offsetIndexOf(8, 278)},
		"entry within its batch":     {times: timeIndexOf(1030, 2, 1060, 13)},
		"zeros as first time entry":  {times: timeIndexOf(0, 0)},
		"position within a batch":    {offsetIndexOf(8, 279), nil, ".index", 108},
		"position at the end":        {offsetIndexOf(16, 1195), nil, ".index", 116},
		"offset before its batch":    {offsetIndexOf(3, 278), nil, ".index", 103},
		"offset at the end":          {offsetIndexOf(17, 278), nil, ".index", 117},
		"repeated offset":            {offsetIndexOf(9, 278, 9, 517), nil, ".index", 109},
		"timestamp of earlier batch": {nil, timeIndexOf(1030, 8, 1060, 13), ".timeindex", 108},
		"not the largest so far":     {nil, timeIndexOf(1025, 8, 1060, 13), ".timeindex", 108},
		"time entry at the end":      {nil, timeIndexOf(1060, 17), ".timeindex", 117},
		"largest is missing":         {nil, timeIndexOf(1030, 3), ".timeindex", 116},
	} {
		f := rawFixture(t, 117, batches...)
		f.writeFile(IndexSuffix, test.offsets)
		f.writeFile(TimeIndexSuffix, test.times)
		check := NewIndexCheck(test.offsets, test.times, testBase, 117)
		check.Add(slices.Concat(batches[:2]...))
		check.Add(slices.Concat(batches[2:]...))
		var want *Damage
		var wantErr error
		if test.index != "" {
			const format = "%s does not match the records at offset %d"
			want = &Damage{Err: fmt.Errorf(format, f.path(test.index), test.offset)}
			wantErr = fmt.Errorf(format, "the "+test.index+" file", test.offset)
		}
		checkEqual(t, name, must.Get(f.verify(testVerifyOptions))(t), want)
		checkEqual(t, name, check.Finish(), wantErr)
	}
	checkEqual(t, "torn offset entry", NewIndexCheck([]byte{0}, nil, testBase, 117).Finish() != nil, true)
	checkEqual(t, "torn time entry", NewIndexCheck(nil, []byte{0}, testBase, 117).Finish() != nil, true)
}

func TestVerifyOfAnActiveSegmentCoversOnlyTheWrittenPart(t *testing.T) {
	batches := uniformBatches(10)
	f := newFixture(t, batches[:6]...)
	must.OK(t, f.MakeIndexFiles())
	written := f.Written(nil)
	f.add(batches[6:]...)
	must.OK(t, f.Seal())
	checkEqual(t, "damage", must.Get(f.Verify(t.Context(), written, testVerifyOptions))(t), nil)

	f.writeFile(IndexSuffix, uniformOffsets[:8])
	checkCorruptAt(t, "lost entries", must.Get(f.verify(testVerifyOptions))(t).Err, 8)
	f.faults.Inject(faultfs.Fault{Kinds: []faultfs.Kind{faultfs.Read}, Path: "*.index", Err: syscall.EIO})
	checkErrorIs(t, "unreadable index", must.Get(f.verify(testVerifyOptions))(t).Err, syscall.EIO)
}

func TestTransactionIndexIsComparedWithTheMarkers(t *testing.T) {
	const abort, commit = record.ControlAbort, record.ControlCommit
	compactedMarker := txnOptions(108, 4)
	compactedMarker.Control = true
	batches := batchList{
		txnBatch(100, 1), txnBatch(101, 2), txnBatch(102, 1), markerAt(103, 1, abort), markerAt(104, 2, commit),
		txnBatch(105, 1), markerAt(106, 1, abort), markerAt(107, 3, abort), emptyBatch(compactedMarker, 108, 0),
		emptyBatch(txnOptions(109, 5), 109, 0), markerAt(110, 5, abort), batchAt(111),
	}
	first := aborted(1, 100, 103, 101)
	second := aborted(1, 105, 106, 107)
	type txns = []AbortedTxn
	for name, test := range map[string]struct {
		index           txns
		logStart        kafka.Offset
		active, damaged bool
	}{
		"complete":                    {index: txns{first, second}},
		"began in an earlier segment": {index: txns{first, second, aborted(3, 50, 107, 108)}},
		"compacted marker":            {index: txns{first, second, aborted(4, 50, 108, 109)}},
		"compacted first record":      {index: txns{first, aborted(1, 104, 106, 107)}},
		"deleted records":             {index: txns{second}, logStart: 103},
		"deleted first record":        {index: txns{aborted(1, 102, 103, 101), second}, logStart: 102},
		"appended meanwhile":          {index: txns{first, second, aborted(6, 50, 112, 113)}, active: true},
		"first is missing":            {index: txns{second}, logStart: 102, damaged: true},
		"last is missing":             {index: txns{first}, damaged: true},
		"wrong producer":              {index: txns{first, aborted(2, 105, 106, 107)}, damaged: true},
		"starts too late":             {index: txns{aborted(1, 101, 103, 101), second}, damaged: true},
		"starts at previous marker":   {index: txns{first, aborted(1, 103, 106, 107)}, damaged: true},
		"stable offset too high":      {index: txns{first, aborted(1, 105, 106, 108)}, damaged: true},
		"committed":                   {index: txns{first, aborted(2, 101, 104, 105), second}, damaged: true},
		"beyond the end":              {index: txns{first, second, aborted(6, 50, 112, 113)}, damaged: true},
		"no marker":                   {txns{first, second, aborted(6, 50, 111, 112)}, 0, true, true},
		"zeros":                       {index: txns{first, second, {}}, damaged: true},
	} {
		f := rawFixture(t, 112, batches...)
		f.writeFile(TxnIndexSuffix, txnIndexOf(test.index...))
		var active *Segment
		if test.active {
			active = f.Segment
		}
		o := testVerifyOptions
		o.LogStart = test.logStart
		damage := must.Get(f.Verify(t.Context(), f.Written(active), o))(t)
		checkEqual(t, name, damage != nil, test.damaged)
		checkEqual(t, name, damage != nil && damage.TxnIndex, test.damaged)
	}
}

func TestErrorsDescribeTheDamage(t *testing.T) {
	unknownCodec := batchAt(100)
	unknownCodec[codecByte] = 6
	unknownCodec.SetMaxTimestamp(record.CreateTime, 1) // This updates the checksum.
	for _, test := range []struct {
		batch record.Batch
		want  string
	}{
		{spoiled(100), "the checksum is wrong"},
		{flipped(oldMessage(100, 0), timestampByte), "the checksum is wrong"},
		{unknownCodec, "unknown compression codec 6"},
		{batchAt(110), "outside the expected range 100 to 109"},
	} {
		checkErrorContains(t, must.Get(rawFixture(t, 110, test.batch).verify(testVerifyOptions))(t).Err, test.want)
	}
	checkErrorContains(t, errorOf3(rawFixture(t, 110, batchAt(110)).Read(100, 1, 110, true)), "range 100 to 109")
	checkErrorContains(t, errorOf(drain(batchAt(110), 110)), "range is 0 to 109")
}

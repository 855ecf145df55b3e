package record

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"strings"
	"sync"
	"testing"

	"github.com/google/go-cmp/cmp"
	"github.com/twmb/franz-go/pkg/kerr"
	"pgregory.net/rapid"

	"moldau.dev/moldau/internal/base/proptest"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/compress"
)

const testNow = 1_700_000_000_000

func validation() *Validation {
	return &Validation{
		Topic:           "orders-3",
		TargetCodec:     ProducerCodec,
		BeforeMaxMs:     math.MaxInt64,
		AfterMaxMs:      3_600_000,
		MaxMessageBytes: 1_048_588,
		NowMs:           testNow,
	}
}

// producerBatch builds a batch as a producer sends it.
func producerBatch(codec compress.Codec, count int) Batch {
	o := NewOptions(0)
	o.Codec = codec
	b := NewBuilder(o)
	for i := range count {
		b.Append(testNow-1000+int64(i%7), fmt.Appendf(nil, "key-%d", i), bytes.Repeat([]byte("v"), 20))
	}
	return b.Build()
}

// modifyBatch applies change to a batch and recomputes its checksum.
func modifyBatch(b Batch, change func(b Batch)) Batch {
	change(b)
	b.updateCRC()
	return b
}

// batchWithPayload returns a batch whose payload is the given bytes, compressed with codec.
func batchWithPayload(codec compress.Codec, count int32, records []byte) Batch {
	compressed, err := compress.Compress(make([]byte, HeaderSize), codec, compress.DefaultLevel, records)
	if err != nil {
		panic(err)
	}
	o := NewOptions(0)
	o.Codec = codec
	h := header{Options: o, lastOffsetDelta: count - 1, baseTimestamp: testNow, maxTimestamp: testNow, count: count}
	h.write(compressed)
	return compressed
}

func encodeRecords(records ...Record) []byte {
	var dst []byte
	for i := range records {
		dst = appendRecord(dst, &records[i])
	}
	return dst
}

func put32(at int, v int32) func(Batch) {
	return func(b Batch) { binary.BigEndian.PutUint32(b[at:], uint32(v)) }
}

func TestValidateDoesNotCopyOrModifyValidBatch(t *testing.T) {
	t.Parallel()
	for codec := compress.None; codec <= compress.Zstd; codec++ {
		for _, target := range []compress.Codec{ProducerCodec, codec} {
			b := producerBatch(codec, 10)
			want := b.Clone()
			v := validation()
			v.TargetCodec = target
			result, err := v.Validate(b)
			if err != nil {
				t.Fatalf("%v: %v", codec, err)
			}
			if &result.Batch[0] != &b[0] || !bytes.Equal(want, b) {
				t.Errorf("%v to %v: a valid batch was changed", codec, target)
			}
			if result.Count != 10 || result.MaxTimestamp != testNow-994 || result.OffsetOfMaxTimestamp != 6 ||
				result.RecordErrors != nil {
				t.Errorf("%v: %+v", codec, result)
			}
		}
	}
}

func TestValidateCorrectsMaxTimestamp(t *testing.T) {
	t.Parallel()
	for _, codec := range []compress.Codec{compress.None, compress.Zstd} {
		b := modifyBatch(producerBatch(codec, 3), func(b Batch) { binary.BigEndian.PutUint64(b[offMaxTimestamp:], 5) })
		result, err := validation().Validate(b)
		if err != nil {
			t.Fatal(err)
		}
		if result.MaxTimestamp != testNow-998 || b.MaxTimestamp() != testNow-998 || result.OffsetOfMaxTimestamp != 2 {
			t.Errorf("%v: %+v, %v", codec, result, b.MaxTimestamp())
		}
		if err := b.Check(); err != nil {
			t.Error(err)
		}
	}
}

func TestValidateAcceptsRecordsWithoutTimestamps(t *testing.T) {
	t.Parallel()
	b := NewBuilder(NewOptions(0))
	b.Append(NoTimestamp, nil, nil)
	b.Append(NoTimestamp, nil, nil)
	v := validation()
	v.BeforeMaxMs = 1000
	result, err := v.Validate(b.Build())
	if err != nil || result.MaxTimestamp != NoTimestamp || result.OffsetOfMaxTimestamp != 0 {
		t.Errorf("%+v, %v", result, err)
	}
}

func TestValidateSetsLogAppendTimeOnBatch(t *testing.T) {
	t.Parallel()
	for codec := compress.None; codec <= compress.Zstd; codec++ {
		b := producerBatch(codec, 4)
		v := validation()
		v.TimestampType = LogAppendTime
		v.BeforeMaxMs = 0
		v.AfterMaxMs = 0
		result, err := v.Validate(b)
		if err != nil {
			t.Fatal(err)
		}
		if result.MaxTimestamp != testNow || result.OffsetOfMaxTimestamp != 3 || &result.Batch[0] != &b[0] {
			t.Errorf("%v: %+v", codec, result)
		}
		if b.TimestampType() != LogAppendTime || b.MaxTimestamp() != testNow || b.Check() != nil {
			t.Errorf("%v: %v", codec, b)
		}
	}
}

func TestValidateRecompressesBatchWithTargetCodec(t *testing.T) {
	t.Parallel()
	for from := compress.None; from <= compress.Zstd; from++ {
		for to := compress.None; to <= compress.Zstd; to++ {
			if from == to {
				continue
			}
			b := goldenBuilder(from).Build()
			b.SetBaseOffset(0)
			before := b.Clone()
			v := validation()
			v.TargetCodec = to
			result, err := v.Validate(b)
			if err != nil {
				t.Fatalf("%v to %v: %v", from, to, err)
			}
			got := result.Batch
			if !bytes.Equal(before, b) {
				t.Errorf("%v to %v: the producer's bytes were changed", from, to)
			}
			if got.Codec() != to || got.Check() != nil || got.Count() != 5 || got.ProducerID() != 7 ||
				got.ProducerEpoch() != 3 ||
				got.BaseSequence() != 11 || !got.IsTransactional() || got.LastOffsetDelta() != 4 ||
				got.MaxTimestamp() != 1700000000007 {
				t.Errorf("%v to %v: %v", from, to, got)
			}
			got.SetBaseOffset(42)
			if diff := cmp.Diff(goldenRecords(), readAll(t, got), ignoreDeltas); diff != "" {
				t.Errorf("%v to %v: %s", from, to, diff)
			}
		}
	}
}

// Validate must renumber offset deltas that are not consecutive.
func TestValidateRepairsOffsetDeltas(t *testing.T) {
	t.Parallel()
	for _, codec := range []compress.Codec{compress.None, compress.LZ4} {
		records := encodeRecords(
			Record{OffsetDelta: 5, Key: []byte("a")},
			Record{OffsetDelta: 5, Value: []byte("b"), Headers: []Header{{Key: "h"}}, TimestampDelta: 9},
			Record{OffsetDelta: -1, Attributes: 3},
		)
		result, err := validation().Validate(batchWithPayload(codec, 3, records))
		if err != nil {
			t.Fatal(err)
		}
		want := []absoluteRecord{
			{0, testNow, Record{Key: []byte("a")}},
			{
				1, testNow + 9, Record{
					OffsetDelta:    1,
					Value:          []byte("b"),
					Headers:        []Header{{Key: "h"}},
					TimestampDelta: 9,
				},
			},
			{2, testNow, Record{OffsetDelta: 2, Attributes: 3}},
		}
		if diff := cmp.Diff(want, readAll(t, result.Batch)); diff != "" {
			t.Errorf("%v: %s", codec, diff)
		}
		if result.Batch.Codec() != codec || result.MaxTimestamp != testNow+9 || result.OffsetOfMaxTimestamp != 1 ||
			result.Batch.Check() != nil {
			t.Errorf("%v: %+v", codec, result)
		}
	}
}

func TestValidateRejectsInvalidBatchHeaders(t *testing.T) {
	t.Parallel()
	none := func() Batch { return producerBatch(compress.None, 3) }
	for name, test := range map[string]struct {
		batch       Batch
		code        *kerr.Error
		wantMessage string
	}{
		"short":     {none()[:40], kerr.CorruptMessage, "incomplete"},
		"cut":       {none()[:len(none())-1], kerr.CorruptMessage, "incomplete"},
		"old magic": {modifyBatch(none(), func(b Batch) { b[offMagic] = 1 }), kerr.InvalidRecord, "magic 1"},
		"checksum": {
			Batch(append(none()[:len(none())-1], 'x')), kerr.CorruptMessage, "Record is corrupt (stored crc = ",
		},
		"base offset": {
			modifyBatch(none(), func(b Batch) { b.SetBaseOffset(1) }), kerr.InvalidRecord,
			"orders-3 should be 0, but it is 1",
		},
		"codec 5": {
			modifyBatch(none(), func(b Batch) { b[offAttributes+1] = 5 }), kerr.UnsupportedCompressionType, "5",
		},
		"negative range": {
			modifyBatch(none(), put32(offLastOffsetDelta, -1)), kerr.InvalidRecord,
			"invalid offset range: [0, -1] in topic partition orders-3",
		},
		"no records": {
			modifyBatch(none(), put32(offCount, 0)), kerr.InvalidRecord, "Invalid reported count for record batch: 0",
		},
		"negative count": {
			modifyBatch(none(), put32(offCount, -3)), kerr.InvalidRecord, "Invalid reported count for record batch: -3",
		},
		"count too large": {
			modifyBatch(none(), put32(offCount, 4)), kerr.InvalidRecord,
			"Inconsistent batch offset range [0, 2] and count of records 4",
		},
		"count too small": {
			modifyBatch(none(), put32(offCount, 2)), kerr.InvalidRecord,
			"Inconsistent batch offset range [0, 2] and count of records 2",
		},
		"control": {
			modifyBatch(none(), func(b Batch) { b[offAttributes+1] |= byte(attrControl) }), kerr.InvalidRecord,
			"Clients are not allowed to write control records",
		},
		"no sequence": {
			modifyBatch(none(), func(b Batch) { binary.BigEndian.PutUint64(b[offProducerID:], 9) }), kerr.InvalidRecord,
			"Invalid sequence number -1 in record batch with producerId 9",
		},
	} {
		_, err := validation().Validate(test.batch)
		if !errors.Is(err, test.code) || !strings.Contains(err.Error(), test.wantMessage) {
			t.Errorf("%s: %v", name, err)
		}
	}
}

func TestValidateRejectsMalformedRecords(t *testing.T) {
	t.Parallel()
	good := encodeRecords(Record{
		Key:     []byte("k"),
		Value:   []byte("v"),
		Headers: []Header{{Key: "h", Value: []byte("x")}},
	})
	body := func(b ...byte) []byte { return append(appendVarint(nil, int32(len(b))), b...) }
	for name, records := range map[string][]byte{
		"nothing":         {},
		"cut":             good[:len(good)-1],
		"trailing byte":   append(bytes.Clone(good), 0),
		"second record":   append(bytes.Clone(good), good...),
		"negative length": {1, 0},
		"empty record":    {0},
		"endless length":  {0xff, 0xff, 0xff, 0xff, 0xff, 0xff},
		"huge length":     {0xfe, 0xff, 0xff, 0xff, 0x0f, 0, 0, 0},
		"endless timestamp": body(0, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0, 0, 1,
			1, 0),
		"key longer than record":      body(0, 0, 0, 100, 1, 0),
		"key length -2":               body(0, 0, 0, 3, 1, 0),
		"value longer than record":    body(0, 0, 0, 1, 100, 0),
		"no header count":             body(0, 0, 0, 1, 1),
		"negative header count":       body(0, 0, 0, 1, 1, 1),
		"huge header count":           body(0, 0, 0, 1, 1, 0xfe, 0xff, 0xff, 0xff, 0x0f),
		"null header key":             body(0, 0, 0, 1, 1, 2, 1, 1),
		"header key beyond record":    body(0, 0, 0, 1, 1, 2, 20, 1),
		"header value beyond record":  body(0, 0, 0, 1, 1, 2, 0, 20),
		"bytes after headers":         body(0, 0, 0, 1, 1, 0, 7),
		"record longer than its body": body(0, 0, 0, 1, 1, 2, 0, 1, 0),
	} {
		for codec := compress.None; codec <= compress.Zstd; codec++ {
			b := batchWithPayload(codec, 1, records)
			before := b.Clone()
			if result, err := validation().Validate(b); !errors.Is(err, kerr.InvalidRecord) {
				t.Errorf("%s, %v: %+v, %v", name, codec, result, err)
			}
			if !bytes.Equal(before, b) {
				t.Errorf("%s: a rejected batch was modified", name)
			}
			var corrupt *CorruptError
			var last error
			for _, err := range b.Records(1000) {
				last = err
			}
			if !errors.As(last, &corrupt) {
				t.Errorf("%s, %v: iteration ends with %v", name, codec, last)
			}
		}
	}
}

func TestValidateRejectsUndecodablePayload(t *testing.T) {
	t.Parallel()
	for codec := compress.Gzip; codec <= compress.Zstd; codec++ {
		b := modifyBatch(producerBatch(compress.None, 3), func(b Batch) { b[offAttributes+1] |= byte(codec) })
		_, err := validation().Validate(b)
		if !errors.Is(err, kerr.InvalidRecord) || !strings.Contains(err.Error(), "decompress") {
			t.Errorf("%v: %v", codec, err)
		}
	}
}

func TestValidateLimitsDecompressedSize(t *testing.T) {
	t.Parallel()
	for codec := compress.Gzip; codec <= compress.Zstd; codec++ {
		b := batchWithPayload(codec, 1, encodeRecords(Record{Value: make([]byte, 100_000)}))
		v := validation()
		v.MaxDecompressed = 50_000
		if _, err := v.Validate(b); !errors.Is(err, kerr.MessageTooLarge) {
			t.Errorf("%v: %v", codec, err)
		}
		v.MaxDecompressed = 0
		if _, err := v.Validate(b); err != nil {
			t.Errorf("%v: %v", codec, err)
		}
	}
}

// max.decompressed.message.bytes limits each record of a compressed batch, not the batch as a whole.
func TestValidateLimitsRecordSizeInCompressedBatches(t *testing.T) {
	t.Parallel()
	for codec := compress.None; codec <= compress.Zstd; codec++ {
		record := encodeRecords(Record{Value: make([]byte, 1000)})
		b := batchWithPayload(codec, 1, record)
		v := validation()
		_, body := readVarint(record, 0)
		v.MaxRecord = len(record) - body
		if _, err := v.Validate(b); err != nil {
			t.Errorf("%v: at the bound: %v", codec, err)
		}
		v.MaxRecord--
		if _, err := v.Validate(b); errors.Is(err, kerr.InvalidRecord) != (codec != compress.None) {
			t.Errorf("%v: over the bound: %v", codec, err)
		}
	}
}

// Validate must release the decompression semaphores for both accepted and rejected batches. Otherwise this test
// deadlocks.
func TestValidateReleasesDecompressionSemaphores(t *testing.T) {
	t.Parallel()
	large := batchWithPayload(compress.Zstd, 1, encodeRecords(Record{Value: make([]byte, maxPooledScratch+1)}))
	bomb := batchWithPayload(compress.Gzip, 1, encodeRecords(Record{Value: make([]byte, 2*maxPooledScratch)}))
	small := producerBatch(compress.LZ4, 10)
	broken := batchWithPayload(compress.LZ4, 1, []byte("no record"))
	v := validation()
	v.MaxDecompressed = maxPooledScratch + 100
	var wg sync.WaitGroup
	for range 2 * cap(smallBatchSem) {
		wg.Go(func() {
			for range 3 {
				if _, err := v.Validate(large.Clone()); err != nil {
					t.Error(err)
				}
				if _, err := v.Validate(bomb.Clone()); !errors.Is(err, kerr.MessageTooLarge) {
					t.Error(err)
				}
				if _, err := v.Validate(small.Clone()); err != nil {
					t.Error(err)
				}
				if _, err := v.Validate(broken.Clone()); !errors.Is(err, kerr.InvalidRecord) {
					t.Error(err)
				}
			}
		})
	}
	wg.Wait()
}

func TestValidateEnforcesMaxMessageBytes(t *testing.T) {
	t.Parallel()
	b := producerBatch(compress.None, 3)
	v := validation()
	v.MaxMessageBytes = len(b)
	if _, err := v.Validate(b); err != nil {
		t.Error(err)
	}
	v.MaxMessageBytes--
	if _, err := v.Validate(b); !errors.Is(err, kerr.MessageTooLarge) {
		t.Error(err)
	}
	v.Origin = Replication
	if _, err := v.Validate(b); err != nil {
		t.Errorf("a replicated batch must have no size limit: %v", err)
	}
	// A compressed batch within max.message.bytes must be rejected if the topic stores it uncompressed and it then
	// exceeds the limit.
	compressed := batchWithPayload(compress.Zstd, 1, encodeRecords(Record{Value: make([]byte, 100_000)}))
	v = validation()
	v.MaxMessageBytes, v.TargetCodec = 50_000, compress.None
	if _, err := v.Validate(compressed); !errors.Is(err, kerr.MessageTooLarge) {
		t.Error(err)
	}
}

func TestValidateReportsPerRecordErrors(t *testing.T) {
	t.Parallel()
	batch := func(codec compress.Codec) Batch {
		o := NewOptions(0)
		o.Codec = codec
		b := NewBuilder(o)
		b.Append(testNow, []byte("k"), nil)
		b.Append(testNow, nil, []byte("no key"))
		b.Append(testNow-5001, []byte("old"), nil)
		b.Append(testNow+1001, []byte("young"), nil)
		b.Append(testNow-5000, []byte("k"), nil)
		b.Append(testNow+1000, []byte("k"), nil)
		b.Append(NoTimestamp, []byte("k"), nil)
		return b.Build()
	}
	noKey := RecordError{1, "Compacted topic cannot accept message without key in topic partition orders-3"}
	outOfRange := func(i int32, ms int64) RecordError {
		return RecordError{
			i, fmt.Sprintf(
				"Timestamp %d of message with offset %d is out of range. The timestamp should be within [%d, %d]",
				ms, i, int64(testNow-5000), int64(testNow+1000)),
		}
	}
	for codec := compress.None; codec <= compress.Zstd; codec++ {
		v := validation()
		v.Compacted = true
		v.BeforeMaxMs = 5000
		v.AfterMaxMs = 1000
		result, err := v.Validate(batch(codec))
		if !errors.Is(err, kerr.InvalidTimestamp) ||
			!strings.Contains(err.Error(), "One or more records have been rejected due to invalid timestamp") {
			t.Errorf("%v: %v", codec, err)
		}
		want := []RecordError{noKey, outOfRange(2, testNow-5001), outOfRange(3, testNow+1001)}
		if diff := cmp.Diff(want, result.RecordErrors); diff != "" {
			t.Errorf("%v: %s", codec, diff)
		}

		v.TimestampType = LogAppendTime
		result, err = v.Validate(batch(codec))
		wantMessage := "One or more records have been rejected due to 1 record errors in total, and only showing the " +
			"first three errors at most: " +
			"[RecordError(batchIndex=1, message='" + noKey.Message + "')]"
		if !errors.Is(err, kerr.InvalidRecord) || !strings.HasSuffix(err.Error(), wantMessage) {
			t.Errorf("%v: %v", codec, err)
		}
		if diff := cmp.Diff([]RecordError{noKey}, result.RecordErrors); diff != "" {
			t.Errorf("%v: %s", codec, diff)
		}
	}
}

func TestValidateLimitsNumberOfReportedRecordErrors(t *testing.T) {
	t.Parallel()
	o := NewOptions(0)
	b := NewBuilder(o)
	for range 5000 {
		b.Append(testNow, nil, nil)
	}
	v := validation()
	v.Compacted = true
	result, err := v.Validate(b.Build())
	if !strings.Contains(err.Error(), "due to 5000 record errors") || len(result.RecordErrors) != maxRecordErrors {
		t.Errorf("%d errors, %v", len(result.RecordErrors), err)
	}
}

func TestValidateRejectsLogAppendTimeFromClient(t *testing.T) {
	t.Parallel()
	for _, topic := range []TimestampType{CreateTime, LogAppendTime} {
		b := producerBatch(compress.None, 1)
		b.SetMaxTimestamp(LogAppendTime, 77)
		v := validation()
		v.TimestampType = topic
		result, err := v.Validate(b)
		if !errors.Is(err, kerr.InvalidTimestamp) {
			t.Errorf("%v: %v", topic, err)
		}
		want := []RecordError{{
			0,
			"Invalid timestamp type in message DefaultRecord(offset=0, timestamp=77, key=5 bytes, value=20 bytes). " +
				"Producer should not set timestamp type to LogAppendTime.",
		}}
		if diff := cmp.Diff(want, result.RecordErrors); diff != "" {
			t.Errorf("%v: %s", topic, diff)
		}
	}
}

func TestValidateAppliesStricterRulesToClientBatches(t *testing.T) {
	t.Parallel()
	marker := NewEndTxnBatch(EndTxnMarker{Commit: true}, testNow, 7, 3)
	for origin, ok := range map[Origin]bool{Client: false, Coordinator: true, RaftLeader: true, Replication: true} {
		v := validation()
		v.Origin, v.TargetCodec = origin, compress.Gzip
		result, err := v.Validate(marker.Clone())
		if (err == nil) != ok {
			t.Errorf("%v: %v", origin, err)
		}
		if ok && !bytes.Equal(result.Batch, marker) {
			t.Errorf("%v: an uncompressed control batch was modified", origin)
		}
	}
	// A compacted batch with offset gaps must be accepted for replication.
	holes := modifyBatch(goldenBuilder(compress.None).Build(), put32(offLastOffsetDelta, 100))
	for origin, ok := range map[Origin]bool{Coordinator: false, RaftLeader: true, Replication: true} {
		v := validation()
		v.Origin = origin
		if _, err := v.Validate(holes.Clone()); (err == nil) != ok {
			t.Errorf("%v: %v", origin, err)
		}
	}
	for _, origin := range []Origin{Coordinator, RaftLeader, Replication} {
		v := validation()
		v.Origin = origin
		b := marker.Clone()
		b[len(b)-1]++
		if _, err := v.Validate(b); !errors.Is(err, kerr.CorruptMessage) {
			t.Errorf("%v: %v", origin, err)
		}
	}
}

func TestProduceRequestMustHaveOneValidBatchPerPartition(t *testing.T) {
	t.Parallel()
	good := producerBatch(compress.None, 2)
	zstd := producerBatch(compress.Zstd, 2)
	for name, test := range map[string]struct {
		records []byte
		version int16
		code    *kerr.Error
	}{
		"good":                  {good, 3, nil},
		"zstd":                  {zstd, 7, nil},
		"zstd before version 7": {zstd, 6, kerr.UnsupportedCompressionType},
		"nothing":               {nil, 9, kerr.InvalidRecord},
		"two":                   {append(good.Clone(), good...), 9, kerr.InvalidRecord},
		"cut":                   {good[:len(good)-1], 9, kerr.InvalidRecord},
		"cut header":            {good[:10], 9, kerr.InvalidRecord},
		"magic 0":               {golden(t)["legacy-v0"], 9, kerr.InvalidRecord},
		"magic 1":               {golden(t)["legacy-v1"], 9, kerr.InvalidRecord},
		"magic 9":               {modifyBatch(good.Clone(), func(b Batch) { b[offMagic] = 9 }), 9, kerr.CorruptMessage},
	} {
		b, err := ReadProduce(test.records, test.version)
		switch {
		case test.code == nil && (err != nil || !bytes.Equal(b, test.records)):
			t.Errorf("%s: %v", name, err)
		case test.code != nil && !errors.Is(err, test.code):
			t.Errorf("%s: %v", name, err)
		}
	}
}

func TestValidateAllocatesNothing(t *testing.T) {
	b := producerBatch(compress.None, 100)
	v := validation()
	if n := testing.AllocsPerRun(100, func() {
		if _, err := v.Validate(b); err != nil {
			t.Fatal(err)
		}
	}); n != 0 {
		t.Errorf("%v allocations for an uncompressed batch", n)
	}
	v.TimestampType = LogAppendTime
	if n := testing.AllocsPerRun(100, func() {
		v.NowMs++
		b.SetMaxTimestamp(CreateTime, v.NowMs)
		if _, err := v.Validate(b); err != nil {
			t.Fatal(err)
		}
	}); n != 0 {
		t.Errorf("%v allocations with LogAppendTime", n)
	}
}

// Validate must accept any batch that a producer can build, and preserve its records.
func TestValidatePreservesRandomRecords(t *testing.T) {
	t.Parallel()
	codecs := rapid.SampledFrom([]compress.Codec{0, 1, 2, 3, 4})
	proptest.Check(t, func(rt *rapid.T) {
		records := genRecords(rt)
		for i := range records {
			records[i].Offset = kafka.Offset(i)
		}
		o := NewOptions(0)
		o.Codec = codecs.Draw(rt, "codec")
		v := validation()
		v.AfterMaxMs = math.MaxInt64
		v.TargetCodec = codecs.Draw(rt, "target")
		result, err := v.Validate(build(o, records))
		if err != nil {
			rt.Fatal(err)
		}
		if err := result.Batch.Check(); err != nil || result.Batch.Codec() != v.TargetCodec {
			rt.Fatal(err, result.Batch)
		}
		if diff := cmp.Diff(records, readAll(t, result.Batch), ignoreDeltas); diff != "" {
			rt.Fatal(diff)
		}
		got := records[result.OffsetOfMaxTimestamp].Timestamp
		if got != result.MaxTimestamp || got != result.Batch.MaxTimestamp() {
			rt.Fatal(got, result.MaxTimestamp)
		}
	})
}

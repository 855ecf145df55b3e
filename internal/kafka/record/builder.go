package record

import (
	"encoding/binary"
	"math"

	"moldau.dev/moldau/internal/base/invariant"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/compress"
)

// Options describes the batch that a Builder builds. Start from NewOptions, because the zero value has producer ID 0
// and leader epoch 0, which are valid values.
type Options struct {
	BaseOffset  kafka.Offset
	LeaderEpoch kafka.LeaderEpoch
	Codec       compress.Codec
	// Level is the compression level. Both 0 and compress.DefaultLevel select the codec's default.
	Level         int
	TimestampType TimestampType
	// LogAppendTimeMs is the batch's maximum timestamp if TimestampType is LogAppendTime.
	LogAppendTimeMs int64
	ProducerID      kafka.ProducerID
	ProducerEpoch   kafka.ProducerEpoch
	BaseSequence    int32
	Transactional   bool
	Control         bool
	// If HasDeleteHorizon is true, the builder sets the delete horizon flag and stores DeleteHorizonMs as the base
	// timestamp (KIP-534).
	DeleteHorizonMs  int64
	HasDeleteHorizon bool
}

// NewOptions returns the options for an uncompressed batch that starts at base and has no producer ID or leader epoch.
func NewOptions(base kafka.Offset) Options {
	return Options{
		BaseOffset:    base,
		LeaderEpoch:   kafka.NoLeaderEpoch,
		ProducerID:    kafka.NoProducerID,
		ProducerEpoch: kafka.NoProducerEpoch,
		BaseSequence:  kafka.NoSequence,
	}
}

// Builder builds a batch one record at a time. It is meant for trusted input and panics on data that cannot be encoded,
// such as a decreasing offset or a batch of 2 GiB. A Builder is not safe for concurrent use.
type Builder struct {
	opts Options
	// buf holds space for the header, followed by the encoded records.
	buf           []byte
	count         int32
	nextOffset    kafka.Offset
	baseTimestamp int64
	maxTimestamp  int64
	// maxTimestampSet is true if SetMaxTimestamp has overridden maxTimestamp.
	maxTimestampSet bool
	lastOffset      kafka.Offset
	lastOffsetSet   bool
}

// NewBuilder returns a Builder for one batch.
func NewBuilder(o Options) *Builder {
	b := &Builder{}
	b.Reset(o)
	return b
}

// Reset starts a new batch and reuses the builder's buffer. This overwrites any uncompressed batch that Build has
// returned.
func (b *Builder) Reset(o Options) {
	buf := b.buf
	if cap(buf) < HeaderSize {
		buf = make([]byte, HeaderSize, 512)
	}
	*b = Builder{
		opts:          o,
		buf:           buf[:HeaderSize],
		nextOffset:    o.BaseOffset,
		baseTimestamp: NoTimestamp,
		maxTimestamp:  NoTimestamp,
	}
	if o.HasDeleteHorizon {
		b.baseTimestamp = o.DeleteHorizonMs
	}
}

// Append adds a record at the next offset.
func (b *Builder) Append(timestampMs int64, key, value []byte, headers ...Header) {
	b.AppendAt(b.nextOffset, timestampMs, key, value, headers...)
}

// AppendAt adds a record at the given offset, which must be greater than the previous record's offset. Gaps are allowed
// because compaction creates them. A nil key or value is encoded as null.
func (b *Builder) AppendAt(offset kafka.Offset, timestampMs int64, key, value []byte, headers ...Header) {
	delta := offset - b.opts.BaseOffset
	// Test the condition before calling invariant.Assert, because its variadic arguments would allocate for every
	// record.
	if offset < b.nextOffset || delta > math.MaxInt32 {
		invariant.Assert(false, "record at offset %d in a batch at %d whose next offset is %d",
			offset, b.opts.BaseOffset, b.nextOffset)
	}
	if b.count == 0 && !b.opts.HasDeleteHorizon {
		b.baseTimestamp = timestampMs
	}
	if !b.maxTimestampSet {
		b.maxTimestamp = max(b.maxTimestamp, timestampMs)
	}
	b.buf = appendRecord(b.buf, &Record{
		TimestampDelta: timestampMs - b.baseTimestamp,
		OffsetDelta:    int32(delta),
		Key:            key,
		Value:          value,
		Headers:        headers,
	})
	if len(b.buf) > math.MaxInt32 {
		invariant.Assert(false, "batch of %d bytes", len(b.buf))
	}
	b.count++
	b.nextOffset = offset + 1
}

// SetLastOffset sets the last offset of the batch even if no record has that offset. Compaction uses it to preserve a
// batch's offset range. After SetLastOffset, Build returns a batch even if it has no records.
func (b *Builder) SetLastOffset(o kafka.Offset) {
	invariant.Assert(o >= b.nextOffset-1 && o >= b.opts.BaseOffset && o-b.opts.BaseOffset <= math.MaxInt32,
		"last offset %d of a batch at %d whose next offset is %d", o, b.opts.BaseOffset, b.nextOffset)
	b.lastOffset, b.lastOffsetSet = o, true
}

// SetMaxTimestamp overrides the maximum timestamp, in milliseconds. Compaction uses it to preserve the timestamp of a
// batch that has become empty.
func (b *Builder) SetMaxTimestamp(ms int64) { b.maxTimestamp, b.maxTimestampSet = ms, true }

// Len returns the current uncompressed size of the batch in bytes.
func (b *Builder) Len() int { return len(b.buf) }

// Count returns the number of records appended so far.
func (b *Builder) Count() int { return int(b.count) }

// NextOffset returns the offset that Append will assign to the next record.
func (b *Builder) NextOffset() kafka.Offset { return b.nextOffset }

// Build returns the finished batch, or nil if the batch has no records and SetLastOffset was not called. The caller
// must call Reset before appending again. An uncompressed batch aliases the builder's buffer.
func (b *Builder) Build() Batch {
	if b.count == 0 && !b.lastOffsetSet {
		return nil
	}
	last := b.nextOffset - 1
	if b.lastOffsetSet {
		last = b.lastOffset
	}
	h := header{
		Options:         b.opts,
		lastOffsetDelta: int32(last - b.opts.BaseOffset),
		baseTimestamp:   b.baseTimestamp,
		maxTimestamp:    b.maxTimestamp,
		count:           b.count,
	}
	if b.opts.TimestampType == LogAppendTime && !b.maxTimestampSet {
		h.maxTimestamp = b.opts.LogAppendTimeMs
	}
	if b.count == 0 {
		h.Codec = compress.None
	}
	out := Batch(b.buf)
	if h.Codec != compress.None {
		compressed := make([]byte, HeaderSize, HeaderSize+len(b.buf)/2)
		compressed, err := compress.Compress(compressed, h.Codec, levelOf(b.opts.Level), b.buf[HeaderSize:])
		invariant.Assert(err == nil, "compress a batch: %v", err)
		out = compressed
	}
	h.write(out)
	return out
}

// levelOf returns the given compression level, or compress.DefaultLevel if it is 0 (not configured).
func levelOf(level int) int {
	if level == 0 {
		return compress.DefaultLevel
	}
	return level
}

// header holds the fields of a batch header, except for the length and checksum.
type header struct {
	Options
	lastOffsetDelta             int32
	baseTimestamp, maxTimestamp int64
	count                       int32
}

func (h *header) attributes() Attributes {
	a := Attributes(h.Codec) & attrCodecMask
	if h.TimestampType == LogAppendTime {
		a |= attrLogAppendTime
	}
	if h.Transactional {
		a |= attrTransactional
	}
	if h.Control {
		a |= attrControl
	}
	if h.HasDeleteHorizon {
		a |= attrDeleteHorizon
	}
	return a
}

// write writes the batch header and the CRC into b, which must already contain the encoded records.
func (h *header) write(b Batch) {
	be := binary.BigEndian
	be.PutUint64(b[offBaseOffset:], uint64(h.BaseOffset))
	be.PutUint32(b[offLength:], uint32(len(b)-LogOverhead))
	be.PutUint32(b[offLeaderEpoch:], uint32(h.LeaderEpoch))
	b[offMagic] = Magic
	be.PutUint16(b[offAttributes:], uint16(h.attributes()))
	be.PutUint32(b[offLastOffsetDelta:], uint32(h.lastOffsetDelta))
	be.PutUint64(b[offBaseTimestamp:], uint64(h.baseTimestamp))
	be.PutUint64(b[offMaxTimestamp:], uint64(h.maxTimestamp))
	be.PutUint64(b[offProducerID:], uint64(h.ProducerID))
	be.PutUint16(b[offProducerEpoch:], uint16(h.ProducerEpoch))
	be.PutUint32(b[offBaseSequence:], uint32(h.BaseSequence))
	be.PutUint32(b[offCount:], uint32(h.count))
	b.updateCRC()
}

// appendRecord appends the encoding of one record to dst.
func appendRecord(dst []byte, r *Record) []byte {
	size := 1 + varlongSize(r.TimestampDelta) + varintSize(r.OffsetDelta) +
		bytesSize(r.Key) + bytesSize(r.Value) + varintSize(int32(len(r.Headers)))
	for i := range r.Headers {
		h := &r.Headers[i]
		size += varintSize(int32(len(h.Key))) + len(h.Key) + bytesSize(h.Value)
	}
	if size > math.MaxInt32 {
		invariant.Assert(false, "record of %d bytes", size)
	}
	dst = appendVarint(dst, int32(size))
	dst = append(dst, byte(r.Attributes))
	dst = appendVarlong(dst, r.TimestampDelta)
	dst = appendVarint(dst, r.OffsetDelta)
	dst = appendBytes(dst, r.Key)
	dst = appendBytes(dst, r.Value)
	dst = appendVarint(dst, int32(len(r.Headers)))
	for i := range r.Headers {
		h := &r.Headers[i]
		dst = appendVarint(dst, int32(len(h.Key)))
		dst = append(dst, h.Key...)
		dst = appendBytes(dst, h.Value)
	}
	return dst
}

func bytesSize(b []byte) int {
	if b == nil {
		return 1
	}
	return varintSize(int32(len(b))) + len(b)
}

func appendBytes(dst, b []byte) []byte {
	if b == nil {
		return appendVarint(dst, -1)
	}
	return append(appendVarint(dst, int32(len(b))), b...)
}

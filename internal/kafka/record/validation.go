package record

import (
	"errors"
	"fmt"
	"math"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"

	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/compress"
)

// Origin identifies the source of an append, which determines how much of the batch is validated.
type Origin int8

const (
	// Client marks batches that come from a Produce request. They are fully validated.
	Client Origin = iota
	// Coordinator is the origin of batches from a group or transaction coordinator on this node. They are validated
	// like client batches, but may contain control records and a non-zero base offset.
	Coordinator
	// RaftLeader marks batches that the leader of the metadata quorum appends. Only their size, checksum and header are
	// validated.
	RaftLeader
	// Replication is the origin of batches that a follower fetches from its leader. Only their checksum and header are
	// validated, and there is no size limit.
	Replication
)

// String returns the origin's name for logs.
func (o Origin) String() string {
	switch o {
	case Client:
		return "client"
	case Coordinator:
		return "coordinator"
	case RaftLeader:
		return "raft leader"
	case Replication:
		return "replication"
	default:
		return fmt.Sprintf("origin(%d)", int8(o))
	}
}

// ProducerCodec is the value of Validation.TargetCodec that keeps the producer's codec (compression.type=producer).
const ProducerCodec compress.Codec = -1

// DefaultMaxDecompressed is the default limit in bytes for the decompressed size of one batch.
const DefaultMaxDecompressed = 128 << 20

// MaxStoredDecompressed is the limit in bytes for the decompressed size of a batch that is already in a log. It is
// higher than DefaultMaxDecompressed because compaction can enlarge a batch. If compaction changes the base timestamp,
// the timestamp deltas need longer varints, and a minimal record can grow from 7 to 16 bytes.
const MaxStoredDecompressed = 3 * DefaultMaxDecompressed

// maxRecordErrors is the maximum number of record errors that are returned for a rejected batch.
//
// Differs from Kafka: the number of record errors that are returned for a rejected batch is limited. Kafka returns an
// error for every invalid record.
const maxRecordErrors = 1000

// RecordError describes why one record in a rejected batch is invalid.
type RecordError struct { //nolint:revive // The name matches Kafka's RecordError.
	// Index is the zero-based position of the record in its batch.
	Index int32
	// Message is the error message that is sent to the client.
	Message string
}

// Validation checks batches against a topic's configuration before they are appended. It has no mutable state and is
// safe for concurrent use. Fill it in once per configuration, then copy it and set NowMs for each call.
type Validation struct {
	// Topic is the topic partition for error messages, as formatted by kafka.TopicPartition.String.
	Topic string
	// Compacted is true for a compacted topic, which rejects records without a key.
	Compacted     bool
	TimestampType TimestampType
	// BeforeMaxMs and AfterMaxMs limit how far a record's timestamp may be before or after NowMs
	// (message.timestamp.before.max.ms and message.timestamp.after.max.ms).
	BeforeMaxMs, AfterMaxMs int64
	// TargetCodec is the codec of the stored batch, or ProducerCodec. Note that the zero value stores all batches
	// uncompressed.
	TargetCodec compress.Codec
	// Level is the compression level for TargetCodec. Both 0 and compress.DefaultLevel select the codec's default.
	Level int
	// MaxMessageBytes limits the size of a stored batch (max.message.bytes). Zero means no limit.
	MaxMessageBytes int
	// MaxDecompressed limits the decompressed size of a batch, in bytes. Zero means DefaultMaxDecompressed.
	MaxDecompressed int
	// MaxRecord limits the decompressed size of each record in a compressed batch, in bytes
	// (max.decompressed.message.bytes). Zero means no limit.
	MaxRecord int
	// NowMs is the time of the append in milliseconds since the epoch.
	NowMs  int64
	Origin Origin
}

// ValidationResult holds a validated batch and the statistics collected during validation.
type ValidationResult struct {
	// Batch is the batch to store. It aliases the input unless the batch had to be rebuilt.
	Batch Batch
	// MaxTimestamp is the largest record timestamp, or NoTimestamp if no record has one. With LogAppendTime, it is
	// NowMs.
	MaxTimestamp int64
	// OffsetOfMaxTimestamp is the offset delta of the first record whose timestamp is MaxTimestamp. With LogAppendTime,
	// it is the batch's last offset delta. The same holds for Raft and follower appends, because their records are not
	// parsed. Kafka's time index always stores the batch's last offset.
	OffsetOfMaxTimestamp int32
	// Count is the number of records in the batch.
	Count int32
	// RecordErrors is set only if Validate returns an error. It holds the first 1,000 record errors in record order.
	RecordErrors []RecordError
}

// Validate checks one batch and returns the batch to store. That is normally the input, with its maximum timestamp and
// timestamp type corrected in place. It is a new batch if the codec or the offset deltas had to change. The caller must
// then set the base offset and leader epoch.
//
// Errors carry a protocol error: CORRUPT_MESSAGE for a checksum mismatch, MESSAGE_TOO_LARGE,
// UNSUPPORTED_COMPRESSION_TYPE, INVALID_TIMESTAMP, or INVALID_RECORD for all other problems. A rejected batch is not
// modified.
func (v *Validation) Validate(b Batch) (ValidationResult, error) {
	if err := v.checkIntegrity(b); err != nil {
		return ValidationResult{}, err
	}
	if v.Origin == RaftLeader || v.Origin == Replication {
		return ValidationResult{
			Batch:                b,
			MaxTimestamp:         b.MaxTimestamp(),
			OffsetOfMaxTimestamp: b.LastOffsetDelta(),
			Count:                b.Count(),
		}, nil
	}
	if err := v.checkHeader(b); err != nil {
		return ValidationResult{}, err
	}
	payload, scratch, err := b.decompressThrottled(v.maxDecompressed())
	defer scratch.release()
	if err != nil {
		return ValidationResult{}, v.decompressError(b, err)
	}
	c := validationPass{v: v, batch: b, payload: payload, maxTimestamp: NoTimestamp}
	if err := c.validateRecords(); err != nil {
		return ValidationResult{RecordErrors: c.errors}, err
	}
	return v.accept(&c)
}

// checkIntegrity checks the format version, size and checksum of a batch from any source, and the base offset of a
// client's batch. The checks run in Kafka's order, so that a batch with several problems gets the same error as in
// Kafka.
func (v *Validation) checkIntegrity(b Batch) error {
	if len(b) < HeaderSize || b.Size() != len(b) {
		return v.reject(kerr.CorruptMessage, "Record batch of %d bytes is incomplete", len(b))
	}
	if b.Magic() != Magic {
		return v.reject(kerr.InvalidRecord, "Record batch has magic %d where only %d can be appended", b.Magic(), Magic)
	}
	if v.Origin == Client && b.BaseOffset() != 0 {
		return kafka.Errorf(kerr.InvalidRecord,
			"The baseOffset of the record batch in the append to %s should be 0, but it is %d", v.Topic, b.BaseOffset())
	}
	if v.Origin != Replication && v.MaxMessageBytes > 0 && len(b) > v.MaxMessageBytes {
		return kafka.Errorf(kerr.MessageTooLarge,
			"The record batch size in the append to %s is %d bytes which exceeds the maximum configured value of %d.",
			v.Topic, len(b), v.MaxMessageBytes)
	}
	if crc := b.computeCRC(); crc != b.CRC() {
		return v.reject(kerr.CorruptMessage, "Record is corrupt (stored crc = %d, computed crc = %d)", b.CRC(), crc)
	}
	if !b.Codec().Valid() {
		return v.reject(kerr.UnsupportedCompressionType, "Unknown compression type id %d", b.Codec())
	}
	if v.Origin == Client {
		// Skip Batch.Check for a client's batch. checkHeader validates its header instead, with Kafka's error messages.
		return nil
	}
	if err := b.Check(); err != nil {
		return v.reject(kerr.CorruptMessage, "%v", err)
	}
	return nil
}

// checkHeader validates the header fields before any record is read.
func (v *Validation) checkHeader(b Batch) error {
	first, last := b.BaseOffset(), b.LastOffset()
	switch {
	case b.LastOffsetDelta() < 0:
		return v.reject(kerr.InvalidRecord, "Batch has an invalid offset range: [%d, %d]", first, last)
	case b.Count() <= 0:
		return v.reject(kerr.InvalidRecord, "Invalid reported count for record batch: %d", b.Count())
	case int64(b.LastOffsetDelta())+1 != int64(b.Count()):
		return v.reject(kerr.InvalidRecord, "Inconsistent batch offset range [%d, %d] and count of records %d",
			first, last, b.Count())
	}
	if v.Origin != Client {
		return nil
	}
	switch {
	case b.IsControl():
		return v.reject(kerr.InvalidRecord, "Clients are not allowed to write control records")
	case b.HasProducerID() && b.BaseSequence() < 0:
		return v.reject(kerr.InvalidRecord, "Invalid sequence number %d in record batch with producerId %d",
			b.BaseSequence(), b.ProducerID())
	}
	return nil
}

// reject returns a protocol error for a batch. As in Kafka, the message ends with the topic partition.
func (v *Validation) reject(code *kerr.Error, format string, args ...any) error {
	return kafka.Errorf(code, "%s in topic partition %s", fmt.Sprintf(format, args...), v.Topic)
}

func (v *Validation) maxDecompressed() int {
	if v.MaxDecompressed > 0 {
		return v.MaxDecompressed
	}
	return DefaultMaxDecompressed
}

// decompressError returns the protocol error for records that cannot be decompressed.
//
// Differs from Kafka: a batch whose decompressed size exceeds a limit gets MESSAGE_TOO_LARGE, which makes producers
// split it. Kafka has no such limit. Undecodable records get a specific error code, where Kafka returns
// UNKNOWN_SERVER_ERROR.
func (v *Validation) decompressError(b Batch, err error) error {
	if errors.Is(err, compress.ErrTooLarge) {
		return v.reject(kerr.MessageTooLarge, "Record batch decompresses to more than %d bytes", v.maxDecompressed())
	}
	var corrupt *CorruptError
	if errors.As(err, &corrupt) {
		return v.reject(kerr.InvalidRecord, "Failed to %s", corrupt.Reason)
	}
	return v.reject(kerr.InvalidRecord, "Failed to read %v records: %v", b.Codec(), err)
}

// accept prepares a validated batch for appending to the log. It applies the topic's timestamp type and compression
// codec.
func (v *Validation) accept(c *validationPass) (ValidationResult, error) {
	result := ValidationResult{
		Batch:                c.batch,
		MaxTimestamp:         c.maxTimestamp,
		OffsetOfMaxTimestamp: c.indexOfMax,
		Count:                c.batch.Count(),
	}
	if v.TimestampType == LogAppendTime {
		result.MaxTimestamp = v.NowMs
		result.OffsetOfMaxTimestamp = result.Count - 1
	}
	target := v.TargetCodec
	source := c.batch.Codec()
	// Keep the batch's codec if compression.type is "producer". An uncompressed control batch always stays
	// uncompressed.
	if target == ProducerCodec || (source == compress.None && c.batch.IsControl()) {
		target = source
	}
	if target == source && c.consecutive {
		c.batch.SetMaxTimestamp(v.TimestampType, result.MaxTimestamp)
		return result, nil
	}
	rebuilt, err := v.rebuild(c, target, result.MaxTimestamp)
	if err != nil {
		return ValidationResult{}, err
	}
	if v.MaxMessageBytes > 0 && len(rebuilt) > v.MaxMessageBytes {
		return ValidationResult{}, kafka.Errorf(kerr.MessageTooLarge,
			"Message batch size is %d bytes in append to partition %s which exceeds the maximum configured size of %d.",
			len(rebuilt), v.Topic, v.MaxMessageBytes)
	}
	result.Batch = rebuilt
	return result, nil
}

// rebuild returns a newly allocated batch whose records are compressed with the target codec and have consecutive
// offset deltas.
//
// Differs from Kafka: records whose offset deltas are not consecutive are renumbered. Kafka stores invalid offset
// deltas if the batch is uncompressed, and responds with UNKNOWN_SERVER_ERROR if a compressed batch keeps its codec.
func (v *Validation) rebuild(c *validationPass, target compress.Codec, maxTimestamp int64) (Batch, error) {
	records := c.payload
	if !c.consecutive {
		records = c.renumber()
	}
	out := make(Batch, HeaderSize, HeaderSize+len(records))
	out, err := compress.Compress(out, target, levelOf(v.Level), records)
	if err != nil {
		return nil, v.reject(kerr.UnsupportedCompressionType, "%v", err)
	}
	horizon, hasHorizon := c.batch.DeleteHorizon()
	h := header{
		Options: Options{
			BaseOffset:       c.batch.BaseOffset(),
			LeaderEpoch:      c.batch.LeaderEpoch(),
			Codec:            target,
			TimestampType:    v.TimestampType,
			ProducerID:       c.batch.ProducerID(),
			ProducerEpoch:    c.batch.ProducerEpoch(),
			BaseSequence:     c.batch.BaseSequence(),
			Transactional:    c.batch.IsTransactional(),
			Control:          c.batch.IsControl(),
			DeleteHorizonMs:  horizon,
			HasDeleteHorizon: hasHorizon,
		},
		lastOffsetDelta: c.batch.LastOffsetDelta(),
		baseTimestamp:   c.batch.BaseTimestamp(),
		maxTimestamp:    maxTimestamp,
		count:           c.batch.Count(),
	}
	h.write(out)
	return out, nil
}

// validationPass holds the state of one validation pass over the records of a batch.
type validationPass struct {
	v       *Validation
	batch   Batch
	payload []byte
	// consecutive is true if the offset deltas are consecutive and start at 0.
	consecutive  bool
	maxTimestamp int64
	indexOfMax   int32
	// errors holds the first maxRecordErrors record errors, and total counts all of them.
	errors       []RecordError
	total        int
	badTimestamp bool
}

// validateRecords checks that the payload consists of exactly the number of well-formed records stated in the header,
// and validates each record against the topic's configuration.
//
// Differs from Kafka: the field lengths of a record must fit within its size even in compressed batches, where Kafka
// skips the fields unchecked. Only the length -1 means null. A record with more than 2²⁰ headers is rejected, because
// it could not be compacted.
func (c *validationPass) validateRecords() error {
	var (
		f        frame
		at       int
		baseTime = c.batch.BaseTimestamp()
		appended = c.batch.TimestampType() == LogAppendTime
		largest  = c.v.maxRecord(c.batch)
	)
	c.consecutive = true
	for i := range c.batch.Count() {
		if reason := f.scan(c.payload, at); reason != "" {
			return c.malformedError(reason, i, at)
		}
		if f.size > largest {
			return c.v.reject(kerr.InvalidRecord,
				"Invalid record size: %d exceeds the configured maximum record size of %d", f.size, largest)
		}
		if f.headers > maxHeaders {
			return c.v.reject(kerr.InvalidRecord, "Invalid number of record headers: %d exceeds the maximum of %d",
				f.headers, maxHeaders)
		}
		at = f.end
		if f.offsetDelta != i {
			c.consecutive = false
		}
		timestamp := baseTime + f.timestampDelta
		if timestamp > c.maxTimestamp {
			c.maxTimestamp, c.indexOfMax = timestamp, i
		}
		if f.keyLen < 0 && c.v.Compacted {
			c.rejectMissingKey(i)
		} else if appended ||
			(timestamp != NoTimestamp && c.v.TimestampType == CreateTime && c.v.isTimestampOutOfRange(timestamp)) {
			c.rejectTimestamp(i, timestamp, &f)
		}
	}
	if at != len(c.payload) {
		return c.malformedError(reasonTrailing, c.batch.Count(), at)
	}
	if c.total > 0 {
		return c.batchError()
	}
	return nil
}

// maxRecord returns the size limit in bytes for each record of the batch.
func (v *Validation) maxRecord(b Batch) int32 {
	if v.MaxRecord > 0 && b.Codec() != compress.None {
		return int32(min(v.MaxRecord, math.MaxInt32))
	}
	return math.MaxInt32
}

// isTimestampOutOfRange reports whether a timestamp is too far from NowMs. It uses the same arithmetic as Kafka,
// including integer overflow.
func (v *Validation) isTimestampOutOfRange(timestamp int64) bool {
	age := v.NowMs - timestamp
	return age > v.BeforeMaxMs || -age > v.AfterMaxMs
}

func (c *validationPass) malformedError(reason string, index int32, at int) error {
	return c.v.reject(kerr.InvalidRecord, "Record %d of the batch is malformed at byte %d of its records: %s",
		index, at, reason)
}

func (c *validationPass) add(index int32, format string, args ...any) {
	c.total++
	if len(c.errors) < maxRecordErrors {
		c.errors = append(c.errors, RecordError{Index: index, Message: fmt.Sprintf(format, args...)})
	}
}

func (c *validationPass) rejectMissingKey(index int32) {
	c.add(index, "Compacted topic cannot accept message without key in topic partition %s", c.v.Topic)
}

// rejectTimestamp adds a record error for a timestamp that is out of range, or for the timestamp type LogAppendTime,
// which only the broker may set.
//
// Differs from Kafka: a produced batch with the timestamp type LogAppendTime is rejected. With
// message.timestamp.type=CreateTime, Kafka accepts it and stores a maximum timestamp that no record has.
func (c *validationPass) rejectTimestamp(index int32, timestamp int64, f *frame) {
	c.badTimestamp = true
	offset := c.batch.BaseOffset() + kafka.Offset(f.offsetDelta)
	if c.batch.TimestampType() == LogAppendTime {
		c.add(index,
			"Invalid timestamp type in message DefaultRecord(offset=%d, timestamp=%d, key=%d bytes, value=%d bytes). "+
				"Producer should not set timestamp type to LogAppendTime.",
			offset, c.batch.MaxTimestamp(), max(f.keyLen, 0), max(f.valueLen, 0))
		return
	}
	c.add(index, "Timestamp %d of message with offset %d is out of range. The timestamp should be within [%d, %d]",
		timestamp, offset, c.v.NowMs-c.v.BeforeMaxMs, c.v.NowMs+c.v.AfterMaxMs)
}

// batchError summarizes the record errors as one protocol error. The code is INVALID_TIMESTAMP if any timestamp is
// invalid, and INVALID_RECORD otherwise.
func (c *validationPass) batchError() error {
	if c.badTimestamp {
		return kafka.Errorf(kerr.InvalidTimestamp, "One or more records have been rejected due to invalid timestamp")
	}
	shown := make([]string, 0, 3)
	for _, e := range c.errors[:min(3, len(c.errors))] {
		shown = append(shown, fmt.Sprintf("RecordError(batchIndex=%d, message='%s')", e.Index, e.Message))
	}
	return kafka.Errorf(kerr.InvalidRecord,
		"One or more records have been rejected due to %d record errors in total, and only showing the first three "+
			"errors at most: [%s]",
		c.total, strings.Join(shown, ", "))
}

// renumber re-encodes the records with consecutive offset deltas.
func (c *validationPass) renumber() []byte {
	var (
		f       frame
		headers []Header
		at      int
		out     = make([]byte, 0, len(c.payload))
	)
	for i := range c.batch.Count() {
		f.scan(c.payload, at) // The scan cannot fail, because the payload has already been validated.
		r := f.record(c.payload, headers)
		if r.Headers != nil {
			headers = r.Headers
		}
		r.OffsetDelta = i
		out = appendRecord(out, &r)
		at = f.end
	}
	return out
}

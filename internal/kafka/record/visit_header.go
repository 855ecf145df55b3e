package record

import "moldau.dev/moldau/internal/kafka"

// VisitHeader calls visit with each record's offset, its timestamp and the value of its header key, until visit returns
// false. The value is nil unless the record has that header exactly once. It is valid only during the call to visit,
// which must not block.
//
// VisitHeader returns the decompressed size of the records in bytes, and reports whether they were well formed. It is
// faster than RecordsThrottled.
func (b Batch) VisitHeader(
	key string, visit func(offset kafka.Offset, timestamp int64, value []byte) bool,
) (size int, ok bool) {
	payload, scratch, err := b.decompressThrottled(DefaultMaxDecompressed)
	defer scratch.release()
	if err != nil {
		return DefaultMaxDecompressed, false
	}
	var f frame
	for range b.Count() {
		if f.scan(payload, f.end) != "" {
			return len(payload), false
		}
		var value []byte
		at, matches := f.headersAt, 0
		for range f.headers {
			_, begin, end := readLength(payload, at)
			length, valueAt, next := readLength(payload, end)
			if string(payload[begin:end]) == key {
				value = nullable(payload, valueAt, length)
				matches++
			}
			at = next
		}
		if matches > 1 {
			value = nil
		}
		r := Record{OffsetDelta: f.offsetDelta, TimestampDelta: f.timestampDelta}
		if !visit(b.Offset(&r), b.Timestamp(&r), value) {
			break
		}
	}
	return len(payload), true
}

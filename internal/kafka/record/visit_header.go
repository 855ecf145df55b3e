package record

import "moldau.dev/moldau/internal/kafka"

// VisitHeader calls visit with each record's offset, its timestamp and the value of its header key, until visit returns
// false. The value is nil unless the record has that header exactly once. It is valid only during the call to visit,
// which must not block.
//
// VisitHeader returns the decompressed size of the records in bytes, and reports whether it could read them. It is
// faster than RecordsThrottled, but does not detect every malformed record.
func (b Batch) VisitHeader(
	key string, visit func(offset kafka.Offset, timestamp int64, value []byte) bool,
) (size int, ok bool) {
	payload, scratch, err := b.decompressThrottled(DefaultMaxDecompressed)
	defer scratch.release()
	if err != nil {
		return DefaultMaxDecompressed, false
	}
	next := 0
	for range b.Count() {
		length, at := readLenient(payload, next)
		if length < 1 || length > int64(len(payload)-at) {
			return len(payload), false
		}
		next = at + int(length)
		p := payload[:next]
		timestampDelta, at := readLenient(p, at+1)
		offsetDelta, at := readLenient(p, at)
		keyLen, at := readLenient(p, at)
		valueLen, at := readLenient(p, at+int(max(keyLen, 0)))
		value, ok := findHeader(p, at+int(max(valueLen, 0)), key)
		r := Record{OffsetDelta: int32(offsetDelta), TimestampDelta: timestampDelta}
		if !ok || !visit(b.Offset(&r), b.Timestamp(&r), value) {
			return len(payload), ok
		}
	}
	return len(payload), true
}

// findHeader returns the value for VisitHeader from the headers in p[at:], and reports whether they are well formed.
func findHeader(p []byte, at int, key string) (value []byte, ok bool) {
	count, at := readLenient(p, at)
	matches := 0
	for range count {
		keyLen, keyAt := readLenient(p, at)
		valueLen, valueAt := readLenient(p, keyAt+int(keyLen))
		if keyLen < 0 || max(valueLen, 0) > int64(len(p)-valueAt) {
			return nil, false
		}
		at = valueAt + int(max(valueLen, 0))
		if keyLen == int64(len(key)) && string(p[keyAt:][:keyLen]) == key {
			matches++
			if valueLen >= 0 {
				value = p[valueAt:at]
			}
		}
	}
	if matches > 1 {
		value = nil
	}
	return value, at == len(p)
}

// readLenient is like readVarlong, but is small enough to be inlined. It accepts encodings that are too long, and
// returns the position len(p)+1 if the number is not within p.
func readLenient(p []byte, at int) (int64, int) {
	var u uint64
	for shift := 0; uint(at) < uint(len(p)); shift += 7 {
		c := p[at]
		at++
		u |= uint64(c&0x7f) << (shift & 63)
		if c < 0x80 {
			return int64(u>>1) ^ -int64(u&1), at
		}
	}
	return 0, len(p) + 1
}

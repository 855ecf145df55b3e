package record

// frame holds the positions and lengths of one record's fields within a batch payload.
type frame struct {
	size           int32 // size is the size of the record in bytes, excluding its length field.
	attributes     int8
	timestampDelta int64
	offsetDelta    int32
	// keyLen and valueLen are -1 for a null key or value.
	keyLen, valueLen int32
	keyAt, valueAt   int
	headers          int32
	headersAt        int
	// end is the byte position in the batch's payload at which this record ends and the next one starts.
	end int
}

// These are the error texts for the ways in which a record can be malformed.
const (
	reasonTruncated = "premature end of the records"
	reasonLength    = "invalid record size"
	reasonFields    = "invalid record structure"
	reasonHeaders   = "invalid number of record headers"
	reasonTrailing  = "bytes remain after the last record"
)

// scan parses the framing of the record that starts at payload[at]. It returns the reason why the record is malformed,
// or "" if it is well formed.
func (f *frame) scan(payload []byte, at int) (reason string) {
	length, body := readVarint(payload, at)
	if body < 0 {
		return reasonTruncated
	}
	if length < 1 || int(length) > len(payload)-body {
		return reasonLength
	}
	f.size, f.end = length, body+int(length)
	p := payload[:f.end]
	f.attributes = int8(p[body])
	f.timestampDelta, at = readVarlong(p, body+1)
	f.offsetDelta, at = readVarint(p, at)
	f.keyLen, f.keyAt, at = readLength(p, at)
	f.valueLen, f.valueAt, at = readLength(p, at)
	f.headers, f.headersAt = readVarint(p, at)
	switch {
	case f.headersAt < 0:
		return reasonFields
	case f.headers == 0 && f.headersAt == f.end:
		return ""
	case f.headers < 0 || int(f.headers) > (f.end-f.headersAt)/2:
		// The header count is negative or too large for the remaining bytes, since each header takes at least two
		// bytes.
		return reasonHeaders
	}
	at = f.headersAt
	for range f.headers {
		var keyLen int32
		keyLen, _, at = readLength(p, at)
		if keyLen < 0 {
			return reasonFields
		}
		_, _, at = readLength(p, at)
	}
	switch {
	case at < 0:
		return reasonFields
	case at != f.end:
		return reasonLength
	}
	return ""
}

// record converts the field positions in f to a Record. The headers argument is a buffer that is reused for the
// record's headers. The key, value and header values share memory with payload.
func (f *frame) record(payload []byte, headers []Header) Record {
	r := Record{
		Attributes:     f.attributes,
		TimestampDelta: f.timestampDelta,
		OffsetDelta:    f.offsetDelta,
		Key:            nullable(payload, f.keyAt, f.keyLen),
		Value:          nullable(payload, f.valueAt, f.valueLen),
	}
	if f.headers == 0 {
		return r
	}
	r.Headers = headers[:0]
	at := f.headersAt
	for i := range int(f.headers) {
		_, begin, end := readLength(payload, at)
		length, valueAt, next := readLength(payload, end)
		h := Header{Value: nullable(payload, valueAt, length)}
		if i < len(headers) && headers[i].Key == string(payload[begin:end]) {
			h.Key = headers[i].Key // Most records have the header keys of the previous one, which saves an allocation.
		} else {
			h.Key = string(payload[begin:end])
		}
		r.Headers = append(r.Headers, h)
		at = next
	}
	return r
}

// nullable returns length bytes of p, or nil if length is negative. It limits the capacity, so that appending to the
// result cannot overwrite the next field.
func nullable(p []byte, at int, length int32) []byte {
	if length < 0 {
		return nil
	}
	end := at + int(length)
	return p[at:end:end]
}

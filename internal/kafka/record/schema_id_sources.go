package record

// VisitSchemaIDSources calls visit for each record in a client's batch. It passes the bytes that contain the schema IDs
// of the record's key and value.
//
// For the key, these bytes are the value of the last non-null header named keyHeader. Without such a header, they are
// the key itself. For a null key, they are nil. The same rules apply to the value and valueHeader.
//
// The slices are valid only during the call to visit, which must not block. VisitSchemaIDSources reports whether all
// records were well formed. It does not allocate per record.
func (b Batch) VisitSchemaIDSources(keyHeader, valueHeader string, visit func(index int32, key, value []byte)) bool {
	payload, scratch, err := b.decompressThrottled(DefaultMaxDecompressed)
	defer scratch.release()
	var f frame
	for i := range b.Count() {
		if err != nil || f.scan(payload, f.end) != "" {
			return false
		}
		key := nullable(payload, f.keyAt, f.keyLen)
		value := nullable(payload, f.valueAt, f.valueLen)
		at := f.headersAt
		for range f.headers {
			_, begin, end := readLength(payload, at)
			length, valueAt, next := readLength(payload, end)
			switch name := payload[begin:end]; {
			case length < 0:
			case key != nil && string(name) == keyHeader:
				key = payload[valueAt:next]
			case value != nil && string(name) == valueHeader:
				value = payload[valueAt:next]
			}
			at = next
		}
		visit(i, key, value)
	}
	return true
}

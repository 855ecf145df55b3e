package record

// Marks calls visit for each record of a client's batch with what marks its key and its value: the
// value of the last header of that name, else the key or value itself; nil if the key or value is
// null. The slices are valid until it returns, and visit must not wait. It reports whether all records were
// well formed, and allocates nothing for them.
func (b Batch) Marks(keyHeader, valueHeader string, visit func(index int32, key, value []byte)) bool {
	payload, scratch, err := b.unpackGated(DefaultMaxDecompressed)
	defer scratch.release()
	var f frame
	for i := range b.Count() {
		if err != nil || f.scan(payload, f.end) != "" {
			return false
		}
		key, value, at := nullable(payload, f.keyAt, f.keyLen), nullable(payload, f.valueAt, f.valueLen), f.headersAt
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

package serde

import (
	"bytes"
	"encoding/json"
	"iter"
)

// maxFieldDepth is the number of levels of nested objects that Fields enters.
const maxFieldDepth = 4

// Fields returns the fields of a JSON object, in the order of the document. Each has a path, such as customer.name, and
// a value as JSON text. Nested objects are replaced by their fields, but arrays are not. Other data has no fields.
func (d *Data) Fields() iter.Seq2[string, json.RawMessage] {
	return func(yield func(string, json.RawMessage) bool) {
		if d != nil && d.IsJSON() {
			yieldFields("", d.Bytes, 1, yield)
		}
	}
}

func yieldFields(prefix string, object []byte, depth int, yield func(string, json.RawMessage) bool) bool {
	// maxPath limits a path in bytes. Each nested field repeats the names of its parents, however long they are.
	const maxPath = 200
	in := json.NewDecoder(bytes.NewReader(object))
	if opening, _ := in.Token(); opening != json.Delim('{') {
		return true
	}
	for in.More() {
		name, _ := in.Token() // Ignore the error, because Decode then fails too.
		var value json.RawMessage
		if in.Decode(&value) != nil {
			break
		}
		path, more := prefix+as[string](name), true
		switch {
		case len(path) > maxPath:
		case value[0] == '{' && depth < maxFieldDepth && bytes.IndexByte(value, ':') > 0:
			more = yieldFields(path+".", value, depth+1, yield)
		default:
			more = yield(path, value)
		}
		if !more {
			return false
		}
	}
	return true
}

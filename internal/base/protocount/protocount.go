// Package protocount measures an encoded Protobuf message without decoding it.
//
// The encoded size alone does not limit the memory of the decoded message: an empty list element takes two bytes, but
// up to 200 bytes after decoding.
package protocount

import (
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/reflect/protoreflect"
)

// Elements returns the total number of list elements in an encoded message. It stops at the first malformed field.
func Elements(encoded []byte, message protoreflect.MessageDescriptor, depth int) (n int) {
	for message != nil && depth > 0 && len(encoded) > 0 {
		number, kind, size := protowire.ConsumeField(encoded)
		if size < 0 {
			break
		}
		if field := message.Fields().ByNumber(number); field != nil && kind == protowire.BytesType {
			_, _, tagSize := protowire.ConsumeTag(encoded)
			inner, _ := protowire.ConsumeBytes(encoded[tagSize:])
			n += Elements(inner, field.Message(), depth-1)
			if field.IsList() {
				n++
			}
		}
		encoded = encoded[size:]
	}
	return n
}

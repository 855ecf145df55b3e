package streams

import (
	"fmt"
	"reflect"
	"unsafe"
)

const wrongTypeHint = "use the type that the producer writes, or string if it writes text"

// primitive encodes a string, a byte slice, a number or a boolean, or a pointer to one. The encodings are those of
// Kafka's Serdes class.
//
// It works on the memory of a value, so that a named type such as "type UserID string" needs no allocation. It is not
// generic, because the compiler would otherwise build every encoding for every type of every application.
type primitive struct {
	format string
	// base is the type of the value, or of its target if isPointer is true.
	base      reflect.Type
	isPointer bool
	kind      reflect.Kind
	// memorySize and encodedSize are the sizes of a number in bytes. They differ for int on a 32-bit platform.
	memorySize, encodedSize int
}

// newPrimitive returns the encoding of t, or nil if t is not primitive.
func newPrimitive(t reflect.Type) *primitive {
	isPointer := t.Kind() == reflect.Pointer
	if isPointer {
		t = t.Elem()
	}
	size := int(t.Size())
	p := &primitive{t.Kind().String(), t, isPointer, t.Kind(), size, size}
	switch zero := reflect.Zero(t); {
	case isBytes(t):
		p.format = "bytes"
	case p.kind == reflect.Int, p.kind == reflect.Uint:
		p.format += "64"
		p.encodedSize = 8
	case p.kind == reflect.String, p.kind == reflect.Bool, zero.CanInt(), zero.CanFloat():
	case !zero.CanUint(), p.kind == reflect.Uintptr:
		return nil
	}
	return p
}

// Format implements Codec.
func (p *primitive) Format() string { return p.format }

// encode appends the encoding of the variable at address to dst. Numbers are big-endian. The variable is never a
// nil pointer, because the caller writes null instead.
func (p *primitive) encode(dst []byte, address unsafe.Pointer) []byte {
	if p.isPointer {
		address = *(*unsafe.Pointer)(address)
	}
	var bits uint64
	switch {
	case p.kind == reflect.String:
		return append(dst, *(*string)(address)...)
	case p.kind == reflect.Slice:
		return append(dst, *(*[]byte)(address)...)
	case p.kind == reflect.Int:
		bits = uint64(*(*int)(address))
	case p.memorySize == 1:
		bits = uint64(*(*uint8)(address))
	case p.memorySize == 2:
		bits = uint64(*(*uint16)(address))
	case p.memorySize == 4:
		bits = uint64(*(*uint32)(address))
	default:
		bits = *(*uint64)(address)
	}
	for shift := 8 * (p.encodedSize - 1); shift >= 0; shift -= 8 {
		dst = append(dst, byte(bits>>shift))
	}
	return dst
}

// decode stores the value that data encodes in the variable at address.
func (p *primitive) decode(address unsafe.Pointer, data []byte) error {
	if p.isPointer {
		target := reflect.New(p.base).UnsafePointer()
		*(*unsafe.Pointer)(address) = target
		address = target
	}
	switch {
	case p.kind == reflect.String:
		*(*string)(address) = string(data)
	case p.kind == reflect.Slice:
		*(*[]byte)(address) = append([]byte{}, data...) // An empty value is not nil, because nil means null.
	case p.kind == reflect.Bool && (len(data) != 1 || data[0] > 1):
		return fmt.Errorf("the data is not a single byte with the value 0 or 1; %s", wrongTypeHint)
	case len(data) != p.encodedSize:
		return fmt.Errorf("the data has %d bytes instead of %d; %s", len(data), p.encodedSize, wrongTypeHint)
	default:
		return p.decodeNumber(address, data)
	}
	return nil
}

func (p *primitive) decodeNumber(address unsafe.Pointer, data []byte) error {
	var bits uint64
	for _, b := range data {
		bits = bits<<8 | uint64(b)
	}
	switch {
	case p.kind == reflect.Int && uint64(int(bits)) != bits, p.kind == reflect.Uint && uint64(uint(bits)) != bits:
		return fmt.Errorf("the number does not fit into %v on this platform; use a type with 64 bits", p.kind)
	case p.memorySize == 1:
		*(*uint8)(address) = uint8(bits)
	case p.memorySize == 2:
		*(*uint16)(address) = uint16(bits)
	case p.memorySize == 4:
		*(*uint32)(address) = uint32(bits)
	default:
		*(*uint64)(address) = bits
	}
	return nil
}

// primitiveCodec adapts an encoding from newPrimitive to Codec[T].
type primitiveCodec[T any] struct{ *primitive }

// Encode implements Codec.
func (c primitiveCodec[T]) Encode(dst []byte, _ Field, value T) ([]byte, error) {
	return c.encode(dst, unsafe.Pointer(&value)), nil
}

// Decode implements Codec.
func (c primitiveCodec[T]) Decode(_ Field, data []byte) (value T, _ error) {
	err := c.decode(unsafe.Pointer(&value), data)
	return value, err
}

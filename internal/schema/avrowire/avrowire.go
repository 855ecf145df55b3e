// Package avrowire reads the primitives of Avro's binary encoding from untrusted input.
//
// It never allocates memory, so a length that the input claims cannot exhaust the heap. Values can take zero bytes in
// Avro, so the caller must limit the number of values that it decodes and their nesting depth.
package avrowire

import (
	"cmp"
	"encoding/binary"
	"errors"
	"math"
)

var (
	errTruncated = errors.New("the data ends unexpectedly")
	errVarint    = errors.New("the data has an integer of more than 64 bits")
	errIndex     = errors.New("the data refers to a union branch or enum symbol that the schema does not have")
	errTrailing  = errors.New("the data has trailing bytes")
)

// Reader reads values from a byte slice. It remembers the first error, after which all methods return zero values.
type Reader struct {
	data []byte
	err  error
}

// NewReader returns a Reader for data.
func NewReader(data []byte) Reader { return Reader{data: data} }

// Err returns the first error.
func (r *Reader) Err() error { return r.err }

// Fail records err, unless the Reader already has an error, and discards the remaining input.
func (r *Reader) Fail(err error) {
	r.err = cmp.Or(r.err, err)
	r.data = nil
}

// Finish returns the first error, or an error if any input is left.
func (r *Reader) Finish() error {
	if len(r.data) > 0 {
		r.Fail(errTrailing)
	}
	return r.err
}

// Long reads an int or a long.
func (r *Reader) Long() int64 {
	v, n := binary.Varint(r.data)
	switch {
	case n == 0:
		r.Fail(errTruncated)
	case n < 0:
		r.Fail(errVarint)
	default:
		r.data = r.data[n:]
	}
	return v
}

// Fixed reads size bytes. The result aliases the input.
func (r *Reader) Fixed(size int64) []byte {
	if size < 0 || size > int64(len(r.data)) {
		r.Fail(errTruncated)
		return nil
	}
	b := r.data[:size:size]
	r.data = r.data[size:]
	return b
}

// Bytes reads a value of the type bytes or string. The result aliases the input.
func (r *Reader) Bytes() []byte { return r.Fixed(r.Long()) }

// Boolean reads a boolean. Like Apache Avro, it treats every byte other than 1 as false.
func (r *Reader) Boolean() bool {
	b := r.Fixed(1)
	return len(b) == 1 && b[0] == 1
}

// Float reads a float.
func (r *Reader) Float() float32 {
	if b := r.Fixed(4); len(b) == 4 {
		return math.Float32frombits(binary.LittleEndian.Uint32(b))
	}
	return 0
}

// Double reads a double.
func (r *Reader) Double() float64 {
	if b := r.Fixed(8); len(b) == 8 {
		return math.Float64frombits(binary.LittleEndian.Uint64(b))
	}
	return 0
}

// Index reads the index of one of n union branches or enum symbols, and reports whether it succeeded.
func (r *Reader) Index(n int) (int, bool) {
	i := r.Long()
	if i < 0 || i >= int64(n) {
		r.Fail(errIndex)
	}
	return int(i), r.err == nil
}

// Blocks reads the blocks of an array or map, and calls readElement for each element until an error occurs.
func (r *Reader) Blocks(readElement func()) {
	for n := r.Long(); n != 0; n = r.Long() {
		if n < 0 {
			// A negative count is followed by the size of the block in bytes, which is not needed here.
			n = -n
			r.Long()
		}
		for ; n > 0 && r.err == nil; n-- {
			readElement()
		}
	}
}

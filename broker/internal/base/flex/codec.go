// Package flex reads and writes the flexible encoding (KIP-482) of the records that Kafka keeps in
// its own logs: metadata, groups, share state. No length in its input makes it allocate more than a
// multiple of the input's size.
//
// In Apache Kafka: what MessageDataGenerator generates.
package flex

import (
	"encoding/binary"
	"errors"
	"fmt"
	"math"

	"moldau.dev/moldau/internal/kafka"
)

var (
	errShort   = errors.New("the record ends in the middle of a field")
	errLength  = errors.New("a length or count does not fit into the record")
	errVarint  = errors.New("a variable-length integer has more than 32 bits")
	errNotNull = errors.New("a field that may not be null is null")
)

// Codec walks the fields of a record, in one of two directions: it appends them
// to buf, or takes them from the front of buf. A record describes its fields
// once, and both directions follow the description. The first error stays, and
// everything after it is a no-op.
type Codec struct {
	buf      []byte
	decoding bool
	err      error
}

// Encoder returns a Codec that appends to dst.
func Encoder(dst []byte) Codec { return Codec{buf: dst} }

// Decoder returns a Codec that reads src, and keeps none of it in what it decodes.
func Decoder(src []byte) Codec { return Codec{buf: src, decoding: true} }

// Decoding tells the direction.
func (c *Codec) Decoding() bool { return c.decoding }

// Buffer gives what is encoded, or what is left to decode.
func (c *Codec) Buffer() []byte { return c.buf }

// Err returns the first error.
func (c *Codec) Err() error { return c.err }

// Fail ends the walk with an error, unless it has one.
func (c *Codec) Fail(err error) {
	if c.err == nil {
		c.err = err
		c.buf = nil
	}
}

// take cuts n bytes off the front, or fails and returns nil.
func (c *Codec) take(n int) []byte {
	if c.err != nil {
		return nil
	}
	if n < 0 || n > len(c.buf) {
		c.Fail(errShort)
		return nil
	}
	b := c.buf[:n:n]
	c.buf = c.buf[n:]
	return b
}

// Int8 codes one byte.
func (c *Codec) Int8(v *int8) {
	if !c.decoding {
		c.buf = append(c.buf, byte(*v))
	} else if b := c.take(1); b != nil {
		*v = int8(b[0])
	}
}

// Bool codes one byte, 0 or 1.
func (c *Codec) Bool(v *bool) {
	if !c.decoding {
		b := byte(0)
		if *v {
			b = 1
		}
		c.buf = append(c.buf, b)
	} else if b := c.take(1); b != nil {
		*v = b[0] != 0
	}
}

// Int16 codes two bytes, big endian.
func (c *Codec) Int16(v *int16) {
	if !c.decoding {
		c.buf = binary.BigEndian.AppendUint16(c.buf, uint16(*v))
	} else if b := c.take(2); b != nil {
		*v = int16(binary.BigEndian.Uint16(b))
	}
}

// Uint16 codes two bytes, big endian.
func (c *Codec) Uint16(v *uint16) {
	if !c.decoding {
		c.buf = binary.BigEndian.AppendUint16(c.buf, *v)
	} else if b := c.take(2); b != nil {
		*v = binary.BigEndian.Uint16(b)
	}
}

// Int32 codes four bytes, big endian.
func (c *Codec) Int32(v *int32) {
	if !c.decoding {
		c.buf = binary.BigEndian.AppendUint32(c.buf, uint32(*v))
	} else if b := c.take(4); b != nil {
		*v = int32(binary.BigEndian.Uint32(b))
	}
}

// Int64 codes eight bytes, big endian.
func (c *Codec) Int64(v *int64) {
	if !c.decoding {
		c.buf = binary.BigEndian.AppendUint64(c.buf, uint64(*v))
	} else if b := c.take(8); b != nil {
		*v = int64(binary.BigEndian.Uint64(b))
	}
}

// Float64 codes the eight bytes of IEEE 754.
func (c *Codec) Float64(v *float64) {
	bits := int64(math.Float64bits(*v))
	c.Int64(&bits)
	*v = math.Float64frombits(uint64(bits))
}

// UUID codes sixteen bytes.
func (c *Codec) UUID(v *kafka.UUID) {
	if !c.decoding {
		c.buf = append(c.buf, v[:]...)
	} else if b := c.take(len(v)); b != nil {
		copy(v[:], b)
	}
}

// Uvarint codes an integer of variable length.
func (c *Codec) Uvarint(v *uint32) {
	if !c.decoding {
		c.buf = binary.AppendUvarint(c.buf, uint64(*v))
		return
	}
	if c.err != nil {
		return
	}
	u, n := binary.Uvarint(c.buf)
	switch {
	case n == 0:
		c.Fail(errShort)
	case n < 0 || u > math.MaxUint32:
		c.Fail(errVarint)
	default:
		*v = uint32(u)
		c.buf = c.buf[n:]
	}
}

// length codes n+1 as a variable-length integer, with -1 for null. When
// decoding, a length of elements that take at least elementSize bytes each can
// not be more than the rest of the record holds.
func (c *Codec) length(n, elementSize int) int {
	u := uint32(n + 1)
	c.Uvarint(&u)
	if !c.decoding || c.err != nil {
		return n
	}
	if u == 0 {
		return -1
	}
	n = int(u - 1)
	if n > len(c.buf)/elementSize {
		c.Fail(errLength)
		return -1
	}
	return n
}

// String codes a string that may not be null.
func (c *Codec) String(v *string) {
	if !c.decoding {
		c.length(len(*v), 1)
		c.buf = append(c.buf, *v...)
		return
	}
	n := c.length(0, 1)
	if n < 0 {
		c.Fail(errNotNull)
		return
	}
	*v = string(c.take(n))
}

// NullableString codes a string of which nil means null.
func (c *Codec) NullableString(v **string) {
	if !c.decoding {
		if *v == nil {
			c.length(-1, 1)
			return
		}
		c.String(*v)
		return
	}
	n := c.length(0, 1)
	if n < 0 {
		*v = nil
		return
	}
	s := string(c.take(n))
	*v = &s
}

// Bytes codes bytes that may not be null; decoded ones are a copy.
func (c *Codec) Bytes(v *[]byte) {
	if !c.decoding {
		c.length(len(*v), 1)
		c.buf = append(c.buf, *v...)
		return
	}
	n := c.length(0, 1)
	if n < 0 {
		c.Fail(errNotNull)
		return
	}
	*v = append([]byte{}, c.take(n)...)
}

// Array codes a slice that may not be null; nil is written as empty. An element takes at
// least elementSize bytes.
func Array[T any](c *Codec, v *[]T, elementSize int, element func(*T)) {
	n := c.length(len(*v), elementSize)
	if c.decoding {
		if n < 0 {
			c.Fail(errNotNull)
			return
		}
		*v = make([]T, n)
	}
	for i := range *v {
		element(&(*v)[i])
	}
}

// NullableArray codes a slice of which nil means null.
func NullableArray[T any](c *Codec, v *[]T, elementSize int, element func(*T)) {
	if !c.decoding && *v == nil {
		c.length(-1, elementSize)
		return
	}
	if c.decoding && len(c.buf) > 0 && c.buf[0] == 0 {
		c.take(1)
		*v = nil
		return
	}
	Array(c, v, elementSize, element)
}

// Int32s codes an Array of Int32.
func (c *Codec) Int32s(v *[]int32) { Array(c, v, 4, c.Int32) }

// Strings codes an Array of String.
func (c *Codec) Strings(v *[]string) { Array(c, v, 1, c.String) }

// Tag is one optional field at the end of a structure.
type Tag struct {
	number uint32
	// present says whether the field differs from its default and is written.
	present bool
	code    func()
}

// Tagged describes the field of that number, which code walks. It is written only if present.
func Tagged(number uint32, present bool, code func()) Tag { return Tag{number, present, code} }

// Tags codes the tagged fields of a structure, given in the order of their
// numbers. Numbers that are not among them are skipped when decoding: they come
// from a newer version of the software.
func (c *Codec) Tags(known ...Tag) {
	if c.decoding {
		c.readTags(known)
		return
	}
	var count uint32
	for _, t := range known {
		if t.present {
			count++
		}
	}
	c.Uvarint(&count)
	for _, t := range known {
		if !t.present {
			continue
		}
		number := t.number
		c.Uvarint(&number)
		outer := c.buf
		c.buf = nil
		t.code()
		body := c.buf
		c.buf = outer
		size := uint32(len(body))
		c.Uvarint(&size)
		c.buf = append(c.buf, body...)
	}
}

func (c *Codec) readTags(known []Tag) {
	var count uint32
	c.Uvarint(&count)
	last := int64(-1)
	for range count {
		var number, size uint32
		c.Uvarint(&number)
		c.Uvarint(&size)
		if c.err == nil && int64(size) > int64(len(c.buf)) {
			c.Fail(errShort)
		}
		if c.err == nil && int64(number) <= last {
			c.Fail(fmt.Errorf("tagged field %d comes after %d", number, last))
		}
		if c.err != nil {
			return
		}
		last = int64(number)
		rest := c.buf[size:]
		c.buf = c.buf[:size:size]
		for _, t := range known {
			if t.number != number {
				continue
			}
			t.code()
			if c.err == nil && len(c.buf) > 0 {
				c.Fail(fmt.Errorf("tagged field %d has %d bytes too many", number, len(c.buf)))
			}
		}
		if c.err != nil {
			return
		}
		c.buf = rest
	}
}

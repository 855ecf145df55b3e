package protocol

import (
	"encoding/binary"
	"fmt"
	"math"
	"reflect"

	"github.com/twmb/franz-go/pkg/kmsg"
)

const (
	// minListLength is the minimum number of array elements for which a response is encoded in chunks. Chunked encoding
	// needs two passes, which is not worthwhile for smaller responses.
	minListLength = 1000
	// pieceBytes is the approximate size in bytes of each chunk in which a large response is encoded.
	pieceBytes = 64 << 10
)

// Pieces encodes the body of a large response in chunks, only as fast as the client reads them. This bounds the buffer
// memory for a response such as the configurations of 100,000 topics. The response is encoded twice: once to compute
// its size prefix, and once to send it.
//
// The kmsg package encodes only whole messages. To produce a chunk, Pieces therefore encodes the message with only part
// of its longest array, and removes the bytes before and after that array.
type Pieces struct {
	resp kmsg.Response
	// list is the response's array field that is encoded in chunks. The field all holds the complete array. The field
	// next is the index of the next element to encode.
	list, all reflect.Value
	next      int
	// step is the number of array elements to encode in the next chunk of the response.
	step int
	// prefix and suffix are the encoded parts of the response before and after the array that is encoded in chunks.
	prefix, suffix []byte
	size           int
}

// NewPieces returns an incremental encoder for resp, or nil if resp is small or cannot be split. The encoder owns resp
// until Append has returned the last piece. NewPieces returns an error if the response is too large for a frame, or
// has a string that is too long.
func NewPieces(resp kmsg.Response) (*Pieces, error) { return splitResponse(resp, minListLength) }

func splitResponse(resp kmsg.Response, minLength int) (*Pieces, error) {
	list := longestList(reflect.ValueOf(resp).Elem())
	if !list.IsValid() || list.Len() < max(minLength, 2) {
		return nil, nil
	}
	p := &Pieces{resp: resp, list: list, all: reflect.ValueOf(list.Interface()), step: 1}
	defer func() { list.Set(p.all) }()
	if !p.findList() {
		return nil, nil
	}
	p.size = len(p.prefix) + len(p.appendLength(nil, p.all.Len())) + len(p.suffix)
	var piece []byte
	for p.next < p.all.Len() {
		piece = p.appendElements(piece[:0])
		if piece == nil {
			return nil, ErrStringTooLong
		}
		p.size += len(piece)
		if p.size > math.MaxInt32-MaxResponseHeaderSize {
			return nil, fmt.Errorf("the %s response is larger than %d bytes", KeyName(resp.Key()), math.MaxInt32)
		}
	}
	p.next = 0
	return p, nil
}

func longestList(resp reflect.Value) (longest reflect.Value) {
	for i := range resp.NumField() {
		if f := resp.Field(i); f.Kind() == reflect.Slice && (!longest.IsValid() || f.Len() > longest.Len()) {
			longest = f
		}
	}
	return longest
}

// findList locates the longest array in the encoded response. It sets p.prefix and p.suffix to the bytes before and
// after the array. It returns false if the array is inside a tagged field, because the field's size prefix would then
// change with the array. It also returns false if the first elements cannot be encoded.
func (p *Pieces) findList() bool {
	one, two := p.appendRange(nil, 0, 1), p.appendRange(nil, 0, 2)
	if two == nil {
		return false
	}
	at := 0
	for at < len(one) && one[at] == two[at] {
		at++
	}
	at -= len(p.appendLength(nil, 1)) - 1
	none := p.appendRange(nil, 0, 0)
	count := p.appendLength(nil, 0)
	if at < 0 || len(none) < at+len(count) || string(none[at:at+len(count)]) != string(count) ||
		string(one[at:at+len(count)]) != string(p.appendLength(nil, 1)) {
		return false
	}
	p.prefix, p.suffix = none[:at], none[at+len(count):]
	return true
}

// appendRange encodes the whole response into dst, but with its longest array reduced to the elements [i, j).
func (p *Pieces) appendRange(dst []byte, i, j int) []byte {
	p.list.Set(p.all.Slice(i, j))
	return p.resp.AppendTo(dst)
}

func (p *Pieces) appendLength(dst []byte, n int) []byte {
	if p.resp.IsFlexible() {
		return binary.AppendUvarint(dst, uint64(n)+1)
	}
	return binary.BigEndian.AppendUint32(dst, uint32(n))
}

// appendElements encodes the next p.step array elements into dst. It then adjusts p.step so that the next chunk has
// about pieceBytes bytes. It returns nil if the elements cannot be encoded.
func (p *Pieces) appendElements(dst []byte) []byte {
	start, n := len(dst), min(p.step, p.all.Len()-p.next)
	dst = p.appendRange(dst, p.next, p.next+n)
	if dst == nil {
		return nil
	}
	from := start + len(p.prefix) + len(p.appendLength(nil, n))
	size := copy(dst[start:], dst[from:len(dst)-len(p.suffix)])
	p.next += n
	p.step = max(1, min(n*pieceBytes/max(size, 1), 2*n))
	return dst[:start+size]
}

// Size returns the size of the whole body in bytes.
func (p *Pieces) Size() int { return p.size }

// Append appends the next chunk of the encoded response to dst. It also reports whether more chunks follow.
func (p *Pieces) Append(dst []byte) (appended []byte, more bool) {
	if p.next == 0 {
		dst = p.appendLength(append(dst, p.prefix...), p.all.Len())
	}
	dst = p.appendElements(dst)
	if p.next < p.all.Len() {
		return dst, true
	}
	p.list.Set(p.all)
	return append(dst, p.suffix...), false
}

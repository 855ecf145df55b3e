package protocol

import (
	"encoding/binary"
	"fmt"
	"math"
	"reflect"

	"github.com/twmb/franz-go/pkg/kmsg"
)

const (
	// manyElements is from how many elements of its longest list on a response is encoded in
	// pieces. Below that both passes together cost more than they save.
	manyElements = 1000
	// pieceBytes is about the size of a piece.
	pieceBytes = 64 << 10
)

// Pieces is the body of a large response, encoded little by little: configurations of a
// hundred thousand topics need no more memory than the client has room to read. It goes over
// the response twice, since the size comes first on the wire.
//
// kmsg only encodes whole messages. So each piece is the message with a part of its longest
// list, of which what comes before and behind the list is cut off.
type Pieces struct {
	resp kmsg.Response
	// list is the field that is cut, all what was in it, and next the first element that is not encoded yet.
	list, all reflect.Value
	next      int
	// step is how many elements make a piece.
	step int
	// before and behind are what the message has in front of the list's length and after its elements.
	before, behind []byte
	size           int
}

// NewPieces returns nil for a response that is not large. The response belongs to the
// Pieces until Append has returned its end. The error is for one that fits into no frame.
func NewPieces(resp kmsg.Response) (*Pieces, error) { return cut(resp, manyElements) }

func cut(resp kmsg.Response, many int) (*Pieces, error) {
	list := longestList(reflect.ValueOf(resp).Elem())
	if !list.IsValid() || list.Len() < max(many, 2) {
		return nil, nil
	}
	p := &Pieces{resp: resp, list: list, all: reflect.ValueOf(list.Interface()), step: 1}
	defer func() { list.Set(p.all) }()
	if !p.findList() {
		return nil, nil
	}
	p.size = len(p.before) + len(p.appendLength(nil, p.all.Len())) + len(p.behind)
	var piece []byte
	for p.next < p.all.Len() {
		piece = p.elements(piece[:0])
		if p.size += len(piece); p.size > math.MaxInt32-MaxResponseHeaderSize {
			return nil, fmt.Errorf("the answer to %s has more than %d bytes", KeyName(resp.Key()), math.MaxInt32)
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

// findList sets before and behind. It returns false if the list is in a tagged field, whose size changes with it.
func (p *Pieces) findList() bool {
	one, two := p.with(nil, 0, 1), p.with(nil, 0, 2)
	at := 0
	for at < len(one) && one[at] == two[at] {
		at++
	}
	at -= len(p.appendLength(nil, 1)) - 1
	none := p.with(nil, 0, 0)
	count := p.appendLength(nil, 0)
	if at < 0 || len(none) < at+len(count) || string(none[at:at+len(count)]) != string(count) ||
		string(one[at:at+len(count)]) != string(p.appendLength(nil, 1)) {
		return false
	}
	p.before, p.behind = none[:at], none[at+len(count):]
	return true
}

// with appends the message with the elements from i to j.
func (p *Pieces) with(dst []byte, i, j int) []byte {
	p.list.Set(p.all.Slice(i, j))
	return p.resp.AppendTo(dst)
}

func (p *Pieces) appendLength(dst []byte, n int) []byte {
	if p.resp.IsFlexible() {
		return binary.AppendUvarint(dst, uint64(n)+1)
	}
	return binary.BigEndian.AppendUint32(dst, uint32(n))
}

// elements appends the next elements.
func (p *Pieces) elements(dst []byte) []byte {
	start, n := len(dst), min(p.step, p.all.Len()-p.next)
	dst = p.with(dst, p.next, p.next+n)
	from := start + len(p.before) + len(p.appendLength(nil, n))
	size := copy(dst[start:], dst[from:len(dst)-len(p.behind)])
	p.next += n
	p.step = max(1, min(n*pieceBytes/max(size, 1), 2*n))
	return dst[:start+size]
}

// Size is that of the whole body.
func (p *Pieces) Size() int { return p.size }

// Append appends the next piece. It returns false with the last one.
func (p *Pieces) Append(dst []byte) (appended []byte, more bool) {
	if p.next == 0 {
		dst = p.appendLength(append(dst, p.before...), p.all.Len())
	}
	if dst = p.elements(dst); p.next < p.all.Len() {
		return dst, true
	}
	p.list.Set(p.all)
	return append(dst, p.behind...), false
}

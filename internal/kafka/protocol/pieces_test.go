package protocol

import (
	"bytes"
	"fmt"
	"reflect"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"
)

func TestPiecesAreTheWholeResponse(t *testing.T) {
	cuts := 0
	for key := range int16(kmsg.MaxKey + 1) {
		resp := kmsg.ResponseForKey(key)
		for version := range resp.MaxVersion() + 1 {
			next := 0
			distinct(reflect.ValueOf(resp).Elem(), &next)
			resp.SetVersion(version)
			list := longestList(reflect.ValueOf(resp).Elem())
			if !list.IsValid() {
				continue
			}
			many := reflect.MakeSlice(list.Type(), 0, 0)
			for range 100 {
				many = reflect.AppendSlice(many, list)
			}
			list.Set(many)
			want := resp.AppendTo(nil)
			p, err := cut(resp, 200)
			if err != nil {
				t.Fatal(err)
			}
			if p == nil {
				continue
			}
			cuts++
			var got []byte
			for more := true; more; {
				got, more = p.Append(got)
			}
			if what := fmt.Sprintf("%s v%d", KeyName(key), version); !bytes.Equal(got, want) || p.Size() != len(want) {
				t.Errorf("%s: %d bytes in pieces, %d announced, want %d", what, len(got), p.Size(), len(want))
			}
			if !bytes.Equal(resp.AppendTo(nil), want) {
				t.Errorf("%s: the response has changed", KeyName(key))
			}
		}
	}
	if cuts < 200 {
		t.Errorf("only %d responses were cut", cuts)
	}
}

func TestSmallResponsesAreNotCut(t *testing.T) {
	resp := kmsg.NewPtrMetadataResponse()
	resp.Topics = make([]kmsg.MetadataResponseTopic, manyElements-1)
	if p, err := NewPieces(resp); p != nil || err != nil {
		t.Errorf("got %v, %v", p, err)
	}
}

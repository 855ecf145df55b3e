package protocol

import (
	"bytes"
	"fmt"
	"reflect"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"
)

func TestChunkedEncodingMatchesWholeResponseEncoding(t *testing.T) {
	splits := 0
	for key := range int16(kmsg.MaxKey + 1) {
		resp := kmsg.ResponseForKey(key)
		for version := range resp.MaxVersion() + 1 {
			next := 0
			fillDistinct(reflect.ValueOf(resp).Elem(), &next)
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
			p, err := splitResponse(resp, 200)
			if err != nil {
				t.Fatal(err)
			}
			if p == nil {
				continue
			}
			splits++
			var got []byte
			for more := true; more; {
				got, more = p.Append(got)
			}
			if name := fmt.Sprintf("%s v%d", KeyName(key), version); !bytes.Equal(got, want) || p.Size() != len(want) {
				t.Errorf("%s: %d bytes in pieces, %d announced, want %d", name, len(got), p.Size(), len(want))
			}
			if !bytes.Equal(resp.AppendTo(nil), want) {
				t.Errorf("%s: the response has changed", KeyName(key))
			}
		}
	}
	if splits < 200 {
		t.Errorf("only %d responses were split, want at least 200", splits)
	}
}

func TestSmallResponsesAreNotSplit(t *testing.T) {
	resp := kmsg.NewPtrMetadataResponse()
	resp.Topics = make([]kmsg.MetadataResponseTopic, minListLength-1)
	if p, err := NewPieces(resp); p != nil || err != nil {
		t.Errorf("got %v, %v", p, err)
	}
}

func TestResponseWithAnOversizedStringIsRejected(t *testing.T) {
	for _, index := range []int{0, 1, 2, minListLength - 1} {
		resp := &kmsg.CreateTopicsResponse{Version: 7, Topics: make([]kmsg.CreateTopicsResponseTopic, minListLength)}
		resp.Topics[index].ErrorMessage = new(strings.Repeat("x", maxTextBytes+1))
		if pieces, _ := NewPieces(resp); pieces != nil {
			t.Errorf("element %d: NewPieces has accepted the response", index)
		}
		if frame := AppendResponse([]byte("before"), 1, resp); frame != nil {
			t.Errorf("element %d: AppendResponse has returned %d bytes", index, len(frame))
		}
	}
}

package protocol

import (
	"bytes"
	"encoding/hex"
	"reflect"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
)

// The bytes were written by the Java client 4.4.0.
func TestInitProducerIDV6MatchesApacheKafka(t *testing.T) {
	body, _ := hex.DecodeString("02780000000100000000000000020003010000")
	want := &InitProducerIDV6Request{
		TransactionalID: new("x"), TransactionTimeoutMillis: 1, ProducerID: 2, ProducerEpoch: 3, Enable2PC: true,
	}
	h := Header{Key: want.Key(), Version: TwoPhaseCommitVersion}
	req, err := Decode(h, body)
	if err != nil || !reflect.DeepEqual(req, want) || !bytes.Equal(want.AppendTo(nil), body) {
		t.Fatalf("decoded %+v, %v; encoded %x", req, err, want.AppendTo(nil))
	}
	for size := range body {
		if _, err := Decode(h, body[:size]); err == nil {
			t.Errorf("the first %d bytes were accepted", size)
		}
	}

	frame, _ := hex.DecodeString("0000000700" + "000000010002000000000000000300040000000000000005000600")
	resp := req.ResponseKind()
	wantResp := &InitProducerIDV6Response{
		ThrottleMillis: 1, ErrorCode: 2, ProducerID: 3, ProducerEpoch: 4,
		OngoingTxnProducerID: 5, OngoingTxnProducerEpoch: 6,
	}
	_, err = DecodeResponse(resp, frame)
	if encoded := AppendResponse(nil, 7, wantResp)[4:]; err != nil || !reflect.DeepEqual(resp, wantResp) ||
		!bytes.Equal(encoded, frame) {
		t.Errorf("decoded %+v, %v; encoded %x", resp, err, encoded)
	}

	const fenced = "00000000005affffffffffffffffffffffffffffffffffffffff00"
	if got := hex.EncodeToString(ErrorResponse(req, kerr.ProducerFenced).AppendTo(nil)); got != fenced {
		t.Errorf("the error response is %s, want %s", got, fenced)
	}
}

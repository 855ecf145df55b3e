package producerstate

import (
	"bytes"
	"errors"
	"io"
	"slices"
	"testing"

	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/kafka"
)

var goldenTxns = []AbortedTxn{{1, 0, 10, 11}, {2, 5, 20, 21}, {1, 12, 30, 25}}

func TestTransactionIndexMatchesApacheKafka(t *testing.T) {
	data := golden(t, "00000000000000000000.txnindex")
	var written []byte
	for _, txn := range goldenTxns {
		written = txn.AppendTo(written)
	}
	if !bytes.Equal(written, data) {
		t.Errorf("wrote\n%x, Apache Kafka\n%x", written, data)
	}
	var read []AbortedTxn
	for rest := data; len(rest) > 0; rest = rest[AbortedTxnSize:] {
		txn, err := ParseAbortedTxn(rest)
		must.OK(t, err)
		read = append(read, txn)
	}
	if !slices.Equal(read, goldenTxns) {
		t.Errorf("read %+v", read)
	}
}

func TestParseAbortedTxnRejectsMalformedEntry(t *testing.T) {
	entry := goldenTxns[0].AppendTo(nil)
	if _, err := ParseAbortedTxn(entry[:AbortedTxnSize-1]); !errors.Is(err, io.ErrUnexpectedEOF) {
		t.Errorf("got %v for a truncated entry, want io.ErrUnexpectedEOF", err)
	}
	entry[1] = 1
	if _, err := ParseAbortedTxn(entry); err == nil {
		t.Error("an entry with the unknown version 1 was accepted")
	}
}

func FuzzParseAbortedTxn(f *testing.F) {
	f.Add(goldenTxns[0].AppendTo(nil))
	f.Add([]byte{0, 1})
	f.Fuzz(func(t *testing.T, data []byte) {
		txn, err := ParseAbortedTxn(data)
		if err == nil && !bytes.HasPrefix(data, txn.AppendTo(nil)) {
			t.Fatalf("%x came back as %+v", data, txn)
		}
	})
}

func TestIsAbortedMatchesALinearSearch(t *testing.T) {
	all := []AbortedTxn{{1, 2, 5, 3}, {2, 3, 7, 8}, {1, 8, 9, 10}, {2, 12, 14, 15}}
	for id := range kafka.ProducerID(3) {
		for offset := range kafka.Offset(16) {
			want := slices.ContainsFunc(all, func(txn AbortedTxn) bool {
				return txn.ProducerID == id && txn.FirstOffset <= offset && offset <= txn.LastOffset
			})
			if got := IsAborted(all, id, offset); got != want {
				t.Errorf("producer %d at offset %d: got %t", id, offset, got)
			}
		}
	}
}

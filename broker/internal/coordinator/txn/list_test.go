package txn

import (
	"maps"
	"testing"

	"moldau.dev/moldau/broker/internal/coordinator/txn/txnstate"
	"moldau.dev/moldau/internal/kafka"
)

func FuzzDecodeListing(f *testing.F) {
	f.Add(Listing{
		LeaderEpochs: map[int32]kafka.LeaderEpoch{3: 7},
		Records:      []txnstate.Record{{TransactionalID: "x", Transaction: &txnstate.Transaction{}}},
	}.Encode())
	f.Add([]byte{0x7f, 0xff, 0xff, 0xff})
	f.Fuzz(func(t *testing.T, b []byte) {
		l, err := decodeListing(b)
		if err != nil {
			return
		}
		again, err := decodeListing(l.Encode())
		if err != nil || !maps.Equal(again.LeaderEpochs, l.LeaderEpochs) || len(again.Records) != len(l.Records) {
			t.Errorf("round trip of %v returned %v, %v", l, again, err)
		}
	})
}

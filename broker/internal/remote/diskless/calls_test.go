package diskless

import (
	"reflect"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"

	"moldau.dev/moldau/broker/internal/base/flex"
	"moldau.dev/moldau/broker/internal/storage/producerstate"
	"moldau.dev/moldau/broker/internal/storage/segment"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/record"
)

type payload interface{ code(*flex.Codec) }

func roundTrip(t testing.TB, want, got payload) []byte {
	t.Helper()
	encoder := flex.Encoder(nil)
	want.code(&encoder)
	decoder := flex.Decoder(encoder.Buffer())
	got.code(&decoder)
	if err := decoder.Err(); err != nil || !reflect.DeepEqual(got, want) {
		t.Fatalf("decoded %+v with error %v, want %+v", got, err, want)
	}
	return encoder.Buffer()
}

func FuzzCalls(f *testing.F) {
	b := record.NewBuilder(record.NewOptions(0))
	b.Append(1, nil, nil)
	set := segment.ObjectSet{{Writer: record.WriterID{Broker: 1, Process: 2}, First: 3, Last: 4}}
	proof := producerstate.VerificationResult{Guard: 5, Connection: producerstate.Connection{Number: 6, OpenedMs: 7}}
	for _, m := range []*message{
		{method: methodAppend, appends: []appendArgs{{target{kafka.UUID{1}, 2, 3}, b.Build(), proof, true, true}}},
		{method: methodVerify, verifications: []verifyArgs{{Verification: producerstate.Verification{
			ProducerID: 1, ProducerEpoch: 2, BaseSequence: 3, SupportsEpochBump: true,
		}}}},
		{method: methodFence, candidates: set, metadataOffset: 8},
		{method: methodReferences, partition: target{kafka.UUID{1}, 2, 3}, from: 4},
	} {
		f.Add(roundTrip(f, m, new(message)))
	}
	results := []result{{epoch: 1, guard: 2}, {err: kafka.Errorf(kerr.InvalidTxnState, "why")}}
	f.Add(roundTrip(f, &reply{results, []byte("data"), set, 9}, new(reply)))
	f.Fuzz(func(t *testing.T, data []byte) {
		for _, pair := range [][2]payload{{new(message), new(message)}, {new(reply), new(reply)}} {
			decoder := flex.Decoder(data)
			pair[0].code(&decoder)
			if decoder.Err() == nil {
				roundTrip(t, pair[0], pair[1])
			}
		}
	})
}

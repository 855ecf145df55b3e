package protocol

import (
	"bytes"
	"math/rand/v2"
	"reflect"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// reusableRequests holds constructors for the request types that DecodeInto decodes into reused memory.
var reusableRequests = []func() kmsg.Request{
	func() kmsg.Request { return kmsg.NewPtrProduceRequest() },
	func() kmsg.Request { return kmsg.NewPtrFetchRequest() },
}

// A request struct that is reused for decoding must not keep data from the previous request, even if that had another
// API version. It must equal a new struct decoded by kmsg.
func TestDecodingIntoReusedRequestMatchesFreshDecoding(t *testing.T) {
	r := rand.New(rand.NewPCG(5, 6))
	for _, newRequest := range reusableRequests {
		reused := newRequest()
		for range 2000 {
			sent := newRequest()
			version := int16(r.IntN(int(sent.MaxVersion()) + 1))
			sent.SetVersion(version)
			fill(reflect.ValueOf(sent).Elem(), r, 4)
			body := sent.AppendTo(nil)
			want := newRequest()
			want.SetVersion(version)
			if err := want.ReadFrom(body); err != nil {
				t.Fatal(err)
			}
			h := Header{Key: sent.Key(), Version: version}
			if err := DecodeInto(reused, h, body); err != nil {
				t.Fatalf("%s v%d: %v", KeyName(h.Key), version, err)
			}
			for v := range sent.MaxVersion() + 1 {
				want.SetVersion(v)
				reused.SetVersion(v)
				if got, want := reused.AppendTo(nil), want.AppendTo(nil); !bytes.Equal(got, want) {
					t.Fatalf("%s v%d, seen as v%d: %x, want %x", KeyName(h.Key), version, v, got, want)
				}
			}
		}
	}
}

// Decoding requests with the same topics and partitions repeatedly must not allocate.
func TestReusedRequestsAllocateNothing(t *testing.T) {
	for _, newRequest := range reusableRequests {
		for version := range newRequest().MaxVersion() + 1 {
			sent := newRequest()
			sent.SetVersion(version)
			switch sent := sent.(type) {
			case *kmsg.ProduceRequest:
				sent.TransactionID = kmsg.StringPtr("transaction")
				sent.Topics = []kmsg.ProduceRequestTopic{{
					Topic:      "topic",
					Partitions: []kmsg.ProduceRequestTopicPartition{{Records: []byte("records")}, {}},
				}}
			case *kmsg.FetchRequest:
				sent.Rack = "rack"
				sent.Topics = []kmsg.FetchRequestTopic{{
					Topic:      "topic",
					Partitions: make([]kmsg.FetchRequestTopicPartition, 2),
				}}
				sent.ForgottenTopics = []kmsg.FetchRequestForgottenTopic{{Topic: "topic", Partitions: []int32{1}}}
			}
			h, body := Header{Key: sent.Key(), Version: version}, sent.AppendTo(nil)
			reused := newRequest()
			allocs := testing.AllocsPerRun(10, func() {
				if err := DecodeInto(reused, h, body); err != nil {
					t.Fatal(err)
				}
			})
			if allocs != 0 {
				t.Errorf("%s v%d: %v allocations", KeyName(h.Key), version, allocs)
			}
		}
	}
}

// A request struct that is reused for decoding keeps the capacity of its slices. Elements must therefore count the
// array elements of the largest request decoded so far, not of the latest one.
func TestElementCountOfReusedRequestIncludesSliceCapacity(t *testing.T) {
	for _, newRequest := range reusableRequests {
		reused := newRequest()
		for _, n := range []int{1000, 1} {
			sent := newRequest()
			switch sent := sent.(type) {
			case *kmsg.ProduceRequest:
				sent.Topics = []kmsg.ProduceRequestTopic{{Partitions: make([]kmsg.ProduceRequestTopicPartition, n)}}
			case *kmsg.FetchRequest:
				sent.Version = 7
				sent.Topics = []kmsg.FetchRequestTopic{{Partitions: make([]kmsg.FetchRequestTopicPartition, n/2)}}
				sent.ForgottenTopics = []kmsg.FetchRequestForgottenTopic{{Partitions: make([]int32, n-n/2)}}
			}
			err := DecodeInto(reused, Header{Key: sent.Key(), Version: sent.GetVersion()}, sent.AppendTo(nil))
			if err != nil {
				t.Fatal(err)
			}
			if got := Elements(reused); got < 1000 || got > 4000 {
				t.Errorf("%s of %d partitions has memory for %d elements", KeyName(sent.Key()), n, got)
			}
		}
	}
}

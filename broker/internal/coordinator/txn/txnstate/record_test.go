package txnstate

import (
	"bytes"
	"encoding/hex"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker/internal/coordinator"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/protocol"
)

type golden struct {
	scenario   string
	level      int16
	key, value []byte
}

// kafkaRecords returns the records captured from Apache Kafka. It sorts their partitions, which Kafka writes in hash
// order.
func kafkaRecords(t testing.TB) (all []golden) {
	text, err := os.ReadFile("testdata/kafka_records.txt")
	if err != nil {
		t.Fatal(err)
	}
	for _, line := range slices.Collect(strings.Lines(string(text)))[1:] {
		var g golden
		var v kmsg.TxnMetadataValue
		if _, err := fmt.Sscanf(line, "%s %d %x %x", &g.scenario, &g.level, &g.key, &g.value); err != nil {
			t.Fatal(err)
		}
		if err := v.ReadFrom(g.value); err != nil || !bytes.Equal(v.AppendTo(nil), g.value) {
			t.Fatalf("%s does not survive a round trip: %v", line, err)
		}
		slices.SortFunc(v.Topics, func(a, b kmsg.TxnMetadataValueTopic) int {
			return strings.Compare(a.Topic, b.Topic)
		})
		for _, topic := range v.Topics {
			slices.Sort(topic.Partitions)
		}
		g.value = v.AppendTo(nil)
		all = append(all, g)
	}
	return all
}

// For each record captured from Apache Kafka, the test infers the request that caused it and checks that a shard writes
// the same bytes.
func TestRecordsMatchApacheKafka(t *testing.T) {
	var f *fixture
	scenario := ""
	for i, g := range kafkaRecords(t) {
		if g.scenario != scenario {
			f, scenario = newFixture(g.level), g.scenario
		}
		r, err := Codec{}.Decode(g.key, g.value)
		if err != nil {
			t.Fatal(err)
		}
		before := f.shard.Get(r.TransactionalID)
		if before == nil && r.Epoch == 0 || before != nil && r.Epoch-before.Epoch <= 1 {
			decided := applyInferredRequest(f.shard, before, r).Records
			if len(decided) != 1 {
				t.Fatalf("line %d: %v does not lead to %v", i+2, before, r.Transaction)
			}
			r = decided[0]
			// A jump in the producer epoch means that the data captured from Kafka omits some records. In that case,
			// only the record's encoding is checked.
		}
		if key, value := (Codec{}).Encode(r); !bytes.Equal(key, g.key) || !bytes.Equal(value, g.value) {
			t.Errorf("line %d:\n got %x %x\nwant %x %x", i+2, key, value, g.key, g.value)
		}
		f.shard.Replay(0, coordinator.NoProducer, r)
	}
}

func TestKeptTransactionUsesApacheKafkasFields(t *testing.T) {
	// Kafka's TransactionLogValue class wrote these bytes, with NextProducerId and NextProducerEpoch set to 1.
	const want = "0001000000000000000100007fffffff010202740200000000000000000000000000000000" +
		"00000000000400080000000000000001010800000000000000010202000203020001"
	f := newFixture(2)
	req := Request{TransactionalID: testID, Producer: coordinator.NoProducer, NewProducerID: new(kafka.ProducerID(1))}
	f.write(f.shard.InitProducerID(f.now, req, 1).Result)
	producer := Request{TransactionalID: testID, Producer: Producer{ID: 1}, Version: V2}
	added := f.shard.AddPartitions(f.now, producer, []kafka.TopicPartition{{Topic: "t"}})
	f.write(added.Result)
	kept := f.shard.KeepPrepared(f.now, req, protocol.TwoPhaseCommitTimeoutMs)
	if _, value := (Codec{}).Encode(kept.Records[0]); hex.EncodeToString(value) != want {
		t.Errorf("got %x, want %s", value, want)
	}

	// A transaction whose record has reached the size limit must still be able to be kept and ended.
	size := func(d Decision) int {
		_, value := Codec{}.Encode(d.Records[0])
		return len(value) + d.Reserve
	}
	if size(kept) > size(added) {
		t.Errorf("the kept transaction needs %d bytes, but only %d were reserved", size(kept), size(added))
	}
}

func applyInferredRequest(s *Shard, before *Transaction, r Record) Result {
	now, id := time.UnixMilli(r.UpdateMs), r.TransactionalID
	req := Request{TransactionalID: id, Version: r.Version, NewProducerID: new(r.successor().ID)}
	if before != nil {
		req.Producer = before.Producer
	}
	switch {
	case r.State == Empty:
		if req.Producer == r.Producer {
			req.Epoch--
		}
		return s.InitProducerID(now, req, r.TimeoutMs).Result
	case r.State == Ongoing:
		return s.AddPartitions(now, req, r.Partitions).Result
	case r.isComplete():
		return s.MarkersWritten(now, id, before)
	case r.Version == V1 && r.Epoch > before.Epoch:
		return s.InitProducerID(now, req, r.TimeoutMs).Result
	default:
		return s.EndTxn(now, req, r.State == PrepareCommit).Result
	}
}

func FuzzDecode(f *testing.F) {
	for _, g := range kafkaRecords(f)[:8] {
		f.Add(g.key, g.value)
	}
	f.Fuzz(func(t *testing.T, key, value []byte) {
		r, err := Codec{}.Decode(key, value)
		if err != nil {
			return
		}
		if again, err := (Codec{}).Decode(Codec{}.Encode(r)); err != nil || show(again) != show(r) {
			t.Errorf("round trip of %s returned %s, %v", show(r), show(again), err)
		}
	})
}

func TestDecodeRejectsUnknownTypesVersionsAndStates(t *testing.T) {
	if _, err := (Codec{}).Decode([]byte{0, 1}, nil); !errors.Is(err, coordinator.ErrUnknownRecord) {
		t.Errorf("a key of type 1: %v", err)
	}
	for _, r := range []Record{
		{Transaction: &Transaction{}, ValueVersion: -1},
		{Transaction: &Transaction{}, ValueVersion: 2},
		{Transaction: &Transaction{State: Empty - 1}},
		{Transaction: &Transaction{State: CompleteAbort + 1}},
	} {
		if _, err := (Codec{}).Decode(Codec{}.Encode(r)); err == nil {
			t.Errorf("version %d with state %d is accepted", r.ValueVersion, r.State)
		}
	}
}

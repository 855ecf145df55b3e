package remotemeta_test

import (
	"encoding/hex"
	"errors"
	"testing"

	"github.com/google/go-cmp/cmp"

	"moldau.dev/moldau/broker/internal/remote/tiering/remotemeta"
	"moldau.dev/moldau/broker/internal/storage/leaderepoch"
	"moldau.dev/moldau/internal/kafka"
)

// The expected values in this file are results of RemoteLogMetadataSerde and RemoteLogMetadataTopicPartitioner in
// Apache Kafka 4.4.0.

const (
	kafkaPartitionHex = "0c6f72646572732e65752d310102030405060708090a0b0c0d0e0f100000000300"
	kafkaSegmentHex   = kafkaPartitionHex + "f0f1f2f3f4f5f6f7f8f9fafbfcfdfeff00"
	kafkaAddHex       = "010000" + kafkaSegmentHex +
		"00000000000003e800000000000007cf000000070000018bcfe5687b0000018bcfe569c8"
	kafkaUpdateHex = "010100" + kafkaSegmentHex + "000000080000018bcfe56b15"
)

func parseKafkaID(t *testing.T, text string) kafka.UUID {
	t.Helper()
	id, err := kafka.ParseUUID(text)
	if err != nil {
		t.Fatal(err)
	}
	return id
}

func TestRecordsEqualKafkas(t *testing.T) {
	p := remotemeta.Partition{Topic: "orders.eu-1", TopicID: parseKafkaID(t, "AQIDBAUGBwgJCgsMDQ4PEA"), Partition: 3}
	id := parseKafkaID(t, "8PHy8_T19vf4-fr7_P3-_w")
	add := func(noTxnIndex bool, extra *remotemeta.Extra) remotemeta.Record {
		return remotemeta.Record{Partition: p, Segment: remotemeta.Segment{
			ID: id, Start: 1000, End: 2000, Size: 123456, Broker: 7, FirstEpoch: 2, UploaderEpoch: kafka.NoLeaderEpoch,
			MaxTimestampMs: 1700000000123, CreatedMs: 1700000000456, UpdatedMs: 1700000000456,
			NoTxnIndex: noTxnIndex, Extra: extra,
		}}
	}
	update := func(state remotemeta.State, extra *remotemeta.Extra) remotemeta.Record {
		return remotemeta.Record{Partition: p, Update: true, Segment: remotemeta.Segment{
			ID: id, Broker: 8, UpdatedMs: 1700000000789, State: state, Extra: extra,
		}}
	}
	custom := &remotemeta.Extra{Custom: []byte{1, 0xff}}
	twoEpochs := &remotemeta.Extra{LaterEpochs: []leaderepoch.Entry{{Epoch: 17, StartOffset: 1500}}}
	for _, c := range []struct {
		value  string
		record remotemeta.Record
	}{
		{
			kafkaAddHex + "030000000200000000000003e8000000001100000000000005dc000001e240000001000101",
			add(true, twoEpochs),
		},
		{kafkaAddHex + "020000000200000000000003e8000001e2400301ff0000", add(false, custom)},
		{kafkaUpdateHex + "0301ff0100", update(remotemeta.CopyFinished, custom)},
		{kafkaUpdateHex + "000200", update(remotemeta.DeleteStarted, nil)},
		{kafkaUpdateHex + "000300", update(remotemeta.DeleteFinished, nil)},
	} {
		if got := hex.EncodeToString(c.record.AppendTo(nil)); got != c.value {
			t.Errorf("got %s, want %s", got, c.value)
		}
		value, _ := hex.DecodeString(c.value)
		got, rest, err := remotemeta.Decode(value)
		if diff := cmp.Diff(c.record, got); diff != "" || len(rest) > 0 || err != nil {
			t.Errorf("%s: %d bytes remain, error %v, (-want +got):\n%s", c.value, len(rest), err, diff)
		}
	}
}

func TestKafkasPartitionDeletionIsSkipped(t *testing.T) {
	value, _ := hex.DecodeString("010200" + kafkaPartitionHex + "000000080000018bcfe56b150000")
	if _, _, err := remotemeta.Decode(value); !errors.Is(err, remotemeta.ErrUnknownRecord) {
		t.Errorf("got %v, want ErrUnknownRecord", err)
	}
}

func TestMetadataPartitionEqualsKafkas(t *testing.T) {
	for _, c := range []struct {
		topicID              string
		partition, of50, of7 int32
	}{
		{"AQIDBAUGBwgJCgsMDQ4PEA", 0, 13, 3},
		{"AQIDBAUGBwgJCgsMDQ4PEA", 3, 37, 4},
		{"AQIDBAUGBwgJCgsMDQ4PEA", 9999, 16, 6},
		{"8PHy8_T19vf4-fr7_P3-_w", 0, 45, 6},
		{"8PHy8_T19vf4-fr7_P3-_w", 3, 36, 6},
		{"8PHy8_T19vf4-fr7_P3-_w", 9999, 8, 6},
		{"tM1vXk0aQ5eJ2w7HcZp9Lg", 0, 7, 3},
		{"tM1vXk0aQ5eJ2w7HcZp9Lg", 3, 32, 5},
		{"tM1vXk0aQ5eJ2w7HcZp9Lg", 9999, 2, 0},
	} {
		p := remotemeta.Partition{TopicID: parseKafkaID(t, c.topicID), Partition: c.partition}
		if of50, of7 := p.MetadataPartition(50), p.MetadataPartition(7); of50 != c.of50 || of7 != c.of7 {
			t.Errorf("%+v: got %d and %d", c, of50, of7)
		}
	}
}

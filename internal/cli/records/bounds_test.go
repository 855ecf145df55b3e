package records

import (
	"regexp"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/schema/serde"
)

func TestCursorsTrackNumberOfUnfinishedPartitions(t *testing.T) {
	c := newCursors()
	a := partitionID{Topic: "t", Partition: 0}
	b := partitionID{Topic: "t", Partition: 1}
	empty := partitionID{Topic: "t", Partition: 2}
	c.add(a, 0, 10)
	c.add(b, 5, 6)
	c.add(empty, 3, 3)
	if c.open != 2 {
		t.Fatalf("got %d open cursors, want 2, because an empty range is done", c.open)
	}
	c.advance(c.all[a], 9)
	c.advance(c.all[b], 7)
	c.advance(c.all[b], 8)
	if c.open != 1 || c.all[b].next != 8 {
		t.Fatalf("got %d open cursors and b at %d, want 1 and 8", c.open, c.all[b].next)
	}
	c.advance(c.all[a], 4)
	if c.all[a].next != 9 {
		t.Fatalf("a cursor went back to %d", c.all[a].next)
	}
	c.add(b, 0, 2) // Add the partition a second time, as happens when a rebalance assigns it again.
	if c.open != 2 {
		t.Fatalf("got %d open cursors, want 2", c.open)
	}
	c.remove(b)
	c.remove(b)
	c.remove(a)
	if c.open != 0 {
		t.Fatalf("got %d open cursors, want 0", c.open)
	}
}

func TestFilterMatchesKeyAndValue(t *testing.T) {
	r := &kgo.Record{Key: []byte("k"), Value: []byte("an ERROR")}
	key := func(text string) *serde.KeyMatcher { return &serde.KeyMatcher{Text: []byte(text)} }
	null := &kgo.Record{}
	empty := &kgo.Record{Key: []byte{}, Value: []byte{}}
	for name, c := range map[string]struct {
		filter filter
		record *kgo.Record
		want   bool
	}{
		"no condition":                   {filter{}, null, true},
		"the key":                        {filter{key: key("k")}, r, true},
		"another key":                    {filter{key: key("kk")}, r, false},
		"the empty key":                  {filter{key: key("")}, empty, true},
		"null is not an empty key":       {filter{key: key("")}, null, false},
		"a match":                        {filter{value: regexp.MustCompile("ERR")}, r, true},
		"no match":                       {filter{value: regexp.MustCompile("^ERR")}, r, false},
		"null matches nothing":           {filter{value: regexp.MustCompile("")}, null, false},
		"key matches but value does not": {filter{key: key("k"), value: regexp.MustCompile("x")}, r, false},
		"empty value can match":          {filter{value: regexp.MustCompile("^$")}, empty, true},
	} {
		if got, err := c.filter.matches(undecoded(c.record)); got != c.want || err != nil {
			t.Errorf("%s: %v, %v", name, got, err)
		}
	}
}

func TestInternalTopicRecordsAreDecoded(t *testing.T) {
	offsetKey := kmsg.OffsetCommitKey{Version: 1, Group: "g", Topic: "t", Partition: 3}
	offsetValue := kmsg.OffsetCommitValue{Version: 3, Offset: 42, LeaderEpoch: 5, Metadata: "m", CommitTimestamp: 7}
	groupKey := kmsg.GroupMetadataKey{Version: 2, Group: "g"}
	transactionKey := kmsg.TxnMetadataKey{TransactionalID: "x"}
	for name, c := range map[string]struct {
		record             *kgo.Record
		wantKey, wantValue string
	}{
		"an offset": {
			&kgo.Record{
				Topic: kafka.ConsumerOffsetsTopic,
				Key:   offsetKey.AppendTo(nil),
				Value: offsetValue.AppendTo(nil),
			},
			`{"type":"OffsetCommit","group":"g","topic":"t","partition":3}`,
			`{"offset":42,"leaderEpoch":5,"metadata":"m","commitTimestamp":7}`,
		},
		"a tombstone": {
			&kgo.Record{Topic: kafka.ConsumerOffsetsTopic, Key: groupKey.AppendTo(nil)},
			`{"type":"GroupMetadata","group":"g"}`,
			"<nil>",
		},
		"a transaction": {
			&kgo.Record{Topic: kafka.TransactionStateTopic, Key: transactionKey.AppendTo(nil)},
			`{"type":"TransactionLog","transactionalId":"x"}`,
			"<nil>",
		},
		"unknown record type": {
			&kgo.Record{Topic: kafka.ConsumerOffsetsTopic, Key: []byte{0, 9}, Value: []byte("v")},
			"\x00\x09",
			"v",
		},
		"truncated key": {
			&kgo.Record{Topic: kafka.ConsumerOffsetsTopic, Key: []byte{0, 1, 0}, Value: []byte("v")},
			"\x00\x01\x00",
			"v",
		},
		"undecodable value": {
			&kgo.Record{Topic: kafka.ConsumerOffsetsTopic, Key: offsetKey.AppendTo(nil), Value: []byte{0, 1}},
			`{"type":"OffsetCommit","group":"g","topic":"t","partition":3}`,
			"\x00\x01",
		},
		"no key": {&kgo.Record{Topic: kafka.ConsumerOffsetsTopic, Value: []byte("v")}, "<nil>", "v"},
	} {
		got := decodeInternal(c.record)
		key, value := string(got.Key), string(got.Value)
		if got.Key == nil {
			key = "<nil>"
		}
		if got.Value == nil {
			value = "<nil>"
		}
		if key != c.wantKey || value != c.wantValue {
			t.Errorf("%s: %s %s, want %s %s", name, key, value, c.wantKey, c.wantValue)
		}
	}
}

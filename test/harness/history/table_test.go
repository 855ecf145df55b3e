package history

import (
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/record"
)

// The full log is a=1 b=1 a=2 b=null c=1 c=2, and the last two records are too young to be compacted. Each case is a
// string with one character per offset: the value, "-" for a tombstone, or a space for a removed record.
func TestCheckerDetectsInvalidCompaction(t *testing.T) {
	const keys, values = "ababcc", "112-12"
	now := time.Now()
	at := func(offset int, value rune) *kgo.Record {
		r := &kgo.Record{
			Offset:    int64(offset),
			Key:       []byte{keys[offset]},
			Timestamp: now.Add(time.Duration(offset/4-1) * 2 * time.Hour),
		}
		if value != '-' {
			r.Value = []byte{byte(value)}
		}
		return r
	}
	table := NewTable("table", time.Hour)
	for offset, value := range values {
		table.Acked(at(offset, value))
	}
	for left, want := range map[string]string{
		values:   "",
		"  2-12": "",
		"  2 12": "",
		" 12 12": "latest value",
		"1  -12": "latest value",
		"   -12": "latest value",
		"912-12": "changed a record",
		"  2- 2": "too early",
	} {
		b := record.NewBuilder(record.NewOptions(0))
		for offset, value := range left {
			if r := at(offset, value); value != ' ' {
				b.AppendAt(kafka.Offset(offset), r.Timestamp.UnixMilli(), r.Key, r.Value)
			}
		}
		_, err := table.CheckReplica(0, b.Build())
		if (err == nil) != (want == "") || err != nil && !strings.Contains(err.Error(), want) {
			t.Errorf("%q: got error %v, want %q", left, err, want)
		}
	}
	table.Read(at(5, '2'))
	if table.CheckReads() == nil {
		t.Error("CheckReads accepted a consumer that missed an uncleanable record")
	}
}

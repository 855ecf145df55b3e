package record

import (
	"fmt"
	"testing"

	"moldau.dev/moldau/internal/kafka"
)

func TestVisitHeaderReadsRecordsAndSurvivesDamage(t *testing.T) {
	builder := NewBuilder(NewOptions(7))
	h := Header{Key: "h", Value: []byte("v")}
	builder.Append(1000, nil, nil)
	builder.Append(5, []byte("k"), make([]byte, 200), Header{Key: "x"}, h)
	builder.Append(2000, nil, nil, h, h)
	batch, got := builder.Build(), ""
	size, ok := batch.VisitHeader("h", func(offset kafka.Offset, timestamp int64, value []byte) bool {
		got += fmt.Sprintf("%d/%d/%s ", offset, timestamp, value)
		return true
	})
	if want := "7/1000/ 8/5/v 9/2000/ "; got != want || !ok || size != len(batch.Payload()) {
		t.Errorf("got %q, %d bytes and %t, want %q", got, size, ok, want)
	}
	for at := range batch.Payload() {
		for value := range 256 {
			damaged := batch.Clone()
			damaged.Payload()[at] = byte(value)
			damaged.VisitHeader("h", func(kafka.Offset, int64, []byte) bool { return true })
		}
	}
}

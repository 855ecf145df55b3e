package main

import (
	"slices"
	"testing"
	"time"

	"github.com/twmb/avro"
)

func TestOrdersMatchTheirSchemaAndHaveAbout175Bytes(t *testing.T) {
	parsed, err := avro.Parse(orderSchema)
	if err != nil {
		t.Fatal(err)
	}
	const count, header = 1000, 5
	orders, size := newOrderGenerator(), 0
	for range count {
		key, value := orders.next(1_800_000_000_000)
		size += len(key) + len(value)
		var fields map[string]any
		if rest, err := parsed.Decode(value[header:], &fields); err != nil || len(rest) > 0 || len(fields) != 10 {
			t.Fatalf("got the fields %v, %d remaining bytes and the error %v", fields, len(rest), err)
		}
	}
	if mean := size / count; mean < 170 || mean > 180 {
		t.Errorf("a record has %d bytes on average", mean)
	}
}

func TestBatchIsVisibleWithFirstSnapshotThatHasAllItsRecords(t *testing.T) {
	at := func(end, second int64) progress { return progress{end: end, at: time.Unix(second, 0)} }
	acked := []progress{at(10, 1), at(20, 2), at(30, 3)}
	visible := []progress{at(10, 5), at(10, 6), at(25, 30), at(30, 60)}
	if got, want := visibilityDelays(acked, visible), []float64{4, 28, 57}; !slices.Equal(got, want) {
		t.Errorf("got the delays %v, want %v", got, want)
	}
}

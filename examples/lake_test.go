package examples

import (
	"io"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"moldau.dev/moldau/examples/lake/orders"
	"moldau.dev/moldau/moldautest"
	"moldau.dev/moldau/moldautest/registrytest"
)

// A broker of package moldautest writes no tables, so this test checks only the topic.
func TestEachRunAddsOrders(t *testing.T) {
	b := moldautest.Start(t, moldautest.WithConfig("moldau.store.url="+t.TempDir()))
	registry := registrytest.Start(t, b)
	for range 2 {
		if err := orders.Run(t.Context(), b.Addr(), registry, io.Discard); err != nil {
			t.Fatal(err)
		}
	}
	admin, err := kadm.NewOptClient(kgo.SeedBrokers(b.Addr()))
	if err != nil {
		t.Fatal(err)
	}
	defer admin.Close()
	ends, err := admin.ListEndOffsets(t.Context(), orders.Topic)
	var total int64
	ends.Each(func(end kadm.ListedOffset) { total += end.Offset })
	if err != nil || total != 200 {
		t.Errorf("the topic has %d records, want 200; error: %v", total, err)
	}
}

package examples

import (
	"context"
	"io"
	"path/filepath"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"

	"moldau.dev/moldau/examples/ledger/balances"
	"moldau.dev/moldau/moldautest"
)

// stopAt is a writer that stops the program as soon as it prints the given text.
type stopAt struct {
	text string
	stop context.CancelFunc
	all  strings.Builder
}

func (s *stopAt) Write(p []byte) (int, error) {
	s.all.Write(p)
	if strings.Contains(string(p), s.text) {
		s.stop()
	}
	return len(p), nil
}

// TestEachPaymentIsAppliedExactlyOnce produces payments while responses get lost and the broker loses power. It
// restarts the ledger for every payment.
func TestEachPaymentIsAppliedExactlyOnce(t *testing.T) {
	b := moldautest.Start(t, moldautest.WithTopic("payments", 1, "flush.messages=1"))
	file := filepath.Join(t.TempDir(), "ledger.json")
	runUntil := func(text string) {
		t.Helper()
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		s := &stopAt{text: text, stop: cancel}
		if err := balances.Run(ctx, b.Addr(), file, s); ctx.Err() == nil {
			t.Fatalf("%v, after %s", err, &s.all)
		}
	}
	b.Inject(moldautest.Fault{DropResponse: true, Skip: 1, Times: 2}, "Produce")
	// The producer is idempotent by default, so a retried record is written only once.
	cl := b.Client(kgo.DefaultProduceTopic("payments"))
	for i, want := range []string{
		"1 payments: map[anna:10]", "2 payments: map[anna:20]", "3 payments: map[anna:30]", "4 payments: map[anna:40]",
	} {
		err := cl.ProduceSync(t.Context(), kgo.StringRecord(`{"account":"anna","amount":10}`)).FirstErr()
		if err != nil {
			t.Fatal(err)
		}
		if i == 1 {
			b.PowerFailure()
			b.Start()
		}
		runUntil(want)
	}
	if err := cl.ProduceSync(t.Context(), kgo.StringRecord("nonsense")).FirstErr(); err != nil {
		t.Fatal(err)
	}
	err := balances.Run(t.Context(), b.Addr(), file, io.Discard)
	if err == nil || !strings.Contains(err.Error(), "payment at offset 4") {
		t.Errorf("got %v, want an error for the invalid payment", err)
	}
}

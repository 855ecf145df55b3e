package examples

import (
	"strings"
	"testing"

	"moldau.dev/moldau/examples/eventsourcing/stock"
	"moldau.dev/moldau/moldautest"
)

// TestStateIsRebuiltFromEvents restarts the broker between commands, to show that the topic holds all the state.
func TestStateIsRebuiltFromEvents(t *testing.T) {
	b := moldautest.Start(t, moldautest.WithTopic(stock.Topic, 1, "retention.ms=-1"))
	for _, step := range []struct {
		command string
		n       int
		want    string
	}{
		{"put", 10, "10 bottles\n"},
		{"take", 3, "7 bottles\n"},
		{"take", 8, "there are only 7 bottles"},
		{"put", 1, "8 bottles\n"},
		{"take", 8, "0 bottles\n"},
	} {
		var out strings.Builder
		if err := stock.Run(t.Context(), b.Addr(), step.command, step.n, &out); err != nil {
			out.WriteString(err.Error())
		}
		if out.String() != step.want {
			t.Errorf("%s %d: %q, want %q", step.command, step.n, out.String(), step.want)
		}
		b.Restart()
	}
	b.WantRecords(stock.Topic, `{"put":10}`, `{"taken":3}`, `{"put":1}`, `{"taken":8}`)
}

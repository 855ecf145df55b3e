package streams_test

import (
	"testing"

	"moldau.dev/moldau/internal/client/mirrortest"
	"moldau.dev/moldau/moldautest"
	"moldau.dev/moldau/streams"
)

func TestApplicationMovesToStandbyWithItsState(t *testing.T) {
	source, standby := startBroker(t, "events"), moldautest.Start(t, moldautest.WithConfig(fastGroups...))
	mirror := mirrortest.Create(t, standby.Client(), source.Addr())
	c, config := newCounter("counts"), streams.Config{StateDir: t.TempDir()}
	r := start(t, source, c.Topology, config)
	c.countOnceMore(t, source, r, 1)
	r.stop()
	produce(t, source, record("events", "unread", "x"))
	mirror.Promote()

	r = start(t, standby, c.Topology, config)
	c.countOnceMore(t, standby, r, 2)
	r.stop()
	if got, want := len(standby.Records("counts", 0)), 2*len(keys)+1; got != want {
		t.Errorf("the standby has %d results, want %d", got, want)
	}
	if !r.hasLogged("continues from the offsets of another cluster") {
		t.Error("the application has not reported the copied offsets")
	}
}

package streams_test

import (
	"log/slog"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"moldau.dev/moldau/internal/base/bubble"
	"moldau.dev/moldau/internal/base/must"
	cluster "moldau.dev/moldau/internal/client/admin"
	"moldau.dev/moldau/moldautest"
	"moldau.dev/moldau/streams"
)

func TestOpenWindowsOfOldInputOutliveTheRetentionOfTheirChangelog(t *testing.T) {
	t.Parallel()
	for name, isInherited := range map[string]bool{"new changelog": false, "changelog from Java": true} {
		t.Run(name, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) { testOpenWindowsOfOldInput(t, isInherited) })
		})
	}
}

func testOpenWindowsOfOldInput(t *testing.T, isInherited bool) {
	b := lossyBroker{moldautest.Start(t, moldautest.WithVirtualNetwork(), moldautest.WithConfig(fastGroups...),
		moldautest.WithConfig("log.retention.check.interval.ms=10000"),
		moldautest.WithTopic("in", 1), moldautest.WithLogger(slog.New(slog.DiscardHandler))), t}
	if isInherited {
		configs := map[string]*string{"cleanup.policy": new("compact,delete"), "retention.ms": new("86470000")}
		must.Get(kadm.NewClient(b.Client()).CreateTopic(t.Context(), 1, 1, configs, changelog))(t)
		b.resetOffsets(cluster.ToLatest{}, "in")
	}
	topology, past := streams.New("app"), time.Now().AddDate(0, 0, -3)
	counts := countPerMinute(topology)
	for want := int64(1); want <= 2; want++ {
		produce(t, b.Broker, &kgo.Record{Topic: "in", Key: []byte("a"), Value: []byte("x"), Timestamp: past})
		// Each instance has an empty state directory.
		r := start(t, b.Broker, topology, streams.Config{ClientOptions: []kgo.Opt{kgo.Dialer(b.DialContext)}})
		must.Eventually(t, "the window has all records", func() bool {
			windows, err := counts.Get(t.Context(), r.Instance, "a")
			return err == nil && len(windows) == 1 && windows[0].Value == want
		})
		r.stop()
		time.Sleep(time.Minute) // The broker applies the retention in virtual time.
	}
}

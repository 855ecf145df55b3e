package streams_test

import (
	"context"
	"log/slog"
	"strings"
	"testing"

	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/client/admin"
	streamsadmin "moldau.dev/moldau/internal/streams/admin"
	"moldau.dev/moldau/moldautest"
	"moldau.dev/moldau/streams"
)

func TestToolsShowTheTopologyDescriptionIfThePlanIsUnavailable(t *testing.T) {
	t.Parallel()
	b := moldautest.Start(t, moldautest.WithLogger(slog.New(slog.DiscardHandler)), moldautest.WithConfig(fastGroups...),
		moldautest.WithConfig("group.streams.topology.description.plugin.class=Plugin"),
		moldautest.WithTopic("events", 1), moldautest.WithTopic("counts", 1))
	defer start(t, b, newCounter("totals").Topology, streams.Config{}).stop()

	cl := b.Client()
	defer cl.Close()
	tools := &streamsadmin.Client{
		Kafka: cl, Cluster: admin.New(cl, admin.Options{}),
		MayRead: func(context.Context, string) bool { return false },
	}
	must.Eventually(t, "the plan shows the operator and the output topic", func() bool {
		d, err := tools.Describe(t.Context(), "app")
		return err == nil && strings.Contains(d.Plan.String(), "-totals → counts")
	})
}

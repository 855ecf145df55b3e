//go:build e2e

package console

import (
	"context"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/base/pause"
	"moldau.dev/moldau/internal/client"
	"moldau.dev/moldau/internal/streams/grouptest"
	"moldau.dev/moldau/internal/streams/plan"
	"moldau.dev/moldau/internal/streams/planstore"
)

// joinStreamsApplication keeps a member in the streams group "order-stats". The member processes no records, so the lag
// is constant.
func (n *node) joinStreamsApplication() {
	n.runCommands("topics create customers -p 3",
		"configs set group order-stats streams.initial.rebalance.delay.ms=0 streams.assignment.interval.ms=0")
	p, cl := orderStats(), n.connect(kgo.ClientID("stats"), kgo.RecordPartitioner(client.NewPartitioner()))
	must.OK(n.T, planstore.Write(n.Context(), cl, p, -1))
	must.OK(n.T, grouptest.Join(n.Context(), cl, p, 6))
	n.repeatInBackground(func(ctx context.Context) {
		if pause.For(ctx, 10*time.Second) == nil {
			_ = grouptest.Join(ctx, cl, p, 0) // The walkthrough notices if the member is gone.
		}
	})
}

// orderStats returns a plan with a join, a branch, a global table and a window store.
func orderStats() *plan.Plan {
	const application = "order-stats"
	json := plan.Formats{Key: "string", Value: "json"}
	topic := func(name string) *plan.Topic { return &plan.Topic{Name: name, Formats: json} }
	store := func(name string, kind plan.StoreKind, windows string) []plan.Store {
		changelog := plan.ChangelogTopic(application, name)
		return []plan.Store{{Name: name, Kind: kind, Changelog: changelog, Formats: json, Windows: windows}}
	}
	byCity := &plan.Topic{Name: plan.RepartitionTopic(application, "by-city"), Formats: json, Repartition: true}
	enrich := plan.Subtopology{Stores: store("customers", plan.KeyValueStore, ""), Nodes: []plan.Node{
		{ID: 0, Kind: plan.Source, Topic: topic("mirror")},
		{ID: 1, Kind: plan.Source, Topic: topic("customers")},
		{ID: 2, Kind: "Table", Name: "customers", Inputs: []int{1}, Stores: []string{"customers"}},
		{ID: 3, Kind: "JoinTable", Inputs: []int{0, 2}},
		{ID: 4, Kind: "Filter", Inputs: []int{3}},
		{ID: 5, Kind: plan.Sink, Inputs: []int{4}, Topic: topic("large-orders")},
		{ID: 6, Kind: "GroupBy", Name: "by-city", Inputs: []int{3}},
		{ID: 7, Kind: plan.Sink, Inputs: []int{6}, Topic: byCity},
	}}
	sum := plan.Subtopology{Stores: store("totals", plan.WindowStore, "tumbling 1m0s"), Nodes: []plan.Node{
		{ID: 8, Kind: plan.Source, Topic: byCity},
		{ID: 9, Kind: "JoinGlobal", Inputs: []int{8}, Stores: []string{"rates"}},
		{ID: 10, Kind: "Aggregate", Detail: "tumbling 1m0s, grace 10s", Inputs: []int{9}, Stores: []string{"totals"}},
		{ID: 11, Kind: "Final", Inputs: []int{10}},
		{ID: 12, Kind: plan.Sink, Inputs: []int{11}, Topic: topic("city-totals")},
	}}
	return &plan.Plan{
		Application: application, Subtopologies: []plan.Subtopology{enrich, sum},
		Globals: []plan.Store{{Name: "rates", Kind: plan.KeyValueStore, Changelog: "exchange-rates", Formats: json}},
	}
}

package console

import (
	"context"
	"net/http"
	"time"

	"moldau.dev/moldau/internal/flow"
	"moldau.dev/moldau/internal/service"
)

const (
	// minFlowInterval is the time for which a data flow is reused at least.
	minFlowInterval = 2 * time.Second
	// maxDrawnNodes is the number of boxes that a reader can still follow in one diagram.
	maxDrawnNodes = 60
)

func (c *console) readFlow(ctx context.Context, id *service.Identity, previous *flow.Graph) (*flow.Graph, error) {
	streams := streamsClient(id)
	graph, err := flow.Gather(ctx, flow.Sources{
		Cluster: streams.Cluster, Plan: streams.Plan,
		Connect: c.localService(id, service.Connect, c.host.Config.Connect.Enable),
		SQL:     c.localService(id, service.SQL, c.host.Config.SQL.Enable),
	}, time.Now())
	if err == nil {
		graph.AddRates(previous)
	}
	return graph, err
}

// serveFlow responds with the part of the data flow that the parameters focus and q select.
func (c *console) serveFlow(r *http.Request, id *service.Identity) (any, error) {
	graph, err := c.flows.get(r.Context(), id)
	if err != nil {
		return nil, err
	}
	query := r.URL.Query()
	return graph.View(flow.Filter{Focus: query.Get("focus"), Search: query.Get("q"), MaxNodes: maxDrawnNodes}), nil
}

// topicUsage is the JSON for the readers and writers of a topic. Impact names what its deletion would break, and
// GrowthImpact what more partitions could break.
type topicUsage struct {
	flow.Usage
	Impact       []string `json:"impact"`
	GrowthImpact []string `json:"growthImpact"`
}

func (c *console) serveTopicUsage(r *http.Request, id *service.Identity) (any, error) {
	graph, err := c.flows.get(r.Context(), id)
	if err != nil {
		return nil, err
	}
	name := r.URL.Query().Get("topic")
	return topicUsage{
		Usage:        graph.Usage(name),
		Impact:       append([]string{}, graph.Impact(name, nil)...),
		GrowthImpact: append([]string{}, graph.GrowthImpact(name)...),
	}, nil
}

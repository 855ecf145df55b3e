//go:build e2e

package platform

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"regexp"
	"slices"

	"moldau.dev/moldau/internal/flow"
)

// watchOverviews requires that "moldau flow" and "moldau export" describe the pipeline.
func watchOverviews(p *platform) {
	p.addStatus("flow", p.checkFlow)
	p.addStatus("export", p.checkExport)
}

// checkFlow returns an error unless the flow has each connector and query of the cluster with its topics.
func (p *platform) checkFlow(ctx context.Context) error {
	output, err := p.cluster.tryCommand(ctx, "flow -o json "+p.cluster.serviceFlags(), "")
	if err != nil {
		return err
	}
	var view flow.View
	problems := []error{json.Unmarshal(output, &view)}
	require := func(from, to string) {
		if !slices.ContainsFunc(view.Edges, func(e *flow.Edge) bool { return e.From == from && e.To == to }) {
			problems = append(problems, fmt.Errorf("nothing flows from %s to %s", from, to))
		}
	}
	for _, c := range p.connectors {
		if c.cluster != p.cluster {
			continue
		}
		for _, topic := range c.reads {
			require(flow.Topic.ID(topic), flow.Connector.ID(c.name))
		}
	}
	for _, table := range []string{"orders", "stock"} {
		require(flow.Connector.ID(captureConnector), flow.Topic.ID(topicOf(table)))
	}
	for _, q := range p.queries {
		i := slices.IndexFunc(view.Nodes, func(n flow.ViewNode) bool { return n.Sink == q })
		if i < 0 {
			return fmt.Errorf("no query writes %s: %s", q, output)
		}
		topics := queryTopics[q]
		require(view.Nodes[i].ID, flow.Topic.ID(topics.writes))
		for _, topic := range topics.reads {
			require(flow.Topic.ID(topic), view.Nodes[i].ID)
		}
	}
	return errors.Join(problems...)
}

// queryTopics has the topics of each query, by the name of the stream or table that it writes.
var queryTopics = map[string]struct {
	reads  []string
	writes string
}{
	"SALES":   {[]string{topicOf("orders"), topicOf("customers")}, salesTopic},
	"REVENUE": {[]string{salesTopic}, revenueTopic},
}

// checkExport returns an error unless the exported connectors and SQL match the cluster.
func (p *platform) checkExport(ctx context.Context) error {
	exported, err := p.cluster.tryCommand(ctx, "export --only sql,connectors "+p.cluster.serviceFlags(), "")
	if err != nil {
		return err
	}
	for _, name := range append([]string{captureConnector}, p.queries...) {
		if !regexp.MustCompile(`(?i)(name:|STREAM|TABLE|EXISTS) ` + name).Match(exported) {
			return fmt.Errorf("the export lacks %s:\n%s", name, exported)
		}
	}
	_, err = p.cluster.tryCommand(ctx, "apply -f - --dry-run --exit-code "+p.cluster.serviceFlags(), string(exported))
	return err
}

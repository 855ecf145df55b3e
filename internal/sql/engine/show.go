package engine

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/internal/base/sorts"
	"moldau.dev/moldau/internal/client"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/sql/api"
	"moldau.dev/moldau/internal/sql/catalog"
	"moldau.dev/moldau/internal/sql/engine/definitions"
	"moldau.dev/moldau/internal/sql/function"
	"moldau.dev/moldau/internal/sql/syntax"
)

func newTable(columns ...string) *api.Result {
	return &api.Result{Table: &api.Table{Columns: columns, IsInteger: map[string]bool{}, Rows: [][]string{}}}
}

// addRow adds a row to the table of a result. It ignores the values beyond the table's columns.
func addRow(result *api.Result, values ...any) {
	row := make([]string, len(result.Table.Columns))
	for i := range row {
		row[i] = fmt.Sprint(values[i])
		switch values[i].(type) {
		case int, int16, int32, int64:
			result.Table.IsInteger[result.Table.Columns[i]] = true
		}
	}
	result.Table.Rows = append(result.Table.Rows, row)
}

func oneLine(text string) string { return strings.Join(strings.Fields(text), " ") }

func (c *call) show(s *syntax.Show) (*api.Result, error) {
	switch s.Kind {
	case syntax.ShowProperties:
		return c.showProperties(), nil
	case syntax.ShowVariables:
		return c.showVariables(), nil
	case syntax.ShowFunctions:
		return showFunctions(), nil
	case syntax.ShowTopics, syntax.ShowAllTopics:
		return c.showTopics(s)
	case syntax.ShowConnectors, syntax.ShowSourceConnectors, syntax.ShowSinkConnectors:
		return c.showConnectors(s.Kind)
	case syntax.ShowConnectorPlugins:
		return c.showConnectorPlugins()
	}
	state, err := c.sync()
	switch {
	case err != nil:
		return nil, err
	case s.Kind == syntax.ShowQueries:
		return c.showQueries(state, s), nil
	case s.Kind == syntax.ShowTypes:
		return showTypes(state), nil
	case s.Kind == syntax.ShowDefinitions:
		return c.showDefinitions(state)
	}
	return c.showSources(state, s)
}

func (c *call) showVariables() *api.Result {
	result := newTable("Variable", "Value")
	for _, name := range sorts.SortedKeys(c.request.Variables) {
		addRow(result, name, c.request.Variables[name])
	}
	return result
}

func showFunctions() *api.Result {
	result := newTable("Name", "Kind", "Category")
	for _, f := range function.All() {
		addRow(result, f.Name, f.Kind, f.Category)
	}
	return result
}

func showTypes(state *definitions.State) *api.Result {
	result := newTable("Name", "Type")
	for _, t := range definitions.Sorted(state.Types) {
		addRow(result, t.Name, t.Type)
		result.Types = append(result.Types, t.Field)
	}
	return result
}

func (c *call) showSources(state *definitions.State, s *syntax.Show) (*api.Result, error) {
	result := newTable("Name", "Topic", "Key Format", "Value Format", "Windowed")
	var queries []api.Query
	if s.Extended {
		result.Table.Columns = append(result.Table.Columns, "Owner", "Columns")
		queries = c.describeQueries(c.visibleQueries(state))
	}
	for _, source := range c.visibleSources(state) {
		if (source.Kind == catalog.Stream) != (s.Kind == syntax.ShowStreams) {
			continue
		}
		described := c.summarizeSource(source)
		var columns []string
		if s.Extended {
			if err := c.addSourceDetails(&described, queries); err != nil {
				return nil, err
			}
			for _, column := range source.Columns {
				columns = append(columns, column.Name+" "+column.Type.String())
			}
		}
		addRow(result, source.Name, source.Topic, source.KeyFormat.Name, source.ValueFormat.Name, source.Window != nil,
			source.Owner, strings.Join(columns, ", "))
		result.Sources = append(result.Sources, described)
	}
	return result, nil
}

func (c *call) showQueries(state *definitions.State, s *syntax.Show) *api.Result {
	result := newTable("ID", "Kind", "State", "Sink", "Lag", "Processed", "Late", "Failed", "Note")
	if s.Extended {
		result.Table.Columns = append(result.Table.Columns, "Produced", "Dropped", "Owner", "Statement")
	}
	for _, column := range []string{"Lag", "Processed", "Late", "Failed", "Produced", "Dropped"} {
		result.Table.IsInteger[column] = true // addRow cannot infer the type if there are only push queries.
	}
	result.Queries = c.describeQueries(c.visibleQueries(state))
	for _, p := range c.engine.transients.listPushes() {
		if c.mayManage(c.ctx, p.description.Owner) && c.mayDescribe(c.ctx, p.inputs...) {
			result.Queries = append(result.Queries, p.description)
		}
	}
	for _, q := range result.Queries {
		count := func(n int64) any {
			if q.Kind == api.Push {
				return "" // Push queries have no counters. A value of 0 would suggest that they are idle.
			}
			return n
		}
		var lag any = ""
		if q.Lag != nil {
			lag = *q.Lag
		}
		addRow(result, q.ID, q.Kind, q.State, q.Sink, lag, count(q.Processed), count(q.Late), count(q.Failed),
			oneLine(noteOf(q)),
			count(q.Produced), count(q.Dropped), q.Owner, oneLine(q.Statement))
	}
	return result
}

func (c *call) visibleTopics() ([]api.Topic, error) {
	topics, err := c.engine.cluster.listTopics(c.ctx)
	return slices.DeleteFunc(topics, func(t api.Topic) bool { return !c.mayDescribe(c.ctx, t.Name) }), err
}

func (c *call) showTopics(s *syntax.Show) (*api.Result, error) {
	result := newTable("Name", "Partitions", "Replicas")
	topics, err := c.visibleTopics()
	if err == nil && s.Extended {
		result.Table.Columns = append(result.Table.Columns, "Consumers", "Groups")
		err = c.countConsumers(topics)
	}
	if err != nil {
		return nil, err
	}
	for _, t := range topics {
		isInternal := kafka.IsInternal(t.Name, c.access.config.ProtectedTopics...)
		if len(t.Replicas) > 0 && (s.Kind == syntax.ShowAllTopics || !isInternal) {
			addRow(result, t.Name, len(t.Replicas), slices.Min(t.Replicas), t.Consumers, t.Groups)
			result.Topics = append(result.Topics, t)
		}
	}
	return result, nil
}

// countConsumers counts the members that read each topic, in the groups that the user may describe.
func (c *call) countConsumers(topics []api.Topic) error {
	all, err := client.ListGroups(c.ctx, c.engine.cluster.client)
	if err != nil {
		return err
	}
	groups := slices.DeleteFunc(slices.Collect(maps.Values(all)), func(g *client.Group) bool {
		return !c.has(c.ctx, api.Permission{
			Operation: kmsg.ACLOperationDescribe, Kind: kmsg.ACLResourceTypeGroup, Name: g.Group,
		})
	})
	if err := client.DescribeGroups(c.ctx, c.engine.cluster.client, groups...); err != nil {
		return err
	}
	for _, group := range groups {
		members := map[string]int{}
		for _, member := range group.Members {
			for topic := range member.Assigned {
				members[topic]++
			}
		}
		for i, topic := range topics {
			topics[i].Consumers += members[topic.Name]
			topics[i].Groups += min(1, members[topic.Name])
		}
	}
	return nil
}

package engine

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"moldau.dev/moldau/internal/base/human"
	"moldau.dev/moldau/internal/sql/api"
	"moldau.dev/moldau/internal/sql/catalog"
	"moldau.dev/moldau/internal/sql/engine/definitions"
	"moldau.dev/moldau/internal/sql/function"
	"moldau.dev/moldau/internal/sql/syntax"
	"moldau.dev/moldau/internal/sql/types"
)

func (c *call) describe(s *syntax.Describe) (*api.Result, error) {
	switch s.Kind {
	case syntax.DescribeFunction:
		return describeFunction(s.Name)
	case syntax.DescribeConnector:
		return c.describeConnector(s.Name.Name)
	case syntax.DescribeStreams:
		return c.show(&syntax.Show{Kind: syntax.ShowStreams, Extended: true})
	case syntax.DescribeTables:
		return c.show(&syntax.Show{Kind: syntax.ShowTables, Extended: true})
	}
	source, err := c.describeSource(s.Name)
	if err != nil {
		return nil, err
	}
	result := newTable("Column", "Type", "Role")
	result.Sources = []api.Source{source}
	for _, column := range source.Columns {
		addRow(result, column.Name, column.Type, roleText(&source.Source, column))
	}
	if s.Extended {
		result.Message = sourceText(source)
	}
	return result, nil
}

func (c *call) describeSource(name syntax.Ident) (api.Source, error) {
	state, err := c.sync()
	if err != nil {
		return api.Source{}, err
	}
	resolved, err := c.planner(state).Resolve(c.ctx, name)
	if err != nil {
		return api.Source{}, err
	}
	source := api.Source{Source: *resolved}
	if declared := state.Sources[source.Name]; declared != nil && declared.Topic == source.Topic {
		source = c.summarizeSource(declared)
	}
	related := slices.DeleteFunc(definitions.Sorted(state.Queries), func(q *definitions.Query) bool {
		return q.Target != source.Name && !q.Reads(source.Name) || !c.maySeeQuery(q)
	})
	err = c.addSourceDetails(&source, c.describeQueries(related))
	return source, err
}

func (c *call) summarizeSource(s *definitions.Source) api.Source {
	summary := api.Source{Source: *s.Source, Owner: s.Owner}
	if c.mayDescribe(c.ctx, s.Inputs...) {
		summary.Statement = s.Statement
	}
	return summary
}

func (c *call) addSourceDetails(s *api.Source, queries []api.Query) error {
	for _, q := range queries {
		if q.Sink == s.Name {
			s.Writers = append(s.Writers, q)
		}
		if slices.Contains(q.Sources, s.Name) {
			s.Readers = append(s.Readers, q)
		}
	}
	info, _, err := c.engine.cluster.describeTopic(c.ctx, s.Topic)
	s.Partitions, s.Replicas = info.partitions, int(info.replicas)
	return err
}

// constraintOf returns the words after the type in the declaration of a column. They are empty for a value column.
func constraintOf(source *catalog.Source, column catalog.Column) string {
	switch {
	case column.Role == catalog.Key && source.Kind == catalog.Table:
		return "PRIMARY KEY"
	case column.Role == catalog.Key:
		return "KEY"
	case column.HeaderKey != "":
		return "HEADER(" + syntax.QuoteString(column.HeaderKey) + ")"
	case column.Role == catalog.Header:
		return "HEADERS"
	}
	return ""
}

func roleText(source *catalog.Source, column catalog.Column) string {
	text := cmp.Or(constraintOf(source, column), string(column.Role))
	if column.Role == catalog.Key && source.Window != nil {
		text += fmt.Sprintf(", %s window", source.Window.Kind)
	}
	if column.IsHidden {
		text += ", hidden"
	}
	return text
}

func sourceText(s api.Source) string {
	var readers []string
	for _, q := range s.Readers {
		readers = append(readers, q.ID)
	}
	layout := "does not exist"
	if s.Partitions > 0 {
		layout = human.Count(s.Partitions, "partition") + ", " + human.Count(s.Replicas, "replica")
	}
	parts := []string{fields("Name", s.Name, "Kind", string(s.Kind), "Topic", s.Topic+" ("+layout+")",
		"Key format", s.KeyFormat.Name, "Value format", s.ValueFormat.Name, "Timestamp", s.TimestampColumn,
		"Owner", s.Owner, "Read by", strings.Join(readers, ", "), "Statement", s.Statement)}
	for _, q := range s.Writers {
		parts = append(parts, statusText(q))
	}
	return strings.Join(parts, "\n\n")
}

func describeFunction(name syntax.Ident) (*api.Result, error) {
	f := function.Lookup(name.Name)
	if f == nil {
		var names []string
		for _, f := range function.All() {
			names = append(names, f.Name)
		}
		return nil, syntax.Errorf(name, "function %s does not exist", name.Name).
			WithHint("SHOW FUNCTIONS lists the functions").Suggest(name.Name, names)
	}
	result := newTable("Call", "Returns")
	for _, variant := range f.Variants {
		var parameters []string
		for _, p := range variant.Parameters {
			text := p.Name + " " + p.Type
			if p.IsVariadic {
				text += "..."
			}
			if p.IsOptional {
				text = "[" + text + "]"
			}
			parameters = append(parameters, text)
		}
		addRow(result, f.Name+"("+strings.Join(parameters, ", ")+")", variant.Returns)
	}
	result.Message = fields("Description", f.Description, "Example", f.Example, "Result", f.Result)
	return result, nil
}

func (c *call) explain(s *syntax.Explain) (*api.Result, error) {
	var q api.Query
	var err error
	switch statement := s.Statement.(type) {
	case nil:
		q, err = c.explainQuery(s.QueryID)
	case *syntax.Select:
		q, err = c.explainSelect(statement)
	case *syntax.CreateAs, *syntax.InsertSelect:
		q, err = c.explainDefinition(statement)
	default:
		err = syntax.Errorf(statement, "EXPLAIN needs the ID of a query, or a statement with SELECT")
	}
	if err != nil {
		return nil, err
	}
	text := q.Plan
	if q.ID != "" {
		text = statusText(q) + "\n" + fields("Owner", q.Owner, "Statement", q.Statement) + "\n\n" + text
	} else {
		q.Statement = syntax.Format(s.Statement)
	}
	if c.request.IsPostgreSQL {
		result := &api.Result{Table: &api.Table{Columns: []string{"QUERY PLAN"}}}
		for line := range strings.Lines(text) {
			result.Table.Rows = append(result.Table.Rows, []string{strings.TrimSuffix(line, "\n")})
		}
		return result, nil
	}
	return &api.Result{Message: text, Queries: []api.Query{q}}, nil
}

func (c *call) explainQuery(id syntax.Ident) (api.Query, error) {
	state, err := c.sync()
	if err != nil {
		return api.Query{}, err
	}
	q, err := c.findQuery(state, id)
	if err != nil {
		return api.Query{}, err
	}
	if !c.maySeeQuery(q) {
		return api.Query{}, types.ErrDenied.Errorf("query %s uses topics that you may not describe", q.ID)
	}
	return c.addPlan(c.describeQueries([]*definitions.Query{q})[0], &q.Current)
}

func (c *call) explainSelect(s *syntax.Select) (api.Query, error) {
	if s.Emit == syntax.EmitNone {
		q, err := c.planPull(s)
		if err != nil {
			return api.Query{}, err
		}
		return api.Query{Kind: api.Pull, Sources: q.sources, Columns: q.plan.Columns(), Plan: q.plan.Explain()}, nil
	}
	q, err := c.planPush(s)
	if err != nil {
		return api.Query{}, err
	}
	return api.Query{Kind: api.Push, Sources: q.sources, Columns: q.header.Columns, Plan: q.explain()}, nil
}

func (c *call) explainDefinition(s syntax.Statement) (api.Query, error) {
	state, err := c.sync()
	if err != nil {
		return api.Query{}, err
	}
	p, err := c.propose(state, s)
	if err != nil {
		return api.Query{}, err
	}
	if p.change.Query == nil {
		return api.Query{}, syntax.Errorf(s, "the statement would start no query: %s", p.change.Message)
	}
	v := &definitions.Version{Creator: c.user.Principal, Plan: p.change.Query}
	described := describeVersion(v)
	v.Group = "query"
	return c.addPlan(described, v)
}

func (c *call) addPlan(q api.Query, v *definitions.Version) (api.Query, error) {
	built, err := c.engine.buildForInspection(c.ctx, v)
	if err == nil {
		q.Columns, q.Plan = built.Columns, built.Explain()
	}
	return q, err
}

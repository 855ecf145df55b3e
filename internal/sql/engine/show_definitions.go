package engine

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	"moldau.dev/moldau/internal/base/sorts"
	"moldau.dev/moldau/internal/sql/api"
	"moldau.dev/moldau/internal/sql/catalog"
	"moldau.dev/moldau/internal/sql/engine/definitions"
	"moldau.dev/moldau/internal/sql/planner"
	"moldau.dev/moldau/internal/sql/syntax"
)

// showDefinitions lists each type, stream, table and INSERT query with one statement that would create it again.
//
// Differs from ksqlDB: SHOW DEFINITIONS exists only in Moldau. `moldau export` and `moldau apply` read it. With ksqlDB,
// users extract the statements from its command topic.
func (c *call) showDefinitions(state *definitions.State) (*api.Result, error) {
	result := newTable("Kind", "Name", "Query", "Topics", "Properties", "Statement")
	for _, t := range definitions.Sorted(state.Types) {
		addRow(result, "TYPE", t.Name, "", "", "{}",
			fmt.Sprintf("CREATE TYPE %s AS %s", syntax.QuoteName(t.Name), t.Type))
	}
	for _, source := range c.visibleSources(state) {
		q := state.Queries[source.QueryID]
		if q != nil && q.Replacement != nil {
			source = &q.Replacement.Source
		}
		if !c.mayDescribe(c.ctx, source.Inputs...) || q != nil && !c.maySeeQuery(q) {
			warning := source.Name + " is left out, because it uses topics that you may not describe"
			if err := c.warn(warning); err != nil {
				return nil, err
			}
			continue
		}
		topics, settings, status := []string{source.Topic}, source.Settings, api.QueryState("")
		if q != nil {
			topics, status = append(topics, q.Topics()...), statusOf(q)
			if source.IsDerived { // The query of a SOURCE table has no settings.
				settings = latestVersion(q).Plan.Settings
			}
		} else if source.IsDerived {
			status = api.Terminated
		}
		addDefinition(result, string(source.Kind), source.Name, status, topics, settings, creationOf(source))
	}
	for _, q := range c.visibleQueries(state) {
		if v := q.Current; v.Plan.Kind == planner.InsertInto {
			text := withQueryID(v.Statement, q.ID)
			addDefinition(result, "QUERY", q.ID, statusOf(q), q.Topics(), v.Plan.Settings, text)
		}
	}
	return result, nil
}

func addDefinition(
	r *api.Result, kind, name string, status api.QueryState, topics []string, settings map[string]string, text string,
) {
	properties := []byte("{}")
	if len(settings) > 0 {
		properties, _ = json.Marshal(settings) // A map of strings is always valid.
	}
	sorts.Sort(topics)
	// The stored text has had its variables substituted. The escapes keep that from happening a second time.
	addRow(r, kind, name, status, strings.Join(slices.Compact(topics), ","), string(properties),
		syntax.EscapeVariables(text))
}

func latestVersion(q *definitions.Query) *definitions.Version {
	versions := q.Versions()
	return versions[len(versions)-1]
}

func statusOf(q *definitions.Query) api.QueryState {
	if q.IsPaused {
		return api.Paused
	}
	return api.Running
}

// creationOf returns one statement that creates a source with its present columns. The stored text of a source that has
// been altered is the CREATE statement, followed by the ALTER statements.
func creationOf(source *definitions.Source) string {
	text := source.Statement
	for t := range syntax.Tokens(text) {
		if t.Column != 1 || !strings.EqualFold(t.Text, "ALTER") {
			continue
		}
		first, _ := syntax.Parse(text[:t.Offset]) // It fails if the word is a name inside the CREATE statement.
		if create, ok := first.(*syntax.CreateSource); ok {
			// The schema with the ID lacks the added columns, and a statement cannot have both columns and an ID.
			create.With = slices.DeleteFunc(create.With, func(p syntax.Property) bool {
				return strings.EqualFold(p.Name, "VALUE_SCHEMA_ID")
			})
			create.Columns = columnDefinitions(source.Source)
			return syntax.Format(create)
		}
	}
	return text
}

func columnDefinitions(source *catalog.Source) []syntax.ColumnDef {
	var columns []string
	for _, c := range source.Columns {
		if c.Role == catalog.Key && source.KeyFormat.SchemaID != 0 {
			continue // It comes from the schema.
		}
		columns = append(columns, fmt.Sprint(syntax.QuoteName(c.Name), " ", c.Type, " ", constraintOf(source, c)))
	}
	parsed, _ := syntax.ParseColumns(strings.Join(columns, ", ")) // The columns come from valid statements.
	return parsed
}

// withQueryID returns an INSERT statement that names its query, so that a later version of it can be recognized.
func withQueryID(text, id string) string {
	statement, _ := syntax.Parse(text) // The text has been parsed before.
	insert, ok := statement.(*syntax.InsertSelect)
	if !ok || slices.ContainsFunc(insert.With, syntax.Property.IsQueryID) {
		return text
	}
	value := &syntax.Literal{Kind: syntax.StringLiteral, Value: id}
	insert.With = append(insert.With, syntax.Property{Name: "QUERY_ID", Value: value})
	return syntax.Format(insert)
}

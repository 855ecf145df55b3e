package sandbox

import (
	"slices"
	"strings"

	"moldau.dev/moldau/internal/sql/api"
	"moldau.dev/moldau/internal/sql/catalog"
	"moldau.dev/moldau/internal/sql/planner"
	"moldau.dev/moldau/internal/sql/syntax"
	"moldau.dev/moldau/internal/sql/types"
)

// Run executes the statements of a script, and stops at the first error.
func (s *Sandbox) Run(script string) error {
	statements, err := syntax.ParseScript(script)
	for i := 0; err == nil && i < len(statements); i++ {
		err = s.Execute(statements[i])
	}
	return err
}

// Execute executes INSERT, SET, UNSET, or a statement that creates, alters or drops a stream, a table or a type. It
// then runs the queries. A new query reads its topics from the beginning, unless auto.offset.reset is latest.
func (s *Sandbox) Execute(statement syntax.Statement) error {
	switch statement := statement.(type) {
	case *syntax.Set:
		s.Planner.Settings[api.CanonicalName(statement.Name)] = statement.Value
		return nil
	case *syntax.Unset:
		name := api.CanonicalName(statement.Name)
		s.Planner.Settings[name] = s.config.Settings[name]
		if s.Planner.Settings[name] == "" {
			delete(s.Planner.Settings, name)
		}
		return nil
	case *syntax.CreateSource:
		s.assumeTopic(statement.With)
	case *syntax.CreateAs, *syntax.InsertSelect, *syntax.InsertValues, *syntax.AlterSource, *syntax.DropSource,
		*syntax.CreateType, *syntax.DropType:
	default:
		return syntax.Errorf(statement, "this statement needs a cluster").
			WithHint("to test a query, write it as CREATE STREAM ... AS SELECT or CREATE TABLE ... AS SELECT")
	}
	change, err := s.Planner.Plan(s.ctx, statement)
	if err != nil {
		return err
	}
	if err := s.apply(change); err != nil {
		return err
	}
	return s.run()
}

// assumeTopic creates the topic that a declaration without PARTITIONS expects to exist.
func (s *Sandbox) assumeTopic(with []syntax.Property) {
	properties := map[string]string{}
	for _, p := range with {
		properties[strings.ToUpper(p.Name)] = p.Value.Value
	}
	if name := properties["KAFKA_TOPIC"]; name != "" && properties["PARTITIONS"] == "" {
		s.CreateTopic(name, s.config.Partitions)
	}
}

func (s *Sandbox) apply(change *planner.Change) error {
	if t := change.CreateTopic; t != nil {
		s.CreateTopic(t.Name, max(1, t.Partitions))
	}
	if source := change.Source; source != nil {
		if err := s.Planner.RegisterSchemas(s.ctx, source); err != nil {
			return err
		}
		s.state.sources[source.Name] = source
	}
	switch {
	case change.Query != nil && change.Query.Sink != nil:
		return s.start(change.Query)
	case change.Insert != nil:
		record, err := change.Insert.Record(s.now)
		if err != nil {
			return err
		}
		return s.Produce(record)
	case change.Drop != nil:
		return s.drop(change)
	case change.Type != nil:
		s.state.types[change.Type.Name] = change.Type.Type
	case change.DropType != "":
		delete(s.state.types, change.DropType)
	}
	return nil
}

func (s *Sandbox) drop(change *planner.Change) error {
	name := change.Drop.Name
	isDropped := func(source *catalog.Source) bool { return source.Name == name }
	for _, q := range s.queries {
		if !q.maintains(name) && (isDropped(q.Sink) || slices.ContainsFunc(q.Sources, isDropped)) {
			return types.ErrConflict.Errorf("%s is in use by a query that writes to %s", name, q.Sink.Name)
		}
	}
	s.queries = slices.DeleteFunc(s.queries, func(q *query) bool { return q.maintains(name) })
	delete(s.state.sources, name)
	if change.DeleteTopic {
		delete(s.state.topics, change.Drop.Topic)
	}
	return nil
}

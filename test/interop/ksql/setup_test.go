package ksql

import (
	"cmp"
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"

	"moldau.dev/moldau/internal/base/jdk"
	"moldau.dev/moldau/internal/schema/registryclient"
	"moldau.dev/moldau/internal/sql/format"
	"moldau.dev/moldau/internal/sql/sandbox"
	"moldau.dev/moldau/internal/sql/sandbox/memregistry"
	"moldau.dev/moldau/internal/sql/syntax"
)

// defaultPartitions is the count that ksqlDB's runner uses for a topic that the case does not list.
const defaultPartitions = 4

// setUp creates the sandbox with the topics and the schemas that exist before the first statement.
func (e *execution) setUp() {
	settings := map[string]string{}
	for name, value := range e.Properties {
		settings[name] = fmt.Sprint(value)
	}
	e.box = sandbox.New(e.ctx, sandbox.Config{
		Partitions: defaultPartitions, MergesPartitions: true, Settings: settings,
		Start: time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC),
	})
	if len(e.Topics) == 0 {
		return
	}
	declared := e.declare()
	for _, t := range e.Topics {
		e.box.CreateTopic(t.Name, cmp.Or(t.Partitions, e.declaredPartitions(t.Name), 1))
	}
	versions := e.initialSchemas(declared)
	for _, v := range versions {
		if v.ID != 0 {
			e.box.Schemas.Register(v) // Reserve the ID before any is assigned.
		}
	}
	for _, v := range versions {
		e.box.Schemas.Register(v)
	}
}

// declarations returns the statements CREATE STREAM and CREATE TABLE that have no query.
func (e *execution) declarations() (list []*syntax.CreateSource) {
	for _, text := range e.Statements {
		statement, _ := syntax.Parse(text) // The error is reported when the statement runs.
		if c, ok := statement.(*syntax.CreateSource); ok {
			list = append(list, c)
		}
	}
	return list
}

// declaredPartitions returns the PARTITIONS of a topic's declaration, or 0.
func (e *execution) declaredPartitions(topic string) (count int32) {
	for _, c := range e.declarations() {
		with := map[string]string{}
		for _, p := range c.With {
			with[p.Name] = p.Value.Value
		}
		if with["KAFKA_TOPIC"] == topic {
			fmt.Sscan(with["PARTITIONS"], &count)
		}
	}
	return count
}

// declare returns a separate sandbox with the declarations that need no registered schema.
func (e *execution) declare() *sandbox.Sandbox {
	box := sandbox.New(e.ctx, sandbox.Config{Settings: e.box.Planner.Settings})
	for _, c := range e.declarations() {
		box.Execute(c)
	}
	return box
}

// initialSchemas returns the schemas in the order in which ksqlDB's runner assigns their IDs, on which some cases rely.
// That runner visits the topics in a HashMap, and takes the schema of the declared columns if the case lists none.
func (e *execution) initialSchemas(declared *sandbox.Sandbox) []memregistry.Version {
	var versions, imports []memregistry.Version
	add := func(subject, formatName string, text json.RawMessage, id int, references []referenceSpec) {
		var v memregistry.Version
		if text != nil {
			v = newVersion(subject, cmp.Or(formatName, format.Avro), text)
		} else if declared.Schemas.Send(e.ctx, http.MethodGet, latestPath(subject), nil, &v) != nil {
			return
		}
		for _, r := range references {
			imports = append(imports, newVersion(r.Name, r.Format, r.Schema))
			v.References = append(v.References, memregistry.Reference{Name: r.Name, Subject: r.Name, Version: 1})
		}
		v.ID = id
		versions = append(versions, v)
	}
	topics := slices.Clone(e.Topics)
	for _, name := range declared.Planner.Catalog.SourceNames() {
		if topic := orAbort(declared.Source(name)).Topic; !e.listsTopic(topic) {
			topics = append(topics, topicSpec{Name: topic})
		}
	}
	jdk.SortAsHashMap(topics, func(t topicSpec) string { return t.Name })
	for _, t := range topics {
		add(t.Name+"-key", t.KeyFormat, t.KeySchema, t.KeySchemaID, t.KeySchemaReferences)
		add(t.Name+"-value", t.ValueFormat, t.ValueSchema, t.ValueSchemaID, t.ValueSchemaReferences)
	}
	return append(versions, imports...)
}

func latestPath(subject string) string { return registryclient.SubjectPath(subject) + "/versions/-1" }

func (c *testCase) listsTopic(name string) bool {
	return slices.ContainsFunc(c.Topics, func(t topicSpec) bool { return t.Name == name })
}

func newVersion(subject, formatName string, text json.RawMessage) memregistry.Version {
	v := memregistry.Version{Subject: subject, Type: strings.TrimSuffix(formatName, "_SR"), Text: string(text)}
	if formatName == format.Protobuf {
		check(json.Unmarshal(text, &v.Text))
	}
	return v
}

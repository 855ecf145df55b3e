package ksql

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"runtime"
	"runtime/debug"
	"strings"

	"github.com/twmb/franz-go/pkg/kgo"

	"moldau.dev/moldau/internal/sql/catalog"
	"moldau.dev/moldau/internal/sql/format"
	"moldau.dev/moldau/internal/sql/sandbox"
	"moldau.dev/moldau/internal/sql/sandbox/memregistry"
)

// defaultPartitions is the count that ksqlDB's runner gives a topic that the case does not list.
const defaultPartitions = 4

// run returns the first failure of the case with any of its formats and configurations.
func (c *testCase) run(ctx context.Context) error {
	orDefault := func(list []string) []string {
		if len(list) == 0 {
			return []string{""}
		}
		return list
	}
	for _, name := range orDefault(c.Format) {
		for _, config := range orDefault(c.Config) {
			e := &execution{testCase: c.replace("{FORMAT}", name, "{CONFIG}", config), ctx: ctx}
			if err := e.run(); err != nil && name != "" {
				return fmt.Errorf("%s: %w", name, err)
			} else if err != nil {
				return err
			}
		}
	}
	return nil
}

// execution is the run of a case with one format and one configuration.
type execution struct {
	*testCase
	ctx context.Context
	box *sandbox.Sandbox
}

func (e *execution) run() (err error) {
	defer func() {
		switch p := recover().(type) {
		case nil:
		case runtime.Error:
			err = fmt.Errorf("panic: %w\n%s", p, debug.Stack())
		default:
			err = fmt.Errorf("panic: %v", p)
		}
	}()
	e.setUp()
	switch err = e.execute(); {
	case e.ExpectedException != nil && err == nil:
		return fmt.Errorf("no error, want %.150q", e.ExpectedException.Message)
	case e.ExpectedException != nil:
		return nil
	case err != nil:
		return err
	}
	if err := e.compareOutputs(); err != nil {
		return errors.Join(err, cmp.Or(e.box.Problems...))
	}
	return e.checkPostConditions()
}

func (e *execution) setUp() {
	settings := map[string]string{}
	for name, value := range e.Properties {
		settings[name] = fmt.Sprint(value)
	}
	e.box = sandbox.New(e.ctx, sandbox.Config{Partitions: defaultPartitions, MergesPartitions: true, Settings: settings})
	var versions []memregistry.Version
	add := func(subject, name string, text json.RawMessage, id int, references []referenceSpec) {
		if features, _ := format.FeaturesOf(name); text == nil || !features.HasSchema && name != format.JSON {
			return
		}
		v := newVersion(subject, name, text)
		v.ID = id
		for _, r := range references {
			versions = append(versions, newVersion(r.Name, r.Format, r.Schema))
			v.References = append(v.References, memregistry.Reference{Name: r.Name, Subject: r.Name, Version: 1})
		}
		if versions = append(versions, v); id != 0 {
			e.box.Schemas.Register(v) // Reserve the ID before any is assigned.
		}
	}
	for _, t := range e.Topics {
		e.box.CreateTopic(t.Name, cmp.Or(t.Partitions, 1))
		add(t.Name+"-key", t.KeyFormat, t.KeySchema, t.KeySchemaID, t.KeySchemaReferences)
		add(t.Name+"-value", t.ValueFormat, t.ValueSchema, t.ValueSchemaID, t.ValueSchemaReferences)
	}
	for _, v := range versions {
		e.box.Schemas.Register(v)
	}
}

func newVersion(subject, formatName string, text json.RawMessage) memregistry.Version {
	v := memregistry.Version{Subject: subject, Type: strings.TrimSuffix(formatName, "_SR"), Text: string(text)}
	if formatName == format.Protobuf {
		check(json.Unmarshal(text, &v.Text))
	}
	return v
}

func (e *execution) execute() error {
	for i, statement := range e.Statements {
		if err := e.box.Run(statement); err != nil {
			return fmt.Errorf("statement %d: %w", i+1, err)
		}
	}
	var records []*kgo.Record
	for _, input := range e.Inputs {
		records = append(records, e.encodeRecord(input))
	}
	return e.box.Produce(records...)
}

func (e *execution) sourceOf(topic string) *catalog.Source {
	definitions := e.box.Planner.Catalog
	for _, name := range definitions.SourceNames() {
		if source := definitions.Source(name); source.Topic == topic {
			return source
		}
	}
	panic("no stream or table has the topic " + topic)
}

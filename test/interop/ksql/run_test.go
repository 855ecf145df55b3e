package ksql

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"runtime"
	"runtime/debug"

	"github.com/twmb/franz-go/pkg/kgo"

	"moldau.dev/moldau/internal/sql/catalog"
	"moldau.dev/moldau/internal/sql/sandbox"
)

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

// orAbort returns value. If err is not nil, it aborts the current case with a panic that execution.run recovers.
func orAbort[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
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

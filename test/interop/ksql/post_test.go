package ksql

import (
	"cmp"
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	"moldau.dev/moldau/internal/schema"
	"moldau.dev/moldau/internal/schema/serde"
	"moldau.dev/moldau/internal/sql/catalog"
	"moldau.dev/moldau/internal/sql/expr"
	"moldau.dev/moldau/internal/sql/format"
	"moldau.dev/moldau/internal/sql/syntax"
	"moldau.dev/moldau/internal/sql/types"
)

// postConditions describes the definitions and the topics at the end of a case.
type postConditions struct {
	Sources []sourceCondition
	Topics  struct{ Topics []topicCondition }
}

type sourceCondition struct {
	Name, Type, Schema string
	KeyFormat          *formatCondition
	ValueFormat        json.RawMessage
	ValueFeatures      []string
	IsSource           *bool
}

type topicCondition struct {
	Name                   string
	Partitions             int32
	KeyFormat, ValueFormat formatCondition
	KeySchema, ValueSchema json.RawMessage
}

type formatCondition struct {
	Format, WindowType string
	WindowSize         int64
}

func (e *execution) checkPostConditions() error {
	for _, want := range e.Post.Sources {
		if err := want.check(orAbort(e.box.Source(want.Name))); err != nil {
			return fmt.Errorf("source %s: %w", want.Name, err)
		}
	}
	for _, want := range e.Post.Topics.Topics {
		if isInternalTopic(want.Name) {
			continue
		}
		source := e.sourceOf(want.Name)
		if !e.listsTopic(want.Name) {
			want.Partitions = 0 // ksqlDB's runner reports defaultPartitions, whichever count the statement chooses.
		}
		err := cmp.Or(
			expect("partition count", source.Partitions, cmp.Or(want.Partitions, source.Partitions)),
			e.checkPart(format.KeyOf(source), want.KeyFormat, want.KeySchema),
			e.checkPart(format.ValueOf(source), want.ValueFormat, want.ValueSchema))
		if err != nil {
			return fmt.Errorf("topic %s: %w", want.Name, err)
		}
	}
	return nil
}

func expect[T comparable](what string, got, want T) error {
	if got != want {
		return fmt.Errorf("the %s is %v, want %v", what, got, want)
	}
	return nil
}

func (want sourceCondition) check(s *catalog.Source) error {
	errs := []error{
		expect("kind", string(s.Kind), strings.ToUpper(want.Type)),
		expect("value format", s.ValueFormat.Name, cmp.Or(parse(want.ValueFormat).Text(), s.ValueFormat.Name)),
		expect("read-only flag", s.IsReadOnly, *cmp.Or(want.IsSource, &s.IsReadOnly)),
	}
	if want.Schema != "" {
		errs = append(errs, expect("schema", describe(s), describe(parseSchema(want.Schema))))
	}
	if f := want.KeyFormat; f != nil {
		window := cmp.Or(s.Window, &catalog.Window{})
		got := formatCondition{s.KeyFormat.Name, string(window.Kind), window.Size.Milliseconds()}
		f.Format = cmp.Or(f.Format, got.Format)
		errs = append(errs, expect("key format", got, *f))
	}
	if want.ValueFeatures != nil {
		isUnwrapped := slices.Contains(want.ValueFeatures, "UNWRAP_SINGLES")
		errs = append(errs, expect("unwrapping", s.ValueFormat.IsUnwrapped, isUnwrapped))
	}
	return cmp.Or(errs...)
}

func parseSchema(text string) *catalog.Source {
	roles := map[syntax.Constraint]catalog.Role{
		syntax.Key: catalog.Key, syntax.PrimaryKey: catalog.Key,
		syntax.Header: catalog.Header, syntax.Headers: catalog.Header,
	}
	s := new(catalog.Source)
	for _, c := range orAbort(syntax.ParseColumns(text)) {
		t := orAbort(expr.ResolveType(c.Type, nil))
		s.Columns = append(s.Columns, catalog.Column{Name: c.Name, Type: t, Role: roles[c.Constraint]})
	}
	return s
}

func describe(s *catalog.Source) string {
	return fmt.Sprint([][]types.Field{s.Fields(catalog.Key), s.Fields(catalog.Value), s.Fields(catalog.Header)})
}

func (e *execution) checkPart(p format.Part, want formatCondition, wantSchema json.RawMessage) error {
	err := expect("format", p.Format.Name, cmp.Or(want.Format, p.Format.Name))
	if err != nil || parse(wantSchema).IsNull() {
		return err
	}
	_, got := e.latestSchema(p)
	if got.Type() == schema.Protobuf {
		return expect("schema", got.Text(), parse(wantSchema).Text())
	}
	return expect("schema", sortedJSON([]byte(got.Text())), sortedJSON(wantSchema))
}

func sortedJSON(text []byte) string {
	var tree any
	check(json.Unmarshal(text, &tree))
	return string(serde.Marshal(tree))
}

package transforms

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"

	"moldau.dev/moldau/connect"
	"moldau.dev/moldau/internal/base/memo"
	"moldau.dev/moldau/internal/schema/values"
)

const deleteModeKey = "delete.tombstone.handling.mode"

func unwrapPlugin() connect.Plugin {
	const formerDoc = " Debezium 3.2 has removed this setting. It applies only without " + deleteModeKey + "."
	return connect.Plugin{
		Class: debeziumPackage + "ExtractNewRecordState", Doc: "Replaces a change event with the row after the change.",
		Settings: []connect.Setting{
			{
				Name: deleteModeKey, Default: "tombstone", Doc: "What a deleted row and its tombstone become.",
				Values: []string{"drop", "tombstone", "rewrite", "rewrite-with-tombstone", "delete-to-tombstone"},
			},
			{
				Name: "delete.handling.mode", Default: "drop", Values: []string{"drop", "rewrite", "none"},
				Doc: "What a deleted row becomes." + formerDoc,
			},
			{Name: "drop.tombstones", Type: connect.SettingBool, Default: "true", Doc: "Drop tombstones." + formerDoc},
			{Name: "route.by.field", Doc: "A column whose value is the new topic."},
			{
				Name: "add.fields", Type: connect.SettingList,
				Doc: "Fields of the event to add to the row, such as op, table or source.ts_ms:committed.",
			},
			{Name: "add.fields.prefix", Default: "__", Doc: "The prefix of the added fields."},
			{Name: "add.headers", Type: connect.SettingList, Doc: "Like add.fields, but adds headers."},
			{Name: "add.headers.prefix", Default: "__", Doc: "The prefix of the added headers."},
			orDefaultSetting(),
			{Name: "drop.fields.header.name", Support: connect.Unsupported},
			{Name: "drop.fields.from.key", Support: connect.Ignored},
			{Name: "drop.fields.keep.schema.compatible", Support: connect.Ignored},
		},
		NewTransform: newUnwrap,
	}
}

// isEnvelope reports whether data has the schema of a change event.
func isEnvelope(data connect.Data) bool {
	return data.Schema != nil && strings.HasSuffix(data.Schema.Name, ".Envelope")
}

// unwrap is ExtractNewRecordState.
type unwrap struct {
	// onDelete is drop, rewrite, tombstone (null with a schema) or delete-to-tombstone (null without a schema).
	onDelete        string
	keepsTombstones bool
	orDefault       bool
	routeBy         string
	fields, headers []reference
	planOf          func(envelope *connect.Schema) (*unwrapPlan, error)
}

// reference is an element of add.fields or add.headers.
type reference struct {
	// name is the name of the new field or header.
	name string
	// parent is the field of the envelope that contains the field. It is empty for a field of the envelope itself.
	parent, field string
}

// unwrapPlan holds the results for one envelope schema.
type unwrapPlan struct {
	// row has the columns, then __deleted if deletes are rewritten, and then fields.
	row             *layout
	fields, headers []addition
}

// addition is a reference that the envelope has.
type addition struct {
	connect.Field
	path fieldPath
}

func newUnwrap(config *connect.Config) (connect.Transform, error) {
	u := &unwrap{orDefault: config.Bool(orDefaultKey), routeBy: config.String("route.by.field")}
	u.onDelete, u.keepsTombstones = strings.CutSuffix(config.String(deleteModeKey), "-with-tombstone")
	if !config.IsSet(deleteModeKey) && (config.IsSet("delete.handling.mode") || config.IsSet("drop.tombstones")) {
		u.onDelete = strings.Replace(config.String("delete.handling.mode"), "none", "tombstone", 1)
		u.keepsTombstones = !config.Bool("drop.tombstones")
	}
	var fieldsErr, headersErr error
	u.fields, fieldsErr = parseReferences(config, "add.fields")
	u.headers, headersErr = parseReferences(config, "add.headers")
	u.planOf = memo.Func(u.plan)
	return u.apply, errors.Join(fieldsErr, headersErr)
}

func parseReferences(config *connect.Config, key string) (references []reference, _ error) {
	for _, element := range config.List(key) {
		path, alias, _ := strings.Cut(element, ":")
		if strings.Contains(alias, ":") || strings.Count(path, ".") > 1 {
			return nil, connect.Invalidf(key, "%q does not have the form [struct.]field[:name]", element)
		}
		r := reference{
			name:  config.String(key+".prefix") + cmp.Or(alias, strings.Replace(path, ".", "_", 1)),
			field: path,
		}
		switch {
		case strings.Contains(path, "."):
			r.parent, r.field, _ = strings.Cut(path, ".")
		case slices.Contains([]string{"id", "total_order", "data_collection_order"}, path):
			r.parent = "transaction"
		case !slices.Contains([]string{"op", "ts_ms", "ts_us", "ts_ns"}, path):
			r.parent = "source"
		}
		references = append(references, r)
	}
	return references, nil
}

// resolve returns the references that an envelope has. A field that its parent lacks may be in the envelope itself.
func resolve(references []reference, envelope *connect.Schema) (additions []addition) {
	for _, r := range references {
		for _, path := range []fieldPath{{r.parent, r.field}, {r.field}} {
			if found, err := path.get(connect.Data{Schema: envelope}, false); err == nil {
				s := basics(found.Schema)
				s.Optional, s.Fields = true, found.Schema.Fields
				additions = append(additions, addition{connect.Field{Name: r.name, Schema: s}, path})
				break
			}
		}
	}
	return additions
}

func (a *addition) value(envelope connect.Data) any {
	found, _ := a.path.get(envelope, false) // resolve has checked the path.
	return found.Value
}

func (u *unwrap) plan(envelope *connect.Schema) (*unwrapPlan, error) {
	after, err := fieldPath{"after"}.get(connect.Data{Schema: envelope}, false)
	if err != nil {
		return nil, err
	}
	before, err := fieldPath{"before"}.get(connect.Data{Schema: envelope}, false)
	if err == nil && len(before.Schema.Fields) != len(after.Schema.Fields) {
		return nil, errors.New("the fields before and after of the change event have different schemas")
	}
	p := &unwrapPlan{
		row:     copyLayout(after.Schema),
		fields:  resolve(u.fields, envelope),
		headers: resolve(u.headers, envelope),
	}
	if u.onDelete == "rewrite" {
		p.row.add("__deleted", connect.String("").Schema, -1)
	}
	for _, a := range p.fields {
		p.row.add(a.Name, a.Schema, -1)
	}
	return p, p.row.err
}

func (u *unwrap) apply(r *connect.Record) (bool, error) {
	event, ok := r.Value.Value.(*connect.Struct)
	switch {
	case r.Value.Value == nil:
		for _, header := range u.headers {
			if header.field == "op" {
				addHeader(r, header.name, values.Primitive("d"))
			}
		}
		return u.keepsTombstones, nil
	case !ok || !isEnvelope(r.Value):
		return true, nil
	}
	plan, err := u.planOf(event.Schema)
	if err != nil {
		return false, err
	}
	for _, header := range plan.headers {
		addHeader(r, header.Name, connect.Data{Schema: header.Schema, Value: header.value(r.Value)})
	}
	row, isDelete := event.Get("after"), false
	if row == nil {
		row, isDelete = event.Get("before"), true
	}
	if row == nil || isDelete && u.onDelete == "drop" {
		return false, nil // An event without any row is a truncation.
	}
	return true, u.replaceEvent(r, plan, row, isDelete)
}

func (u *unwrap) replaceEvent(r *connect.Record, plan *unwrapPlan, state any, isDelete bool) error {
	row, err := asStruct(state)
	if err != nil {
		return err
	}
	if err := u.route(r, row); err != nil {
		return err
	}
	isRewritten := u.onDelete == "rewrite"
	switch {
	case isDelete && u.onDelete == "tombstone":
		r.Value, err = fieldPath{"after"}.get(r.Value, false)
		return err
	case isDelete && !isRewritten:
		r.Value = connect.Data{}
		return nil
	}
	output, err := plan.row.build(row, isRewritten && u.orDefault)
	if err != nil {
		return err
	}
	added := output.Values[len(output.Values)-len(plan.fields):]
	for i := range plan.fields {
		added[i] = plan.fields[i].value(r.Value)
	}
	if isRewritten {
		output.Values[len(output.Values)-len(added)-1] = fmt.Sprint(isDelete)
	}
	r.Value = connect.Data{Schema: output.Schema, Value: output}
	return nil
}

func (u *unwrap) route(r *connect.Record, row *connect.Struct) error {
	if u.routeBy == "" {
		return nil
	}
	topic, err := typedField[string](row, u.routeBy)
	if topic != nil && strings.TrimSpace(*topic) != "" {
		r.Topic = *topic
	}
	return err
}

// typedField returns the value of a field, or nil if it is null. The field must exist and have the type T.
func typedField[T string | int32 | int64](s *connect.Struct, name string) (*T, error) {
	var zero T
	data, err := field(s, name)
	if err != nil {
		return nil, err
	}
	if want := connect.TypeOf(zero); data.Schema.Type != want {
		return nil, fmt.Errorf("the field %s must have the type %s, but has the type %s", name, want, data.Schema.Type)
	}
	if value, ok := s.Get(name).(T); ok {
		return &value, nil
	}
	return nil, nil
}

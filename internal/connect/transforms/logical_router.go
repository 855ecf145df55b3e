package transforms

import (
	"moldau.dev/moldau/connect"
	"moldau.dev/moldau/internal/base/memo"
	"moldau.dev/moldau/internal/connect/connectors/debezium"
	"moldau.dev/moldau/internal/schema/values"
)

func logicalRouterPlugins() []connect.Plugin {
	plugin := func(class, keyField string) connect.Plugin {
		return connect.Plugin{
			Class: debeziumPackage + class, Doc: "Sends the change events of several tables to one topic.",
			Settings: []connect.Setting{
				{Name: "topic.regex", Required: true, Doc: "A regular expression that must match the whole topic."},
				{Name: "topic.replacement", Required: true, Doc: "The new topic. $1 and ${name} refer to groups."},
				{
					Name: "key.enforce.uniqueness", Type: connect.SettingBool, Default: "true",
					Doc: "Add the original topic to the key, so that the keys of different tables differ.",
				},
				{Name: "key.field.name", Default: keyField, Doc: "The name of the added key field."},
				{Name: "key.field.regex", Doc: "A regular expression that rewrites the topic in the added key field."},
				{Name: "key.field.replacement", Doc: "The replacement for key.field.regex."},
				adjustmentSetting("schema.name.adjustment.mode", "schema names"),
				{
					Name:    "logical.destination.cache.size",
					Aliases: []string{"logical.table.cache.size"},
					Support: connect.Ignored,
				},
			},
			NewTransform: newLogicalRouter,
		}
	}
	return []connect.Plugin{
		plugin("ByLogicalTableRouter", "__dbz__physicalTableIdentifier"),
		plugin("ToLogicalTopicRouter", "__dbz__sourceIdentifier"),
	}
}

func adjustmentSetting(name, what string) connect.Setting {
	return connect.Setting{
		Name: name, Default: "none", Values: []string{"none", "avro", "avro_unicode"},
		Doc: "How to replace the characters in " + what + " that Avro does not allow.",
	}
}

type logicalRouter struct {
	// origin is nil without key.field.regex.
	topic, origin *rewriter
	// keyField is empty if the key gets no field.
	keyField, adjustment          string
	keyLayoutOf, envelopeLayoutOf func(routedSchema) (*layout, error)
}

// routedSchema is a schema with the new topic, after which the new schema is named.
type routedSchema struct {
	*connect.Schema
	topic string
}

func newLogicalRouter(config *connect.Config) (_ connect.Transform, err error) {
	t := &logicalRouter{adjustment: config.String("schema.name.adjustment.mode")}
	t.keyLayoutOf, t.envelopeLayoutOf = memo.Func(t.keyLayout), memo.Func(t.envelopeLayout)
	if config.Bool("key.enforce.uniqueness") {
		t.keyField = config.String("key.field.name")
	}
	if t.topic, err = newRewriter(config, "topic.regex", "topic.replacement"); err != nil {
		return nil, err
	}
	if config.String("key.field.regex") != "" {
		if config.String("key.field.replacement") == "" {
			return nil, connect.Invalidf("key.field.replacement", "a value is required with key.field.regex")
		}
		t.origin, err = newRewriter(config, "key.field.regex", "key.field.replacement")
	}
	return t.apply, err
}

func (t *logicalRouter) renamed(s *connect.Schema, name string) *layout {
	l := copyLayout(s)
	l.schema.Name, l.schema.Optional = debezium.AdjustName(name, t.adjustment, true), s.Optional
	return l
}

func (t *logicalRouter) keyLayout(s routedSchema) (*layout, error) {
	l := t.renamed(s.Schema, s.topic+".Key")
	if t.keyField != "" {
		l.add(t.keyField, values.Primitive("").Schema, -1)
	}
	return l, l.err
}

func (t *logicalRouter) envelopeLayout(s routedSchema) (*layout, error) {
	l := t.renamed(s.Schema, s.topic+".Envelope")
	for i, f := range s.Fields {
		if (f.Name == "before" || f.Name == "after") && f.Schema.Type == connect.TypeStruct {
			row := t.renamed(f.Schema, s.topic+".Value").schema
			l.schema.Fields[i].Schema = row
			l.columns[i].convert = func(data connect.Data) (any, error) {
				old, err := asStruct(data.Value)
				if err != nil {
					return nil, err
				}
				return connect.NewStruct(row, old.Values...), nil
			}
		}
	}
	return l, nil
}

func (t *logicalRouter) apply(r *connect.Record) (bool, error) {
	topic, matches := t.topic.rewrite(r.Topic)
	if !matches || topic == "" {
		return true, nil
	}
	if err := t.rewriteKey(r, topic); err != nil {
		return false, err
	}
	r.Topic = topic
	if r.Value.Value == nil || !isEnvelope(r.Value) {
		return true, nil
	}
	_, err := routed(t.envelopeLayoutOf, topic, true).apply(&r.Value)
	return true, err
}

func (t *logicalRouter) rewriteKey(r *connect.Record, topic string) error {
	if r.Key.Value == nil {
		r.Key.Schema = nil
		return nil
	}
	key, err := routed(t.keyLayoutOf, topic, false).apply(&r.Key)
	if err != nil || t.keyField == "" {
		return err
	}
	origin := r.Topic
	if t.origin != nil {
		origin, _ = t.origin.rewrite(origin)
	}
	key.Values[len(key.Values)-1] = origin
	return nil
}

// routed returns the reshaper for one new topic.
func routed(layoutOf func(routedSchema) (*layout, error), topic string, orDefault bool) reshaper {
	return reshaper{func(s *connect.Schema) (*layout, error) { return layoutOf(routedSchema{s, topic}) }, orDefault}
}

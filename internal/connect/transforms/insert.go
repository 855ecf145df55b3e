package transforms

import (
	"errors"
	"strings"

	"moldau.dev/moldau/connect"
)

func insertFieldPlugins() []connect.Plugin {
	name := func(key, content string) connect.Setting {
		return connect.Setting{
			Name: key, Doc: "The name of a new field with " + content + ". It is optional unless the name ends with !.",
		}
	}
	return keyAndValue(kafkaPackage+"InsertField", "Adds fields with the record's metadata or with a constant.",
		newInsertField,
		name("topic.field", "the topic"), name("partition.field", "the partition"),
		name("offset.field", "the offset, which only a sink knows"), name("timestamp.field", "the record's timestamp"),
		name("static.field", "static.value"), connect.Setting{Name: "static.value", Doc: "The text of static.field."},
		orDefaultSetting())
}

// insertion is a field that InsertField adds.
type insertion struct {
	name   string
	schema *connect.Schema
	// value returns nil if the record does not have the information.
	value func(*connect.Record) any
}

func newInsertField(config *connect.Config) (edit, error) {
	var insertions []insertion
	add := func(key string, schema *connect.Schema, value func(*connect.Record) any) {
		if name := config.String(key); name != "" {
			name, isRequired := strings.CutSuffix(name, "!")
			schema.Optional = !isRequired
			if schema.Optional {
				name = strings.TrimSuffix(name, "?")
			}
			insertions = append(insertions, insertion{name, schema, value})
		}
	}
	static := any(config.String("static.value"))
	add("topic.field", &connect.Schema{Type: connect.TypeString}, func(r *connect.Record) any { return r.Topic })
	add(
		"partition.field",
		&connect.Schema{Type: connect.TypeInt32},
		func(r *connect.Record) any { return deref(r.Partition) },
	)
	add(
		"offset.field",
		&connect.Schema{Type: connect.TypeInt64},
		func(r *connect.Record) any { return deref(r.Offset) },
	)
	add("timestamp.field", connect.TimestampSchema(), timestampOf)
	add("static.field", &connect.Schema{Type: connect.TypeString}, func(*connect.Record) any { return static })
	switch {
	case len(insertions) == 0:
		return nil, connect.Invalidf("static.field", "the transform adds no field. Set this or another *.field setting")
	case config.String("static.field") != "" && !config.IsSet("static.value"):
		return nil, requireSet(config, "static.value")
	}
	insert, needsOffset := inserter(insertions, config.Bool(orDefaultKey)), config.String("offset.field") != ""
	return func(r *connect.Record, data *connect.Data) error {
		switch {
		case data.Value == nil:
			return nil
		case needsOffset && r.Offset == nil:
			return errors.New("the records of a source have no offset yet. Remove the setting offset.field")
		}
		return insert(r, data)
	}, nil
}

func inserter(insertions []insertion, orDefault bool) edit {
	reshape := newReshaper(orDefault, func(s *connect.Schema) *layout {
		l := copyLayout(s)
		for _, in := range insertions {
			l.add(in.name, in.schema, -1)
		}
		return l
	})
	return func(r *connect.Record, data *connect.Data) error {
		if data.Schema == nil {
			return editMap(data, func(m map[string]any) error {
				for _, in := range insertions {
					if value := in.value(r); value != nil {
						m[in.name] = value
					}
				}
				return nil
			})
		}
		output, err := reshape.apply(data)
		if err != nil {
			return err
		}
		for i, in := range insertions {
			output.Values[len(output.Values)-len(insertions)+i] = in.value(r)
		}
		return nil
	}
}

func deref[T any](p *T) any {
	if p == nil {
		return nil
	}
	return *p
}

func timestampOf(r *connect.Record) any {
	if r.Timestamp.IsZero() {
		return nil
	}
	return r.Timestamp.UnixMilli()
}

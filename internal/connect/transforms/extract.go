package transforms

import (
	"moldau.dev/moldau/connect"
	"moldau.dev/moldau/internal/base/memo"
)

func extractFieldPlugins() []connect.Plugin {
	return keyAndValue(
		kafkaPackage+"ExtractField",
		"Replaces a struct or a map with one of its fields.",
		newExtractField,
		connect.Setting{
			Name:     "field",
			Required: true,
			Doc:      "The name of the field.",
		},
		syntaxSetting(),
		orDefaultSetting(),
	)
}

func newExtractField(config *connect.Config) (edit, error) {
	path, err := parsePath(config, "field", config.String("field"))
	orDefault := config.Bool(orDefaultKey)
	return func(_ *connect.Record, data *connect.Data) error {
		extracted, err := path.get(*data, orDefault)
		if err == nil {
			*data = extracted
		}
		return err
	}, err
}

func hoistFieldPlugins() []connect.Plugin {
	return keyAndValue(kafkaPackage+"HoistField", "Wraps a value in a struct or a map with one field.", newHoistField,
		connect.Setting{Name: "field", Required: true, Doc: "The name of the field."})
}

func newHoistField(config *connect.Config) (edit, error) {
	name := config.String("field")
	wrapperOf := memo.Func(func(s *connect.Schema) (*connect.Schema, error) {
		return &connect.Schema{Type: connect.TypeStruct, Fields: []connect.Field{{Name: name, Schema: s}}}, nil
	})
	return func(_ *connect.Record, data *connect.Data) error {
		if data.Schema == nil {
			data.Value = map[string]any{name: data.Value}
			return nil
		}
		wrapper, err := wrapperOf(data.Schema)
		*data = connect.Data{Schema: wrapper, Value: connect.NewStruct(wrapper, data.Value)}
		return err
	}, nil
}

func valueToKeyPlugin() connect.Plugin {
	return connect.Plugin{
		Class: kafkaPackage + "ValueToKey", Doc: "Replaces the key with fields of the value.",
		Settings: []connect.Setting{
			{
				Name:     "fields",
				Type:     connect.SettingList,
				Required: true,
				Doc:      "The fields of the value that form the key.",
			},
			syntaxSetting(),
			orDefaultSetting(),
		},
		NewTransform: newValueToKey,
	}
}

type valueToKey struct {
	names     []string
	paths     []fieldPath
	orDefault bool
	layoutOf  func(*connect.Schema) (*layout, error)
}

func newValueToKey(config *connect.Config) (connect.Transform, error) {
	t := &valueToKey{names: config.List("fields"), orDefault: config.Bool(orDefaultKey)}
	for _, name := range t.names {
		path, err := parsePath(config, "fields", name)
		if err != nil {
			return nil, err
		}
		t.paths = append(t.paths, path)
	}
	t.layoutOf = memo.Func(t.derive)
	return t.apply, nil
}

func (t *valueToKey) derive(s *connect.Schema) (*layout, error) {
	l := newLayout(&connect.Schema{Type: connect.TypeStruct})
	for i, path := range t.paths {
		found, err := path.get(connect.Data{Schema: s}, false)
		if err != nil {
			return nil, err
		}
		l.add(t.names[i], found.Schema, -1)
	}
	return l, l.err
}

func (t *valueToKey) apply(r *connect.Record) (bool, error) {
	if r.Value.Value == nil {
		return false, errNoFields(nil)
	}
	parts := make([]any, len(t.paths))
	for i, path := range t.paths {
		found, err := path.get(r.Value, t.orDefault)
		if err != nil {
			return false, err
		}
		parts[i] = found.Value
	}
	if r.Value.Schema == nil {
		key := make(map[string]any, len(parts))
		for i, name := range t.names {
			key[name] = parts[i]
		}
		r.Key = connect.Data{Value: key}
		return true, nil
	}
	l, err := t.layoutOf(r.Value.Schema)
	if err != nil {
		return false, err
	}
	r.Key = connect.Data{Schema: l.schema, Value: connect.NewStruct(l.schema, parts...)}
	return true, nil
}

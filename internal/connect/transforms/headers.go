package transforms

import (
	"slices"

	"moldau.dev/moldau/connect"
	"moldau.dev/moldau/internal/schema/values"
)

func headerPlugins() []connect.Plugin {
	list := func(name, doc string) connect.Setting {
		return connect.Setting{Name: name, Type: connect.SettingList, Required: true, Doc: doc}
	}
	return append(
		keyAndValue(kafkaPackage+"HeaderFrom", "Copies or moves fields to headers.", newHeaderFrom,
			list("fields", "The names of the fields."),
			list("headers", "The names of the headers, in the order of the fields."),
			connect.Setting{
				Name:     "operation",
				Required: true,
				Values:   []string{"move", "copy"},
				Doc:      "With move, the fields are removed.",
			},
			orDefaultSetting()),
		connect.Plugin{
			Class:        kafkaPackage + "InsertHeader",
			Doc:          "Adds a header with a constant value.",
			NewTransform: newInsertHeader,
			Settings: []connect.Setting{
				{Name: "header", Required: true, Doc: "The name of the header."},
				{Name: "value.literal", Doc: "The value of the header. Its type is inferred, so 1 is a number."},
			},
		},
		connect.Plugin{
			Class: kafkaPackage + "DropHeaders", Doc: "Removes headers.", NewTransform: newDropHeaders,
			Settings: []connect.Setting{list("headers", "The names of the headers.")},
		},
	)
}

func newInsertHeader(config *connect.Config) (connect.Transform, error) {
	name, value := config.String("header"), values.Parse(config.String("value.literal"))
	return func(r *connect.Record) (bool, error) {
		addHeader(r, name, value)
		return true, nil
	}, requireSet(config, "value.literal")
}

func newDropHeaders(config *connect.Config) (connect.Transform, error) {
	names := config.List("headers")
	isDropped := func(h connect.Header) bool { return slices.Contains(names, h.Key) }
	return func(r *connect.Record) (bool, error) {
		r.Headers = slices.DeleteFunc(slices.Clone(r.Headers), isDropped)
		return true, nil
	}, nil
}

func newHeaderFrom(config *connect.Config) (edit, error) {
	fields, headers := config.List("fields"), config.List("headers")
	if len(fields) != len(headers) {
		return nil, connect.Invalidf("headers", "the list has %d names, but fields has %d", len(headers), len(fields))
	}
	isMove, orDefault := config.String("operation") == "move", config.Bool(orDefaultKey)
	remove := newReshaper(orDefault, func(s *connect.Schema) *layout {
		return renameLayout(s, func(name string) (string, bool) { return name, !slices.Contains(fields, name) })
	})
	return func(r *connect.Record, data *connect.Data) error {
		if data.Value == nil {
			return errNoFields(nil)
		}
		for i, name := range fields {
			value, err := fieldPath{name}.get(*data, orDefault)
			if err != nil {
				return err
			}
			addHeader(r, headers[i], value)
		}
		if !isMove {
			return nil
		}
		return remove.edit(data, func(m map[string]any) error {
			for _, name := range fields {
				delete(m, name)
			}
			return nil
		})
	}, nil
}

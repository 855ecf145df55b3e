package transforms

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"

	"moldau.dev/moldau/connect"
	"moldau.dev/moldau/internal/schema/values"
)

func replaceFieldPlugins() []connect.Plugin {
	return keyAndValue(kafkaPackage+"ReplaceField", "Removes or renames fields.", newReplaceField,
		// Kafka 4 ignores the former names. Doing so here would reveal fields that an older worker has removed.
		connect.Setting{
			Name: "exclude", Aliases: []string{"blacklist"}, Type: connect.SettingList,
			Doc: "The fields to remove. It takes precedence over include.",
		},
		connect.Setting{
			Name: "include", Aliases: []string{"whitelist"}, Type: connect.SettingList,
			Doc: "The only fields to keep. The default is all fields.",
		},
		connect.Setting{Name: "renames", Type: connect.SettingList, Doc: "Pairs in the form old:new."},
		orDefaultSetting())
}

func newReplaceField(config *connect.Config) (edit, error) {
	exclude, include, renames := config.List("exclude"), config.List("include"), map[string]string{}
	for _, pair := range config.List("renames") {
		from, to, _ := strings.Cut(pair, ":")
		if to == "" || strings.Contains(to, ":") {
			return nil, connect.Invalidf("renames", "%q does not have the form old:new", pair)
		}
		renames[from] = to
	}
	rename := func(name string) (string, bool) {
		isKept := !slices.Contains(exclude, name) && (len(include) == 0 || slices.Contains(include, name))
		return cmp.Or(renames[name], name), isKept
	}
	reshape := newReshaper(
		config.Bool(orDefaultKey),
		func(s *connect.Schema) *layout { return renameLayout(s, rename) },
	)
	return func(_ *connect.Record, data *connect.Data) error {
		if data.Value == nil {
			return nil
		}
		return reshape.edit(data, func(m map[string]any) error {
			entries := values.Entries(m)
			clear(m)
			for _, entry := range entries {
				if name, isKept := rename(entry.Key.(string)); isKept {
					m[name] = entry.Value
				}
			}
			return nil
		})
	}, nil
}

// renameLayout returns a layout with the fields for which rename returns true, under the names that it returns.
func renameLayout(s *connect.Schema, rename func(string) (string, bool)) *layout {
	l := newLayout(s)
	for i, f := range s.Fields {
		if name, isKept := rename(f.Name); isKept {
			l.add(name, f.Schema, i)
		}
	}
	return l
}

func maskFieldPlugins() []connect.Plugin {
	return keyAndValue(kafkaPackage+"MaskField", "Replaces the values of fields with a constant.", newMaskField,
		connect.Setting{Name: "fields", Type: connect.SettingList, Required: true, Doc: "The fields to mask."},
		connect.Setting{
			Name: "replacement",
			Doc:  "The new value of strings and numbers. The default is the zero value of each type.",
		},
		orDefaultSetting())
}

func newMaskField(config *connect.Config) (edit, error) {
	names, mask := config.List("fields"), zeroValue
	if replacement := config.String("replacement"); replacement != "" {
		mask = replaceWith(replacement)
	}
	reshape := newReshaper(config.Bool(orDefaultKey), func(s *connect.Schema) *layout {
		l := copyLayout(s)
		l.schema = s
		for i, f := range s.Fields {
			if slices.Contains(names, f.Name) {
				l.columns[i].convert = mask
			}
		}
		return l
	})
	return func(_ *connect.Record, data *connect.Data) error {
		return reshape.edit(data, func(m map[string]any) (err error) {
			for _, name := range names {
				err = errors.Join(err, convertEntry(m, name, mask))
			}
			return err
		})
	}, nil
}

func zeroValue(data connect.Data) (any, error) {
	if _, isDecimal := values.DecimalOf(data); isDecimal {
		return []byte{0}, nil
	}
	switch t := connect.TypeOf(data.Value); t {
	case connect.TypeBoolean:
		return false, nil
	case connect.TypeString:
		return "", nil
	case connect.TypeArray:
		return []any{}, nil
	case connect.TypeMap:
		if _, hasOtherKeys := data.Value.([]connect.MapEntry); hasOtherKeys {
			return []connect.MapEntry{}, nil
		}
		return map[string]any{}, nil
	case connect.TypeBytes, connect.TypeStruct:
		return nil, fmt.Errorf("a value of type %s cannot be masked. Remove the field with ReplaceField", t)
	default:
		return values.FromInt64(t, 0), nil
	}
}

func replaceWith(replacement string) func(connect.Data) (any, error) {
	number, numberErr := values.ParseDecimal(replacement)
	return func(data connect.Data) (any, error) {
		t := connect.TypeOf(data.Value)
		decimal, isDecimal := values.DecimalOf(data)
		switch _, isTime := data.Time(); {
		case t == connect.TypeString:
			return replacement, nil
		case isTime || t > connect.TypeFloat64 && !isDecimal:
			return nil, errors.New("only strings and numbers can be masked with a replacement. Remove the setting")
		case numberErr != nil:
			return nil, errors.New("the field is a number, so the setting replacement must be a number too")
		case isDecimal:
			return number.Bytes(decimal.Scale)
		}
		return number.Convert(t), nil
	}
}

func setSchemaMetadataPlugins() []connect.Plugin {
	return keyAndValue(kafkaPackage+"SetSchemaMetadata", "Sets the name or the version of a schema.",
		newSetSchemaMetadata,
		connect.Setting{Name: "schema.name", Doc: "The new name."},
		connect.Setting{Name: "schema.version", Type: connect.SettingInt, Min: 1, Doc: "The new version."},
		orDefaultSetting())
}

func newSetSchemaMetadata(config *connect.Config) (edit, error) {
	name, version := config.String("schema.name"), config.Int("schema.version")
	if name == "" && version == 0 {
		return nil, connect.Invalidf("schema.name", "set schema.name, schema.version or both")
	}
	reshape := newReshaper(config.Bool(orDefaultKey), func(s *connect.Schema) *layout {
		l := copyLayout(s)
		*l.schema = *s
		l.schema.Name, l.schema.Version = cmp.Or(name, s.Name), cmp.Or(version, s.Version)
		return l
	})
	return func(_ *connect.Record, data *connect.Data) error {
		switch {
		case data.Schema != nil:
			return reshape.applyToAny(data)
		case data.Value != nil:
			return errors.New("the record has no schema. Use a converter that keeps schemas, or remove the transform")
		}
		return nil
	}, nil
}

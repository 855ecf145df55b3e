// Package transforms implements the single message transforms and the predicates of Apache Kafka, and the most used
// transforms of Debezium and Confluent.
//
// A transform that changes a struct derives the new schema once for each input schema, and caches it by the address of
// the input. Equal inputs therefore have identical outputs, which keeps the caches of later steps effective.
package transforms

import (
	"fmt"
	"slices"

	"moldau.dev/moldau/connect"
)

const (
	kafkaPackage     = "org.apache.kafka.connect.transforms."
	debeziumPackage  = "io.debezium.transforms."
	confluentPackage = "io.confluent.connect.transforms."
)

// Plugins returns all built-in transforms and predicates.
func Plugins() []connect.Plugin {
	return slices.Concat(
		castPlugins(), extractFieldPlugins(), flattenPlugins(), hoistFieldPlugins(), insertFieldPlugins(),
		maskFieldPlugins(), replaceFieldPlugins(), setSchemaMetadataPlugins(), timestampConverterPlugins(),
		headerPlugins(), routerPlugins(), filterPlugins(), confluentPlugins(), logicalRouterPlugins(),
		[]connect.Plugin{valueToKeyPlugin(), unwrapPlugin(), outboxPlugin()},
	)
}

// edit changes the key or the value of a record. data points to that part of r.
type edit func(r *connect.Record, data *connect.Data) error

// keyAndValue returns the variants $Key and $Value of a transform.
func keyAndValue(
	class, doc string, newEdit func(*connect.Config) (edit, error), settings ...connect.Setting,
) []connect.Plugin {
	variant := func(name string, part func(*connect.Record) *connect.Data) connect.Plugin {
		return connect.Plugin{
			Class: class + "$" + name, Doc: doc, Settings: settings,
			NewTransform: func(config *connect.Config) (connect.Transform, error) {
				apply, err := newEdit(config)
				return func(r *connect.Record) (bool, error) { return true, apply(r, part(r)) }, err
			},
		}
	}
	return []connect.Plugin{
		variant("Key", func(r *connect.Record) *connect.Data { return &r.Key }),
		variant("Value", func(r *connect.Record) *connect.Data { return &r.Value }),
	}
}

const orDefaultKey = "replace.null.with.default"

func orDefaultSetting() connect.Setting {
	return connect.Setting{
		Name: orDefaultKey, Type: connect.SettingBool, Default: "false",
		Doc: "Replace null in an optional field with the field's default. In Java, the default is true.",
	}
}

// requireSet returns an error for a missing setting. Unlike Setting.Required, it accepts an empty value.
func requireSet(config *connect.Config, name string) error {
	if !config.IsSet(name) {
		return connect.Invalidf(name, "a value is required")
	}
	return nil
}

// addHeader appends a header without modifying the slice that other records may share.
func addHeader(r *connect.Record, key string, data connect.Data) {
	r.Headers = append(slices.Clip(r.Headers), connect.Header{Key: key, Data: data})
}

// errNoFields describes a value that should have been a struct or a map.
func errNoFields(value any) error {
	if value == nil {
		return fmt.Errorf("the transform needs a value with fields, but got null. To skip tombstones, use the "+
			"predicate %spredicates.RecordIsTombstone with negate=true", kafkaPackage)
	}
	return fmt.Errorf("the transform needs a struct, or a map without a schema, but got a value of type %s. Use a "+
		"converter that parses the record, or wrap the value with HoistField", connect.TypeOf(value))
}

func errNoField(name string) error {
	return fmt.Errorf("the record has no field %q. Correct the name, or use a predicate to skip such records", name)
}

package transforms

import (
	"errors"
	"log/slog"
	"slices"
	"sync"

	"moldau.dev/moldau/connect"
	"moldau.dev/moldau/internal/base/memo"
	"moldau.dev/moldau/internal/schema/values"
)

func confluentPlugins() []connect.Plugin {
	const topicDoc = "Takes the topic from the record's contents."
	topicSettings := []connect.Setting{
		{Name: "field", Doc: "The field or the header with the topic. The default is the whole key or value."},
		{
			Name: "skip.missing.or.null", Type: connect.SettingBool, Default: "false",
			Doc: "Keep the topic if the field is missing or null, instead of failing.",
		},
		{Name: "field.format", Default: "PLAIN", Support: connect.Unsupported, Doc: "Use Flatten for nested fields."},
	}
	return slices.Concat(
		keyAndValue(confluentPackage+"ExtractTopic", topicDoc, newExtractTopic, topicSettings...),
		keyAndValue(confluentPackage+"Drop", "Replaces the key or the value with null.", newDrop, connect.Setting{
			Name:    "schema.behavior",
			Default: "nullify",
			Values:  []string{"nullify", "retain", "validate", "force_optional"},
			Doc:     "Remove the schema, keep it, require that it is optional, or make it optional.",
		}),
		[]connect.Plugin{
			{
				Class: confluentPackage + "ExtractTopic$Header", Doc: topicDoc, Settings: topicSettings,
				NewTransform: newTopicFromHeader,
			},
			{
				Class: confluentPackage + "TombstoneHandler", Doc: "Drops or rejects tombstones.",
				Settings: []connect.Setting{{
					Name: "behavior", Default: "warn", Values: []string{"warn", "ignore", "fail"},
					Doc: "Drop tombstones and log the first one, drop them silently, or fail.",
				}},
				NewTransform: newTombstoneHandler,
			},
		},
	)
}

func newExtractTopic(config *connect.Config) (edit, error) {
	var path fieldPath
	if name := config.String("field"); name != "" {
		path = fieldPath{name}
	}
	isOptional := config.Bool("skip.missing.or.null")
	return func(r *connect.Record, data *connect.Data) error {
		topic, err := path.get(*data, true)
		if err == nil {
			return setTopic(r, topic, isOptional)
		}
		if isOptional && connect.TypeOf(data.Value) == connect.TypeStruct {
			return nil
		}
		return err
	}, nil
}

func newTopicFromHeader(config *connect.Config) (connect.Transform, error) {
	name, isOptional := config.String("field"), config.Bool("skip.missing.or.null")
	return func(r *connect.Record) (bool, error) {
		var topic connect.Data
		for _, header := range r.Headers {
			if header.Key == name {
				topic = header.Data
			}
		}
		return true, setTopic(r, topic, isOptional)
	}, requireSet(config, "field")
}

func setTopic(r *connect.Record, topic connect.Data, isOptional bool) error {
	if topic.Value != nil {
		r.Topic = values.ToString(topic)
	} else if !isOptional {
		return errors.New(
			"the topic is missing or null. To keep the old topic instead, set skip.missing.or.null to true",
		)
	}
	return nil
}

func newDrop(config *connect.Config) (edit, error) {
	behavior := config.String("schema.behavior")
	optionalOf := memo.Func(func(s *connect.Schema) (*connect.Schema, error) { return s.AsOptional(), nil })
	return func(_ *connect.Record, data *connect.Data) (err error) {
		switch {
		case behavior == "nullify":
			data.Schema = nil
		case data.Schema == nil || data.Schema.Optional:
		case behavior == "validate":
			return errors.New("the schema is not optional. Set schema.behavior to nullify or force_optional")
		case behavior == "force_optional":
			data.Schema, err = optionalOf(data.Schema)
		}
		data.Value = nil
		return err
	}, nil
}

func newTombstoneHandler(config *connect.Config) (connect.Transform, error) {
	behavior := config.String("behavior")
	var warning sync.Once
	return func(r *connect.Record) (bool, error) {
		switch {
		case r.Value.Value != nil:
			return true, nil
		case behavior == "fail":
			return false, errors.New("the record is a tombstone. To drop tombstones, set behavior to ignore")
		case behavior == "warn":
			//nolint:sloglint // A transform has no logger. The default one of a task's process is the task's.
			warning.Do(func() { slog.Warn("Dropping tombstones", "topic", r.Topic) })
		}
		return false, nil
	}, nil
}

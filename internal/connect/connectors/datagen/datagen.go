// Package datagen is a source of random test data with the settings and the offsets of Confluent's DatagenConnector.
// An Avro schema describes the records, and its attribute arg.properties constrains their values.
package datagen

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"moldau.dev/moldau/connect"
	"moldau.dev/moldau/internal/base/pause"
	"moldau.dev/moldau/internal/schema"
	"moldau.dev/moldau/internal/schema/avrodata"
	"moldau.dev/moldau/internal/schema/values"
)

// Plugins returns the connector.
func Plugins() []connect.Plugin {
	const classPrefix = "io.confluent.kafka.connect.datagen."
	return []connect.Plugin{{
		Class: classPrefix + "DatagenConnector", TaskClass: classPrefix + "DatagenTask",
		Doc: "Writes random test data.", IsExactlyOnce: true, NewSource: newSource,
		Settings: []connect.Setting{
			{Name: "kafka.topic", Required: true, Doc: "The topic to write to."},
			{
				Name: "max.interval", Type: connect.SettingLong, Default: "500", Min: math.MinInt64,
				Doc: "The maximum pause between two records in milliseconds. Each pause is random. 0 is no pause.",
			},
			{
				Name: "iterations", Type: connect.SettingInt, Default: "-1", Min: math.MinInt32,
				Doc: "The number of records that each task writes. A number below 1 means no limit.",
			},
			{Name: "quickstart", Doc: "The name of a built-in schema, such as users, pageviews or orders."},
			{Name: "schema.string", Doc: "The Avro schema of the records."},
			{Name: "schema.filename", Doc: "A file with the Avro schema of the records."},
			{Name: "schema.keyfield", Doc: "The field that becomes the key. Each quickstart has a default."},
			{
				Name: "random.seed", Type: connect.SettingLong, Min: math.MinInt64,
				Doc: "Makes the data repeatable. Each task still writes different data.",
			},
			{Name: "task.id", Support: connect.Ignored},
		},
	}}
}

// These names appear in the offsets and in the headers.
const (
	taskKey       = "task.id"
	generationKey = "task.generation"
	iterationKey  = "current.iteration"
	seedKey       = "random.seed"
)

// A batch without pauses has at most this many records, and about this many bytes.
const maxBatchRecords, maxBatchSize = 500, 1 << 20

type source struct {
	topic       string
	maxInterval time.Duration
	// limit is the number of records to write, or math.MaxInt64.
	limit int64
	plan  *plan
	// keyIndex is the index of the key's field, or -1.
	keyIndex int

	task *connect.SourceTask
	// generation counts the starts of this task, and count its records. The next record depends only on count and seed.
	generation, count, seed int64
}

func newSource(config *connect.Config) (connect.Source, error) {
	key, text, keyField, err := schemaText(config)
	if err != nil {
		return nil, &connect.SettingError{Name: key, Err: err}
	}
	s := &source{
		topic: config.String("kafka.topic"), maxInterval: config.Millis("max.interval"), limit: math.MaxInt64,
		seed: rand.Int64(), //nolint:gosec // Test data needs no secure randomness.
	}
	if s.plan, err = parsePlan(text); err != nil {
		return nil, &connect.SettingError{Name: key, Err: err}
	}
	if limit := config.Long("iterations"); limit > 0 {
		s.limit = limit
	}
	if config.IsSet(seedKey) {
		s.seed = config.Long(seedKey)
	}
	keyField = cmp.Or(config.String("schema.keyfield"), keyField)
	s.keyIndex = s.plan.schema.FieldIndex(keyField)
	if s.keyIndex < 0 && keyField != "" {
		return nil, connect.Invalidf("schema.keyfield", "the schema has no field %q", keyField)
	}
	return s, nil
}

// schemaText returns the setting that supplies the schema, the schema, and the default of schema.keyfield.
func schemaText(config *connect.Config) (key, text, keyField string, _ error) {
	keys := slices.DeleteFunc([]string{"quickstart", "schema.string", "schema.filename"}, func(key string) bool {
		return config.String(key) == ""
	})
	if len(keys) != 1 {
		return "quickstart", "", "", errors.New("set exactly one of quickstart, schema.string and schema.filename")
	}
	key, text = keys[0], config.String(keys[0])
	switch key {
	case "quickstart":
		q, err := findQuickstart(strings.ToLower(text))
		return key, q.schema, q.keyField, err
	case "schema.filename":
		content, err := config.Files.ReadFile(text)
		return key, string(content), "", err
	}
	return key, text, "", nil
}

func parsePlan(text string) (*plan, error) {
	parsed, err := schema.Parse(schema.Source{Type: schema.Avro, Text: text})
	if err != nil {
		return nil, err
	}
	s, err := avrodata.Options{}.ConnectSchema(parsed.AvroType())
	if err != nil {
		return nil, err
	}
	if s == nil || parsed.AvroType().Kind != "record" {
		return nil, errors.New("the schema must be a record")
	}
	return newPlan(s, parsed.AvroType())
}

func (s *source) partition() map[string]any { return map[string]any{taskKey: int64(s.task.Index)} }

func (s *source) Open(_ context.Context, task *connect.SourceTask) error {
	s.task = task
	if offset := task.Offset(s.partition()); offset != nil {
		s.generation, _ = offset[generationKey].(int64)
		s.count, _ = offset[iterationKey].(int64)
		s.seed, _ = offset[seedKey].(int64)
	}
	s.plan.skip(s.count)
	task.Monitor.SetActivity("Writing test data to " + s.topic)
	return nil
}

func (s *source) Poll(ctx context.Context) (connect.Batch, error) {
	if s.count >= s.limit {
		s.task.Monitor.SetActivity(fmt.Sprintf("Finished: the setting iterations allows %d records", s.limit))
		<-ctx.Done()
		return connect.Batch{}, ctx.Err()
	}
	size := min(s.limit-s.count, maxBatchRecords, 1+maxBatchSize/s.plan.maxSize)
	if s.maxInterval > time.Millisecond {
		size = 1
		if err := pause.For(ctx, rand.N(s.maxInterval)); err != nil { //nolint:gosec // The pause needs no security.
			return connect.Batch{}, err
		}
	}
	records := make([]connect.Record, size)
	for i := range records {
		records[i] = s.next()
	}
	offset := map[string]any{generationKey: s.generation + 1, iterationKey: s.count, seedKey: s.seed}
	return connect.Batch{Records: records, Offsets: []connect.Offset{{Partition: s.partition(), Offset: offset}}}, nil
}

func (s *source) next() connect.Record {
	random := rand.New(rand.NewPCG(uint64(s.seed), uint64(s.task.Index))) //nolint:gosec // The data must be repeatable.
	value := s.plan.generate(random).(*connect.Struct)
	r := connect.Record{
		Topic: s.topic, Key: connect.Data{Schema: connect.String("").Schema},
		Value: connect.Data{Schema: s.plan.schema, Value: value},
		Headers: []connect.Header{
			{Key: generationKey, Data: values.Primitive(s.generation)},
			{Key: taskKey, Data: values.Primitive(int64(s.task.Index))},
			{Key: iterationKey, Data: values.Primitive(s.count)},
		},
	}
	if s.keyIndex >= 0 {
		r.Key = values.Field(value, s.keyIndex, false)
	}
	s.count, s.seed = s.count+1, random.Int64()
	return r
}

func (s *source) Close() error { return nil }

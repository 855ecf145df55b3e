package kafkascripts

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kgo"

	"moldau.dev/moldau/internal/cli/cmdline"
	"moldau.dev/moldau/internal/schema"
	"moldau.dev/moldau/internal/schema/converters/confluent"
	"moldau.dev/moldau/internal/schema/registryclient"
	"moldau.dev/moldau/internal/schema/serde"
)

// schemaLanguage is a schema language for which Confluent has a console producer and a console consumer.
type schemaLanguage struct {
	kind serde.Type
	// title names the language in messages, and scriptPrefix starts the names of its scripts.
	title, scriptPrefix string
	// classPrefix starts the qualified names of its formatter and its reader.
	classPrefix string
}

func schemaLanguages() []schemaLanguage {
	const formatters = "io.confluent.kafka.formatter."
	return []schemaLanguage{
		{serde.Avro, "Avro", "kafka-avro-", formatters + "Avro"},
		{serde.Protobuf, "Protobuf", "kafka-protobuf-", formatters + "protobuf.Protobuf"},
		{serde.JSONSchema, "JSON Schema", "kafka-json-schema-", formatters + "json.JsonSchema"},
	}
}

// findLanguage returns the language of a class whose name ends with suffix, and reports whether there is one.
func findLanguage(class, suffix string) (schemaLanguage, bool) {
	for _, l := range schemaLanguages() {
		if simpleName(class) == simpleName(l.classPrefix+suffix) {
			return l, true
		}
	}
	return schemaLanguage{}, false
}

// schemaScripts returns Confluent's console tools. As in Confluent's distribution, they are Kafka's console tools with
// another default for the formatter or the line reader.
func schemaScripts() (scripts []script) {
	for _, l := range schemaLanguages() {
		derive := func(s script, flagName, classSuffix, summary string) {
			s.name, s.summary, s.classes = strings.Replace(s.name, "kafka-", l.scriptPrefix, 1), summary, nil
			i := slices.IndexFunc(s.flags, func(f flag) bool { return f.name == flagName })
			s.flags[i].fallback = l.classPrefix + classSuffix
			scripts = append(scripts, s)
		}
		derive(consoleConsumerScript(), "formatter", "MessageFormatter",
			"Print "+l.title+" records as JSON. Set --property schema.registry.url.")
		derive(consoleProducerScript(), "line-reader", "MessageReader",
			"Write lines of JSON as "+l.title+" records. Set --property value.schema.")
	}
	return scripts
}

// schemaTool holds what Confluent's formatters and readers share. It is not safe for concurrent use.
type schemaTool struct {
	language schemaLanguage
	config   confluent.SerializerConfig
	client   registryclient.Client
	schemas  *serde.Schemas
	codec    serde.ToolCodec
}

func newSchemaTool(ctx context.Context, l schemaLanguage, p stringProperties) (*schemaTool, error) {
	p["schema.registry.url"] = p.get("schema.registry.url", "http://localhost:8081")
	config, err := confluent.ParseSerializerConfig(p)
	if err != nil {
		return nil, err
	}
	transport := func(ctx context.Context, method, target string, body []byte, out any) error {
		return explainRegistryError(config.Transport(ctx, method, target, body, out))
	}
	return &schemaTool{
		language: l,
		config:   config,
		client:   registryclient.Client{Transport: transport},
		schemas:  serde.NewSchemas(ctx, new(serde.Cache), transport),
		codec: serde.ToolCodec{
			UsesProtoNames:  p.isTrue("preserve.json.field.name", "false"),
			SkipsValidation: !p.isTrue("json.fail.invalid.schema", "true"),
		},
	}, nil
}

func explainRegistryError(err error) error {
	switch {
	case registryclient.StatusOf(err) == http.StatusUnauthorized:
		return cmdline.WithHint(err, "pass --property basic.auth.credentials.source=USER_INFO and "+
			"--property basic.auth.user.info=USER:PASSWORD, or a client certificate with "+
			"--property schema.registry.ssl.keystore.location")
	case errors.As(err, new(*url.Error)):
		// The hint replaces the one for an unreachable broker.
		return cmdline.WithHint(err, "name the registry with --property schema.registry.url, and its CA with "+
			"--property schema.registry.ssl.truststore.location")
	}
	return err
}

// byID returns the schema with the given ID, which must have the language of the tool.
func (t *schemaTool) byID(id schema.ID, subject string) (*serde.Schema, error) {
	s, err := t.schemas.ByID(id, subject)
	if err != nil {
		return nil, fmt.Errorf("get the schema with the ID %s: %w", id, err)
	}
	for _, l := range schemaLanguages() {
		if l.kind == s.Type() && l != t.language {
			return nil, cmdline.WithHint(
				fmt.Errorf("the schema with the ID %s has the type %s, not %s", id, l.title, t.language.title),
				"use %sconsole-consumer or %[1]sconsole-producer", l.scriptPrefix)
		}
	}
	return s, nil
}

// newSchemaFormatter returns a formatter that corresponds to Confluent's SchemaMessageFormatter.
func newSchemaFormatter(ctx context.Context, in *invocation, l schemaLanguage, p stringProperties) (formatFunc, error) {
	tool, err := newSchemaTool(ctx, l, p)
	if err != nil {
		return nil, err
	}
	if p.isTrue("use.latest.version", "false") {
		in.warnf("WARN use.latest.version is ignored. Each record is printed with the schema that it was written with.")
	}
	// Confluent's formatter lacks these properties of Kafka's.
	for _, key := range []string{"print.value", "print.delivery", "print.epoch", "value.deserializer"} {
		delete(p, key)
	}
	if strings.HasPrefix(p["key.deserializer"], "io.confluent.kafka.serializers.") {
		delete(p, "key.deserializer")
	}
	f, err := newColumnFormatter(p)
	if err != nil {
		return nil, err
	}
	if p["headers.deserializer"] == "" {
		f.header.text = func([]byte) string { return f.nullLiteral } // Confluent's formatter has no default.
	}
	printsIDs, idSeparator := p.isTrue("print.schema.ids", "false"), p.get("schema.id.separator", "\t")
	column := func(r *kgo.Record, part string, data []byte, nullID string) (text string, err error) {
		text, id := f.nullLiteral, nullID
		if data != nil {
			if text, id, err = tool.decode(r, part, data); err != nil {
				return "", fmt.Errorf("deserialize the %s at offset %d of %s-%d: %w",
					part, r.Offset, r.Topic, r.Partition, err)
			}
		}
		if printsIDs {
			text += idSeparator + id
		}
		return text, nil
	}
	if p["key.deserializer"] == "" {
		f.key = func(r *kgo.Record) (string, error) { return column(r, "key", r.Key, f.nullLiteral) }
	}
	f.value = func(r *kgo.Record) (string, error) { return column(r, "value", r.Value, "null") }
	return f.format, nil
}

// decode returns the JSON text and the schema ID of data, which is the part "key" or "value" of r.
func (t *schemaTool) decode(r *kgo.Record, part string, data []byte) (text, schemaID string, err error) {
	header := schema.ValueIDHeader
	hint := "the topic has records without a schema: read it with kafka-console-consumer, or skip them with " +
		"--skip-message-on-error"
	if part == "key" {
		header = schema.KeyIDHeader
		hint = "for keys that are text, pass --key-deserializer " +
			"org.apache.kafka.common.serialization.StringDeserializer"
	}
	for _, h := range slices.Backward(r.Headers) {
		if h.Key == header && h.Value != nil {
			data = slices.Concat(h.Value, data)
			break
		}
	}
	id, payload, ok := schema.ReadID(data)
	if !ok {
		return "", "", cmdline.WithHint(errors.New("unknown magic byte"), "%s", hint)
	}
	s, err := t.byID(id, r.Topic+"-"+part)
	if err != nil {
		return "", "", err
	}
	document, err := t.codec.Decode(s, payload)
	return string(document), id.String(), err
}

package kafkascripts

import (
	"bytes"
	"cmp"
	"context"
	"encoding/binary"
	"encoding/json"
	"fmt"
	"net/http"
	"net/url"
	"os"
	"strconv"
	"strings"

	"github.com/twmb/franz-go/pkg/kgo"

	"moldau.dev/moldau/internal/cli/cmdline"
	"moldau.dev/moldau/internal/schema"
	"moldau.dev/moldau/internal/schema/converters/confluent"
	"moldau.dev/moldau/internal/schema/registryclient"
	"moldau.dev/moldau/internal/schema/serde"
)

// encodeFunc serializes the text of a key or a value.
type encodeFunc func(text []byte) ([]byte, error)

// newSchemaReader returns a function that serializes the key and the value of a record in place. Together with
// lineReader, it corresponds to Confluent's SchemaMessageReader.
func newSchemaReader(
	ctx context.Context, in *invocation, l schemaLanguage, p stringProperties,
) (func(*kgo.Record) error, error) {
	if value, ok := p["auto.register"]; ok {
		p["auto.register.schemas"] = value
	}
	tool, err := newSchemaTool(ctx, l, p)
	if err != nil {
		return nil, err
	}
	encodeValue, err := tool.newEncoder(ctx, in.value("topic"), "value", tool.config.Value, p)
	if err != nil {
		return nil, err
	}
	var encodeKey encodeFunc
	if class, ok := p["key.serializer"]; ok {
		encodeKey, err = findSerializer(class)
	} else if p.isTrue("parse.key", "false") {
		encodeKey, err = tool.newEncoder(ctx, in.value("topic"), "key", tool.config.Key, p)
	}
	return func(r *kgo.Record) (err error) {
		if r.Key != nil {
			if r.Key, err = encodeKey(r.Key); err != nil {
				return fmt.Errorf("serialize the key: %w", err)
			}
		}
		if r.Value != nil {
			if r.Value, err = encodeValue(r.Value); err != nil {
				return fmt.Errorf("serialize the value: %w", err)
			}
		}
		return nil
	}, err
}

// findSerializer returns the serializer for a class in org.apache.kafka.common.serialization.
func findSerializer(class string) (encodeFunc, error) {
	if simpleName(class) == "StringSerializer" {
		return func(text []byte) ([]byte, error) { return text, nil }, nil
	}
	size := map[string]int{"ShortSerializer": 2, "IntegerSerializer": 4, "LongSerializer": 8}[simpleName(class)]
	if size == 0 {
		return nil, cmdline.WithHint(failf("the serializer %s is not available, because it is a Java class", class),
			"use Kafka's serializer for strings, shorts, integers or longs, or set key.schema instead")
	}
	return func(text []byte) ([]byte, error) {
		n, err := strconv.ParseInt(string(text), 10, 8*size)
		return binary.BigEndian.AppendUint64(nil, uint64(n))[8-size:], err
	}, nil
}

// registration is a schema in the form in which the registry accepts and returns it.
type registration struct {
	Schema     string            `json:"schema"`
	Type       string            `json:"schemaType,omitempty"`
	References []schemaReference `json:"references,omitempty"`
	Metadata   json.RawMessage   `json:"metadata,omitempty"`
	RuleSet    json.RawMessage   `json:"ruleSet,omitempty"`
}

type schemaReference struct {
	Name    string `json:"name"`
	Subject string `json:"subject"`
	Version int    `json:"version"`
}

// schemaEncoder serializes the keys or the values of a console producer.
type schemaEncoder struct {
	*schemaTool
	policy  confluent.Policy
	codec   serde.ToolCodec
	subject string
	// own is the schema that the properties name, and source is its registration. own is nil if they name none.
	own    *serde.Schema
	source registration
	// target is the schema to write with, and id is its ID. target is nil until the first record needs it.
	target *serde.Schema
	id     int32
}

// newEncoder returns the encoder for the part "key" or "value". It changes nothing in the registry.
func (t *schemaTool) newEncoder(
	ctx context.Context, topic, part string, policy confluent.Policy, p stringProperties,
) (encodeFunc, error) {
	e := &schemaEncoder{schemaTool: t, policy: policy, codec: t.codec}
	e.codec.MessageName = strings.TrimSpace(p[part+".schema.full.name"])
	if err := e.readSchema(ctx, topic, part, p); err != nil {
		return nil, err
	}
	name := e.codec.MessageName
	if e.own != nil {
		name = cmp.Or(name, e.own.Name())
	} else if !policy.UsesLatest && policy.FixedID < 0 {
		return nil, cmdline.WithHint(failf("Must provide the %s schema in either %[1]s.schema, %[1]s.schema.id, or "+
			"%[1]s.schema.file", part), "to use the latest schema of the topic, pass --property auto.register=false "+
			"--property use.latest.version=true")
	}
	var err error
	e.subject, err = policy.Subject(topic, name)
	return func(text []byte) ([]byte, error) { return e.encode(ctx, text) }, err
}

// readSchema sets e.own and e.source from the properties.
func (e *schemaEncoder) readSchema(ctx context.Context, topic, part string, p stringProperties) error {
	if text, ok := p[part+".schema.id"]; ok {
		id, err := strconv.ParseInt(text, 10, 32)
		if err != nil {
			return failf("Error parsing %s.schema.id as int", part)
		}
		if e.own, err = e.byID(schema.ID{Number: int32(id)}, topic+"-"+part); err != nil {
			return err
		}
		e.source, err = e.registrationOf(ctx, int32(id), topic+"-"+part)
		return err
	}
	text, ok := p[part+".schema"]
	if !ok {
		if p[part+".schema.file"] == "" {
			return nil
		}
		content, err := os.ReadFile(p[part+".schema.file"])
		if err != nil {
			return fmt.Errorf("read %s.schema.file: %w", part, err)
		}
		text = string(content)
	}
	e.source.Schema = text
	for key, field := range map[string]any{
		".refs": &e.source.References, ".metadata": &e.source.Metadata, ".rule.set": &e.source.RuleSet,
	} {
		if err := json.Unmarshal([]byte(p.get(part+key, "null")), field); err != nil {
			return fmt.Errorf("parse %s: %w", part+key, err)
		}
	}
	imports, err := e.imports(ctx)
	if err != nil {
		return err
	}
	if e.own, err = e.schemas.ParseWithImports(e.language.kind, text, imports); err != nil {
		return fmt.Errorf("the %s schema is not valid %s: %w", part, e.language.title, err)
	}
	e.source.Type = string(e.own.Parsed().Type())
	return e.source.checkNoRules()
}

// imports returns the schemas that e.source refers to, directly or indirectly.
func (e *schemaEncoder) imports(ctx context.Context) (imports []schema.Import, _ error) {
	seen := map[string]bool{}
	for _, ref := range e.source.References {
		var found registryclient.Schema
		version, err := e.client.Version(ctx, ref.Subject, ref.Version)
		if err == nil {
			found, err = e.client.SchemaByID(ctx, fmt.Sprint(version.ID), ref.Subject)
		}
		if err != nil {
			return nil, fmt.Errorf("get the reference %s: %w", ref.Name, err)
		}
		for _, imported := range append(found.Imports, registryclient.Import{Name: ref.Name, Text: found.Text}) {
			if !seen[imported.Name] {
				seen[imported.Name] = true
				imports = append(imports, schema.Import(imported))
			}
		}
	}
	return imports, nil
}

// registrationOf returns the registration of a schema, or an error if the schema has rules for writing records.
func (e *schemaEncoder) registrationOf(ctx context.Context, id int32, subject string) (r registration, _ error) {
	target := fmt.Sprintf("/schemas/ids/%d", id)
	err := e.client.Do(ctx, http.MethodGet, target+"?subject="+url.QueryEscape(subject), nil, &r)
	if err != nil {
		// The subject may not have the schema yet.
		err = e.client.Do(ctx, http.MethodGet, target, nil, &r)
	}
	if err != nil {
		return r, fmt.Errorf("get the schema with the ID %d: %w", id, err)
	}
	return r, r.checkNoRules()
}

// checkNoRules returns an error if Confluent's serializer would apply rules to a record.
func (r registration) checkNoRules() error {
	var rules registryclient.RuleSet
	if len(r.RuleSet) > 0 {
		if err := json.Unmarshal(r.RuleSet, &rules); err != nil {
			return fmt.Errorf("parse the rule set: %w", err)
		}
	}
	if err := rules.CheckWritable(); err != nil {
		return cmdline.WithHint(failf("%v", err), registryclient.RulesHint)
	}
	return nil
}

func (e *schemaEncoder) encode(ctx context.Context, text []byte) ([]byte, error) {
	isTombstone := e.language.kind == serde.Avro && string(bytes.TrimSpace(text)) == "null"
	if e.own != nil && (e.target == nil || isTombstone) {
		// Neither an invalid record nor a tombstone registers the schema.
		if _, err := e.encodeWith(e.own, text); err != nil || isTombstone {
			return nil, err
		}
	}
	if e.target == nil {
		if err := e.resolve(ctx); err != nil {
			return nil, err
		}
	}
	data, err := e.encodeWith(e.target, text)
	if isTombstone {
		return nil, err
	}
	return data, err
}

func (e *schemaEncoder) encodeWith(s *serde.Schema, text []byte) ([]byte, error) {
	data, err := e.codec.Encode(s, e.id, text)
	if err != nil {
		return nil, fmt.Errorf("the text does not match the %s schema: %w", e.language.title, err)
	}
	return data, nil
}

// resolve sets e.target and e.id. It may register e.source.
func (e *schemaEncoder) resolve(ctx context.Context) (err error) {
	version := registryclient.Version{ID: e.policy.FixedID}
	action, path := "look up the schema in", registryclient.SubjectPath(e.subject)
	query := "?normalize=" + strconv.FormatBool(e.config.Normalizes)
	switch {
	case e.policy.Registers:
		action = "register the schema in"
		err = e.client.Do(ctx, http.MethodPost, path+"/versions"+query, e.source, &version)
	case e.policy.UsesLatest:
		action = "get the latest version of"
		version, err = e.client.Version(ctx, e.subject, -1)
	case e.policy.FixedID < 0:
		err = e.client.Do(ctx, http.MethodPost, path+query, e.source, &version)
	}
	if err != nil {
		return fmt.Errorf("%s the subject %s: %w", action, e.subject, err)
	}
	// A new version inherits the rules of the subject.
	if _, err := e.registrationOf(ctx, version.ID, e.subject); err != nil {
		return err
	}
	id := schema.ID{Number: version.ID}
	target, err := e.byID(id, e.subject)
	if err == nil && e.own != nil {
		err = e.policy.CheckCompatible(id, target.Parsed(), e.own.Parsed())
	}
	if err == nil {
		e.target, e.id = target, version.ID
	}
	return err
}

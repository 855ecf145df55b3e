package builtin

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"flag"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"moldau.dev/moldau/connect"
	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/connect/catalog"
)

var configsDir = flag.String("configs", "", "a directory with connector configurations in the JSON of the REST API")

// TestConfigsInDirectory reports which configurations a worker accepts, and why it rejects the others. It needs no
// servers:
//
//	go test ./internal/connect/builtin -v -run TestConfigsInDirectory -configs DIR
func TestConfigsInDirectory(t *testing.T) {
	if *configsDir == "" {
		t.Skip("-configs is not set")
	}
	files, err := filepath.Glob(filepath.Join(*configsDir, "*.json"))
	if err != nil || len(files) == 0 {
		t.Fatalf("%s has no JSON files: %v", *configsDir, err)
	}
	plugins, accepted := Catalog(), 0
	env := catalog.Environment{IsExactlyOnce: true, Files: connect.Files{"/"}, Converters: map[string]string{
		"key.converter": "JsonConverter", "value.converter": "JsonConverter",
		"header.converter": "SimpleHeaderConverter",
	}}
	for _, file := range files {
		name := filepath.Base(file)
		values := parseConfig(t, file, must.Get(os.ReadFile(file))(t))
		pipeline, err := plugins.Build(values, env, connect.ConverterOptions{})
		if err == nil {
			accepted++
			t.Logf("%s: accepted", name)
		}
		for _, e := range catalog.SettingErrors(err) {
			t.Logf("%s: rejected: %v", name, e)
		}
		for _, warning := range pipeline.Warnings {
			t.Logf("%s: warning: %s", name, warning)
		}
	}
	t.Logf("%d of %d configurations are accepted", accepted, len(files))
}

func TestKeysOfTheOriginalsAreDeclared(t *testing.T) {
	for class, keys := range map[string][]string{
		"PostgresConnector":     {"database.exclude.list", "database.targetServerType"},
		"MySqlConnector":        {"schema.include.list", "schema.exclude.list", "schema.whitelist"},
		"MirrorSourceConnector": {"clusters"},
		"AvroConverter":         {"specific.avro.reader", "avro.fail.on.trailing.data", "validation.rules.fail.fast"},

		"io.aiven.kafka.connect.http.HttpSinkConnector":             {"oauth2.token.renew.on.status.codes"},
		"io.aiven.connect.elasticsearch.ElasticsearchSinkConnector": {"topic.index.map"},
	} {
		plugin, err := Catalog().Find(class, catalog.Source, catalog.Sink, catalog.Converter)
		if err != nil {
			t.Error(err)
			continue
		}
		for _, key := range keys {
			if connect.Lookup(plugin.Settings, key) == nil {
				t.Errorf("%s does not declare %s", class, key)
			}
		}
	}
}

func TestHarmfulSettingsCauseWarnings(t *testing.T) {
	const source = "connector.class=Datagen kafka.topic=t quickstart=users "
	const url = "connection.url=jdbc:postgresql://db/d?user=u "
	const defaultSink = "connector.class=io.debezium.connector.jdbc.JdbcSinkConnector topics=t " + url
	const sink = defaultSink + "delete.enabled=false "
	const poller = "connector.class=io.confluent.connect.jdbc.JdbcSourceConnector mode=bulk topic.prefix=p " + url
	const protobuf = "value.converter=Protobuf value.converter.schema.registry.url=http://registry "
	env := catalog.Environment{Converters: map[string]string{
		"key.converter": "Json", "value.converter": "Json", "header.converter": "SimpleHeader",
	}}
	for settings, want := range map[string]string{
		source:            "",
		source + protobuf: "optional.for.nullables",
		source + protobuf + "value.converter.optional.for.nullables=true": "",
		source + protobuf + "value.converter.wrapper.for.nullables=true":  "",
		sink + protobuf:                "",
		sink + "truncate.enabled=true": "one partition",
		defaultSink:                    "delete.enabled",
		poller:                         "timestamp.granularity",
		poller + "timestamp.granularity=micros_long": "",
	} {
		values := map[string]string{"name": "c"}
		for setting := range strings.FieldsSeq(settings) {
			key, value, _ := strings.Cut(setting, "=")
			values[key] = value
		}
		pipeline, err := Catalog().Build(values, env, connect.ConverterOptions{})
		got := strings.Join(pipeline.Warnings, "\n")
		if err != nil || !strings.Contains(got, want) || (got == "") != (want == "") || len(got) > 250 {
			t.Errorf("%s: got the error %v and the warnings %q, want %q", settings, err, got, want)
		}
	}
}

func TestDocumentedConfigurationsCauseNoWarnings(t *testing.T) {
	env := catalog.Environment{IsExactlyOnce: true, Files: connect.Files{"/"}, Converters: map[string]string{
		"key.converter": "Json", "value.converter": "Json", "header.converter": "SimpleHeader",
	}}
	options := connect.ConverterOptions{Registry: func(context.Context, string, string, []byte, any) error {
		return errors.ErrUnsupported
	}}
	start, count := regexp.MustCompile(`\{\s*"name":\s*"[^"]*",\s*"config":`), 0
	for _, pattern := range []string{"*.md", "docs/*/*.md", "docs/*/*/*.md", "examples/*/*.json"} {
		for _, file := range must.Get(filepath.Glob("../../../" + pattern))(t) {
			text := must.Get(os.ReadFile(file))(t)
			for _, match := range start.FindAllIndex(text, -1) {
				count++
				// A configuration may be invalid here, because it refers to files or to a team's own connector.
				pipeline, err := Catalog().Build(parseConfig(t, file, text[match[0]:]), env, options)
				if err != nil {
					t.Logf("%s: %v", file, err)
				}
				if len(pipeline.Warnings) > 0 {
					t.Errorf("%s: %q", file, pipeline.Warnings)
				}
			}
		}
	}
	if count == 0 {
		t.Error("found no configurations")
	}
}

// parseConfig parses the body of a request that creates a connector. It ignores the text after the body.
func parseConfig(t *testing.T, file string, text []byte) map[string]string {
	t.Helper()
	var request struct {
		Name   string
		Config map[string]json.RawMessage
	}
	if err := json.NewDecoder(bytes.NewReader(text)).Decode(&request); err != nil {
		t.Fatalf("%s: %v", file, err)
	}
	values := map[string]string{"name": request.Name}
	for key, raw := range request.Config {
		value := string(raw)
		_ = json.Unmarshal(raw, &value) // A number or a Boolean keeps its text.
		values[key] = value
	}
	return values
}

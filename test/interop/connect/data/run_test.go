package data

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"net/http/httptest"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"moldau.dev/moldau/connect"
	"moldau.dev/moldau/internal/connect/catalog"
	"moldau.dev/moldau/internal/connect/transforms"
	"moldau.dev/moldau/internal/schema/converters"
	"moldau.dev/moldau/internal/schema/converters/confluent"
	"moldau.dev/moldau/internal/schema/converters/confluent/registrytest"
)

const goldenFile = "testdata/java.txt"

// testCase is one use of a plug-in. A converter decodes bytes, or else encodes value and decodes the result.
type testCase struct {
	name, class string
	config      map[string]string
	topic       string
	key, value  connect.Data
	bytes       []byte
	// registered is the type and the text of a schema that the subject t-value has before the case runs.
	registered [2]string
}

func TestResultsEqualRecordedJavaResults(t *testing.T) { compare(t, readGolden(t)) }

// compare runs all cases in Go. java holds the expected results by the name of the case.
func compare(t *testing.T, java map[string]string) {
	plugins := slices.Concat(converters.Plugins(), confluent.Plugins(), transforms.Plugins())
	cases := allCases()
	if len(java) != len(cases) {
		t.Errorf("there are %d Java results for %d cases; run the e2e test with -update", len(java), len(cases))
	}
	for _, c := range cases {
		config, registry := c.start(t)
		result, err := c.run(t, plugins, config)
		if err != nil {
			result = append(result, "error")
		}
		got, want := summarize(result, registry), java[c.name]
		if reason, isKnown := knownDifferences()[c.name]; isKnown && got == want {
			t.Errorf("%s: the results are equal, but should differ because %s", c.name, reason)
		} else if !isKnown && got != want {
			t.Errorf("%s\n  Go:   %s\n  Java: %s\n  error: %v", c.name, got, want, err)
		}
	}
}

// start returns the configuration of the case. A converter of Confluent gets its own registry.
func (c testCase) start(t *testing.T) (map[string]string, *registrytest.Registry) {
	config, registry := maps.Clone(c.config), &registrytest.Registry{}
	if strings.HasPrefix(c.class, "io.confluent.") {
		server := httptest.NewServer(registry)
		t.Cleanup(server.Close)
		config["schema.registry.url"] = server.URL
	}
	if c.registered[0] != "" {
		registry.Register("t-value", c.registered[0], c.registered[1])
	}
	return config, registry
}

// Confluent writes the two members of a Protobuf field's parameter in an order that depends on identity hash codes.
var valueBeforeKey = regexp.MustCompile(`(value: ".*")(,\s+)(key: ".*")`)

// summarize returns a result and the registered schemas as one line.
func summarize(result []string, registry *registrytest.Registry) string {
	for _, s := range registry.Schemas() {
		result = append(result, s.Subject, valueBeforeKey.ReplaceAllString(s.Text, "$3$2$1"))
	}
	for i, part := range result {
		// Java's transforms return maps of several classes and capacities, so the order of their entries varies.
		if strings.HasPrefix(part, `{"schema":null`) {
			decoder := json.NewDecoder(strings.NewReader(part))
			decoder.UseNumber()
			var tree any
			_ = decoder.Decode(&tree)
			sorted, _ := json.Marshal(tree)
			part = string(sorted)
		}
		quoted := fmt.Sprintf("%+q", part)
		result[i] = strings.ReplaceAll(quoted[1:len(quoted)-1], `\"`, `"`)
	}
	return strings.Join(result, " | ")
}

func readGolden(t *testing.T) map[string]string {
	text, err := os.ReadFile(goldenFile)
	if err != nil {
		t.Fatal(err)
	}
	results := map[string]string{}
	for line := range strings.Lines(string(text)) {
		name, result, _ := strings.Cut(strings.TrimSuffix(line, "\n"), "\t")
		results[name] = result
	}
	return results
}

// run has the same steps as testdata/Cases.java.
func (c testCase) run(t *testing.T, plugins catalog.Catalog, values map[string]string) ([]string, error) {
	plugin, err := plugins.Find(c.class, catalog.Converter, catalog.Transform, catalog.Predicate)
	if err != nil {
		t.Fatal(err)
	}
	// These are Java's defaults. Moldau's defaults keep null.
	for name, value := range map[string]string{
		"replace.null.with.default": "true", "ignore.default.for.nullables": "false",
	} {
		values[name] = cmp.Or(values[name], value)
	}
	config, err := connect.NewConfig(plugin.Settings, values)
	if err != nil {
		return nil, err
	}
	r := connect.Record{
		Topic: c.topic, Partition: new(int32(3)), Offset: new(int64(42)), Timestamp: time.UnixMilli(1700000000123),
		Key: c.key, Value: c.value, Headers: []connect.Header{{Key: "trace", Data: connect.String("abc")}},
	}
	switch catalog.KindOf(plugin) {
	case catalog.Predicate:
		predicate, err := plugin.NewPredicate(config)
		if err != nil {
			return nil, err
		}
		return []string{fmt.Sprint(predicate(&r))}, nil
	case catalog.Transform:
		transform, err := plugin.NewTransform(config)
		if err != nil {
			return nil, err
		}
		return c.transform(t, transform, r)
	}
	converter, err := plugin.NewConverter(config, connect.ConverterOptions{})
	if err != nil {
		return nil, err
	}
	return c.convert(t.Context(), converter)
}

// transform also checks that the input stays unchanged, and that a second record gets the same schemas.
func (c testCase) transform(t *testing.T, transform connect.Transform, input connect.Record) ([]string, error) {
	before, _ := describe(input)
	first, second := input, input
	keep, err := transform(&first)
	_, _ = transform(&second)
	if after, _ := describe(input); !slices.Equal(before, after) {
		t.Errorf("%s: the transform has modified its input", c.name)
	}
	switch {
	case err != nil:
		return nil, err
	case !keep:
		return []string{"dropped"}, nil
	case first.Key.Schema != second.Key.Schema || first.Value.Schema != second.Value.Schema:
		t.Errorf("%s: equal records have got different schemas", c.name)
	}
	return describe(first)
}

func (c testCase) convert(ctx context.Context, converter connect.Converter) (result []string, err error) {
	b := c.bytes
	if b == nil {
		if b, err = converter.Encode(ctx, "t", c.value); err != nil {
			return nil, err
		}
		latin1 := make([]rune, len(b))
		for i := range b {
			latin1[i] = rune(b[i])
		}
		result = []string{"bytes " + string(latin1)}
		if b == nil {
			result[0] = "null"
		}
	}
	// The second call uses the converter's caches.
	_, _ = converter.Decode(ctx, "t", b)
	decoded, err := converter.Decode(ctx, "t", b)
	if err != nil {
		return result, err
	}
	text, err := show(decoded)
	if err != nil {
		return result, err
	}
	return append(result, text), nil
}

func describe(r connect.Record) ([]string, error) {
	partition := "null"
	if r.Partition != nil {
		partition = fmt.Sprint(*r.Partition)
	}
	parts := []string{fmt.Sprint(r.Topic, " ", partition, " ", r.Timestamp.UnixMilli())}
	for _, header := range slices.Concat([]connect.Header{{Data: r.Key}, {Data: r.Value}}, r.Headers) {
		text, err := show(header.Data)
		switch {
		case err != nil:
			return nil, err
		case header.Key == "":
			parts = append(parts, text)
		case header.Key == "trace":
			parts = append(parts, header.Key)
		default:
			parts = append(parts, header.Key, text)
		}
	}
	return parts, nil
}

func envelope(data connect.Data) ([]byte, error) {
	return converters.NewJSON(converters.JSONFormat{}, true).Encode(context.Background(), "t", data)
}

func show(data connect.Data) (string, error) {
	b, err := envelope(data)
	if b == nil {
		return "null", err
	}
	return string(b), nil
}

package confluent

import (
	"encoding/pem"
	"errors"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"

	"moldau.dev/moldau/connect"
	"moldau.dev/moldau/connect/connecttest"
	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/schema"
	"moldau.dev/moldau/internal/schema/converters"
	"moldau.dev/moldau/internal/schema/converters/confluent/registrytest"
	"moldau.dev/moldau/internal/schema/registryclient"
	"moldau.dev/moldau/internal/schema/row"
)

// test/interop/connect/data compares the schemas and the bytes with Confluent's.

// These are the indexes of the converters in Plugins.
const (
	avro = iota
	protobuf
	jsonSchema
)

// workerRegistry returns the options of a worker that has the registry.
func workerRegistry(registry http.Handler) connect.ConverterOptions {
	transport := registryclient.HTTP{URL: "http://registry", Do: func(r *http.Request) (*http.Response, error) {
		recorder := httptest.NewRecorder()
		registry.ServeHTTP(recorder, r)
		return recorder.Result(), nil
	}}
	return connect.ConverterOptions{Registry: transport.Send}
}

// configure takes settings in the form key=value.
func configure(plugin int, use connect.ConverterOptions, settings ...string) (connect.Converter, error) {
	values := map[string]string{"retries.wait.ms": "0"}
	for _, setting := range settings {
		key, value, _ := strings.Cut(setting, "=")
		values[key] = value
	}
	config, err := connect.NewConfig(Plugins()[plugin].Settings, values)
	if err != nil {
		return nil, err
	}
	return Plugins()[plugin].NewConverter(config, use)
}

func mustConfigure(t testing.TB, plugin int, use connect.ConverterOptions, settings ...string) connect.Converter {
	c, err := configure(plugin, use, settings...)
	if err != nil {
		t.Fatal(err)
	}
	return c
}

// order returns a struct with a new schema.
func order() connect.Data {
	s := &connect.Schema{Type: connect.TypeStruct, Name: "Order", Fields: []connect.Field{
		{
			Name:   "id",
			Schema: &connect.Schema{Type: connect.TypeInt32},
		},
		{Name: "note", Schema: connect.String("").Schema},
	}}
	return connect.Data{Schema: s, Value: connect.NewStruct(s, int32(7), "x")}
}

func checkDecode(t *testing.T, c connect.Converter, b []byte, want string) {
	t.Helper()
	data, err := c.Decode(t.Context(), "t", b)
	if got, _ := converters.AppendJSON(nil, data); err != nil || string(got) != want {
		t.Errorf("got %s, %v, want %s", got, err, want)
	}
}

// monitored returns a converter that reports to the monitor.
func monitored(t *testing.T, plugin int, registry http.Handler, values map[string]string) (
	connect.Converter, *connecttest.Monitor,
) {
	config, monitor := connecttest.Config(t, Plugins()[plugin], values), new(connecttest.Monitor)
	config.Monitor = monitor
	return must.Get(Plugins()[plugin].NewConverter(config, workerRegistry(registry)))(t), monitor
}

func TestProtobufReportsChangedValues(t *testing.T) {
	text := connect.String("").Schema
	list := &connect.Schema{Type: connect.TypeArray, Optional: true, Elem: text}
	dictionary := &connect.Schema{
		Type: connect.TypeMap, Optional: true, Key: &connect.Schema{Type: connect.TypeString}, Elem: text,
	}
	date := &connect.Schema{Type: connect.TypeInt32, Optional: true, Name: "io.debezium.time.Date"}
	withDefault := &connect.Schema{Type: connect.TypeString, Optional: true, Default: "new"}
	keepsNull := map[string]string{"optional.for.nullables": "true"}
	for i, c := range []struct {
		settings map[string]string
		schema   *connect.Schema
		value    any
		want     string
	}{
		{keepsNull, list, []any{}, ""},
		{keepsNull, list, nil, "null in the field v"},
		{keepsNull, dictionary, nil, "null in the field v"},
		{keepsNull, dictionary, map[string]any{"a": nil}, ""},
		{keepsNull, text, nil, ""},
		{keepsNull, date, nil, ""},
		{keepsNull, date, int32(1), "io.debezium.time.Date"},
		{nil, text, "a", ""},
		{nil, text, nil, "null in the field v"},
		{nil, withDefault, nil, "null in the field v"},
		{nil, dictionary, map[string]any{"a": nil}, "null in a map"},
		{map[string]string{keepNullKey: "false"}, withDefault, nil, ""},
	} {
		converter, monitor := monitored(t, protobuf, new(registrytest.Registry), c.settings)
		s := &connect.Schema{Type: connect.TypeStruct, Fields: []connect.Field{{Name: "v", Schema: c.schema}}}
		must.Get(converter.Encode(t.Context(), "t", connect.Data{Schema: s, Value: connect.NewStruct(s, c.value)}))(t)
		if got := monitor.Alert("values_changed"); !strings.Contains(got, c.want) || (got == "") != (c.want == "") {
			t.Errorf("case %d: got the alert %q, want %q", i, got, c.want)
		}
	}
}

func TestReadersReportChangedValues(t *testing.T) {
	const message = `syntax = "proto3"; import "google/protobuf/timestamp.proto";
		message M { uint64 n = 1; google.protobuf.Timestamp t = 2; }`
	const number = `{"type":"object","properties":{"price":{"type":"number"}}}`
	for _, c := range []struct {
		plugin              int
		text, payload, want string
	}{
		{protobuf, message, "\x00\x08\x01\x12\x04\x10\xc0\x84\x3d", ""}, // The timestamp is one millisecond.
		{protobuf, message, "\x00\x12\x02\x10\x01", "milliseconds"},
		{protobuf, message, "\x00\x08" + strings.Repeat("\xff", 9) + "\x01", "negative"},
		{avro, `"string"`, "\x04é", ""},
		{avro, `"string"`, "\x02\xe9", "UTF-8"},
		{jsonSchema, number, `{"price":0.1}`, ""},
		{jsonSchema, number, `{"price":12345678901234567.89}`, "rounded"},
	} {
		registry := new(registrytest.Registry)
		registry.Register("t-value", []string{"AVRO", "PROTOBUF", "JSON"}[c.plugin], c.text)
		converter, monitor := monitored(t, c.plugin, registry, nil)
		must.Get(converter.Decode(t.Context(), "t", append(schema.AppendID(nil, 1), c.payload...)))(t)
		if got := monitor.Alert("values_changed"); !strings.Contains(got, c.want) || (got == "") != (c.want == "") {
			t.Errorf("%q: got the alert %q, want %q", c.payload, got, c.want)
		}
	}
}

func TestARegistryIsRequired(t *testing.T) {
	for _, settings := range [][]string{nil, {"schema.registry.url=user:secret@host"}} {
		_, err := configure(avro, connect.ConverterOptions{}, settings...)
		if e, ok := errors.AsType[*connect.SettingError](
			err,
		); !ok || e.Name != urlKey ||
			strings.Contains(e.Error(), "secret") {
			t.Errorf("%v: got %v", settings, err)
		}
	}
}

func TestEqualSchemasAreRegisteredOnce(t *testing.T) {
	var registry registrytest.Registry
	requests := 0
	use := workerRegistry(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		requests++
		registry.ServeHTTP(w, r)
	}))
	use.IsKey = true
	c := mustConfigure(t, avro, use)
	for range 3 {
		if _, err := c.Encode(t.Context(), "t", order()); err != nil {
			t.Fatal(err)
		}
	}
	if got := registry.Schemas(); requests != 1 || got[0].Subject != "t-key" {
		t.Errorf("got %d requests and the schemas %v", requests, got)
	}
}

func TestDryRunRegistersNothing(t *testing.T) {
	var registry registrytest.Registry
	use := workerRegistry(&registry)
	use.IsDryRun = true
	dryRun := mustConfigure(t, avro, use)
	if _, err := dryRun.Encode(t.Context(), "t", order()); err != nil || len(registry.Schemas()) > 0 {
		t.Errorf("got %v and the schemas %v", err, registry.Schemas())
	}
}

func TestOnlyOutagesAreRetriable(t *testing.T) {
	for status, wantRequests := range map[int]int{503: 4, 429: 4, 409: 1, 401: 1} {
		requests := 0
		c := mustConfigure(t, avro, workerRegistry(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			requests++
			w.WriteHeader(status)
		})))
		_, err := c.Encode(t.Context(), "t", order())
		if err == nil || connect.IsRetriable(err) != (wantRequests > 1) || requests != wantRequests {
			t.Errorf("status %d: got %v after %d requests", status, err, requests)
		}
	}
}

func TestFailoverWithTLSAndBasicAuth(t *testing.T) {
	var registry registrytest.Registry
	var failures atomic.Int32
	down := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		failures.Add(1)
		w.WriteHeader(http.StatusBadGateway)
	}))
	defer down.Close()
	up := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if user, password, _ := r.BasicAuth(); user != "ann" || password != "a:b" {
			w.WriteHeader(http.StatusUnauthorized)
			return
		}
		registry.ServeHTTP(w, r)
	}))
	defer up.Close()
	certificate := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: up.Certificate().Raw})
	c := mustConfigure(
		t,
		avro,
		connect.ConverterOptions{},
		"schema.registry.url="+down.URL+","+up.URL,
		"basic.auth.credentials.source=USER_INFO",
		"basic.auth.user.info=ann:a:b",
		"schema.registry.ssl.truststore.type=PEM",
		"schema.registry.ssl.truststore.certificates="+string(certificate),
	)
	b, err := c.Encode(t.Context(), "t", order())
	if err != nil {
		t.Fatal(err)
	}
	checkDecode(t, c, b, `{"id":7,"note":"x"}`)
	if failures.Load() != 1 {
		t.Errorf("the failed server got %d requests, want 1", failures.Load())
	}
}

func TestSchemasFromTheRegistryAreMatchedByName(t *testing.T) {
	for plugin, latest := range map[int][2]string{
		avro: {"AVRO", `{"type":"record","name":"Order","fields":[{"name":"unit","type":"string","default":""},` +
			`{"name":"id","type":["null","long"]}]}`},
		protobuf: {"PROTOBUF", `syntax = "proto3"; message Other {} message Order { string unit = 3; int64 id = 1; }`},
	} {
		var registry registrytest.Registry
		use := workerRegistry(&registry)
		old, _ := mustConfigure(t, plugin, use).Encode(t.Context(), "t", order())
		registry.Register("t-value", latest[0], latest[1])
		const want = `{"unit":"","id":7}`
		checkDecode(t, mustConfigure(t, plugin, use, "use.latest.version=true"), old, want)
		for _, setting := range []string{"use.latest.version=true", "use.schema.id=2"} {
			c := mustConfigure(t, plugin, use, "auto.register.schemas=false", setting)
			b, err := c.Encode(t.Context(), "t", order())
			if err != nil {
				t.Fatal(err)
			}
			checkDecode(t, c, b, want)
		}
	}
}

func TestUnboundedSchemasAndValuesAreRejected(t *testing.T) {
	const emptyRecords = `{"type":"array","items":{"type":"record","name":"E","fields":[]}}`
	for _, c := range []struct {
		plugin           int
		schemaType, text string
		want             error
	}{
		{avro, "AVRO", `{"type":"record","name":"N","fields":[{"name":"next","type":["null","N"]}]}`, row.ErrRecursive},
		{avro, "AVRO", emptyRecords, row.ErrValueTooLarge},
		{jsonSchema, "JSON", `{"type":"object","properties":{"next":{"$ref":"#"}}}`, row.ErrRecursive},
	} {
		var registry registrytest.Registry
		registry.Register("t-value", c.schemaType, c.text)
		_, err := mustConfigure(
			t,
			c.plugin,
			workerRegistry(&registry),
		).Decode(t.Context(), "t", []byte("\x00\x00\x00\x00\x01\xfe\xff\xff\x7f"))
		if !errors.Is(err, c.want) {
			t.Errorf("%s: got %v, want %v", c.text, err, c.want)
		}
	}
}

// FuzzDecode reads any payload with any schema, and writes the result in all formats.
func FuzzDecode(f *testing.F) {
	f.Add(uint8(avro), `{"type":"record","name":"R","fields":[{"name":"u","type":["null","int",{"type":"map",`+
		`"values":{"type":"enum","name":"E","symbols":["A"]}}],"default":null},{"name":"f","type":{"type":"fixed",`+
		`"name":"F","size":1,"logicalType":"decimal","precision":2}}]}`, []byte("\x04\x02\x02k\x00\x00\x01"))
	f.Add(
		uint8(protobuf),
		`syntax = "proto3"; import "google/protobuf/struct.proto"; message M { oneof o { uint64 a = 1; `+
			`M2 b = 2; } map<int32, string> m = 3; google.protobuf.Struct s = 4; } message M2 { repeated bool r = 1; }`,
		[]byte("\x00\x08\x01\x1a\x02\x08\x01"),
	)
	f.Add(
		uint8(jsonSchema),
		`{"allOf":[{"properties":{"a":{"type":["integer","string"],"default":1}}},{"properties":{"m":`+
			`{"type":"array","connect.type":"map","items":`+
			`{"properties":{"key":{"type":"number"},"value":{"enum":["x"]}}}}}}]}`,
		[]byte(`{"a":"s","m":[{"key":1,"value":"x"}]}`),
	)
	var formats []format
	for plugin := range Plugins() {
		formats = append(formats, mustConfigure(f, plugin, workerRegistry(nil)).(*converter).format)
	}
	f.Fuzz(func(_ *testing.T, index uint8, text string, payload []byte) {
		from := formats[int(index)%len(formats)]
		source, err := schema.Parse(schema.Source{Type: from.schemaType(), Text: text, Lax: true})
		if err != nil {
			return
		}
		read, err := from.newReader(source, 1)
		if err != nil {
			return
		}
		if data, err := read(payload); err == nil {
			for _, to := range formats {
				rewrite(to, data)
			}
		}
	})
}

func rewrite(to format, data connect.Data) {
	if generated, _, err := to.generate(data.Schema); err == nil && !to.isTombstone(data) {
		if write, err := to.newWriter(data.Schema, generated); err == nil {
			_, _ = write(nil, data.Value)
		}
	}
}

// withField returns a struct whose only field is named f.
func withField(field *connect.Schema, value any) connect.Data {
	s := &connect.Schema{Type: connect.TypeStruct, Name: "R", Fields: []connect.Field{{Name: "f", Schema: field}}}
	return connect.Data{Schema: s, Value: connect.NewStruct(s, value)}
}

func TestReaderReplacesNullOnlyOnRequest(t *testing.T) {
	data := withField(&connect.Schema{Type: connect.TypeString, Optional: true, Default: "new"}, nil)
	for _, plugin := range []int{avro, jsonSchema} {
		use := workerRegistry(new(registrytest.Registry))
		keeper := mustConfigure(t, plugin, use)
		b := must.Get(keeper.Encode(t.Context(), "t", data))(t)
		checkDecode(t, keeper, b, `{"f":null}`)
		checkDecode(t, mustConfigure(t, plugin, use, keepNullKey+"=false"), b, `{"f":"new"}`)
	}
}

func TestOnlyTheProtobufConverterRejectsNullElements(t *testing.T) {
	element := &connect.Schema{Type: connect.TypeInt32, Optional: true}
	data := withField(&connect.Schema{Type: connect.TypeArray, Elem: element}, []any{nil})
	converter := mustConfigure(t, protobuf, workerRegistry(new(registrytest.Registry)))
	if _, err := converter.Encode(t.Context(), "t", data); err == nil {
		t.Error("the converter has accepted null")
	}
	language := Language{Type: schema.Protobuf}
	write := must.Get(language.NewWriter(data.Schema, must.Get(language.Generate(data.Schema))(t)))(t)
	if _, err := write(nil, data.Value); err != nil {
		t.Error(err)
	}
}

func TestProtobufKeepsNullInAMap(t *testing.T) {
	data := withField(&connect.Schema{
		Type: connect.TypeMap, Key: &connect.Schema{Type: connect.TypeString},
		Elem: &connect.Schema{Type: connect.TypeInt32, Optional: true},
	}, map[string]any{"k": nil})
	for _, setting := range []string{"optional.for.nullables=true", "wrapper.for.nullables=true"} {
		c := mustConfigure(t, protobuf, workerRegistry(new(registrytest.Registry)), setting)
		decoded := must.Get(c.Decode(t.Context(), "t", must.Get(c.Encode(t.Context(), "t", data))(t)))(t)
		if got := string(must.Get(converters.AppendJSON(nil, decoded))(t)); !strings.Contains(got, "null") {
			t.Errorf("%s: got %s", setting, got)
		}
	}
}

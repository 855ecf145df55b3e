package schema

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/cockroachdb/datadriven"
)

func parse(t *testing.T, typ Type, text string, imports ...Import) *Schema {
	t.Helper()
	s, err := Parse(Source{Type: typ, Text: text, Imports: imports})
	if err != nil {
		t.Fatalf("%.2000s: %v", text, err)
	}
	return s
}

func TestPrintedAndNormalizedSchemasMatchGoldenFile(t *testing.T) {
	datadriven.RunTest(t, "testdata/texts", func(t *testing.T, d *datadriven.TestData) string {
		typ := Type(d.Cmd)
		s, err := Parse(Source{Type: typ, Text: d.Input})
		if err != nil {
			return "error: " + err.Error()
		}
		if again := parse(t, typ, s.Text()).Text(); again != s.Text() {
			t.Errorf("the text changed after it was parsed and printed again:\n%s", again)
		}
		described := parse(t, typ, s.Format("serialized"))
		if described.Normalized() != s.Normalized() && !d.HasArg("undeclared") {
			t.Errorf("its descriptor is normalized to\n%s", described.Normalized())
		}
		text := s.Text() + "\n== normalized\n" + s.Normalized()
		if d.HasArg("descriptor") {
			text += "== from its descriptor\n" + described.Text()
		}
		return strings.NewReplacer("\n\n", "\n¶\n", " \n", " ¶\n").Replace(text)
	})
}

func TestCheckReportsIncompatibleChanges(t *testing.T) {
	message := func(body string) string { return `syntax="proto3"; message M {` + body + "}" }
	const list = `{"type":"object","properties":{"next":{"$ref":"#"},"v":{"type":"%s"}}}`
	for _, c := range []struct {
		typ                  Type
		writer, reader, want string
	}{
		{Protobuf, message("int32 a=1; string b=2;"), message("bool x=1; repeated bytes b=2; M c=3;"), ""},
		{Protobuf, message("int32 a=1;"), message("sint32 a=1;"), "FIELD_SCALAR_KIND_CHANGED M.a"},
		{Protobuf, message("int32 a=1;"), message("repeated int32 a=1;"), "FIELD_NUMERIC_LABEL_CHANGED M.a"},
		{Protobuf, message("optional int32 a=1;"), message(""), ""},
		{
			Protobuf, message("map<string,M> a=1;"), message("map<string,bool> a=1;"),
			"FIELD_KIND_CHANGED M.AEntry.value",
		},
		{Protobuf, message("message N {}"), message(""), "MESSAGE_REMOVED M.N"},
		{Protobuf, message("M a=1; M b=2;"), message("oneof o {M a=1; M b=2;}"), "MULTIPLE_FIELDS_MOVED_TO_ONEOF M.o"},
		{
			Protobuf, message("oneof o {M a=1;} M b=2;"), message("oneof o {M a=1; M b=2;}"),
			"FIELD_MOVED_TO_EXISTING_ONEOF M.o",
		},
		{Protobuf, message("oneof o {M a=1; M b=2;}"), message("oneof o {M a=1;}"), "ONEOF_FIELD_REMOVED M.b"},
		{Protobuf, "message M {}", "message M {required int32 a=1;}", "REQUIRED_FIELD_ADDED M.a"},
		{Protobuf, "package a;", "package b;", "PACKAGE_CHANGED the package"},
		{JSON, fmt.Sprintf(list, "integer"), fmt.Sprintf(list, "number"), ""},
		{JSON, fmt.Sprintf(list, "number"), fmt.Sprintf(list, "integer"), "TYPE_NARROWED #/properties/v"},
		{
			JSON, `{"type":"object"}`, `{"properties":{"a":{"type":"null"}}}`,
			"PROPERTY_ADDED_TO_OPEN_CONTENT_MODEL #/properties/a",
		},
		{JSON, `{"additionalProperties":false}`, `{"properties":{"a":{"type":"null"}}}`, ""},
		{
			JSON, `{"properties":{"a":{}}}`, `{"properties":{"a":{}},"required":["a"]}`,
			"REQUIRED_ATTRIBUTE_ADDED #/properties/a",
		},
		{JSON, `{"type":"string"}`, `{"oneOf":[{"type":"null"},{"type":"string"}]}`, ""},
		{
			JSON, `{"type":["string","null"],"maxLength":5}`, `{"type":["null","string"],"maxLength":4}`,
			"MAX_LENGTH_DECREASED #/maxLength",
		},
		{JSON, `{"type":"string","enum":["a","b"]}`, `{"type":"string","enum":["a"]}`, "ENUM_ARRAY_NARROWED #"},
		{JSON, `{"multipleOf":0.3}`, `{"multipleOf":0.1}`, ""},
		{
			JSON, `{"items":[{}]}`, `{"prefixItems":[{},{"type":"null"}]}`,
			"ITEM_ADDED_TO_OPEN_CONTENT_MODEL #/prefixItems/1",
		},
	} {
		var got []string
		for _, d := range Check(parse(t, c.typ, c.reader), parse(t, c.typ, c.writer), Strict) {
			got = append(got, d.Kind, d.Path)
		}
		if joinWords(got...) != c.want {
			t.Errorf("reader %s, writer %s: got %v, want %s", c.reader, c.writer, got, c.want)
		}
	}
}

func TestIncompatibleChangeInImportedSchemaIsDetected(t *testing.T) {
	for typ, c := range map[Type][3]string{
		Avro: {`["null","I"]`, `{"type":"fixed","name":"I","size":1}`, `{"type":"fixed","name":"I","size":2}`},
		Protobuf: {
			`import "I"; message M {optional I i=1;}`, "message I {optional bool a=1;}",
			"message I {optional string a=1;}",
		},
		JSON: {
			`{"$id":"http://example.com/a/m","items":{"$ref":"I#/$defs/a"}}`, `{"$defs":{"a":{"type":"null"}}}`,
			`{"$defs":{"a":{"type":"string"}}}`,
		},
	} {
		a := parse(t, typ, c[0], Import{"I", c[1]})
		b := parse(t, typ, c[0], Import{"I", c[2]})
		if len(Check(a, b, "")) != 1 || Check(a, a, "") != nil {
			t.Errorf("%s: %v", typ, Check(a, b, ""))
		}
	}
}

func TestLaxModeAcceptsInvalidSchemasOfOlderRegistries(t *testing.T) {
	for _, s := range []Source{
		{Text: `{"type":"fixed","name":"a-b.F","size":1}`},
		{
			Text: `{"type":"record","name":"F","fields":[{"name":"r","type":{"type":"record","name":"a.R",` +
				`"fields":[{"name":"f","type":["null","F"]}]}}]}`,
		},
		{Type: JSON, Text: `{"required":true}`},
		{Type: Protobuf, Text: `message M {int32 a=1;}`},
		{
			Type:    Protobuf,
			Text:    `import "i.proto"; message M {optional I a=1;}`,
			Imports: []Import{{"other", "message I {}"}},
		},
	} {
		for _, s.Lax = range []bool{false, true} {
			if _, err := Parse(s); (err == nil) != s.Lax {
				t.Errorf("%+v: %v", s, err)
			}
		}
	}
}

// Confluent's Java serializer sends a map entry named labelEntry for a schema that it has parsed from text with a map
// field.
func TestMapEntryWithNonstandardNameIsAccepted(t *testing.T) {
	written := parse(t, Protobuf, `syntax="proto3"; message M { map<string,bool> label = 1; }`)
	sent := parse(t, Protobuf, `syntax="proto3"; message M { repeated .M.labelEntry label = 1; `+
		`message labelEntry { option map_entry = true; string key = 1; bool value = 2; } }`)
	if sent.Normalized() != written.Normalized() || Check(sent, written, "") != nil ||
		!strings.Contains(sent.Text(), "message labelEntry") {
		t.Errorf("%s\n%s\n%v", sent.Text(), sent.Normalized(), Check(sent, written, ""))
	}
}

func TestWellKnownImportsCompile(t *testing.T) {
	for line := range strings.Lines(wellKnown) {
		if name, ok := strings.CutPrefix(strings.TrimSpace(line), "-- "); ok {
			parse(t, Protobuf, `import "`+name+`";`)
		}
	}
}

func TestRetagAddsAndRemovesTags(t *testing.T) {
	for typ, c := range map[Type][2]string{
		Avro:     {`{"type":"record","name":"a.R","fields":[{"name":"f","type":"int"}]}`, "a.R.f"},
		Protobuf: {"message R {oneof o {int32 f=1;}}", "R.f"},
		JSON:     {`{"items":{"properties":{"f":{}}}}`, "array.object.f"},
	} {
		s := parse(t, typ, c[0])
		tags := []Tags{{Entity{c[1], fieldEntity}, []string{"PII"}}}
		tagged, err := s.Retag(nil, tags, nil)
		if err != nil || fmt.Sprint(tagged.Tags()) != fmt.Sprint(tags) || s.Tags() != nil {
			t.Fatalf("%s: %v", typ, err)
		}
		if again, err := tagged.Retag(nil, nil, tags); err != nil || again.Text() != s.Text() {
			t.Errorf("%s: %v", typ, err)
		}
	}
}

// Without the limits of the parser, each of these schemas would use unbounded time or memory.
func TestMaliciousSchemasAreRejectedWithBoundedWork(t *testing.T) {
	t.Parallel()
	many := strings.Repeat
	for name, s := range map[string]Source{
		"deep JSON":     {Text: many("[", 1_000_000)},
		"large":         {Text: `"int"` + many(" ", MaxSize)},
		"huge exponent": {Type: JSON, Text: `{"minimum":1e999999999}`},
		"deep messages": {Type: Protobuf, Text: many("message M {", 5000) + many("}", 5000)},
		"deep option": {
			Type: Protobuf,
			Text: "option (a) = " + many("{a:", 5000) + "1" + many("}", 5000) + ";",
		},
		"long name": {Type: Protobuf, Text: "message " + many("M", 5000) + " {}"},
		"import cycle": {
			Type:    Protobuf,
			Text:    `import "a";`,
			Imports: []Import{{"a", `import "b";`}, {"b", `import "a";`}},
		},
		"reference to a local file": {Type: JSON, Text: `{"$ref":"file:///etc/passwd"}`},
	} {
		if _, err := Parse(s); err == nil {
			t.Errorf("%s: Parse succeeded, want an error", name)
		}
	}
	for _, text := range []string{"option (a) = " + many(`{b:"\"}" /*}*/ a`, 5000), many(";", MaxSize)} {
		if _, err := Parse(Source{Type: Protobuf, Text: text}); !errors.Is(err, ErrTooLarge) {
			t.Errorf("%.40s: got %v, want ErrTooLarge before the text reaches the parser", text, err)
		}
	}
	parse(t, Protobuf, "// it's "+many("{", 5000)+"\noption java_package = '"+many("{", 5000)+"';")
	doubling := `{"$ref":"#/$defs/0","$defs":{"100":{}`
	for i := range 100 {
		doubling += fmt.Sprintf(`,"%d":{"anyOf":[{"$ref":"#/$defs/%d"},{"$ref":"#/$defs/%[2]d"}]}`, i, i+1)
	}
	for _, text := range []string{doubling + "}}", `{"$ref":"#"}`, `{"allOf":[{"$ref":"#"},{"$ref":"#"}]}`} {
		s := parse(t, JSON, text)
		Check(s, s, "")
		if s.Validate([]byte("1")) == nil {
			t.Errorf("%.50s: Validate succeeded, want an error for the exhausted budget", text)
		}
	}
	alternatives := func(value string) *Schema {
		return parse(t, JSON, `{"oneOf":[`+many(`{"const":`+value+`},`, 5000)+"false]}")
	}
	if d := Check(alternatives("1"), alternatives("2"), ""); len(d) != 1 || d[0].Kind != "TOO_COMPLEX" {
		t.Error(d)
	}
}

func TestIDAndMessageIndexesRoundTrip(t *testing.T) {
	for _, want := range [][]int{{0}, {1}, {0, 70}} {
		id, rest, _ := ReadID(append(AppendIndexes(AppendID(nil, 7), want), 'x'))
		if got, rest, ok := ReadIndexes(rest); !ok || id.String() != "7" || !slices.Equal(got, want) ||
			string(rest) != "x" {
			t.Errorf("indexes %v: got ID %v, indexes %v and payload %q", want, id, got, rest)
		}
	}
}

func FuzzParse(f *testing.F) {
	f.Add(generateAvro(1, 0))
	f.Add(`{"properties":{"a":{"$ref":"#"}},"items":[{"enum":[1.5e3]}],"oneOf":[{"not":{"minimum":1}},` +
		`{"pattern":"a"}],"type":["object"]}`)
	f.Add(`package p; message M {map<string,M> m=1 [(a).b={c:[1]}]; ` +
		`oneof o {int32 i=2;} reserved 3 to max;} service S {rpc R(M) returns (stream M);}`)
	f.Add("CgdkZWZhdWx0Ig4KAU0SCQoBYRgBIAEoBQ==")
	f.Add(
		`message M {repeated AEntry a=1; message AEntry {option map_entry=true;} oneof o {} enum E {} E e=2; int32 n;}`)
	f.Fuzz(func(_ *testing.T, text string) {
		for _, typ := range []Type{Avro, Protobuf, JSON} {
			if s, err := Parse(Source{Type: typ, Text: text, Lax: true}); err == nil {
				_ = s.Normalized()
				_ = s.Format("serialized")
				_ = s.Tags()
				_ = s.Validate([]byte(text))
				_ = Check(s, s, "")
			}
		}
	})
}

// The fingerprints of stored schemas depend on these texts.
func TestDefaultsOfDoublesKeepTheirCanonicalText(t *testing.T) {
	for digits, want := range map[string]string{
		"1e2": "100.0", "-0.0": "-0.0", "1e7": "1.0E7", "0.00025": "2.5E-4", "-1e399": `"-Infinity"`,
		"4.9e-324": "5.0E-324", "1.5e-323": "1.5E-323", "-1e-322": "-1.0E-322", "2e-322": "2.0E-322",
	} {
		const record = `{"type":"record","name":"R","fields":[{"name":"f","type":"double","default":%s}]}`
		if got := parse(t, Avro, fmt.Sprintf(record, digits)).Text(); got != fmt.Sprintf(record, want) {
			t.Errorf("%s: got %s, want the default %s", digits, got, want)
		}
	}
}

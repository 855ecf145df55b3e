package schema

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/cockroachdb/datadriven"

	"moldau.dev/moldau/internal/base/testtier"
)

// checkRoundTrip reports whether Parse accepts the source. If so, it checks the printed and the normalized text. Each
// must parse, print identically again, and be compatible with the original in both directions.
//
// Compatibility is tested with compare, because Check skips the comparison for equal schemas. Avro is an exception and
// uses Check, because compare finds a record incompatible with itself if the alias of one field is the name of another.
func checkRoundTrip(t *testing.T, source Source) bool {
	t.Helper()
	s, err := Parse(source)
	if err != nil {
		return false
	}
	check := compare
	if s.Type() == Avro {
		check = Check
	}
	for _, form := range []func(*Schema) string{(*Schema).Text, (*Schema).Normalized} {
		stored := source
		stored.Text = form(s)
		again, err := Parse(stored)
		switch {
		case err != nil:
			t.Errorf("%.2000s\nis stored as\n%.2000s\nwhich is rejected: %v", source.Text, stored.Text, err)
			continue
		case form(again) != stored.Text:
			t.Errorf("%.2000s\nis printed again as\n%.2000s", stored.Text, form(again))
		case s.CheckDefaults() == nil && again.CheckDefaults() != nil:
			t.Errorf("%.2000s\nhas invalid defaults after it is stored: %v", source.Text, again.CheckDefaults())
		}
		for _, policy := range []Policy{Strict, Lenient} {
			if found := append(check(s, again, policy), check(again, s, policy)...); len(found) > 0 {
				t.Errorf("%.2000s\nis incompatible with itself: %v", source.Text, found)
			}
		}
	}
	return true
}

func TestPrintedSchemasCanBeParsedAgain(t *testing.T) {
	t.Parallel()
	for _, source := range []Source{
		{Type: JSON, Text: `{"oneOf":[{"type":"null"},{"anyOf":[{"type":"string"},{"type":"integer"}]}]}`},
		{Type: JSON, Text: `{"allOf":[false,{"type":"null"}]}`},
		{Type: JSON, Text: `{"properties":{"a":{}},"patternProperties":{"\\p{InGreek}":{}}}`},
		{Type: Protobuf, Text: `syntax = "proto3"; enum E { ZERO = 0; UNKNOWN = -1; }`},
		{Type: Protobuf, Text: `edition = "2023"; enum E { ZERO = 0; UNKNOWN = -1; }`},
		{Text: `{"type":"record","name":"R","fields":[{"name":"a","type":"int","aliases":["b"]},` +
			`{"name":"b","type":"int"}]}`},
	} {
		if !checkRoundTrip(t, source) {
			t.Errorf("%s is rejected", source.Text)
		}
	}
	datadriven.RunTest(t, "testdata/texts", func(t *testing.T, d *datadriven.TestData) string {
		checkRoundTrip(t, Source{Type: Type(d.Cmd), Text: d.Input})
		return d.Expected
	})
}

func TestPrintedRandomSchemasCanBeParsedAgain(t *testing.T) {
	t.Parallel()
	for typ, generate := range map[Type]func(*rand.Rand) string{
		Avro:     func(r *rand.Rand) string { return generateAvro(r.Uint64(), 0.1) },
		JSON:     func(r *rand.Rand) string { return generateJSONComposition(r, 3) },
		Protobuf: generateProtobuf,
	} {
		schemas := testtier.Pick(30, 300)
		r, accepted := rand.New(rand.NewPCG(1, 1)), 0
		for i := 0; i < schemas && !t.Failed(); i++ {
			if checkRoundTrip(t, Source{Type: typ, Text: generate(r)}) {
				accepted++
			}
		}
		if accepted < schemas/3 && !t.Failed() {
			t.Errorf("only %d of %d schemas of type %s are valid", accepted, schemas, typ)
		}
	}
}

func TestVeryComplexSchemaIsCompatibleWithItself(t *testing.T) {
	text := `{"$ref":"#/$defs/0","$defs":{`
	for i := range maxRecursion {
		text += fmt.Sprintf(`"%d":{"items":{"$ref":"#/$defs/%d"}},`, i, i+1)
	}
	s := parse(t, JSON, text+fmt.Sprintf(`"%d":false}}`, maxRecursion))
	if normal := parse(t, JSON, s.Normalized()); compare(s, normal, Strict) == nil || Check(s, normal, Strict) != nil {
		t.Error(compare(s, normal, Strict), Check(s, normal, Strict))
	}
}

// generateJSONComposition returns a random JSON Schema that mostly nests allOf, anyOf, oneOf and not.
func generateJSONComposition(r *rand.Rand, depth int) string {
	if depth == 0 {
		return expand(r, nil, generateJSONSchema(r, r.IntN(3)), `{"type":"null"}`, `{"$ref":"#"}`, `{"type":[]}`)
	}
	return expand(r, func() string { return generateJSONComposition(r, r.IntN(depth)) },
		`{"oneOf":[@,@]}`, `{"anyOf":[@,@]}`, `{"allOf":[@,@]}`, `{"oneOf":[@]}`, `{"not":@}`,
		`{"items":[@],"anyOf":[]}`,
		`{"oneOf":[@,@],"anyOf":[@,@]}`, `{"type":["object","null"],"properties":{"a":@},"oneOf":[@,@]}`,
		`{"$ref":"#/$defs/a","allOf":[@],"$defs":{"a":@},"$schema":"https://json-schema.org/draft/2020-12/schema"}`)
}

// generateProtobuf returns a random .proto file. In its templates, @ stands for a declaration inside a message, and #
// stands for a unique number.
func generateProtobuf(r *rand.Rand) string {
	pick := func(forms ...string) string { return expand(r, nil, forms...) }
	syntax := r.IntN(3)
	label := []string{pick("optional ", "required "), pick("", "optional "), ""}[syntax]
	declarations := []string{
		label + "int32 f# = #;", "repeated E f# = #;", label + "M f# = # [deprecated = true, json_name = 'j#'];",
		"map<string, E> my_map# = #;", "map<int32, M> m# = # [(undeclared).a = 0x1F, (undeclared).b = -1e3];",
		"oneof o# { string f# = #; E f# = #; }", "message N# { @ @ }", "message M { @ }", "reserved #, #;",
		"enum E# { Z# = 0; A# = -#; B# = #; reserved -#; }", "enum E { option allow_alias = true; Z = 0; A = 0; }",
		label + "google.protobuf.Timestamp f# = # [(confluent.field_meta) = {tags: ['b', 'a'], doc: 'é\\n'}];",
		"option (note) = { name: 'a' nested { n: [1, 2] } n: 010 };", "option (note).n = 1; option (note).n = 2;",
		"option (note).nested = {}; option (notes) = {n: []}; option (notes) = {x: -inf};",
	}
	declarations = append(declarations, [][]string{
		{
			"optional group G# = # { @ }", "oneof o# { group G# = # { @ } int32 f# = #; }", "extensions #, #;",
			"optional double f# = # [default = 1e30];", "optional bytes f# = # [default = '\\377\\0'];",
			"reserved 'r#';",
			"optional uint64 f# = # [default = 0xFFFFFFFFFFFFFFFF];", "optional float f# = # [default = -0.0];",
			"extend Note { optional M x# = 100#; }", "enum C# { C# = #; D# = -#; }",
			"optional group G# = # [deprecated = true] { option (note).name = 'g'; }",
		},
		{"reserved 'r#', 'r#';", "message P# { repeated AEntry a = 1; message AEntry { option map_entry = true; " +
			"string key = 1; bool value = 2; } }"},
		{"reserved r#;", "M f# = # [features.message_encoding = DELIMITED];", "int32 f# = # [default = -0x10];"},
	}[syntax]...)
	optional := []string{"optional ", "", ""}[syntax]
	text := []string{`syntax = "proto2";`, `syntax = "proto3";`, `edition = "2023";`}[syntax] +
		pick("", "package a.b;", "package M.google;") + `import "google/protobuf/descriptor.proto";` +
		pick("import ", "import public ") + `"google/protobuf/timestamp.proto";` +
		`enum E { ZERO = 0; } message M { @ @ @ }` +
		"message Note { " + optional + "string name = 1; repeated int32 n = 2; " + optional + "Note nested = 3; " +
		optional + "double x = 4; " + []string{"extensions 100 to max;", "", ""}[syntax] + "}" +
		"extend .google.protobuf.MessageOptions { repeated Note notes = 5001; " + optional + "Note note = 5000; }" +
		pick("", "service S { rpc B(stream M) returns (Note); rpc A(M) returns (M) { option deprecated = true; } }")
	for strings.Contains(text, "@") {
		text = strings.Replace(text, "@", declarations[r.IntN(len(declarations))], 1)
	}
	for _, n := range r.Perm(strings.Count(text, "#")) {
		text = strings.Replace(text, "#", fmt.Sprint(n+1), 1)
	}
	return text
}

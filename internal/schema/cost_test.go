package schema

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"moldau.dev/moldau/internal/base/testtier"
)

// repeatTemplate concatenates n copies of a template, and replaces # with 1, 2 and so on.
func repeatTemplate(n int, form string) string {
	var b strings.Builder
	for i := range n {
		b.WriteString(strings.ReplaceAll(form, "#", fmt.Sprint(i+1)))
	}
	return b.String()
}

// diamondImports returns n imported schemas, each of which refers to the previous two. The number of paths to the first
// one therefore grows exponentially. The first two schemas are built from the template first. The others are built from
// the format string form, which receives the schema's number and the numbers of the previous two.
func diamondImports(n int, first, form string) []Import {
	var imports []Import
	for i := range n {
		text := strings.ReplaceAll(first, "#", fmt.Sprint(i))
		if i >= 2 {
			text = fmt.Sprintf(form, i, i-1, i-2)
		}
		imports = append(imports, Import{fmt.Sprint("F", i), text})
	}
	return imports
}

func TestSchemasWithSharedImportsAvoidExponentialParseTime(t *testing.T) {
	t.Parallel()
	public := diamondImports(100, "message F# {}",
		`package a.b; import public "F%[2]d"; import public "F%[3]d"; message F%[1]d { optional F0 f = 1; }`)
	for _, source := range []Source{
		{Type: Protobuf, Text: `import "F99"; message M { optional F0 f = 1 [(undeclared) = 1]; }`, Imports: public},
		{Type: Avro, Text: `"F99"`, Imports: diamondImports(100, `{"type":"record","name":"F#","fields":[]}`,
			`{"type":"record","name":"F%d",`+
				`"fields":[{"name":"a","type":["F%d","F%d"]},{"name":"b","type":"F%[2]d"}]}`)},
		{Type: JSON, Text: `{"$ref":"F99"}`, Imports: diamondImports(100, `{"const":#}`,
			`{"title":"%d","oneOf":[{"$ref":"F%d"},{"anyOf":[{"$ref":"F%d"},{"$ref":"F%[2]d"}]}]}`)},
	} {
		s := parse(t, source.Type, source.Text, source.Imports...)
		checkRoundTrip(t, source)
		parse(t, source.Type, s.Format("serialized"), source.Imports...)
		_, _ = s.Resolved(), s.Tags()
	}
	missing := `import "F99"; message M { optional Missing m = 1; }`
	_, err := Parse(Source{Type: Protobuf, Text: missing, Imports: public})
	if err == nil || !strings.Contains(err.Error(), "unknown type Missing") {
		t.Errorf("got %v, want an error about the unknown type", err)
	}
}

func TestOnlyPublicImportsAreTransitive(t *testing.T) {
	imports := []Import{{"a", "message A {}"}, {"b", `import "a"; message B {}`}, {"c", `import public "b";`}}
	for typ, visible := range map[string]bool{"A": false, "B": true} {
		text := `import public "c"; message M { optional ` + typ + " f = 1; }"
		s, err := Parse(Source{Type: Protobuf, Text: text, Imports: imports})
		if (err == nil) != visible {
			t.Errorf("%s: %v", typ, err)
		} else if visible && parse(t, Protobuf, s.Format("serialized"), imports...).Normalized() != s.Normalized() {
			t.Errorf("the descriptor does not have the same imports as\n%s", s.Text())
		}
	}
}

// Without a limit on the work of the Protobuf linker, the time to link each schema in this test would grow at least
// quadratically with its size.
func TestProtobufLinkingCostIsLimited(t *testing.T) {
	testtier.RequireFull(t)
	t.Parallel()
	long := strings.Repeat("N", 1000)
	var empty []Import
	for i := range 300 {
		empty = append(empty, Import{fmt.Sprint(i + 1), "package p;"})
	}
	for name, text := range map[string]string{
		"map fields": "message M {" + repeatTemplate(3000, "map<bool,M> f#=#;") + "}",
		"copied options": "message M {extensions " + repeatTemplate(1000, "#0,") + "1 [" +
			repeatTemplate(1000, "(a#)=1,") + "(b)=1];}",
		"oneofs":          "message M {" + repeatTemplate(15_000, "optional M f#=#;") + "}",
		"long full names": "message " + long + " {" + repeatTemplate(15_000, "M f#=#;") + "}",
		"lookups": "package a.b.c.d;" + repeatTemplate(300, `import "#";`) +
			repeatTemplate(1000, "option (o#)=1;"),
	} {
		_, err := Parse(Source{Type: Protobuf, Text: `syntax="proto3";` + text, Imports: empty})
		if !errors.Is(err, errLinkCost) {
			t.Errorf("%s: %v", name, err)
		}
	}
}

func TestLongProtobufLinesAreSplitBeforeParsing(t *testing.T) {
	for _, item := range []string{`reserved "a#";`, `"a#",`, "/**/a#"} {
		text := repeatTemplate(30_000, item)
		prepared, err := new(linkCost).prepareText(text)
		if err != nil || strings.ReplaceAll(prepared, "\n", "") != text ||
			strings.Index(prepared, "\n") > len(text)/4 || strings.Count(prepared, "\n") < 20_000 {
			t.Errorf("%s is split into %d lines, error %v", item, strings.Count(prepared, "\n"), err)
		}
	}
	ordinary := repeatTemplate(30_000, "  string field_# = #; // A comment.\n")
	if prepared, _ := new(linkCost).prepareText(ordinary); prepared != ordinary {
		t.Error("prepareText changed the lines of an ordinary file")
	}
}

func TestDuplicateProtobufFieldNamesAreRejectedBeforeLinking(t *testing.T) {
	text := `syntax="proto3"; message M {` + repeatTemplate(10_000, "optional M a=#;") + "}"
	_, err := Parse(Source{Type: Protobuf, Text: text})
	if err == nil || !strings.Contains(err.Error(), "has a twice") {
		t.Error(err)
	}
}

func TestOnlyTypesUsedInProtobufOptionCountTowardItsCost(t *testing.T) {
	t.Parallel()
	const imports = `import "google/protobuf/descriptor.proto"; import "google/protobuf/any.proto";`
	large := `syntax="proto3";` + imports + "enum E {Z=0;" + repeatTemplate(4000, "V#=#;") +
		"} message L {repeated E e=1;}"
	option := `message M {option (o)={doc:"` + strings.Repeat("a", 250_000) + `"};}`
	for field, want := range map[string]error{"bool": nil, "L": errLinkCost, "google.protobuf.Any": errLinkCost} {
		declaration := "message O {string doc=1;" + field + " f=2;} extend google.protobuf.MessageOptions {O o=5000;}"
		if _, err := Parse(Source{Type: Protobuf, Text: large + declaration + option}); !errors.Is(err, want) {
			t.Errorf("an option with a field of type %s: %v, want %v", field, err, want)
		}
	}
}

func TestPublicImportStaysVisibleIfImportIsDuplicated(t *testing.T) {
	for _, text := range []string{
		`import "a"; import "a"; import public "b";`,
		`import "a"; import "a"; import public "b"; import "c";`,
		`import "b"; import public "b";`,
	} {
		imports := []Import{{"a", "message A {}"}, {"b", "message B {}"}, {"c", "message C {}"}, {"d", text}}
		_, err := Parse(Source{Type: Protobuf, Text: `import "d"; message M { optional B b = 1; }`, Imports: imports})
		if err != nil {
			t.Errorf("%s: %v", text, err)
		}
	}
}

// The Google Ads API has a message that uses hundreds of imports. The time for lookups is quadratic in the number of
// imports.
func TestMessageCanUseHundredsOfImports(t *testing.T) {
	t.Parallel()
	const root = "com.example.ads.v1"
	n := testtier.Pick(100, 280)
	var imports []Import
	for i := range n {
		imports = append(imports, Import{fmt.Sprint(i + 1), fmt.Sprintf("package %s.rows; message R%d {}", root, i+1)})
	}
	fields := repeatTemplate(n, "optional "+root+".rows.R# r#=#;")
	parse(t, Protobuf,
		"package "+root+".services;"+repeatTemplate(n, `import "#";`)+"message M {"+fields+"}", imports...)
}

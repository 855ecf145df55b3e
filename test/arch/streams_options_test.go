package arch

import (
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"strings"
	"testing"
)

// streamsProgram is completed with one statement.
const streamsProgram = `package main

import (
	. "streams"
	"time"
)

type Order struct{}

var (
	t      *Topology
	s      *Stream[string, Order]
	orders Codec[Order]
	texts  Codec[string]
	counts Codec[int64]
)

func placedAt(string, Order) time.Time { panic(0) }
func price(string, Order) int64        { panic(0) }
func sum(string, Order, int64) int64   { panic(0) }

func main() { %s }
`

func TestCompilerChecksTheOptionsOfStreams(t *testing.T) {
	// Only the signatures of package streams matter, so its imports other than time are left unresolved.
	fset, imports := moduleSyntax(t).positions, packageSet{}
	lenient := types.Config{Importer: imports, IgnoreFuncBodies: true, Error: func(error) {}}
	timeStub := parseSource(t, fset, "time.go", "package time; type Time struct{}")
	imports["time"], _ = lenient.Check("time", fset, []*ast.File{timeStub}, nil)
	files := packageFiles(t, func(dir string) bool { return dir == "streams" })["streams"]
	imports["streams"], _ = lenient.Check("streams", fset, files, nil)
	check := func(statement string) error {
		file := parseSource(t, fset, "main.go", fmt.Sprintf(streamsProgram, statement))
		_, err := (&types.Config{Importer: imports}).Check("main", fset, []*ast.File{file}, nil)
		return err
	}

	// Each statement must compile with the right text in place of $, and must not compile with the wrong one.
	for _, test := range []struct{ statement, right, wrong string }{
		{`From(t, "in", StreamOptions[string, Order]{ValueCodec: $})`, "orders", "texts"},
		{`From(t, "in", StreamOptions[string, $]{EventTime: placedAt})`, "Order", "int64"},
		{`From(t, "in", $[string, Order]{})`, "StreamOptions", "TableOptions"},
		{`TableFrom(t, "in", TableOptions[$, Order]{EventTime: placedAt})`, "string", "int64"},
		{`GlobalTableFrom(t, "in", GlobalTableOptions[string, Order]{$})`, `StoreName: "s"`, "EventTime: placedAt"},
		{`s.To("out", Codecs[string, Order]{Key: $})`, "texts", "orders"},
		{`s.To("out", Codecs[string, $})`, "Order]{Value: orders", "string]{Value: texts"},
		{`s.To("out", $[string, Order]{})`, "Codecs", "RepartitionOptions"},
		{`GroupBy(s, "by-price", price, RepartitionOptions[$, Order]{Partitions: 3})`, "int64", "string"},
		{`s.GroupByKey().Count("counts", Codecs[string, $})`, "int64]{Value: counts", "Order]{Value: orders"},
		{`Aggregate(s.GroupByKey(), "sums", sum, Codecs[string, $]{Key: texts})`, "int64", "Order"},
	} {
		if err := check(strings.Replace(test.statement, "$", test.right, 1)); err != nil {
			t.Errorf("%s does not compile with %s: %v", test.statement, test.right, err)
		}
		if check(strings.Replace(test.statement, "$", test.wrong, 1)) == nil {
			t.Errorf("%s compiles with %s", test.statement, test.wrong)
		}
	}
}

// packageSet is a types.Importer for packages that have been checked.
type packageSet map[string]*types.Package

func (s packageSet) Import(path string) (*types.Package, error) {
	if s[path] == nil {
		return nil, fmt.Errorf("package %s is not loaded", path)
	}
	return s[path], nil
}

func parseSource(t *testing.T, fset *token.FileSet, name, source string) *ast.File {
	t.Helper()
	file, err := parser.ParseFile(fset, name, source, parser.SkipObjectResolution)
	if err != nil {
		t.Fatal(err)
	}
	return file
}

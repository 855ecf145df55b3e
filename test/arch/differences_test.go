package arch

import (
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"maps"
	"path"
	"slices"
	"strings"
	"testing"

	"moldau.dev/moldau/internal/base/human"
	"moldau.dev/moldau/test/harness/docgen"
)

//go:generate go test -run TestDifferencesPageIsCurrent -update .

// marker starts the part of a comment that describes a deliberate difference from Apache Kafka.
const marker = "Differs from Kafka: "

// difference is a source comment that describes a deliberate difference from Apache Kafka. symbol is the declaration
// that the comment belongs to, text is the description of the difference, and context is the comment text before it.
type difference struct{ symbol, context, text string }

func TestDifferencesPageIsCurrent(t *testing.T) {
	byPackage := map[string][]difference{}
	total := 0
	for _, file := range sourceFiles(t) {
		found, err := differences(file)
		if err != nil {
			t.Fatal(err)
		}
		dir := path.Dir(file)
		byPackage[dir] = append(byPackage[dir], found...)
		total += len(found)
	}
	var page strings.Builder
	fmt.Fprintf(&page, `# Deliberate differences from Apache Kafka

This page lists %d differences. It is generated from the comments in the code that say "Differs from Kafka:".
Missing features are listed in skipped.md. The responses that are compared with Apache Kafka's are in answers.md.
`, total)
	for _, dir := range slices.Sorted(maps.Keys(byPackage)) {
		if len(byPackage[dir]) == 0 {
			continue
		}
		fmt.Fprintf(&page, "\n## %s\n\n", dir)
		for _, d := range byPackage[dir] {
			subject := "`" + d.symbol + "`"
			if about, ok := strings.CutPrefix(d.context, d.symbol+" "); ok {
				subject += " " + about
			} else {
				subject = strings.TrimSpace(subject + ": " + d.context)
			}
			item := subject + " *Differs from Kafka:* " + d.text
			fmt.Fprintf(&page, "- %s\n", strings.TrimSpace(human.Wrap(item, 120, "  ")))
		}
	}
	docgen.Page(t, "docs/reference/differences.md", page.String())
}

// differences returns the comments of a file that describe a deliberate difference from Apache Kafka, in source order.
func differences(file string) ([]difference, error) {
	parsed, err := parser.ParseFile(token.NewFileSet(), path.Join(root, file), nil, parser.ParseComments)
	if err != nil {
		return nil, err
	}
	var found []difference
	for _, group := range parsed.Comments {
		context, text, ok := strings.Cut(group.Text(), marker)
		if !ok {
			continue
		}
		text, _, _ = strings.Cut(text, "\n\n")
		found = append(found, difference{
			symbol:  symbolAt(parsed, group),
			context: strings.Join(strings.Fields(context), " "),
			text:    strings.Join(strings.Fields(text), " "),
		})
	}
	return found, nil
}

// symbolAt returns the name of the top-level declaration that a comment precedes or is part of.
func symbolAt(file *ast.File, group *ast.CommentGroup) string {
	for _, decl := range file.Decls {
		if decl.End() <= group.Pos() {
			continue
		}
		switch decl := decl.(type) {
		case *ast.FuncDecl:
			return decl.Name.Name
		case *ast.GenDecl:
			return specName(decl, group)
		}
	}
	return file.Name.Name
}

// specName returns the name of the type, constant or variable in decl that a comment precedes or is part of.
func specName(decl *ast.GenDecl, group *ast.CommentGroup) string {
	for _, spec := range decl.Specs {
		if spec.End() < group.Pos() {
			continue
		}
		switch spec := spec.(type) {
		case *ast.TypeSpec:
			return spec.Name.Name
		case *ast.ValueSpec:
			return spec.Names[0].Name
		}
	}
	return decl.Tok.String()
}

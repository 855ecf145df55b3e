package main

import (
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"
	"text/template"

	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/test/harness/docgen"
)

//go:generate go test -run TestPageIsCurrent -update .

func TestPageIsCurrent(t *testing.T) {
	published := readTable(t)
	expected, err := readExpectations(expectedFile)
	must.OK(t, err)
	page, err := template.ParseFiles("testdata/page.md")
	must.OK(t, err)
	total := published.sum(func(method) bool { return true })
	var text strings.Builder
	must.OK(t, page.Execute(&text, map[string]any{
		"Summary":       summary(total),
		"Modules":       published.moduleRows(),
		"NotApplicable": percent(total.notApplicable, total.passed+total.failed+total.notApplicable+total.notRun),
		"Retried":       total.retried,
		"Runs":          published.runs,
		"Failures":      expected.rows(differs, flaky),
		"Internals":     expected.rows(notApplicable),
		"FailOnKafka":   expected.rows(failsOnKafka),
	}))
	docgen.Page(t, "docs/reference/kafka-tests.md", text.String())
}

func TestReadmeStatesTheTotal(t *testing.T) {
	readme, err := os.ReadFile("../../../README.md")
	must.OK(t, err)
	if want := summary(readTable(t).sum(func(method) bool { return true })); !strings.Contains(string(readme), want) {
		t.Errorf("README.md must say %q", want)
	}
}

// The published table stands in for the catalog, which needs Java.
func TestListsNameExistingTests(t *testing.T) {
	catalog := readTable(t).methods
	expected, err := readExpectations(expectedFile)
	must.OK(t, err)
	must.OK(t, expected.check(catalog))
	_, err = selectMethods(catalog, []string{"@quick.txt"})
	must.OK(t, err)
}

// table is the content of tableFile.
type table struct {
	runs    []string
	methods []method
	counts  map[method]counts
}

func readTable(t *testing.T) table {
	t.Helper()
	text, err := os.ReadFile(tableFile)
	must.OK(t, err)
	published := table{counts: map[method]counts{}}
	for line := range strings.Lines(string(text)) {
		if run, ok := strings.CutPrefix(line, runPrefix); ok {
			published.runs = append(published.runs, strings.TrimSpace(run))
		} else if line != tableHeader {
			var m method
			var n counts
			_, err := fmt.Sscanf(line, rowFormat,
				&m.Module, &m.Class, &m.Name, &n.passed, &n.failed, &n.notApplicable, &n.notRun, &n.retried)
			must.OK(t, err)
			published.methods, published.counts[m] = append(published.methods, m), n
		}
	}
	return published
}

func (t table) sum(include func(method) bool) counts {
	var sum counts
	for m, n := range t.counts {
		if include(m) {
			sum.add(n)
		}
	}
	return sum
}

func (t table) moduleRows() []string {
	row := func(name, version string, include func(method) bool) string {
		methods := slices.DeleteFunc(slices.Clone(t.methods), func(m method) bool {
			return !include(m) || t.counts[m] == counts{}
		})
		n := t.sum(include)
		return fmt.Sprintf("| %s | %s | %s | %s | %s | %s | %s |", name, version,
			grouped(len(methods)), grouped(n.passed), grouped(n.failed), grouped(n.notApplicable), grouped(n.notRun))
	}
	var rows []string
	for _, jar := range testJars {
		rows = append(rows, row(jar.module, jar.version, func(m method) bool { return m.Module == jar.module }))
	}
	return append(rows, row("**Total**", "", func(method) bool { return true }))
}

// rows returns a table row for each entry of the given kinds.
func (all expectations) rows(kinds ...kind) []string {
	var rows []string
	for _, e := range all {
		if !slices.Contains(kinds, e.kind) {
			continue
		}
		var classes []string
		for _, test := range e.tests {
			class, _, _ := strings.Cut(test.methods, "#")
			if class := "`" + class + "`"; !slices.Contains(classes, class) {
				classes = append(classes, class)
			}
		}
		rows = append(rows, fmt.Sprintf("| %s | %s |", e.reason, strings.Join(classes, ", ")))
	}
	return rows
}

func summary(n counts) string {
	return fmt.Sprintf("%s of %s applicable cases (%s)",
		grouped(n.passed), grouped(n.passed+n.failed), percent(n.passed, n.passed+n.failed))
}

// percent rounds down, so that a share below 100 % is never shown as 100 %.
func percent(part, whole int) string {
	tenths := 1000 * part / max(whole, 1)
	return fmt.Sprintf("%d.%d %%", tenths/10, tenths%10)
}

func grouped(n int) string {
	if n < 1000 {
		return fmt.Sprint(n)
	}
	return fmt.Sprintf("%s,%03d", grouped(n/1000), n%1000)
}

package expr

import (
	"fmt"
	"strings"
	"testing"

	"moldau.dev/moldau/internal/base/human"
	"moldau.dev/moldau/internal/sql/function"
	"moldau.dev/moldau/test/harness/docgen"
)

//go:generate go test -run TestFunctionsPageIsCurrent -update .

const referenceIntroduction = `# SQL functions

<!-- Generated from internal/sql/function by "make generate". Do not edit. -->

This page lists the operators and the functions of ´moldau sql´. In the shell, ´SHOW FUNCTIONS´ lists the functions and
´DESCRIBE FUNCTION name´ describes one. Each example shows its result as JSON.

- The result is NULL if an argument is NULL, unless the description says otherwise.
- In a signature, a single letter stands for any type, and brackets mark an optional parameter.
- Numbers widen implicitly from INTEGER through BIGINT and DECIMAL to DOUBLE. ´1.5´ is a DECIMAL, and ´1.5E0´ a DOUBLE.
- A string such as ´'2026-03-01T12:30'´ converts implicitly to a DATE, a TIME or a TIMESTAMP.
- Positions in strings and arrays start at 1.
- A value that a function cannot process is an error in a query that ends. A continuous query counts the error and
  continues with NULL, so ´COALESCE(CAST(text AS INT), 0)´ returns 0 for a text that is not a number.
- Over the PostgreSQL protocol, the operators, the casts and the functions that PostgreSQL also has
  [follow PostgreSQL](../guides/sql-postgresql.md#functions-and-operators) instead of this page.

## Operators

| Operator | Meaning |
|---|---|
| ´+´ ´-´ ´*´ ´/´ ´%´ | Arithmetic. An integer overflow is an error. A quotient of integers is rounded towards zero. |
| ´&´ | Bitwise AND of integers. |
| <code>&#124;&#124;</code> | Concatenation of strings, bytes or arrays. ´+´ also concatenates strings. |
| ´=´ ´<>´ ´<´ ´<=´ ´>´ ´>=´ ´BETWEEN´ ´IN´ | Comparison. A comparison with NULL is NULL. |
| ´x = ANY (array)´, ´x > ALL (array)´ | Comparison with each element. |
| ´IS NULL´, ´IS TRUE´, ´IS FALSE´, ´IS DISTINCT FROM´ | Tests that are never NULL. ´IS NOT´ negates them. |
| ´AND´ ´OR´ ´NOT´ | Three-valued logic. |
| ´LIKE´, ´ILIKE´ | ´%´ matches any text, and ´_´ one character. ´ILIKE´ ignores case. |
| ´LIKE p ESCAPE 'c'´ | Sets the escape character. Only the PostgreSQL protocol has a default, which is a backslash. |
| ´~´ ´!~´ ´~*´ ´!~*´ | A regular expression matches a part of the string. ´!´ negates, and ´*´ ignores case. |
| ´~~´ | The same as ´LIKE´. |
| ´CASE´ | The result of the first matching ´WHEN´, or of ´ELSE´. |
| ´CAST(x AS type)´, ´x::type´ | Conversion. |
| ´ARRAY[1, 2]´, ´MAP('a' := 1)´, ´STRUCT(a := 1)´ | Construction of compound values. |
| ´array[1]´, ´map['a']´, ´struct->a´ | An element or a field, or NULL. ´array[-1]´ is the last element. |
| ´x AT TIME ZONE 'zone'´ | The local time of a timestamp. |
`

const aggregateIntroduction = `Aggregate functions ignore NULL, unless the description says otherwise. With ´DISTINCT´,
as in ´COUNT(DISTINCT x)´, each value counts once. A continuous query can apply a function that is marked
*streams only* to a stream, but not to a table. The examples aggregate these rows:

| item | qty |
|---|---|
| tea | 2 |
| jam | 6 |
| tea | 4 |
| oil | NULL |`

var referenceSections = []struct{ category, title, introduction string }{
	{"AGGREGATE", "Aggregate functions", aggregateIntroduction},
	{"STRING", "Strings", ""},
	{"REGULAR EXPRESSION", "Regular expressions", "Patterns have the syntax of Java's ´java.util.regex´."},
	{"MATHEMATICAL", "Numbers", ""},
	{
		"DATE / TIME", "Dates and times",
		"Patterns have the syntax of Java's ´DateTimeFormatter´. A zone is a name such as ´Europe/Prague´\n" +
			"or an offset such as ´+02:00´, and the default is UTC.\n" +
			"A UNIT is MILLISECONDS, SECONDS, MINUTES, HOURS or DAYS.",
	},
	{"CONDITIONAL", "Conditional functions", ""},
	{"ARRAY", "Arrays", ""},
	{"MAP", "Maps", ""},
	{"LAMBDA", "Lambdas", ""},
	{"JSON", "JSON", ""},
	{"URL", "URLs", ""},
	{"CONVERSIONS", "Conversions", "The examples show BYTES in Base64."},
	{"TABLE", "Table functions", "A table function turns one row into several. The examples show them as an array."},
}

func TestFunctionsPageIsCurrent(t *testing.T) {
	var page strings.Builder
	page.WriteString(referenceIntroduction)
	for _, section := range referenceSections {
		fmt.Fprintf(&page, "\n## %s\n", section.title)
		if section.introduction != "" {
			fmt.Fprintf(&page, "\n%s\n", section.introduction)
		}
		for _, f := range function.All() {
			if f.Category == section.category {
				describe(t, &page, f)
			}
		}
	}
	if n := strings.Count(page.String(), "\n### "); n != len(function.All()) {
		t.Errorf("the page has %d of %d functions: add the missing section", n, len(function.All()))
	}
	docgen.Page(t, "docs/reference/sql-functions.md", docgen.Backquotes(page.String()))
}

func describe(t *testing.T, page *strings.Builder, f *function.Function) {
	fmt.Fprintf(page, "\n### %s\n\n", f.Name)
	for _, v := range f.Variants {
		fmt.Fprintf(page, "- ´%s´\n", f.Signature(v))
	}
	text := f.Description
	overTable := testScope()
	overTable.AggregateUse.IsSubtracted = true
	if f.Kind == function.Aggregate && !mustAggregate(t, f.Example, overTable).CanSubtract() {
		text += " *Streams only.*"
	}
	if len(f.Aliases) > 0 {
		text += " It is also called " + strings.Join(f.Aliases, " or ") + "."
	}
	text = strings.TrimSpace(human.Wrap(text, 120, ""))
	fmt.Fprintf(page, "\n%s\n\n´´´sql\n%s\n-- %s\n´´´\n", text, f.Example, f.Result)
}

func TestExamplesHaveTheirDocumentedResults(t *testing.T) {
	for _, f := range function.All() {
		if got := show(evaluate(f.Example, testScope())); got != f.Result || !strings.Contains(f.Example, f.Name+"(") {
			t.Errorf("%s: %s = %s, want %s", f.Name, f.Example, got, f.Result)
		}
		for _, name := range append([]string{f.Name}, f.Aliases...) {
			if function.Lookup(strings.ToLower(name)) != f {
				t.Errorf("two functions are called %s", name)
			}
		}
	}
}

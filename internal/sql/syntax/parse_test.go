package syntax

import (
	"errors"
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/cockroachdb/datadriven"

	"moldau.dev/moldau/internal/sql/types"
)

// TestScripts runs two commands. "parse" prints each statement of a script in canonical form. "errors" shows the error
// of each line.
func TestScripts(t *testing.T) {
	for _, path := range []string{"testdata/statements", "testdata/errors"} {
		datadriven.RunTest(t, path, func(t *testing.T, d *datadriven.TestData) string {
			var out strings.Builder
			if d.Cmd == "errors" {
				for line := range strings.SplitSeq(d.Input, "\n") {
					_, err := Parse(line)
					if !errors.Is(err, types.ErrSyntax) {
						t.Fatalf("%s: got %v, want a syntax error", line, err)
					}
					e := types.AsError(err)
					fmt.Fprintf(&out, "%s\n%*s %s [%s]\n", line, e.Position.Column, "^", e.Message, e.Hint)
				}
				return out.String()
			}
			statements, err := ParseScript(d.Input)
			if err != nil {
				t.Fatalf("%s: %#v", d.Pos, err)
			}
			for _, s := range statements {
				checkRoundTrip(t, s)
				fmt.Fprintln(&out, Format(s))
			}
			return out.String()
		})
	}
}

func checkRoundTrip(t *testing.T, s Statement) {
	t.Helper()
	text := Format(s)
	again, err := Parse(text)
	// The canonical text can have more tokens and brackets than the original.
	if !errors.Is(err, types.ErrLimit) && !Equal(s, again) {
		t.Errorf("%s parses to a different tree (error: %v)", text, err)
	}
}

func mustParseExpr(t *testing.T, text string) Expr {
	t.Helper()
	e, err := ParseExpr(text)
	if err != nil {
		t.Fatalf("%s: %v", text, err)
	}
	return e
}

func TestPrecedence(t *testing.T) {
	for _, c := range []struct{ text, same, different string }{
		{"A OR B AND C", "A OR (B AND C)", "(A OR B) AND C"},
		{"NOT A AND B", "(NOT A) AND B", "NOT (A AND B)"},
		{"NOT A = B", "NOT (A = B)", "(NOT A) = B"},
		{"A - B - C", "(A - B) - C", "A - (B - C)"},
		{"A - B * C + D", "(A - (B * C)) + D", "A - (B * C + D)"},
		{"A || B + C", "A || (B + C)", "(A || B) + C"},
		{"-A[1]", "-(A[1])", "(-A)[1]"},
		{"A BETWEEN B AND C AND D", "(A BETWEEN B AND C) AND D", "A BETWEEN B AND (C AND D)"},
	} {
		e, same, different := mustParseExpr(t, c.text), mustParseExpr(t, c.same), mustParseExpr(t, c.different)
		if !Equal(e, same) || Equal(e, different) || Format(same) != c.text || Format(different) != c.different {
			t.Errorf("%+v: got %s, %s and %s", c, Format(e), Format(same), Format(different))
		}
	}
}

func TestHostileStatementsReachALimit(t *testing.T) {
	const n = MaxDepth + 1
	for name, text := range map[string]string{
		"bytes":         QuoteString(strings.Repeat("x", MaxStatementBytes)),
		"tokens":        strings.Repeat("1,", MaxTokens) + "1",
		"parentheses":   strings.Repeat("(", n),
		"CASE":          strings.Repeat("CASE a.end + ", n),
		"types":         strings.Repeat("a > b, ", n) + "a::" + strings.Repeat("ARRAY<", n),
		"dimensions":    "a::INT" + strings.Repeat("[]", n),
		"operators":     "1" + strings.Repeat("+1", n),
		"prefixes":      strings.Repeat("NOT ", n) + "a",
		"suffixes":      "a" + strings.Repeat("->b", n),
		"joins":         "1 FROM a" + strings.Repeat(", a", n),
		"nested chains": "(SELECT 1" + strings.Repeat("+1", n/2) + ")" + strings.Repeat("+1", n/2),
	} {
		if _, err := Parse("SELECT " + text); !errors.Is(err, types.ErrLimit) {
			t.Errorf("%s: got %v", name, err)
		}
	}
}

// A parser that backtracks would need about 2^50 steps for these statements.
func TestUnclosedBracketsCauseNoBacktracking(t *testing.T) {
	for _, open := range []string{"(", "f((", "ARRAY[", "MAP(", "(SELECT ", "a IN (", "CASE ", "1 FROM ((SELECT "} {
		if _, err := Parse("SELECT " + strings.Repeat(open, MaxNesting/2)); !errors.Is(err, types.ErrSyntax) {
			t.Errorf("%s: got %v", open, err)
		}
	}
}

func FuzzParse(f *testing.F) {
	seeds, err := os.ReadFile("testdata/statements")
	if err != nil {
		f.Fatal(err)
	}
	for line := range strings.Lines(string(seeds)) {
		f.Add(line)
	}
	f.Fuzz(func(t *testing.T, script string) {
		for _, piece := range Split(script) {
			if s, err := piece.Parse(); err == nil {
				checkRoundTrip(t, s)
			} else if at := types.AsError(err).Position; at.Line == 0 || at.Offset > len(script) {
				t.Errorf("%v has the position %+v", err, at)
			}
		}
	})
}

func BenchmarkParseKeyLookup(b *testing.B) {
	b.ReportAllocs()
	for b.Loop() {
		if _, err := Parse("SELECT id, total FROM totals WHERE id = 'customer-1';"); err != nil {
			b.Fatal(err)
		}
	}
}

package expr

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/cockroachdb/datadriven"

	"moldau.dev/moldau/internal/sql/syntax"
	"moldau.dev/moldau/internal/sql/types"
)

// TestScripts evaluates each line of a command. The command "standard" sets Scope.Standard, and "eval" does not.
func TestScripts(t *testing.T) {
	datadriven.Walk(t, "testdata", func(t *testing.T, path string) {
		datadriven.RunTest(t, path, func(_ *testing.T, d *datadriven.TestData) string {
			var out strings.Builder
			s := testScope()
			s.Standard = d.Cmd == "standard"
			for line := range strings.SplitSeq(d.Input, "\n") {
				resultType, v, err := evaluate(line, s)
				out.WriteString(show(resultType, v, err))
				if err == nil {
					fmt.Fprint(&out, " ", resultType)
				}
				out.WriteByte('\n')
			}
			return out.String()
		})
	})
}

func TestEvalAllReplacesFailingColumnWithNull(t *testing.T) {
	list := []Compiled{mustCompile(t, "CONCAT(item, CAST(qty / 0 AS STRING))"), mustCompile(t, "UCASE(item)")}
	dst, failed := []any{"old", "old"}, []int{}
	err := EvalAll(dst, list, testRows[0], func(i int, _ error) { failed = append(failed, i) })
	if err != nil || !slices.Equal(dst, []any{nil, "TEA"}) || !slices.Equal(failed, []int{0}) {
		t.Errorf("got the row %v, the failed columns %v and the error %v", dst, failed, err)
	}
	if err := EvalAll(dst, list, testRows[0], nil); !errors.Is(err, types.ErrData) {
		t.Errorf("without onError: got %v", err)
	}
}

func TestOnErrorMakesFailingPartsNullButKeepsLimits(t *testing.T) {
	s, reports := testScope(), 0
	s.OnError = func(error) { reports++ }
	got := show(evaluate("ARRAY[COALESCE(1 / 0, 7), qty / 0, CASE WHEN item::INT IS NULL THEN 8 END]", s))
	if got != "[7,null,8]" || reports != 1 {
		t.Errorf("got %s and %d reports", got, reports)
	}
	if _, _, err := evaluate("COALESCE(LPAD('', 2000000000), '')", s); !errors.Is(err, types.ErrLimit) {
		t.Errorf("got the error %v", err)
	}
}

func TestResolveMayCompilePartOfLambda(t *testing.T) {
	s := &Scope{Resolve: func(e syntax.Expr) (Compiled, bool, error) {
		if call, ok := e.(*syntax.Call); !ok || call.Name != "REDUCE" {
			return Compiled{}, false, nil
		}
		c, err := Compile(e, testScope())
		return c, true, err
	}}
	got := show(evaluate("TRANSFORM(ARRAY[10, 20], x => REDUCE(ARRAY[qty], 1, (a, b) => a - b) + x)", s))
	if got != "[9,19]" {
		t.Errorf("got %s", got)
	}
}

func TestVolatileFunctionsAreNotFolded(t *testing.T) {
	for text, want := range map[string]bool{"LEN('a') + 1": true, "NOW()": false, "UUID()": false, "-RANDOM()": false} {
		if _, got := mustCompile(t, text).Constant(); got != want {
			t.Errorf("%s: constant is %t", text, got)
		}
	}
}

func TestInvalidConstantArgumentFailsBeforeTheFirstRow(t *testing.T) {
	s := testScope()
	s.OnError = func(error) {}
	for _, text := range []string{
		"REGEXP_EXTRACT('(', item)", "item ~* '['", "PARSE_DATE(item, 'bb')", "PARSE_TIMESTAMP(item, item, 'Prag')",
		"NOW() AT TIME ZONE 'Prag'", "EXTRACTJSONFIELD(item, '$[')", "TO_BYTES(item, 'hx')",
	} {
		e, err := syntax.ParseExpr(text)
		if err == nil {
			_, err = Compile(e, s)
		}
		if !errors.Is(err, types.ErrData) {
			t.Errorf("%s: got the error %v", text, err)
		}
	}
}

func TestCoerceNeverLosesDigits(t *testing.T) {
	for text, want := range map[string]bool{"1": true, "1.50": true, "1.55": false, "10": false, "1E0": false} {
		c, err := Coerce(mustCompile(t, text), types.Decimal(2, 1))
		if err == nil {
			_, err = c.Eval(nil)
		}
		if (err == nil) != want {
			t.Errorf("%s: got the error %v", text, err)
		}
	}
}

func TestConcurrentRowsHaveTheirOwnVariablesAndPatterns(t *testing.T) {
	c := mustCompile(t, "TRANSFORM(ARRAY[item], x => REGEXP_EXTRACT(x, 'tea jam oil'))[1]")
	var group sync.WaitGroup
	for _, row := range testRows {
		group.Go(func() {
			for range 200 {
				if v, err := c.Eval(row); v != row[0] {
					t.Errorf("got %v and %v for %v", v, err, row)
					return
				}
			}
		})
	}
	group.Wait()
}

func BenchmarkEval(b *testing.B) {
	for name, text := range map[string]string{
		"filter":  "qty > 1 AND item = 'tea'",
		"concat":  "CONCAT(UCASE(item), '-', item)",
		"decimal": "qty * 1.21",
		"time":    "TIMESTAMPTOSTRING(ROWTIME, 'yyyy-MM-dd HH:mm', 'Europe/Prague')",
		"json":    `EXTRACTJSONFIELD('{"a": 1, "b": "' + item + '"}', '$.b')`,
	} {
		b.Run(name, func(b *testing.B) {
			c := mustCompile(b, text)
			b.ReportAllocs()
			for b.Loop() {
				c.Eval(testRows[0])
			}
		})
	}
}

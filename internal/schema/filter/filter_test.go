package filter

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"

	"moldau.dev/moldau/internal/base/testtier"
)

// TestCompilingNestedFiltersIsBounded checks that deeply nested record filter expressions are cheap to compile. It
// nests each operator and function up to the maximum filter size, and limits the number of allocations.
func TestCompilingNestedFiltersIsBounded(t *testing.T) {
	testtier.RequireFull(t)
	const maxAllocations = 100_000
	forms := []string{
		"(%s?:1)", "(1?:%s)", "(1<%s<1)", "(%s<1<1)", "(%s?1:1)", "(%s??1)", "(%s)?.a", "(%s).a", "key[%s]", "key[%s:]",
		"(%s)[:]", "[%s]", "!%s", "-(%s)", "(%s+1)", "(%s**1)", "(%s not in key)", "(%s matches 'a')", "(%s|abs())",
		"{a:%s}", "(let a=%s;a)", "if %s{1}else{1}", "f(%s)", "key.f(%s)", "map(key,%s)", "(%s;1)",
	}
	for function := range strings.FieldsSeq(functionNames()) {
		forms = append(forms, function+"(%s)", function+"(%s,true)", function+"(key,%s)")
	}
	for _, form := range forms {
		text := fmt.Sprintf(form, "key")
		for depth := 1; len(text) <= maxFilterSize; depth++ {
			deeper := fmt.Sprintf(form, text)
			if depth == 8 || depth == 16 || len(deeper) > maxFilterSize {
				if n := testing.AllocsPerRun(1, func() { Compile(text, "key") }); n > maxAllocations {
					t.Fatalf("%s nested %d deep needs %.0f allocations", form, depth, n)
				}
			}
			text = deeper
		}
	}
}

func TestExponentiallyExpandingFilterIsRejected(t *testing.T) {
	for _, text := range []string{
		strings.Repeat("(", 20) + "1" + strings.Repeat("?:1)", 20),
		strings.Repeat("(1<", 20) + "1" + strings.Repeat("<1)", 20),
		`((key matches "` + strings.Repeat("a", 1500) + `")?:true)?:true`,
	} {
		if _, err := Compile(text, "key"); err == nil || !strings.Contains(err.Error(), "too complex") {
			t.Errorf("%.100s: %v", text, err)
		}
	}
}

func TestFilterStopsWhenItsContextEnds(t *testing.T) {
	f, err := Compile("all(value, all(value, all(value, true)))", "value")
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	_, err = f.Matches(ctx, map[string]any{"value": make([]any, 1000)}, 0)
	if !errors.Is(err, context.Canceled) || f.remaining < budget {
		t.Errorf("got %v after spending %d of the budget", err, budget-f.remaining)
	}
}

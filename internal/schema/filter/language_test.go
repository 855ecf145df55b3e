package filter

import (
	"errors"
	"slices"
	"strings"
	"testing"
)

func variables() map[string]any {
	return map[string]any{
		"key": "Kéy",
		"value": map[string]any{
			"n": 5, "f": 2.5, "null": nil, "in": true, "list": []any{1, 2.5, -3}, "one": map[string]any{"a": 1},
			"items": []any{map[string]any{"sku": "A1", "n": 2}, map[string]any{"sku": "B2", "n": 3}},
		},
	}
}

func matches(t *testing.T, text string) bool {
	t.Helper()
	f, err := Compile(text, "key", "value")
	if err != nil {
		t.Fatalf("%s: %v", text, err)
	}
	isTrue, err := f.Matches(t.Context(), variables(), 0)
	if err != nil {
		t.Fatalf("%s: %v", text, err)
	}
	return isTrue
}

// Expr 1.18 returns the same results for trueConditions and undefinedExpressions.
var trueConditions = []string{
	// Literals and precedence.
	`0x1e == 30`, `0b11 + 0o7 == 010`, `1_000 == 1e3`, `.5 == 0.5`, "'a\\n' == \"a\\n\" && `\\` == '\\\\'",
	`1 + 2 * 3 == 7`, `7 - 2 - 1 == 4`, `2 ** 3 ^ 2 == 512`, `-2 ** 2 == -4`, `true or false and false`,
	`not false && !false`, `+value.n == 5; // comment`,
	// Numbers.
	`7 / 2 == 3.5`, `-7 % 4 == -3`, `type(4 / 2) == "float"`, `type(1 + 1) == "int"`, `type(1 + 1.0) == "float"`,
	`1 / 0 > 1e308`, `0 / 0 != 0 / 0`, `9007199254740993 > 9007199254740992`, `1 < value.f <= 2.5 < value.n >= 5`,
	// Equality and membership.
	`[1, [2]] == [1.0, [2.0]]`, `1 != "1"`, `nil != false`, `value.one == value.one`, `2.5 in value.list`,
	`"null" in value`, `"x" not in value`, `1 not in nil`,
	// Strings. An index counts bytes, but len counts characters.
	`"a" + "b" == "ab"`, `"a" < "b"`, `key contains "é"`, `key startsWith "K"`, `key not endsWith "K"`,
	`key matches "^K.y$"`, `key[0] == 75`, `key[3:] == "y"`, `len(key) == 3`,
	`value.x not contains "a"`, `value.x not matches "a"`,
	// Fields, indexes and slices.
	`value.x == nil`, `value.in`, `value["n"] == 5`, `value.list[-1] == -3`, `value.list[1.9] == 2.5`,
	`value.list[1:] == [2.5, -3]`, `value.list[:-2] == [1]`, `value.list[-9:9] == value.list`, `value.list[2:1] == []`,
	// Optional chains and conditionals.
	`value.x?.y.z == nil`, `value.x?.[0].y == nil`, `value.x?.[1:] == nil`, `value?.one.a == 1`,
	`(value.x ?? value.null ?? 1) == 1`, `(false ?? true) == false`, `true || value.x.y`, `!(false && value.x.y)`,
	`value.n > 9 ? value.x.y : true`, `false ?: true`, `if false { false } else if true { true } else { false }`,
	// Predicates.
	`all(value.items, .n > 1)`, `all([], false)`, `any(value.list, {# < 0})`, `none(value.list, # > 3)`,
	`one(value.list, # == 1)`, `!one(value.list, # > 0)`, `count(value.list, # > 0) == 2`, `count([true, false]) == 1`,
	`find(value.items, .n == 3).sku == "B2"`, `find(value.list, false) == nil`, `filter(value.list, # < 2) == [1, -3]`,
	`sum(value.list) == 0.5`, `sum(value.items, .n) == 5`, `value.list | filter(# > 0) | len() == 2`,
	`all(value.items, any([2, 3], # == 3) && .n > 1)`,
	// Other functions.
	`abs(-2) == 2`, `[ceil(2.1), floor(2.9), round(2.5)] == [3, 2, 3]`, `int("12") + int(-2.9) == 10`,
	`float("1.5") == 1.5`, `lower(key) + upper(key) == "kéyKÉY"`, `hasPrefix(key, "K") && hasSuffix(key, "y")`,
	`indexOf(key, "y") == 3`, `trimPrefix(" a") + trimSuffix("ab", "b") == "aa"`,
	`[first(value.list), last(value.list), first([]), last(value), first(1)] == [1, -3, nil, nil, nil]`,
	`[get(value.list, 9), get(value, "n"), get(nil, 1)] == [nil, 5, nil]`,
	`keys(value.one) == ["a"] && values(value.one) == [1]`, `max(value.list, 2) == 2.5`, `min(4, [[3]]) == 3`,
	`max([]) == nil`, `max(key) == key`, `mean(1, [2, 6]) == 3`, `mean([]) == 0`, `::len(value.list,) == 3`,
	`[type(nil), type(true), type(key), type([]), type(value)] == ["nil", "bool", "string", "array", "map"]`,
}

var undefinedExpressions = []string{
	`value.x.y`, `value?.x.y`, `value.x?.y[0]`, `value.list[3]`, `value.list.a`, `value[0]`, `value.n[:]`, `key[key:]`,
	`key > 1`, `nil < 1`, `key + 1`, `key - key`, `-key`, `1 % 0`, `2.5 % 2`, `!1`, `1 && true`, `1 ? true : true`,
	`1 in key`, `1 in value`, `1 contains key`, `1 matches "a"`, `all(value.list, #)`, `all(nil, true)`,
	`any(value, # == 1)`, `sum(value.items)`, `len(1)`, `int("a")`, `float(nil)`, `upper(1)`, `keys(value.list)`,
	`max(1, key)`, `mean([nil])`, `get(value.list, key)`,
}

func TestConditionsAreTrue(t *testing.T) {
	for _, text := range trueConditions {
		if !matches(t, text) {
			t.Errorf("%s is false", text)
		}
	}
}

func TestUndefinedOperationNeverMatches(t *testing.T) {
	for _, text := range undefinedExpressions {
		if matches(t, "len(["+text+"]) == 1") {
			t.Errorf("%s has a value", text)
		}
	}
}

func TestErrorsExplainInvalidFilters(t *testing.T) {
	for text, want := range map[string]string{
		`value.n >`:         "unexpected token EOF (1:9)\n | value.n >\n | ........^",
		`key = 1`:           `unexpected token Operator("=") (1:5)`,
		`key not 1`:         `unexpected token Number("1")`,
		`# > 1`:             `unexpected token Operator("#")`,
		`key == "a`:         "literal not terminated",
		`value.`:            "expected name",
		`1e999 > 1`:         "invalid float literal",
		`key ?? 1 == 1`:     "cannot be mixed",
		`key == "a" || "b"`: "invalid operation: ||",
		`amount > 5`:        "unknown variable amount in the filter: use one of key value",
		`all(key, #index)`:  "unknown pointer #index",
		`all(key)`:          "expected at least 2 arguments",
		`len()`:             "not enough arguments to call len",
		`upper(key, key)`:   "too many arguments to call upper",
		`split(key, ",")`:   "do not support the function split; the available functions are: abs all any ceil",
		`1 in 1..5`:         "do not support ranges",
		`key matches key`:   "a regular expression in quotes",
		`key matches "("`:   "missing closing )",
		`key == {a: 1}`:     "a single condition",
		`true; true`:        "a single condition",
		`key.Len()`:         "a single condition",
	} {
		if _, err := Compile(text, "key", "value"); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v, want %q", text, err, want)
		}
	}
}

func TestConcatenationIsLimited(t *testing.T) {
	f, err := Compile(`key + key != ""`, "key")
	if err != nil {
		t.Fatal(err)
	}
	_, err = f.Matches(t.Context(), map[string]any{"key": strings.Repeat("a", maxGrowth)}, 0)
	if !errors.Is(err, ErrBudget) {
		t.Errorf("got %v, want ErrBudget", err)
	}
	// The next evaluation starts with a new budget.
	if isTrue, err := f.Matches(t.Context(), variables(), 0); !isTrue {
		t.Errorf("the next record does not match: %v", err)
	}
}

func TestWorkThatExceedsTheSizeOfItsOperandsIsCharged(t *testing.T) {
	for text, size := range map[string]int{
		`key contains key[:200000] + "x"`:              400_000,
		`indexOf(key, key[:200000] + "x") > 0`:         400_000,
		`all(key, all(key, "" matches "(?:a?){660}"))`: 200,
		`none(key, sum(key) < 0)`:                      2000,

		`all(key, all(key, float("5e-324") > 0))`:                              100,
		`all(key, all(key, float("9.000000000000000700000001e99") > 0))`:       100,
		`all(key, all(key, (nil)?.a` + strings.Repeat(".a", 100) + ` == nil))`: 100,
	} {
		f, err := Compile(text, "key")
		if err != nil {
			t.Fatal(err)
		}
		_, err = f.Matches(t.Context(), map[string]any{"key": strings.Repeat("b", size)}, 0)
		if !errors.Is(err, ErrBudget) {
			t.Errorf("%s: got %v, want ErrBudget", text, err)
		}
	}
}

func TestOnePassOverALargeRecordIsWithinTheBudget(t *testing.T) {
	part := strings.Repeat("b", 16_000)
	decimals := []any{"1.5", "1.5E1", "1.234567890123456789e+00"}
	large := map[string]any{
		"numbers": slices.Repeat([]any{1}, 300_000), "digits": slices.Repeat(decimals, 10_000),
		"text": strings.Repeat("a", 300_000) + part, "part": part, "zeros": strings.Repeat("0", 600_000),
	}
	for _, text := range []string{
		`sum(value.numbers) > 0`, `all(value.digits, float(#) > 1)`, `indexOf(value.text, value.part) == 300000`,
		`all(value.text, true)`, `not (value.zeros contains "` + strings.Repeat("0", 40) + `1")`,
		`not (value.zeros[:30000] contains value.zeros)`,
	} {
		f, err := Compile(text, "value")
		if err != nil {
			t.Fatal(err)
		}
		if isTrue, err := f.Matches(t.Context(), map[string]any{"value": large}, 0); !isTrue {
			t.Errorf("%s: got false and %v", text, err)
		}
	}
}

func FuzzFilter(f *testing.F) {
	f.Add(`any(value.items, .sku[:1] in ["A"] && .n % 2 == 0) ?: value.x?.y matches "a" | get(-1.5)`)
	f.Fuzz(func(t *testing.T, text string) {
		filter, err := Compile(text, "key", "value")
		if err != nil {
			return
		}
		if _, err := filter.Matches(t.Context(), variables(), 0); err != nil && !errors.Is(err, ErrBudget) {
			t.Error(err)
		}
	})
}

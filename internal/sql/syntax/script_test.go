package syntax

import (
	"errors"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"moldau.dev/moldau/internal/sql/types"
)

func TestSplitIgnoresQuotedSemicolons(t *testing.T) {
	want := []Piece{
		{Pos{5, 2, 1}, "a ';' `;` /*;*/;", []Comment{{Pos{0, 1, 1}, "-- ;"}}, true},
		{Pos{23, 2, 19}, `b E'\';'`, nil, false},
	}
	if diff := cmp.Diff(want, Split("-- ;\na ';' `;` /*;*/;; b E'\\';' -- c")); diff != "" {
		t.Error(diff)
	}
}

func TestSplitNStopsAtTheLimit(t *testing.T) {
	if pieces := SplitN("a; b; c", 2); len(pieces) != 2 {
		t.Errorf("got %v", pieces)
	}
}

func TestBackslashIsIgnoredOnlyAtTheEndOfALine(t *testing.T) {
	for text, want := range map[string]bool{"SELECT a,\\\n b \\ \r\n\\\nFROM s": true, "SELECT a \\ FROM s": false} {
		if _, err := Parse(text); (err == nil) != want {
			t.Errorf("%q: got error %v", text, err)
		}
	}
}

func TestIncomplete(t *testing.T) {
	for script, want := range map[string]bool{
		"": false, "-- a": false, "a; -- b": false, "a": true, "a; b": true, "a ';": true, "a; /* ;": true,
	} {
		if Incomplete(script) != want {
			t.Errorf("%q: want %t", script, want)
		}
	}
}

func TestErrorPositionIsRelativeToTheScript(t *testing.T) {
	_, err := ParseScript("SELECT 1;\nSELECT 'é'; SELECT );")
	if got := types.AsError(err).Position; got != (types.Position{Offset: 30, Line: 2, Column: 20}) {
		t.Errorf("got %+v", got)
	}
}

func TestSubstituteKeepsTheStructureOfTheStatement(t *testing.T) {
	variables := map[string]string{
		"name": "orders", "n": "-1", "attack": "x'`; DROP", "slash": `'\'`, "big": strings.Repeat("x", 1<<19),
	}
	for text, want := range map[string]string{
		"FROM ${NAME} -- ${x}":            "FROM orders -- ${x}",
		"'${attack}' `${attack}`":         "'x''`; DROP' `x'``; DROP`",
		"'${topic} $${name} ${name}${n}'": "'${topic} ${name} orders-1'",
		"1-${n}":                          "1- -1",
		"e${slash}":                       `e '\'`,
	} {
		if got, err := Substitute(text, variables); got != want {
			t.Errorf("%s: got %s, %v", text, got, err)
		}
	}
	for text, want := range map[string]error{
		"${attack}": types.ErrSyntax, "${missing}": types.ErrSyntax, "'${big}${big}${big}'": types.ErrLimit,
	} {
		if _, err := Substitute(text, variables); !errors.Is(err, want) {
			t.Errorf("%s: got %v", text, err)
		}
	}
}

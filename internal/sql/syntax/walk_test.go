package syntax

import (
	"strings"
	"testing"
)

func TestRewriteReplacesEveryOperandInACopy(t *testing.T) {
	const text = "F(-Q + Q, Q = ANY(Q), Q IS NULL, Q IS TRUE, Q BETWEEN Q AND Q, Q IN (Q), Q LIKE Q, CAST(Q AS INT), " +
		"Q AT TIME ZONE 'UTC', (P) => Q, Q[Q]->A, ARRAY[Q], CASE Q WHEN Q THEN Q ELSE Q END, MAP(Q := Q), " +
		"STRUCT(A := Q)) OVER (PARTITION BY Q ORDER BY Q)"
	original := mustParseExpr(t, text)
	rewritten := Rewrite(original, func(e Expr) Expr {
		if _, ok := e.(*ColumnRef); ok {
			return &Call{Name: "G", Args: []Expr{e}}
		}
		return nil
	})
	if got := Format(rewritten); got != strings.ReplaceAll(text, "Q", "G(Q)") {
		t.Errorf("the copy is %s", got)
	}
	if got := Format(original); got != text {
		t.Errorf("the original changed to %s", got)
	}
}

func TestTablesFindsSourcesInEveryClause(t *testing.T) {
	s, err := Parse(`SELECT (SELECT 1 FROM a) FROM b JOIN (SELECT 1 FROM c) ON EXISTS(SELECT 1 FROM d),
		unnest(ARRAY(SELECT 1 FROM e)) WHERE 1 IN (SELECT 1 FROM f) GROUP BY (SELECT 1 FROM g)
		PARTITION BY (SELECT 1 FROM h) HAVING (SELECT 1 FROM i) UNION SELECT 1 FROM j ORDER BY (SELECT 1 FROM k)`)
	if err != nil {
		t.Fatal(err)
	}
	names := ""
	for _, table := range Tables(s.(*Select)) {
		names += table.Name
	}
	if names != "ABCDEFGHIJK" {
		t.Errorf("got %s", names)
	}
}

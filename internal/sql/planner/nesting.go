package planner

import (
	"cmp"
	"context"

	"moldau.dev/moldau/internal/sql/catalog"
	"moldau.dev/moldau/internal/sql/syntax"
)

const flinkGuide = "docs/guides/flink-sql.md"

// checkNesting rejects WITH, subqueries and OVER in a continuous query. The hint shows how to do without them.
func (p *Planner) checkNesting(ctx context.Context, q *syntax.Select) (err error) {
	if len(q.With) > 0 {
		first := q.With[0]
		return p.splitError(ctx, first, "a query in WITH", first.Name, first.Columns, first.Query)
	}
	syntax.Inspect(q, func(n syntax.Node) bool {
		if err != nil {
			return false
		}
		switch n := n.(type) {
		case *syntax.SubqueryRef:
			err = p.splitError(ctx, n, "a subquery in FROM", cmp.Or(n.Alias, "SUBQUERY"), n.Columns, n.Query)
		case *syntax.Subquery:
			err = syntax.Errorf(n, "a continuous query cannot have a subquery in an expression").
				WithHint("if the subquery is correlated by a column, create a table that is grouped by it "+
					"and join that; otherwise see %s", flinkGuide)
		case *syntax.Call:
			if n.Over != nil {
				err = syntax.Errorf(n, "a continuous query cannot have OVER").WithHint("for one result per key, use "+
					"GROUP BY with an aggregate such as LATEST_BY_OFFSET or TOPK; otherwise see %s", flinkGuide)
			}
		}
		return true
	})
	return err
}

// splitError returns the error for a nested query. The hint has the statement that makes it a query of its own, if that
// statement is valid and another query can read its result. columns has the names that replace those of its columns.
func (p *Planner) splitError(
	ctx context.Context, at syntax.Node, what, name string, columns []string, nested *syntax.Select,
) error {
	if err := p.checkNesting(ctx, nested); err != nil {
		return err // The innermost query must be created first.
	}
	err := syntax.Errorf(at, "a continuous query cannot have %s", what)
	if p.Catalog.Source(name) != nil {
		name += "_SUBQUERY"
	}
	for kind, noun := range map[Kind]catalog.Kind{CreateStreamAs: catalog.Stream, CreateTableAs: catalog.Table} {
		a, obstacle := p.define(ctx, &Definition{Kind: kind}, nested)
		if obstacle == nil && len(columns) == 0 && nested.Window == nil && a.isTable == (noun == catalog.Table) {
			return err.WithHint("run CREATE %s %s AS %s; and read %[2]s instead, or see %[4]s",
				noun, syntax.QuoteName(name), syntax.Format(nested), flinkGuide)
		}
	}
	return err.WithHint("see %s", flinkGuide)
}

func selfJoinError(at *syntax.TableRef, source *catalog.Source) error {
	return syntax.Errorf(at, "a continuous query cannot read topic %s twice", source.Topic).
		WithHint("run CREATE %s %s AS SELECT * FROM %s; and join %[2]s instead, or see %[4]s",
			source.Kind, syntax.QuoteName(source.Name+"_COPY"), syntax.QuoteName(source.Name), flinkGuide)
}

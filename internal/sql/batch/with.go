package batch

import (
	"slices"
	"strings"

	"moldau.dev/moldau/internal/sql/syntax"
	"moldau.dev/moldau/internal/sql/types"
)

// commonTable is a planned query of a WITH clause.
type commonTable struct {
	*result
	name   string
	isUsed bool
	// keepsRows is true if the table may be read several times. Its query then runs only once.
	keepsRows  bool
	rows       [][]any
	isComplete bool
}

// planWith makes the queries of a WITH clause visible. Each can use those before it. The caller removes them from
// p.commonTables when it has planned the rest of its query.
func (p *Plan) planWith(list []syntax.CommonTable) error {
	first := len(p.commonTables)
	for _, definition := range list {
		isDuplicate := func(t *commonTable) bool { return isSameName(t.name, definition.Name) }
		if slices.ContainsFunc(p.commonTables[first:], isDuplicate) {
			return syntax.Errorf(definition, "WITH has two queries with the name %s", definition.Name)
		}
		r, err := p.planQuery(definition.Query, nil)
		if err != nil {
			return err
		}
		if len(definition.Columns) > len(r.columns) {
			return syntax.Errorf(definition, "%s has %d names for %d columns",
				definition.Name, len(definition.Columns), len(r.columns))
		}
		for i, name := range definition.Columns {
			r.columns[i].Name = name
		}
		p.commonTables = append(p.commonTables, &commonTable{result: r, name: definition.Name})
		p.subqueries = append(p.subqueries, r.then("With "+definition.Name, nil, nil))
	}
	return nil
}

// findCommonTable returns the innermost query of WITH that ref names, or nil.
func (p *Plan) findCommonTable(ref *syntax.TableRef) *commonTable {
	for _, t := range slices.Backward(p.commonTables) {
		if ref.Schema == "" && isSameName(t.name, ref.Name) {
			return t
		}
	}
	return nil
}

// isSameName reports whether two names can be the same in PostgreSQL, where a name without quotes is in lower case.
// So a query with the name "Orders" does not hide the stream orders.
func isSameName(a, b string) bool {
	upper, lower := strings.ToUpper(a), strings.ToLower(a)
	return a == b || a == upper && b == lower || a == lower && b == upper
}

// scanCommonTable returns the operator for one reference to t. outer is nil unless the reference is in a subquery.
func (p *Plan) scanCommonTable(t *commonTable, outer *frame) *operator {
	t.isUsed, t.keepsRows = true, t.isUsed || outer != nil
	return &operator{label: "Scan " + t.name + " of WITH", run: func(yield consumer) error {
		if !t.keepsRows {
			return t.run(yield)
		}
		if !t.isComplete {
			memory := p.meter.account("a query in WITH")
			err := t.run(func(row []any) error {
				t.rows = append(t.rows, row)
				return memory.charge(types.Size(row))
			})
			if err != nil {
				return err
			}
			t.isComplete = true
		}
		for _, row := range t.rows {
			if err := p.meter.spendRow(len(row)); err != nil {
				return err
			}
			if err := yield(row); err != nil {
				return err
			}
		}
		return nil
	}}
}

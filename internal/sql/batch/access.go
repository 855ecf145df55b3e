package batch

import (
	"cmp"
	"errors"
	"fmt"
	"slices"

	"moldau.dev/moldau/internal/sql/catalog"
	"moldau.dev/moldau/internal/sql/expr"
	"moldau.dev/moldau/internal/sql/syntax"
	"moldau.dev/moldau/internal/sql/types"
)

const (
	// maxLookupKeys is the number of keys above which a relation is scanned.
	maxLookupKeys = 10_000
	// stepsPerLookup is the cost of a lookup, which may be a request to another node.
	stepsPerLookup = 25
)

// planAccess chooses how to read a relation. The operator returns at least the rows that satisfy the conditions, so
// the caller still has to test them.
func (s *scope) planAccess(name string, relation Relation, conditions []syntax.Expr) *operator {
	m := &s.plan.meter
	scan := &operator{label: "Scan " + name, run: func(yield consumer) error {
		return relation.Scan(m.ctx, func(row []any) error {
			if err := m.countInput(); err != nil {
				return err
			}
			return yield(row)
		})
	}}
	if index, ok := relation.(Index); ok {
		if keys, ok := s.extractKeys(conditions); ok {
			return s.lookup(name, index, keys, s.windowTest(conditions), scan)
		}
	}
	if s.outer == nil {
		return scan
	}
	return s.cacheIfCorrelated(scan, conditions)
}

// cacheIfCorrelated makes a correlated subquery scan its relation only once. The rows are hashed by the columns that
// the conditions compare with columns of the outer row.
func (s *scope) cacheIfCorrelated(scan *operator, conditions []syntax.Expr) *operator {
	var keys pairs
	for _, condition := range conditions {
		for _, operands := range equalOperands(condition) {
			index := s.find(operands[0])
			value, ok := s.fixedValue(operands[1])
			if !ok || index < 0 {
				continue
			}
			// Without a common type, only the filter tests this condition.
			if value, err := s.compiler.AdaptLiteral(value, s.columns[index].Type); err == nil {
				_ = keys.add(&s.compiler, expr.Column(s.columns[index].Type, index), value)
			}
		}
	}
	m, probe := &s.plan.meter, newKeyEncoder(keys.right)
	var table *hashTable
	return scan.then("", nil, func(yield consumer) (err error) {
		if !s.outer.isCorrelated {
			return scan.run(yield)
		}
		if table == nil {
			if table, err = buildHashTable(scan, keys.left, m.account("a subquery")); err != nil {
				return err
			}
		}
		if err := probe.encode(nil); err != nil {
			return err
		}
		for _, index := range table.indexes[string(probe.key)] {
			if err := m.spend(1); err != nil {
				return err
			}
			if err := yield(table.rows[index]); err != nil {
				return err
			}
		}
		return nil
	})
}

// fixedValue compiles e if it is a constant or a column of an outer query.
func (s *scope) fixedValue(e syntax.Expr) (expr.Compiled, bool) {
	if s.sidesOf(e, len(s.columns)) != 0 {
		return expr.Compiled{}, false
	}
	c, err := s.compile(e)
	if err != nil {
		return c, false
	}
	_, isConstant := c.Constant()
	_, isOuterColumn := e.(*syntax.ColumnRef)
	return c, isConstant || isOuterColumn
}

// windowTest returns the test for those conditions that set a lower bound on WINDOWSTART or WINDOWEND.
func (s *scope) windowTest(conditions []syntax.Expr) WindowTest {
	var bounds []expr.Compiled
	add := func(column syntax.Expr, op syntax.Op, limit syntax.Expr) {
		i := s.find(column)
		isBound := i >= 0 && (s.columns[i].Name == "WINDOWSTART" || s.columns[i].Name == "WINDOWEND")
		if isBound && s.sidesOf(limit, len(s.columns)) == 0 {
			if bound, err := s.compile(&syntax.Binary{Op: op, Left: column, Right: limit}); err == nil {
				bounds = append(bounds, bound)
			}
		}
	}
	for _, condition := range conditions {
		switch e := condition.(type) {
		case *syntax.Between:
			if !e.Not {
				add(e.X, syntax.OpGe, e.Low)
			}
		case *syntax.Binary:
			switch e.Op {
			case syntax.OpGt, syntax.OpGe:
				add(e.Left, e.Op, e.Right)
			case syntax.OpLt:
				add(e.Right, syntax.OpGt, e.Left)
			case syntax.OpLe:
				add(e.Right, syntax.OpGe, e.Left)
			case syntax.OpEq:
				add(e.Left, syntax.OpGe, e.Right)
				add(e.Right, syntax.OpGe, e.Left)
			}
		}
	}
	return func(row []any) bool {
		accepts, err := predicate(bounds).accepts(row)
		return !accepts && err == nil
	}
}

func (s *scope) lookup(name string, index Index, keys []keyPattern, isTooOld WindowTest, scan *operator) *operator {
	m, keyColumns := &s.plan.meter, s.keyColumns()
	endColumn := s.find(&syntax.ColumnRef{Name: "WINDOWEND"})
	return &operator{label: fmt.Sprintf("Lookup %s (keys: %d)", name, len(keys)), run: func(yield consumer) error {
		memory := m.account("a key lookup")
		defer memory.release()
		seen, missing := keySet{}, map[string]NeedsScan{}
		counted := func(row []any) error {
			if err := m.spend(1); err != nil {
				return err
			}
			return yield(row)
		}
		for _, pattern := range keys {
			key, err := mapAll(pattern, func(c *expr.Compiled) (any, error) { return c.Eval(nil) })
			isNew := true
			if err == nil && len(keys) > 1 {
				isNew, err = seen.add(appendKey(nil, key), memory)
			}
			if err := cmp.Or(err, m.spend(stepsPerLookup)); err != nil {
				return err
			}
			if !isNew || slices.Contains(key, nil) {
				continue
			}
			err = index.Lookup(m.ctx, key, isTooOld, counted)
			if gap, ok := errors.AsType[NeedsScan](err); ok {
				missing[string(appendKey(nil, key))] = gap
			} else if err != nil {
				return err
			}
		}
		return scanFor(missing, keyColumns, endColumn, scan, yield)
	}}
}

// scanFor yields the rows of a scan that an index lacks. endColumn is the position of WINDOWEND, or negative.
func scanFor(missing map[string]NeedsScan, keyColumns []int, endColumn int, scan *operator, yield consumer) error {
	if len(missing) == 0 {
		return nil
	}
	key := make([]any, len(keyColumns))
	return scan.run(func(row []any) error {
		for i, column := range keyColumns {
			key[i] = row[column]
		}
		var end int64
		if endColumn >= 0 {
			end, _ = row[endColumn].(int64)
		}
		if gap, isWanted := missing[string(appendKey(nil, key))]; !isWanted || end > gap.LastWindowEnd {
			return nil
		}
		return yield(row)
	})
}

func (s *scope) keyColumns() (indexes []int) {
	for i, c := range s.columns {
		if c.Role == catalog.Key {
			indexes = append(indexes, i)
		}
	}
	return indexes
}

// keyPattern has a value for each key column, or nil if the column can have any value.
type keyPattern []*expr.Compiled

func (k keyPattern) isPartial() bool { return slices.Contains(k, nil) }

// keyExtractor turns a condition into patterns. The key of each row that satisfies the condition matches one of them.
type keyExtractor struct {
	scope      *scope
	keyColumns []int
}

// extractKeys returns the keys to which the conditions restrict the rows, and reports whether they do.
func (s *scope) extractKeys(conditions []syntax.Expr) ([]keyPattern, bool) {
	x := keyExtractor{s, s.keyColumns()}
	keys := x.allOf(conditions)
	return keys, len(x.keyColumns) > 0 && !slices.ContainsFunc(keys, keyPattern.isPartial)
}

func (x keyExtractor) anyKey() []keyPattern { return []keyPattern{make(keyPattern, len(x.keyColumns))} }

// allOf combines the patterns of conditions that must all be true. Ignoring a condition, or one of two values for the
// same column, only makes the patterns match more rows.
func (x keyExtractor) allOf(conditions []syntax.Expr) []keyPattern {
	patterns := x.anyKey()
	for _, condition := range conditions {
		if !slices.ContainsFunc(patterns, keyPattern.isPartial) {
			break
		}
		next := x.patternsOf(condition)
		n := len(patterns) * len(next)
		if n > maxLookupKeys || x.scope.plan.spendPlanning(n*len(x.keyColumns)) != nil {
			continue
		}
		combined := make([]keyPattern, 0, n)
		for _, a := range patterns {
			for _, b := range next {
				both := make(keyPattern, len(a))
				for i := range both {
					both[i] = cmp.Or(a[i], b[i])
				}
				combined = append(combined, both)
			}
		}
		patterns = combined
	}
	return patterns
}

func (x keyExtractor) patternsOf(condition syntax.Expr) []keyPattern {
	switch e := condition.(type) {
	case *syntax.Binary:
		switch e.Op {
		case syntax.OpAnd:
			return x.allOf(syntax.Conjuncts(e))
		case syntax.OpOr:
			if either := append(x.patternsOf(e.Left), x.patternsOf(e.Right)...); len(either) <= maxLookupKeys {
				return either
			}
		case syntax.OpEq:
			if part := x.partOf(e.Left); part >= 0 {
				return x.inList(part, e.Right)
			}
			if part := x.partOf(e.Right); part >= 0 {
				return x.inList(part, e.Left)
			}
		}
	case *syntax.In:
		if part := x.partOf(e.X); part >= 0 && !e.Not {
			return x.inList(part, e.List...)
		}
	case *syntax.Quantified:
		if part := x.partOf(e.Left); part >= 0 && e.Op == syntax.OpEq && !e.All {
			return x.inArray(part, e.Right)
		}
	}
	return x.anyKey()
}

// partOf returns the index within the key of the column that e names, or -1.
func (x keyExtractor) partOf(e syntax.Expr) int { return slices.Index(x.keyColumns, x.scope.find(e)) }

func (x keyExtractor) inList(part int, list ...syntax.Expr) []keyPattern {
	values := make([]expr.Compiled, len(list))
	for i, e := range list {
		var ok bool
		if values[i], ok = x.scope.fixedValue(e); !ok {
			return x.anyKey()
		}
	}
	return x.withValues(part, values)
}

func (x keyExtractor) inArray(part int, e syntax.Expr) []keyPattern {
	array, ok := x.scope.fixedValue(e)
	if !ok {
		return x.anyKey()
	}
	constant, _ := array.Constant()
	elements, ok := constant.([]any)
	if !ok || len(elements) > maxLookupKeys {
		return x.anyKey()
	}
	values := make([]expr.Compiled, len(elements))
	for i, element := range elements {
		values[i] = expr.Constant(array.Type.Elem, element)
	}
	return x.withValues(part, values)
}

// withValues returns a pattern for each value. A value that cannot be converted to the key's type leads to a scan.
func (x keyExtractor) withValues(part int, values []expr.Compiled) []keyPattern {
	keyType := x.scope.columns[x.keyColumns[part]].Type
	patterns := make([]keyPattern, len(values))
	for i, value := range values {
		value, err := x.scope.compiler.AdaptLiteral(value, keyType)
		if err != nil {
			return x.anyKey()
		}
		converted, err := expr.Coerce(value, keyType)
		if err != nil && keyType.IsNumeric() && value.Type.Kind != types.DoubleKind {
			// Drivers pass a number as a wider type or as text. If the cast rounds it, no key equals it, and the filter
			// removes the row that is found. A DOUBLE can equal several keys.
			converted, err = expr.Cast(value, keyType)
			_, isConstant := value.Constant()
			if _, fits := converted.Constant(); err == nil && isConstant && value.Type.IsNumeric() && !fits {
				converted = expr.Constant(keyType, nil) // No key is that large.
			}
		}
		if err != nil {
			return x.anyKey()
		}
		if _, isConstant := converted.Constant(); !isConstant && !value.Type.Equal(keyType) {
			return x.anyKey()
		}
		patterns[i] = make(keyPattern, len(x.keyColumns))
		patterns[i][part] = &converted
	}
	return patterns
}

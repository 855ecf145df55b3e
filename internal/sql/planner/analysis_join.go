package planner

import (
	"slices"

	"moldau.dev/moldau/internal/sql/catalog"
	"moldau.dev/moldau/internal/sql/expr"
	"moldau.dev/moldau/internal/sql/syntax"
	"moldau.dev/moldau/internal/sql/types"
)

// join combines the rows of all earlier inputs, which are its left side, with one more input.
type join struct {
	*syntax.Join
	input       *input
	method      joinMethod
	left, right joinSide
	// condition is the whole ON clause. It is nil if any two rows with the same key match.
	condition *expr.Compiled
}

type joinMethod string

const (
	streamStream joinMethod = "stream-stream"
	streamTable  joinMethod = "stream-table"
	tableTable   joinMethod = "table-table"
	foreignKey   joinMethod = "foreign-key"
)

// joinSide is one side of the equalities in ON that form the key of a join.
type joinSide struct {
	// exprs holds the canonical expressions, and values their compiled forms.
	exprs  []syntax.Expr
	values []expr.Compiled
	// isKey indicates that the expressions are the key of the side's rows.
	isKey bool
	// mayBeAbsent indicates that an earlier outer join can leave an expression NULL in a row that has a key. Such a row
	// must match nothing.
	mayBeAbsent bool
}

func (s *joinSide) add(o operand) {
	s.exprs = append(s.exprs, o.expr)
	s.values = append(s.values, o.value)
}

func (s *joinSide) String() string {
	if len(s.exprs) == 1 {
		return syntax.Format(s.exprs[0])
	}
	return formatList(s.exprs)
}

// equality is a part of ON that compares an earlier input, on the left, with the input that the join adds.
type equality struct {
	*syntax.Binary
	left, right operand
}

// operand is one side of an equality.
type operand struct {
	// expr is canonical, and value is its compiled form.
	expr  syntax.Expr
	value expr.Compiled
	// input is the index of the input that the expression reads.
	input int
}

// clearsKey reports whether a left row whose input is absent gets a null key, so that it matches nothing. In the other
// joins, the row keeps its key, and rowJoiner ignores its partner.
func (j *join) clearsKey() bool {
	return j.left.mayBeAbsent && (j.method == streamStream || j.method == streamTable && j.Kind == syntax.InnerJoin)
}

// flattenJoins returns the sources of a FROM clause, and the join that adds each source after the first.
func flattenJoins(from syntax.Relation) ([]*syntax.TableRef, []*syntax.Join, error) {
	var tables []*syntax.TableRef
	var joins []*syntax.Join
	for from != nil {
		last := from
		from = nil
		if len(joins) > maxJoins {
			return nil, nil, errorOf(types.ErrLimit, joins[0], "a query can have at most %d joins", maxJoins).
				WithHint("split it into several queries")
		}
		if j, ok := last.(*syntax.Join); ok {
			joins, from, last = append(joins, j), j.Left, j.Right
		}
		table, ok := last.(*syntax.TableRef)
		if !ok {
			return nil, nil, syntax.Errorf(last, "a continuous query can read only streams and tables").
				WithHint("create a stream or a table from this part first")
		}
		tables = append(tables, table)
	}
	slices.Reverse(tables)
	slices.Reverse(joins)
	return tables, joins, nil
}

func (a *analysis) analyzeJoins(clauses []*syntax.Join) error {
	for i, clause := range clauses {
		j := &join{Join: clause, input: a.inputs[i+1]}
		for _, step := range []func(*join) error{a.analyzeCondition, a.chooseMethod, a.checkJoinWindows} {
			if err := step(j); err != nil {
				return err
			}
		}
		a.joins = append(a.joins, j)
		a.setJoinKey(j)
	}
	if len(clauses) > 0 {
		a.nameJoinKey()
	}
	return nil
}

// nameJoinKey generates a column for each part of the joined rows' key that is not a column of an input.
func (a *analysis) nameJoinKey() {
	for i := range a.key {
		key := &a.key[i]
		key.forms = slices.DeleteFunc(key.forms, func(e syntax.Expr) bool { return a.columnOf(e) == nil })
		if len(key.forms) == 0 {
			c := a.addColumn(nil, catalog.Column{Name: a.usedNames().Next("ROWKEY"), Type: key.typ}, a.newSlot())
			a.joinKeys = append(a.joinKeys, generatedKey{c, i})
			key.forms = []syntax.Expr{c.ref(a.query)}
		}
	}
}

// analyzeCondition chooses the key of a join among the equalities in ON.
//
// Differs from ksqlDB: ON can combine several conditions with AND, so a table can be joined on a primary key of several
// columns. ksqlDB accepts only one equality.
func (a *analysis) analyzeCondition(j *join) error {
	conditions := syntax.Conjuncts(j.On)
	equalities, err := a.findEqualities(j, conditions)
	if err != nil {
		return err
	}
	key := a.equalitiesOfKey(j.input, equalities)
	if key == nil || j.input.Kind == catalog.Stream && j.input.Window == nil {
		key = a.equalitiesOfStream(equalities)
	}
	for _, e := range key {
		if err := e.checkTypes(); err != nil {
			return err
		}
		j.left.add(e.left)
		j.right.add(e.right)
		j.left.mayBeAbsent = j.left.mayBeAbsent || a.mayBeAbsent(e.left.input)
	}
	j.left.isKey = slices.EqualFunc(a.key, j.left.exprs, func(k keyColumn, e syntax.Expr) bool {
		return a.indexIn(k.forms, e) >= 0
	})
	j.right.isKey = slices.EqualFunc(j.input.keyColumns(), j.right.exprs, func(c *column, e syntax.Expr) bool {
		return a.columnOf(e) == c
	})
	if len(conditions) == 1 {
		return nil
	}
	// The equalities of the key are evaluated again, because a key of several columns can contain NULL.
	var used []*column
	condition, err := expr.CompileCondition(j.On, a.recording(&used))
	if err != nil {
		return err
	}
	for _, c := range used {
		if slices.Index(a.inputs, c.input) > slices.Index(a.inputs, j.input) {
			return syntax.Errorf(j.On, "the condition uses %s, which is joined later", c.input.alias).
				WithHint("move that part to the ON clause of %s", c.input.alias)
		}
	}
	j.condition = &condition
	return nil
}

// findEqualities returns at least one equality, or else the reason why the first candidate cannot be a key.
func (a *analysis) findEqualities(j *join, conditions []syntax.Expr) ([]equality, error) {
	var found []equality
	var obstacle error
	for _, condition := range conditions {
		if b, ok := condition.(*syntax.Binary); ok && b.Op == syntax.OpEq {
			if e, err := a.analyzeEquality(j, b); err == nil {
				found = append(found, e)
			} else if obstacle == nil {
				obstacle = err
			}
		}
	}
	switch {
	case len(found) > 0:
		return found, nil
	case obstacle != nil:
		return nil, obstacle
	}
	return nil, syntax.Errorf(j, "the join of a continuous query needs an equality, as in ON A.ID = B.ID").
		WithHint("add other conditions to it with AND; for a join without an equality, see %s", flinkGuide)
}

func (a *analysis) analyzeEquality(j *join, b *syntax.Binary) (e equality, err error) {
	e.Binary = b
	if e.left, err = a.analyzeOperand(b.Left); err != nil {
		return e, err
	}
	if e.right, err = a.analyzeOperand(b.Right); err != nil {
		return e, err
	}
	if e.left.input > e.right.input {
		e.left, e.right = e.right, e.left
	}
	if a.inputs[e.right.input] != j.input || e.left.input == e.right.input {
		return e, syntax.Errorf(b, "the condition must compare %s with an earlier source", j.input.alias)
	}
	return e, nil
}

// checkTypes returns an error if the equality cannot be a part of a key.
func (e equality) checkTypes() error {
	if left, right := e.left.value.Type, e.right.value.Type; !left.Equal(right) {
		// A cast to the narrower type could make different values equal.
		operand, common := e.left.expr, right
		if _, t, err := expr.Unify([]expr.Compiled{e.left.value, e.right.value}); err == nil {
			common = t
		}
		if left.Equal(common) {
			operand = e.right.expr
		}
		return syntax.Errorf(e, "the sides of the join have the different types %s and %s", left, right).
			WithHint("give both the type %s, as in CAST(%s AS %[1]s)", common, syntax.Format(operand))
	}
	return locate(checkKeyType(e.left.value.Type), e)
}

// equalitiesOfKey returns an equality for each key column of an input. It returns nil if a column has none.
func (a *analysis) equalitiesOfKey(in *input, all []equality) (key []equality) {
	for _, c := range in.keyColumns() {
		i := slices.IndexFunc(all, func(e equality) bool { return a.columnOf(e.right.expr) == c })
		if i < 0 {
			return nil
		}
		key = append(key, all[i])
	}
	return key
}

// equalitiesOfStream returns the most selective key in which no expression occurs twice. If the types allow no key, it
// returns the first equality.
func (a *analysis) equalitiesOfStream(all []equality) (key []equality) {
	var exprs []syntax.Expr
	for _, e := range all {
		isNew := a.indexIn(exprs, e.left.expr) < 0 && a.indexIn(exprs, e.right.expr) < 0
		if isNew && e.checkTypes() == nil && len(key) < maxKeyColumns {
			key = append(key, e)
			exprs = append(exprs, e.left.expr, e.right.expr)
		}
	}
	if key == nil {
		return all[:1]
	}
	return key
}

// mayBeAbsent reports whether the joins so far can have a result without a row of an input.
//
// Differs from ksqlDB: in A LEFT JOIN B ON A.ID = B.ID JOIN C ON B.ID = C.ID, a row without a match in B has no match
// in C, because B.ID is NULL. ksqlDB compares the record's key instead, and so finds a match that SQL does not have.
func (a *analysis) mayBeAbsent(input int) bool {
	return slices.ContainsFunc(a.joins, func(j *join) bool {
		isOuterFor := func(kind syntax.JoinKind) bool { return j.Kind == kind || j.Kind == syntax.FullJoin }
		right := slices.Index(a.inputs, j.input)
		return input == right && isOuterFor(syntax.LeftJoin) || input < right && isOuterFor(syntax.RightJoin)
	})
}

func (a *analysis) analyzeOperand(e syntax.Expr) (operand, error) {
	var used []*column
	value, err := expr.Compile(e, a.recording(&used))
	if err != nil {
		return operand{}, err
	}
	if len(used) == 0 || slices.ContainsFunc(used, func(c *column) bool { return c.input != used[0].input }) {
		return operand{}, syntax.Errorf(e, "each side of a join condition must use the columns of exactly one source")
	}
	return operand{expr: a.canonical(e), value: value, input: slices.Index(a.inputs, used[0].input)}, nil
}

// chooseMethod derives the method of a join from the kinds and the keys of its sides.
//
// Differs from ksqlDB: any join in a chain of tables can be a foreign-key join. ksqlDB allows that only for the first
// join, so that each further one needs a query of its own.
func (a *analysis) chooseMethod(j *join) error {
	switch {
	case j.input.Kind == catalog.Stream && a.isTable:
		return syntax.Errorf(j.Right, "a table cannot be joined with a stream").WithHint("name the stream first")
	case j.input.Kind == catalog.Stream:
		j.method = streamStream
	case !j.right.isKey:
		return syntax.Errorf(j.right.exprs[0], "table %s can be joined only on its whole primary key", j.input.Name).
			WithHint("create a table with this key by using GROUP BY, and join that")
	case !a.isTable:
		j.method = streamTable
	case j.left.isKey:
		j.method = tableTable
	default:
		j.method = foreignKey
	}
	if (j.method == streamTable || j.method == foreignKey) && j.Kind != syntax.InnerJoin && j.Kind != syntax.LeftJoin {
		return syntax.Errorf(j, "a %s join cannot be a %s JOIN", j.method, j.Kind).WithHint("use JOIN or LEFT JOIN")
	}
	if j.method == tableTable && j.Kind == syntax.FullJoin {
		return a.checkFullJoinOfTables(j)
	}
	return nil
}

// checkFullJoinOfTables ensures that two rows with the same key always match. Otherwise the key would have two results.
func (a *analysis) checkFullJoinOfTables(j *join) error {
	if len(syntax.Conjuncts(j.On)) > len(j.right.exprs) {
		return syntax.Errorf(j.On, "a FULL JOIN of tables can compare only their keys, because a key has only one row").
			WithHint("create one table with LEFT JOIN, and another with RIGHT JOIN and WHERE %s IS NULL",
				syntax.Format(j.left.exprs[0]))
	}
	j.condition = nil
	if j.left.mayBeAbsent {
		a.warnings = append(a.warnings, "The FULL JOIN with "+j.input.alias+" matches rows by their key even if "+
			j.left.String()+" is NULL, because a table has only one row for each key.")
	}
	return nil
}

// checkJoinWindows checks WITHIN and the windows in the keys of both sides.
//
// Differs from ksqlDB: sources with windows of different sizes can be joined in any key format, and rows match if their
// windows have the same start. ksqlDB allows that only for key formats that use the schema registry.
func (a *analysis) checkJoinWindows(j *join) error {
	left, right := a.window, j.input.Window
	switch {
	case j.method == streamStream && j.Within == nil:
		return syntax.Errorf(j, "a join of two streams needs WITHIN").
			WithHint("add it before ON, for example WITHIN 1 HOUR GRACE PERIOD 1 MINUTE")
	case j.method != streamStream && j.Within != nil:
		return syntax.Errorf(j.Within, "a join with a table cannot have WITHIN").WithHint("remove it")
	case (left == nil) != (right == nil):
		return syntax.Errorf(j, "a windowed source cannot be joined with a source that has no windows")
	case left != nil && (left.Kind == catalog.Session) != (right.Kind == catalog.Session):
		return syntax.Errorf(j, "session windows can be joined only with session windows")
	case left != nil && (!j.left.isKey || !j.right.isKey):
		return syntax.Errorf(j.On, "windowed sources can be joined only on their keys")
	case j.Within == nil:
		return nil
	case j.Within.Grace == nil && j.Kind != syntax.InnerJoin:
		a.warnings = append(a.warnings, "The outer join with "+j.input.alias+" emits a row without a match at once, "+
			"even if a match arrives later. Add GRACE PERIOD after WITHIN to wait until the window closes.")
	}
	return checkDurations(j.Within, &j.Within.Before, &j.Within.After, j.Within.Grace)
}

// setJoinKey sets the key of the joined rows.
func (a *analysis) setJoinKey(j *join) {
	if j.method == foreignKey {
		return
	}
	key := make([]keyColumn, len(j.left.exprs))
	for i := range key {
		key[i] = keyColumn{j.left.values[i].Type, a.joinKeyForms(j, i)}
	}
	a.key = key
}

// joinKeyForms returns the expressions that stand for one part of the key of the joined rows.
func (a *analysis) joinKeyForms(j *join, part int) []syntax.Expr {
	left, right := []syntax.Expr{j.left.exprs[part]}, []syntax.Expr{j.right.exprs[part]}
	keepsLeftKey := j.left.isKey && (!j.clearsKey() || j.Kind != syntax.LeftJoin)
	if keepsLeftKey {
		left = a.key[part].forms
	}
	// If one part of a computed key is NULL, the whole key is null. The key then does not hold the other parts, so
	// their expressions cannot stand for it.
	isSingle := len(j.left.exprs) == 1
	switch {
	case j.Kind == syntax.FullJoin: // Either side can be NULL, so neither stands for the key.
		return nil
	case j.Kind == syntax.InnerJoin, j.condition == nil: // As in ksqlDB, this includes the optional side.
		return slices.Concat(left, right)
	case j.Kind == syntax.LeftJoin && (isSingle || keepsLeftKey):
		return left
	case j.Kind == syntax.RightJoin && (isSingle || j.right.isKey):
		return right
	}
	return nil
}

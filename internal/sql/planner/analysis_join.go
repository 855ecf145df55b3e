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
}

type joinMethod string

const (
	streamStream joinMethod = "stream-stream"
	streamTable  joinMethod = "stream-table"
	tableTable   joinMethod = "table-table"
	foreignKey   joinMethod = "foreign-key"
)

// joinSide is one side of the equality in ON.
type joinSide struct {
	// expr is canonical, and value is its compiled form.
	expr  syntax.Expr
	value expr.Compiled
	// input is the index of the input that the expression reads.
	input int
	// isKey indicates that the expression is the key of the side's rows.
	isKey bool
	// mayBeAbsent indicates that an earlier outer join can leave the input's columns NULL in a row that has a key. Such
	// a row must match nothing.
	mayBeAbsent bool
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
	isColumn := func(e syntax.Expr) bool { return a.columnOf(e) != nil }
	if len(clauses) > 0 && !slices.ContainsFunc(a.key[0].forms, isColumn) {
		generated := catalog.Column{Name: a.usedNames().Next("ROWKEY"), Type: a.key[0].typ}
		a.joinKey = a.addColumn(nil, generated, a.newSlot())
		a.key[0].forms = []syntax.Expr{a.joinKey.ref(a.query)}
	} else if len(clauses) > 0 {
		a.key[0].forms = slices.DeleteFunc(a.key[0].forms, func(e syntax.Expr) bool { return !isColumn(e) })
	}
	return nil
}

func (a *analysis) analyzeCondition(j *join) (err error) {
	equality, ok := j.On.(*syntax.Binary)
	if !ok || equality.Op != syntax.OpEq {
		return syntax.Errorf(j, "the join of a continuous query needs one equality, as in ON A.ID = B.ID").
			WithHint("move other conditions to WHERE, or compare two STRUCT values")
	}
	if j.left, err = a.analyzeSide(equality.Left); err != nil {
		return err
	}
	if j.right, err = a.analyzeSide(equality.Right); err != nil {
		return err
	}
	if j.left.input > j.right.input {
		j.left, j.right = j.right, j.left
	}
	if a.inputs[j.right.input] != j.input || j.left.input == j.right.input {
		return syntax.Errorf(equality, "the condition must compare %s with an earlier source", j.input.alias)
	}
	if left, right := j.left.value.Type, j.right.value.Type; !left.Equal(right) {
		return syntax.Errorf(equality, "the sides of the join have the different types %s and %s", left, right).
			WithHint("write CAST(%s AS %s)", syntax.Format(j.left.expr), right)
	}
	keys := j.input.keyColumns()
	j.left.isKey = len(a.key) == 1 && a.indexIn(a.key[0].forms, j.left.expr) >= 0
	j.left.mayBeAbsent = a.mayBeAbsent(j.left.input)
	j.right.isKey = len(keys) == 1 && a.columnOf(j.right.expr) == keys[0]
	return locate(checkKeyType(j.left.value.Type), equality)
}

// mayBeAbsent reports whether the joins so far can have a result without a row of an input.
//
// Differs from ksqlDB: in A LEFT JOIN B ON A.ID = B.ID JOIN C ON B.ID = C.ID, a row without a match in B has no match
// in C, because B.ID is NULL. ksqlDB compares the record's key instead, and so finds a match that SQL does not have.
func (a *analysis) mayBeAbsent(input int) bool {
	return slices.ContainsFunc(a.joins, func(j *join) bool {
		isOuterFor := func(kind syntax.JoinKind) bool { return j.Kind == kind || j.Kind == syntax.FullJoin }
		return input == j.right.input && isOuterFor(syntax.LeftJoin) ||
			input < j.right.input && isOuterFor(syntax.RightJoin)
	})
}

func (a *analysis) analyzeSide(e syntax.Expr) (joinSide, error) {
	var used []*column
	value, err := expr.Compile(e, a.recording(&used))
	if err != nil {
		return joinSide{}, err
	}
	if len(used) == 0 || slices.ContainsFunc(used, func(c *column) bool { return c.input != used[0].input }) {
		return joinSide{}, syntax.Errorf(e, "each side of a join condition must use the columns of exactly one source")
	}
	return joinSide{expr: a.canonical(e), value: value, input: slices.Index(a.inputs, used[0].input)}, nil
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
		return syntax.Errorf(j.right.expr, "table %s can be joined only on its whole primary key", j.input.Name).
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
	if j.method == tableTable && j.Kind == syntax.FullJoin && j.left.mayBeAbsent {
		a.warnings = append(a.warnings, "The FULL JOIN with "+j.input.alias+" matches rows by their key even if "+
			syntax.Format(j.left.expr)+" is NULL, because a table has only one row for each key.")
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
	key := keyColumn{typ: j.left.value.Type}
	switch {
	case j.method == foreignKey:
		return
	case j.Kind == syntax.FullJoin: // Either side can be NULL, so neither stands for the key.
	case j.left.isKey && (!j.clearsKey() || j.Kind != syntax.LeftJoin):
		key.forms = slices.Concat(a.key[0].forms, []syntax.Expr{j.right.expr})
	default:
		key.forms = []syntax.Expr{j.left.expr, j.right.expr}
	}
	a.key = []keyColumn{key}
}

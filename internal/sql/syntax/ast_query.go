package syntax

import "time"

// Select is a query. A clause that is absent has the zero value.
type Select struct {
	Pos
	// With is also visible in Unions.
	With        []CommonTable
	Distinct    bool
	Items       []SelectItem
	From        Relation
	Window      *Window
	Where       Expr
	GroupBy     []Expr
	PartitionBy []Expr
	Having      Expr
	// Unions are combined with this query from left to right. The fields below apply to the combined rows.
	Unions  []Union
	OrderBy []OrderItem
	Emit    Emit
	Limit   Expr // a *Literal with a non-negative int64, or a *Param
	Offset  Expr // like Limit
}

// CommonTable is name [(columns)] AS (query) in a WITH clause.
type CommonTable struct {
	Pos
	Name    string
	Columns []string
	Query   *Select
}

// SelectItem is an item of a SELECT list.
type SelectItem struct {
	Pos
	Expr  Expr   // may be a *Star
	Alias string // may be empty
}

// Union is UNION [ALL] query.
type Union struct {
	All   bool
	Query *Select
}

// OrderItem is an item of ORDER BY.
type OrderItem struct {
	Expr Expr
	Desc bool
	// NullsFirst equals Desc unless the query has NULLS FIRST or NULLS LAST, as in PostgreSQL.
	NullsFirst bool
}

// Emit is the word after EMIT.
type Emit string

// The values of Emit.
const (
	EmitNone    Emit = ""
	EmitChanges Emit = "CHANGES"
	EmitFinal   Emit = "FINAL"
)

// WindowKind is the kind of a Window.
type WindowKind string

// The kinds of windows.
const (
	Tumbling WindowKind = "TUMBLING"
	Hopping  WindowKind = "HOPPING"
	Session  WindowKind = "SESSION"
)

// Window is the WINDOW clause. No duration is negative.
type Window struct {
	Pos
	Kind      WindowKind
	Size      time.Duration  // for a session window, the inactivity gap
	Advance   time.Duration  // only for a hopping window
	Retention *time.Duration // may be nil
	Grace     *time.Duration // may be nil
	TimeZone  string         // may be empty
}

// Relation is an item of FROM.
type Relation interface {
	Node
	relation()
}

// TableRef names a stream or a table.
type TableRef struct {
	Pos
	Schema string // may be empty
	Name   string
	Alias  string // may be empty
}

// SubqueryRef is (query) [alias [(columns)]].
type SubqueryRef struct {
	Pos
	Query   *Select
	Alias   string
	Columns []string
}

// FunctionRef is f(args) [alias [(columns)]].
type FunctionRef struct {
	Pos
	Call    *Call
	Alias   string
	Columns []string
}

// JoinKind is the kind of a Join.
type JoinKind string

// The kinds of joins. A comma in FROM is a CrossJoin.
const (
	InnerJoin JoinKind = "INNER"
	LeftJoin  JoinKind = "LEFT"
	RightJoin JoinKind = "RIGHT"
	FullJoin  JoinKind = "FULL"
	CrossJoin JoinKind = "CROSS"
)

// Join joins two relations. A chain of joins nests on the left.
type Join struct {
	Pos
	Kind        JoinKind
	Left, Right Relation
	Within      *Within // may be nil
	On          Expr    // nil for a CrossJoin
	// Using has the columns of USING. On is then the equivalent condition.
	Using []string
}

// Within is WITHIN (before, after) [GRACE PERIOD grace]. With a single duration, Before equals After.
type Within struct {
	Pos
	Before, After time.Duration
	Grace         *time.Duration // may be nil
}

func (*TableRef) relation()    {}
func (*SubqueryRef) relation() {}
func (*FunctionRef) relation() {}
func (*Join) relation()        {}

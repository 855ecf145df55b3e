// Package batch plans and runs queries that end, which ksqlDB calls pull queries.
//
// New turns a syntax tree into a Plan, which is a tree of operators over the caller's Relations. Plan.Run pushes rows
// from the relations through the operators, on the caller's goroutine. Only joins, grouping, sorting, DISTINCT and
// subqueries hold rows, and they charge them to a Budget. A row is never modified after it has been passed on.
//
// In ksqlDB: PullPhysicalPlanBuilder.
//
// Differs from ksqlDB: A pull query can have joins, GROUP BY, HAVING, DISTINCT, ORDER BY, OFFSET, UNION, WITH and
// subqueries, with the meaning that they have in PostgreSQL. ksqlDB rejects them. Reports and database tools need them.
package batch

import (
	"context"
	"time"

	"moldau.dev/moldau/internal/sql/api"
	"moldau.dev/moldau/internal/sql/catalog"
	"moldau.dev/moldau/internal/sql/expr"
	"moldau.dev/moldau/internal/sql/syntax"
	"moldau.dev/moldau/internal/sql/types"
)

// Relation is a finite set of rows.
type Relation interface {
	// Columns describes a row. SELECT * returns the columns that are not hidden, in this order. A pseudo-column such
	// as ROWTIME is a hidden column.
	Columns() []catalog.Column
	// Scan passes each row to yield, which may keep it and may start other scans. If yield returns an error, Scan stops
	// and returns that error.
	Scan(ctx context.Context, yield func(row []any) error) error
}

// Index is a Relation that can find rows by key.
type Index interface {
	Relation
	// Lookup is like Scan for the rows of one key. A windowed table has several such rows. The key has a value for each
	// column with the role catalog.Key. Each value has the type of its column and is not NULL.
	//
	// If the index may lack rows that the query needs, Lookup yields the others and returns NeedsScan.
	Lookup(ctx context.Context, key []any, isTooOld WindowTest, yield func(row []any) error) error
}

// NeedsScan is an error that makes a query find the rows of a key with a scan. One scan serves all such keys.
type NeedsScan struct {
	// LastWindowEnd is the highest WINDOWEND of those rows. It is math.MaxInt64 for all rows of the key.
	LastWindowEnd int64
}

func (NeedsScan) Error() string { return "the index may lack rows" }

// WindowTest reports whether a query needs no window whose WINDOWSTART and WINDOWEND are at most those of a row.
type WindowTest func(row []any) bool

// Extension adds relations and expressions to the language.
type Extension interface {
	// Relation returns the relation that ref names, or nil if Config.Resolve must find it.
	Relation(ref *syntax.TableRef) (Relation, error)
	// Compile compiles e and returns true, or returns false if package expr must compile it. It receives a column
	// reference only if no column has that name.
	Compile(e syntax.Expr, scope *expr.Scope) (expr.Compiled, bool, error)
	// IsTableFunction reports whether a function returns rows. Compile turns its call into an array of those rows.
	IsTableFunction(name string) bool
}

// Config has everything that planning needs besides the query.
type Config struct {
	// Resolve returns a stream or a table, after it has checked that the user may read it. It ignores the schema.
	Resolve func(ref *syntax.TableRef) (Relation, error)
	// Extension may be nil.
	Extension Extension
	// Parameters holds $1, $2 and so on. A plan with missing parameters describes its result, but cannot run.
	Parameters []api.Parameter
	// IsPostgreSQL selects the PostgreSQL dialect for expressions, and PostgreSQL's names for result columns.
	IsPostgreSQL bool
	// TimeZone is as in expr.Scope.
	TimeZone string
	// Now is the result of NOW().
	Now time.Time
	// Type returns a type of CREATE TYPE, or nil. It may itself be nil.
	Type func(name string) *types.Type
	// Settings holds the properties that functions read.
	Settings map[string]string
}

// Limits bounds one run of a plan. A run that exceeds a limit fails with types.ErrLimit.
type Limits struct {
	// Memory is the number of bytes that the run may hold. The default is 64 MiB.
	Memory int64
	// Budget, if not nil, is charged for that memory too. The run releases all of it before it returns.
	Budget Budget
	// Steps bounds the rows that joins, table functions and subqueries examine. Each row that is read from a relation
	// for the first time raises the bound, so a query whose cost is proportional to its input never reaches it. The
	// default is 10 million.
	Steps int64
}

// Budget is memory in bytes that several queries share. A semaphore.Weighted implements it.
type Budget interface {
	TryAcquire(size int64) bool
	Release(size int64)
}

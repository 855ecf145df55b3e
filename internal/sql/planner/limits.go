package planner

// These limits bound the work for one statement and for one input row. A statement or a query that exceeds one fails
// with types.ErrLimit. docs/reference/sql.md lists them.
const (
	maxJoins          = 16
	maxTableFunctions = 64
	// maxColumns applies to a source, to a SELECT list and to the aggregates of a query.
	maxColumns = 2000
	// maxTypeParts counts the nested types in a named type, or in all columns of a source. Named types that refer to
	// each other can otherwise grow exponentially.
	maxTypeParts = 20_000
	maxTypeDepth = 100
	// maxKeyColumns applies to GROUP BY and PARTITION BY.
	maxKeyColumns = 64
	// maxDays applies to each duration in WINDOW and WITHIN.
	maxDays = 30_000
	// maxWindowsPerRow allows windows of one day that start every ten seconds.
	maxWindowsPerRow = 10_000
	// maxRowsPerInput limits the matches of one row in a join of streams, and the results of table functions.
	maxRowsPerInput = 10_000
	// maxRowsPerRecord limits the product of the above in a query that has several such steps.
	maxRowsPerRecord = 1_000_000
)

package planner

import (
	"math"

	"moldau.dev/moldau/internal/sql/types"
	"moldau.dev/moldau/internal/streams/task"
)

// These limits bound the work for one statement and for one input row. A statement or a query that exceeds one fails
// with types.ErrLimit. docs/reference/sql.md lists them.
const (
	maxJoins          = 16
	maxTableFunctions = 64
	// maxColumns applies to a source, to a SELECT list and to the aggregates of a query.
	maxColumns = 2000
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
	// maxSizePerInput limits the bytes that one row holds in memory as matches of a join, or as changed windows.
	maxSizePerInput = 32 << 20
)

// rowsPerInput returns the limit for each step that multiplies rows. Such steps share maxRowsPerRecord equally.
func (a *analysis) rowsPerInput() int {
	steps, budget := min(len(a.tableFunctions), 1), float64(maxRowsPerRecord)
	for _, j := range a.joins {
		if j.method == streamStream {
			steps++
		}
	}
	if a.aggregation != nil && a.aggregation.windows != nil {
		budget /= float64(windowsPerRow(a.aggregation.windows))
	}
	return min(maxRowsPerInput, int(math.Round(math.Pow(budget, 1/float64(steps)))))
}

func (a *analysis) limitMatches(j *join) task.Limit {
	const slotSize = 16 // Each match becomes a row of interface values.
	limit := a.rowsPerInput()
	return func(n, size int) error {
		if n <= limit && size+n*a.width*slotSize <= maxSizePerInput {
			return nil
		}
		return types.ErrLimit.Errorf("the matches of one row in the join with %s exceed %d rows or %d MiB",
			j.input.Name, limit, maxSizePerInput>>20).WithHint("shorten WITHIN, or join on a more selective key")
	}
}

func limitWindows(_, size int) error {
	if size <= maxSizePerInput {
		return nil
	}
	return types.ErrLimit.Errorf("the windows that contain one row have more than %d MiB", maxSizePerInput>>20).
		WithHint("increase ADVANCE BY, or aggregate smaller values")
}

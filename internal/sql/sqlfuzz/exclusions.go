package sqlfuzz

// An exclusion is a known difference between a continuous query and its pull query. The generator avoids it, unless
// Config.Lift names it. This file lists all of them. Differences from DuckDB are described in duckdb.go.
type exclusion string

const (
	// A window or a join ignores a row that arrives after its grace period. The grace period covers the disorder.
	lateRows exclusion = "late-rows"
	// A stream-table join uses the row that the table had at the time. The tables get all their rows first.
	tableHistory exclusion = "table-history"
	// Without GRACE PERIOD, an outer join of streams emits a row before its match arrives. The generator always
	// adds a grace period.
	eagerOuterJoins exclusion = "eager-outer-joins"
	// A selected column of a join's condition can become the key, which has a value even if its side has no row. Such
	// columns are selected with AS_VALUE.
	joinKeys exclusion = "join-keys"
	// A continuous query drops a row with NULL in GROUP BY. The pull query gets a condition that does the same.
	nullGroups exclusion = "null-groups"
	// Rows have a defined order only in a declared stream with one partition, and only outside session windows.
	// Elsewhere, collected values are sorted, and functions such as LATEST_BY_OFFSET are not used.
	arrivalOrder exclusion = "arrival-order"
	// The numbers 0.0 and -0.0 are equal, so a key, a set or MIN can hold either. The comparison ignores the sign.
	signedZeros exclusion = "signed-zeros"
)

func (c Config) excludes(e exclusion) bool { return c.Lift != string(e) }

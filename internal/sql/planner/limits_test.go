package planner

import (
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"moldau.dev/moldau/internal/sql/types"
)

func numbered(pattern string, n int) string {
	var text strings.Builder
	for i := range n {
		fmt.Fprintf(&text, pattern, i)
	}
	return text.String()
}

func scriptWithStreams(t testing.TB, names ...string) *script {
	s := newScript(t)
	for _, name := range names {
		require.NoError(t, s.execute(fmt.Sprintf(
			"CREATE STREAM %s (k STRING KEY, n INT, l ARRAY<INT>) WITH (KAFKA_TOPIC='%[1]s', PARTITIONS=1)", name)))
	}
	return s
}

func TestOversizedStatementsAreRejected(t *testing.T) {
	s := scriptWithStreams(t, "a")
	for message, statement := range map[string]string{
		"16 joins":           "SELECT * FROM a" + numbered(" JOIN t%d ON k = k", maxJoins+1),
		"2000 columns":       "SELECT *" + strings.Repeat(", *", maxColumns/3) + " FROM a",
		"64 columns":         "SELECT COUNT(*) FROM a GROUP BY k" + numbered(", %d", maxKeyColumns),
		"64 table functions": "SELECT k" + numbered(", EXPLODE(ARRAY[%d])", maxTableFunctions+1) + " FROM a",
		"86400 windows":      "SELECT COUNT(*) FROM a WINDOW HOPPING (SIZE 1 DAY, ADVANCE BY 1 SECOND) GROUP BY k",
		"30000 days":         "SELECT COUNT(*) FROM a WINDOW SESSION (30001 DAYS) GROUP BY k",
	} {
		err := s.execute(statement)
		require.ErrorIs(t, err, types.ErrLimit, message)
		require.ErrorContains(t, err, message)
	}
}

func TestColumnsShareTheLimitOfNestedTypes(t *testing.T) {
	s := newScript(t)
	require.NoError(t, s.execute("CREATE TYPE wide AS STRUCT<f INT"+numbered(", f%d INT", 100)+">"))
	err := s.execute("CREATE STREAM s (n INT" + numbered(", c%d wide", 100) + ") WITH (KAFKA_TOPIC='s', PARTITIONS=1)")
	require.ErrorIs(t, err, types.ErrLimit)
}

func TestTableFunctionFailsBeyondItsLimit(t *testing.T) {
	s := scriptWithStreams(t, "a")
	require.NoError(t, s.execute("SELECT EXPLODE(l) FROM a"))
	require.NoError(t, s.send(`a 0 k {"l":[0`+strings.Repeat(",0", maxRowsPerInput-1)+"]}"))
	require.ErrorIs(t, s.send(`a 0 k {"l":[0`+strings.Repeat(",0", maxRowsPerInput)+"]}"), types.ErrLimit)
}

func TestJoinsShareTheLimitOfMatches(t *testing.T) {
	s := scriptWithStreams(t, "a", "b0", "b1", "b2")
	require.NoError(t, s.execute("SELECT a.n FROM a"+numbered(" JOIN b%d WITHIN 1 HOUR ON a.k = b%[1]d.k", 3)))
	for range 100 {
		require.NoError(t, s.send("a 0 k {}"))
	}
	require.NoError(t, s.send("b0 0 k {}"))
	require.NoError(t, s.send("a 0 k {}"))
	require.ErrorIs(t, s.send("b0 0 k {}"), types.ErrLimit)
}

func TestLargeRowsCannotFillTheMemory(t *testing.T) {
	key := strings.Repeat("k", 1<<20)
	s := scriptWithStreams(t, "a", "b")
	require.NoError(t, s.execute("SELECT MAX(k) FROM a WINDOW HOPPING (SIZE 1 HOUR, ADVANCE BY 1 MINUTE) GROUP BY n"))
	require.ErrorIs(t, s.send("a 3600000 "+key+` {"n":1}`), types.ErrLimit)

	require.NoError(t, s.execute("SELECT LEN(a.k) FROM a JOIN b WITHIN 1 HOUR ON a.n = b.n"))
	require.NoError(t, s.send("a 0 "+strings.Repeat("k", maxSizePerInput)+` {"n":1}`))
	require.ErrorIs(t, s.send(`b 0 k {"n":1}`), types.ErrLimit)
}

//go:build e2e

package pgwire

import (
	"errors"
	"os"
	"strings"
	"testing"

	"github.com/cockroachdb/datadriven"
	"github.com/jackc/pgx/v5/pgconn"

	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/test/harness/dataserver"
)

// namesQuery lists the functions that a user can call. It leaves out those with internal types.
const namesQuery = `SELECT DISTINCT proname FROM pg_proc p WHERE pronamespace = 'pg_catalog'::regnamespace
	AND NOT ARRAY['internal'::regtype, 'cstring'::regtype]::oid[] && (proargtypes::oid[] || prorettype) ORDER BY 1`

// TestRecordedResultsAreThoseOfPostgreSQL checks the test data against a real server. If the environment variable
// RECORD is set, it writes the results and the names of the functions instead.
func TestRecordedResultsAreThoseOfPostgreSQL(t *testing.T) {
	server := dataserver.StartPostgres(t)
	// This locale sorts by code point and knows the case of all letters, as Moldau does.
	server.Exec(t, "postgres", "CREATE DATABASE moldau TEMPLATE template0 LOCALE_PROVIDER builtin LOCALE 'C' "+
		"BUILTIN_LOCALE 'C.UTF-8'")
	server.Exec(t, "moldau", "CREATE TABLE orders AS "+ordersQuery)
	conn, err := pgconn.Connect(t.Context(), server.URL("moldau"))
	must.OK(t, err)
	defer conn.Close(t.Context())

	var results, names []string
	for _, c := range readCases(t) {
		line := []string{c.template}
		for _, query := range c.queries {
			line = append(line, askPostgreSQL(t, conn, query))
		}
		results = append(results, strings.Join(line, "\t"))
	}
	for _, row := range server.Exec(t, "moldau", namesQuery) {
		names = append(names, row[0])
	}
	checkRecording(t, resultsPath, results)
	checkRecording(t, namesPath, names)

	for _, path := range toolFiles {
		datadriven.RunTest(t, path, func(t *testing.T, d *datadriven.TestData) string {
			if d.Cmd != "query" {
				return d.Expected
			}
			return replay(t, conn, d)
		})
	}
}

func askPostgreSQL(t *testing.T, conn *pgconn.PgConn, query string) string {
	const undefinedFunction, ambiguousFunction, cannotCast, typeMismatch = "42883", "42725", "42846", "42804"
	reader := conn.ExecParams(t.Context(), query, nil, nil, nil, nil)
	var oid uint32
	if fields := reader.FieldDescriptions(); len(fields) > 0 {
		oid = fields[0].DataTypeOID
	}
	result := reader.Read()
	if e, ok := errors.AsType[*pgconn.PgError](result.Err); ok {
		switch e.Code {
		case undefinedFunction, ambiguousFunction, cannotCast, typeMismatch:
			return undefinedResult
		case syntaxError:
			t.Errorf("%s: %v", query, e)
		}
		return errorResult
	}
	must.OK(t, result.Err)
	var values [][]byte
	for _, row := range result.Rows {
		values = append(values, row[0])
	}
	return formatResult(oid, values)
}

func checkRecording(t *testing.T, path string, want []string) {
	if os.Getenv("RECORD") != "" {
		const header = "# Recorded from PostgreSQL 17 by 'make database-test RECORD=1'. Do not edit.\n"
		must.OK(t, os.WriteFile(path, []byte(header+strings.Join(want, "\n")+"\n"), 0o644))
		return
	}
	got := readLines(t, path)
	for i := range max(len(got), len(want)) {
		if i >= min(len(got), len(want)) || got[i] != want[i] {
			t.Errorf("%s differs from PostgreSQL in entry %d: %s", path, i+1, recordHint)
			return
		}
	}
}

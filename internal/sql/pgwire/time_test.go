package pgwire

import (
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"moldau.dev/moldau/internal/base/must"
)

// want checks the first value of a query, or that its error contains a text.
func (f *fixture) want(c *pgx.Conn, query, want string, args ...any) {
	f.Helper()
	var got string
	switch err := c.QueryRow(f.Context(), query, args...).Scan(&got); {
	case err != nil && (len(want) < len("an error") || !strings.Contains(err.Error(), want)):
		f.Errorf("%s: got the error %v, want %s", query, err, want)
	case err == nil && got != want:
		f.Errorf("%s: got %s, want %s", query, got, want)
	}
}

const ofOneTime = " FROM (SELECT timestamptz '2026-03-01 23:30Z' AS t) AS x"

func TestNothingSilentlyIgnoresTheClientsTimeZone(t *testing.T) {
	withServer(t, Config{}, func(f *fixture) {
		const refused = "depends on the time zone"
		c := f.connect("timezone=Europe/Prague")
		dependent := []string{
			"t::date", "t::text", "t::timestamp", "t || ''", "concat(t)", "date_trunc('day', t)", "current_date",
			"extract(hour FROM t)", "t + interval '1 day'", "t > '2026-03-01'", "t > date '2026-03-01'",
			"t IN ('2026-03-01')", "t = ANY(ARRAY[timestamp '2026-03-01'])", "t - timestamp '2026-03-01'",
			"to_timestamp('2026-03-01', 'YYYY-MM-DD')", "coalesce(t, timestamp '2026-03-01')",
			"date_trunc('second', current_date)", "date '2026-03-01' AT TIME ZONE 'UTC'",
			"t IN (SELECT date '2026-03-01')", "EXISTS (SELECT t UNION SELECT date '2026-03-01')",
		}
		for _, e := range dependent {
			f.want(c, "SELECT ("+e+") IS NULL"+ofOneTime, refused)
		}
		for _, e := range []string{
			"t > '2026-03-01 12:00+01'", "t - interval '1 hour' < t", "extract(epoch FROM t) > 0",
			"t = coalesce(t, NULL)",
			"(t AT TIME ZONE 'Europe/Prague')::date = '2026-03-02'", "to_timestamp(0) < t", "now() - t IS NOT NULL",
			"date_trunc('day', timestamp '2026-03-01 10:00') + interval '1 day' = '2026-03-02'",
			"EXISTS (SELECT * FROM information_schema.tables, pg_roles, orders)",
		} {
			f.want(c, "SELECT ("+e+")::text"+ofOneTime, "true")
		}
		f.want(c, "SELECT (t > $1)::text"+ofOneTime, refused, "2026-03-01")
		f.want(c, "SELECT (t > $1)::text"+ofOneTime, "true", time.Unix(0, 0))
		must.OK(f.T, f.exec(c, "SET TIME ZONE 'UTC'"))
		for _, e := range dependent {
			f.want(c, "SELECT (("+e+") IS NULL)::text"+ofOneTime, "false")
		}
		must.OK(f.T, f.exec(c, "RESET timezone"))
		f.want(c, "SELECT t::text"+ofOneTime, refused)
	})
}

func TestMicrosecondsAreNeverDropped(t *testing.T) {
	withServer(t, Config{}, func(f *fixture) {
		const refused = "fraction of a millisecond"
		c := f.connect("")
		later := time.Date(2026, 3, 1, 23, 30, 0, 50_000, time.UTC)
		for condition, want := range map[string]string{
			"t < $1": "true", "t <= $1": "true", "t > $1": "false", "t >= $1": "false",
			"$1 < t": "false", "$1 <= t": "false", "$1 > t": "true", "$1 >= t": "true",
			"t BETWEEN $1 AND t": "false", "t BETWEEN t AND $1": "true", "t < $1::timestamptz": "true",
			"t::date = $1::timestamptz::date": "true", "$1::timestamptz < $1": refused, "t = $1": refused,
			"$1::timestamptz": refused,
		} {
			query, text := "SELECT ("+condition+")::text"+ofOneTime, later.Format(time.RFC3339Nano)
			f.want(c, query, want, later)
			f.want(c, query, want, text)
			f.want(c, strings.ReplaceAll(query, "$1", "'"+text+"'"), want)
		}
		for _, e := range []string{
			"time '12:00:00.0001'", "t + interval '1 us'", "to_timestamp(1.000001)",
			"t < '2026-03-01 00:00:00.0000001'",
			"to_timestamp('2026-03-01 00:00:00.000001', 'YYYY-MM-DD HH24:MI:SS.US')",
		} {
			f.want(c, "SELECT ("+e+")::text"+ofOneTime, refused)
		}
	})
}

func TestNamesAndTextDoNotSilentlyDiffer(t *testing.T) {
	withServer(t, Config{}, func(f *fixture) {
		c := f.connect("")
		f.want(c, `WITH "Orders" AS (SELECT 1 WHERE false) SELECT EXISTS (SELECT * FROM orders)::text`, "true")
		f.want(c, `WITH "orders" AS (SELECT 1 WHERE false) SELECT EXISTS (SELECT * FROM orders)::text`, "false")
		f.want(c, `SELECT a FROM (SELECT 'x' AS "a", 'y' AS "A") AS t`, "is ambiguous")
		f.want(c, `SELECT 'a' COLLATE "en-x-icu"`, "collation is not supported")
		f.want(c, `SELECT 'a' COLLATE "C"`, "a")
		f.want(c, `SELECT length('a '::bpchar)`, "with padding")
	})
}

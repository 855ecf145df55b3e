//go:build e2e

package databases

import (
	"fmt"
	"strings"
	"testing"

	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/connect/connectors/jdbc"
	"moldau.dev/moldau/test/harness/dataserver"
)

// changeEvents returns events with a column for each type that both databases can store.
func changeEvents() []item {
	const kafka, debezium = `, "name": "org.apache.kafka.connect.data.`, `, "name": "io.debezium.`
	fields, values := `{"field": "id", "type": "int32"}`, ""
	for i, column := range [][2]string{
		{`"int8"`, "-1"},
		{`"int16"`, "2"},
		{`"int64"`, "9007199254740993"},
		{`"float"`, "0.5"},
		{`"double"`, "0.1"},
		{`"boolean"`, "true"},
		{`"string"`, `"é'"`},
		{`"string", "default": "d"`, `"e"`},
		{`"bytes"`, `"AP8="`},
		{`"bytes"` + kafka + `Decimal", "parameters": {"scale": "2", "connect.decimal.precision": "9"}`, `"AJY="`},
		{`"int32"` + kafka + `Date"`, "3"},
		{`"int32"` + kafka + `Time"`, "1500"},
		{`"int64"` + kafka + `Timestamp"`, "1500"},
		{`"int32"` + debezium + `time.Date"`, "-1"},
		{`"int32"` + debezium + `time.Time"`, "1500"},
		{`"int64"` + debezium + `time.MicroTime"`, "1000001"},
		{`"int64"` + debezium + `time.Timestamp"`, "1700000000123"},
		{`"int64"` + debezium + `time.MicroTimestamp"`, "1700000000123456"},
		{`"int32"` + debezium + `time.Year"`, "2020"},
		{`"string"` + debezium + `time.ZonedTimestamp"`, `"2024-01-01T01:00:00.5+01:00"`},
		{`"int64"` + debezium + `time.MicroDuration"`, "90000000000"},
		{`"string"` + debezium + `data.Json"`, `"[1]"`},
		{`"string"` + debezium + `data.Uuid"`, `"a0eebc99-9c0b-4ef8-bb6d-6bb9bd380a11"`},
		{`"string"` + debezium + `data.Enum", "parameters": {"allowed": "a,b"}`, `"b"`},
		{`"bytes"` + debezium + `data.Bits", "parameters": {"length": "8"}`, `"Aw=="`},
		{`"struct"` + debezium + `data.VariableScaleDecimal", "fields": [{"field": "scale", "type": "int32"},
			{"field": "value", "type": "bytes"}]`, `{"scale": 1, "value": "Dw=="}`},
	} {
		fields += fmt.Sprintf(`, {"field": "Col%02d", "optional": true, "type": %s}`, i, column[0])
		values += fmt.Sprintf(`, "Col%02d": %s`, i, column[1])
	}
	event := func(op string, id int, values string) item {
		row := `"type": "struct", "optional": true, "fields": [` + fields + "]}"
		return item{
			"shop.items",
			fmt.Sprintf(`{"schema": {"type": "struct", "fields": [{"field": "id", "type": "int32"}]},
				"payload": {"id": %d}}`, id),
			fmt.Sprintf(
				`{"schema": {"type": "struct", "name": "shop.items.Envelope", "fields": [{"field": "op",
				"type": "string"},
				{"field": "before", %s, {"field": "after", %[1]s]}, "payload": {"op": %q, "before": {"id": %d},
				"after": {"id": %[3]d%s}}}`,
				row,
				op,
				id,
				values,
			),
		}
	}
	return []item{event("r", 1, ""), event("c", 2, values), event("c", 3, ""), event("u", 1, values), event("d", 2, "")}
}

func TestDebeziumJDBCSink(t *testing.T) {
	needJars(t)
	postgres, mySQL := dataserver.StartPostgres(t), dataserver.StartMySQL(t)
	plugin := jdbc.Plugins()[2]
	var jobs []job
	for _, server := range [][3]string{
		{"postgresql://" + postgres.Addr + "/postgres", "postgres", dataserver.PostgresPassword},
		{"mysql://" + mySQL.Addr + "/test", "root", ""},
	} {
		sink := func(table string, pairs ...string) job {
			return job{Task: plugin.TaskClass, Items: changeEvents(), Config: settings(append(
				pairs,
				"name",
				"test",
				"connection.url",
				"jdbc:"+server[0],
				"connection.username",
				server[1],
				"connection.password",
				server[2],
				"schema.evolution",
				"basic",
				"insert.mode",
				"upsert",
				"primary.key.mode",
				"record_key",
				"delete.enabled",
				"true",
				"collection.name.format",
				table+"_${topic}",
			)...)}
		}
		jobs = append(jobs, sink("java"))
		write(t, plugin, sink("go", "moldau.offsets.table", ""))
	}
	runJava(t, jobs)

	queryMySQL := func(query string) (table [][]string) {
		rows, err := mySQL.DB.Query(query)
		must.OK(t, err)
		columns, _ := rows.Columns()
		for rows.Next() {
			var targets []any
			for range columns {
				targets = append(targets, new([]byte))
			}
			must.OK(t, rows.Scan(targets...))
			var row []string
			for _, target := range targets {
				row = append(row, string(*target.(*[]byte)))
			}
			table = append(table, row)
		}
		return table
	}
	queryPostgres := func(query string) [][]string { return postgres.Exec(t, "postgres", query) }
	check := func(run func(string) [][]string, query string) {
		compare(t, query, run(strings.ReplaceAll(query, "$table", "java_shop_items")),
			run(strings.ReplaceAll(query, "$table", "go_shop_items")))
	}
	// The columns that are left out have the wider types that docs/reference/connectors/jdbc.md lists.
	check(queryPostgres, "SELECT * FROM $table ORDER BY id")
	check(queryPostgres, `SELECT attname, format_type(atttypid, atttypmod), attnotnull FROM pg_attribute
		WHERE attname <> 'col25' AND attrelid = '$table'::regclass AND attnum > 0 ORDER BY attnum`)
	mySQL.Exec("ALTER TABLE go_shop_items MODIFY col25 DOUBLE") // Debezium's type rounds, and shows no trailing zeros.
	check(queryMySQL, "SELECT * FROM $table ORDER BY id")
	check(queryMySQL, `SELECT column_name, column_type, is_nullable FROM information_schema.columns
		WHERE column_name NOT IN ('col19', 'col23', 'col25') AND table_name = '$table' ORDER BY ordinal_position`)
}

//go:build e2e

package values

import (
	"fmt"
	"net"
	"path/filepath"
	"strings"
	"testing"

	"moldau.dev/moldau/connect"
	"moldau.dev/moldau/connect/connecttest"
	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/connect/connectors/mysql"
	"moldau.dev/moldau/internal/connect/connectors/postgres"
	"moldau.dev/moldau/test/harness/dataserver"
)

// null stands for NULL in the text of a value.
const null = "<null>"

// database is a server that is both a source and a target.
type database struct {
	name    string
	columns []column
	exec    func(statements string)
	// read returns the text of the column v by the column id.
	read         func(table string) map[string]string
	source       connect.Plugin
	sourceConfig map[string]string
	// url is that of a JDBC sink.
	url string
}

func startPostgres(t *testing.T) *database {
	server := dataserver.StartPostgres(t)
	server.Exec(t, "postgres", "CREATE TYPE mood AS ENUM ('sad', 'ok')")
	return &database{
		name: "PostgreSQL", columns: postgresColumns(), source: postgres.Plugins()[0],
		exec: func(statements string) { server.Exec(t, "postgres", statements) },
		read: func(table string) map[string]string {
			texts := map[string]string{}
			for _, row := range server.Exec(t, "postgres", "SELECT id, v, v IS NULL FROM "+table) {
				texts[row[0]] = row[1]
				if row[2] == "t" {
					texts[row[0]] = null
				}
			}
			return texts
		},
		sourceConfig: map[string]string{
			"database.hostname": server.Host, "database.port": server.Port, "database.user": "postgres",
			"database.password": dataserver.PostgresPassword, "database.dbname": "postgres", "topic.prefix": "p",
			"table.include.list": `public\.t\d+`,
		},
		url: "jdbc:postgresql://" + server.Addr + "/postgres?user=postgres&password=" + dataserver.PostgresPassword,
	}
}

// startMariaDB starts a server whose sql_mode lets it store values that do not fit.
func startMariaDB(t *testing.T) *database {
	server := dataserver.StartMariaDB(t, "--sql-mode=", "--character-set-server=utf8mb4", "--innodb-file-per-table=0")
	host, port, _ := net.SplitHostPort(server.Addr)
	return &database{
		name: "MariaDB", columns: mariaDBColumns(), source: mysql.Plugins()[1],
		exec: func(statements string) { server.Exec(statements) },
		read: func(table string) map[string]string {
			// With an argument, the driver uses the binary protocol, in which a FLOAT has all its digits.
			rows := must.Get(server.DB.QueryContext(t.Context(), "SELECT id, v FROM "+table+" WHERE ?", true))(t)
			texts := map[string]string{}
			for rows.Next() {
				var id string
				var value any
				must.OK(t, rows.Scan(&id, &value))
				switch value := value.(type) {
				case nil:
					texts[id] = null
				case []byte:
					texts[id] = string(value)
				default:
					texts[id] = fmt.Sprint(value)
				}
			}
			must.OK(t, rows.Err())
			return texts
		},
		sourceConfig: map[string]string{
			"database.hostname": host, "database.port": port, "database.user": "root", "database.server.id": "7",
			"topic.prefix": "m", "table.include.list": `test\.t\d+`, "include.schema.changes": "false",
			"schema.history.internal":               "io.debezium.storage.file.history.FileSchemaHistory",
			"schema.history.internal.file.filename": filepath.Join(t.TempDir(), "history"),
		},
		url: "jdbc:mariadb://" + server.Addr + "/test?user=root",
	}
}

// table is a table of a source with the columns id and v. The snapshot reads each literal, and so does the stream.
type table struct {
	column
	name      string
	literals  []string
	isAlerted bool
	// want holds the source's text of each row, and records its change events.
	want    map[string]string
	records []connect.Record
	// isPhysical is true if the converter has dropped the name of a logical type, so a date is only a number.
	isPhysical bool
}

// tables returns one table for each column, and a further one for each value that must raise an alert.
func (d *database) tables() (tables []*table) {
	add := func(c column, isAlerted bool, literals ...string) {
		tables = append(tables, &table{
			column: c, name: fmt.Sprint("t", len(tables)), literals: literals, isAlerted: isAlerted,
		})
	}
	for _, c := range d.columns {
		for _, literal := range c.alerted {
			add(c, true, literal)
		}
		if c.exact == nil {
			continue
		}
		var literals []string
		if !strings.Contains(c.definition, "NOT NULL") {
			literals = []string{"NULL"}
		}
		for _, list := range [][]string{c.exact, c.notInPostgres, c.notInMariaDB, c.notInProtobuf} {
			literals = append(literals, list...)
		}
		add(c, false, literals...)
	}
	return tables
}

// insert returns the statement for the rows of the snapshot, which is round 0, or for those of the stream.
func (t *table) insert(round int) string {
	var rows []string
	for i, literal := range t.literals {
		rows = append(rows, fmt.Sprintf("(%d, %s)", round*len(t.literals)+i, literal))
	}
	return "INSERT INTO " + t.name + " VALUES " + strings.Join(rows, ", ") + ";"
}

func idOf(r connect.Record) int32 { return r.Key.Value.(*connect.Struct).Get("id").(int32) }

func (t *table) literalOf(r connect.Record) string { return t.literals[int(idOf(r))%len(t.literals)] }

func (t *table) describe(r connect.Record) string {
	return fmt.Sprintf("%s, row %d with %s", t.definition, idOf(r), t.literalOf(r))
}

// textOf returns the text of a value in an event. As in Debezium, only MariaDB's snapshot omits the trailing zeros
// of a timestamp.
func textOf(value any) string {
	return trailingZeros.ReplaceAllString(connecttest.Text(value), "$1")
}

// after returns the new row of a change event.
func after(r connect.Record) *connect.Struct {
	return r.Value.Value.(*connect.Struct).Get("after").(*connect.Struct)
}

// fieldOf returns the field v of a change event.
func fieldOf(r connect.Record) connect.Data {
	row := after(r)
	i := row.Schema.FieldIndex("v")
	return connect.Data{Schema: row.Schema.Fields[i].Schema, Value: row.Values[i]}
}

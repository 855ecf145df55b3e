//go:build e2e

package mysql

import (
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/google/go-cmp/cmp"

	"moldau.dev/moldau/internal/connect/connectors/mysql/ddl"
)

var alterations = flag.Int("alterations", 50, "the number of random ALTER TABLE statements for each server")

// mirror applies statements to both a server and a catalog, and compares the results.
type mirror struct {
	*fixture
	catalog *ddl.Catalog
	applied int
}

func newMirror(f *fixture) *mirror {
	return &mirror{fixture: f, catalog: ddl.NewCatalog(ddl.Dialect{
		IsMariaDB:     strings.Contains(f.query("@@version", "DUAL")[0], "MariaDB"),
		ServerCharset: f.query("@@character_set_server", "DUAL")[0],
	})}
}

// apply does nothing if the server rejects the statement.
func (m *mirror) apply(statement string) {
	if m.try(statement) != nil {
		return
	}
	m.applied++
	if _, err := m.catalog.Apply(statement, ddl.Session{Database: m.database}); err != nil {
		m.Fatalf("%s: %v", statement, err)
	}
	if diff := cmp.Diff(m.serverColumns(), m.catalogColumns()); diff != "" {
		m.Fatalf("after %s (-server +catalog):\n%s", statement, diff)
	}
}

func describeColumn(table string, c ddl.Column, isKey bool) string {
	charset := strings.TrimSuffix(c.Charset, "mb3")
	kind := c.Kind()
	if kind == ddl.Boolean {
		kind = ddl.TinyInt
	}
	return fmt.Sprintf(
		"%s %02d %s: kind %d, unsigned %t, charset %s, optional %t, key %t",
		table,
		c.Position,
		c.Name,
		kind,
		c.IsUnsigned(),
		charset,
		c.IsOptional,
		isKey,
	)
}

func (m *mirror) catalogColumns() (lines []string) {
	for name, t := range m.catalog.Tables {
		for _, c := range t.Columns {
			lines = append(lines, describeColumn(name.Table, c, slices.Contains(t.Key, c.Name)))
		}
	}
	return slices.Sorted(slices.Values(lines))
}

func (m *mirror) serverColumns() (lines []string) {
	for _, line := range m.query("table_name, ordinal_position, UPPER(data_type), column_type LIKE '%unsigned%', "+
		"IFNULL(character_set_name, ''), is_nullable, column_key, column_name",
		"information_schema.columns WHERE table_name <> 'v' AND table_schema = '"+m.database+"'") {
		v := strings.SplitN(line, " ", 8)
		c := ddl.Column{Name: v[7], TypeName: v[2], Charset: v[4], IsOptional: v[5] == "YES"}
		_, _ = fmt.Sscan(v[1], &c.Position)
		if v[3] == "1" {
			c.TypeName += " UNSIGNED"
		}
		lines = append(lines, describeColumn(v[0], c, v[6] == "PRI"))
	}
	return slices.Sorted(slices.Values(lines))
}

// testDDLCorpus applies one statement for each line of the corpus. Only the last four are specific to one server.
func testDDLCorpus(f *fixture) {
	corpus, err := os.ReadFile("ddl/testdata/corpus.sql")
	if err != nil {
		f.Fatal(err)
	}
	m, statements := newMirror(f), strings.Split(strings.TrimSpace(string(corpus)), "\n")
	for i, statement := range statements {
		m.apply(statement)
		if m.applied <= i && i < len(statements)-4 {
			f.Fatalf("the server rejected %s: %v", statement, f.try(statement))
		}
	}
}

func testRandomDDL(f *fixture) {
	seed := uint64(time.Now().UnixNano())
	f.Log("seed", seed)
	random := rand.New(rand.NewPCG(seed, 0))
	pick := func(choices ...string) string { return choices[random.IntN(len(choices))] }
	name := func() string { return pick("a", "b", "c", "d", "e", "f", "`g h`") }
	definition := func() string {
		return pick("INT", "BIGINT UNSIGNED", "VARCHAR(5)", "TEXT CHARSET latin2", "ENUM('x')", "DATE", "BLOB") +
			pick("", " NOT NULL", " NULL") + pick("", "", " FIRST", " AFTER "+name())
	}
	clauses := []func() string{
		func() string { return "ADD " + name() + " " + definition() },
		func() string { return "ADD COLUMN " + name() + " " + definition() },
		func() string { return "DROP " + name() },
		func() string { return "MODIFY " + name() + " " + definition() },
		func() string { return "CHANGE " + name() + " " + name() + " " + definition() },
		func() string { return "RENAME COLUMN " + name() + " TO " + name() },
		func() string {
			return pick("DEFAULT CHARSET greek", "COLLATE utf8mb4_bin", "CONVERT TO CHARSET cp1250")
		},
	}
	m := newMirror(f)
	m.apply("CREATE TABLE t (id INT PRIMARY KEY, a INT, b TEXT, c DATE)")
	for m.applied < *alterations {
		var chosen []string
		for range 1 + random.IntN(4) {
			chosen = append(chosen, clauses[random.IntN(len(clauses))]())
		}
		m.apply("ALTER TABLE t " + strings.Join(chosen, ", "))
	}
}

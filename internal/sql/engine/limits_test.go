package engine

import (
	"fmt"
	"strconv"
	"strings"
	"testing"

	"moldau.dev/moldau/internal/sql/api"
)

func TestSmallValueWithHugeTextFails(t *testing.T) {
	withFixture(t, func(_ *testing.T, f *fixture) {
		a := f.start("a").with("auto.offset.reset", "earliest")
		a.exec(createOrders)
		f.order("tea", 200)
		name := strings.Repeat("x", 100_000)
		structs := "SELECT TRANSFORM(GENERATE_SERIES(1, n), i => STRUCT(" + name + " := i)) FROM orders"
		a.want(structs, "limit exceeded: the text of a row*")
		a.want(structs+" EMIT CHANGES LIMIT 1", "limit exceeded: the text of a row*")
		a.want("SELECT "+strings.Repeat("MAP(", 23)+"'a'"+strings.Repeat(" := 1)", 23), "limit exceeded: the text*")
		a.want("SELECT s a, s b, s c, s d FROM (SELECT STRUCT("+name+name+name+" := 1) s) t", "limit exceeded: *type*")
		a.want("SELECT "+name[:300]+"a FROM (SELECT 1 "+name[:300]+"b) t", "*does not exist")
		a.exec("CREATE STREAM copy AS " + structs)
		a.awaitState(api.Failing)
	})
}

func TestStatementsAndLargeRowsUseTheMemoryForQueries(t *testing.T) {
	withFixture(t, func(_ *testing.T, f *fixture) {
		f.limits = Limits{Memory: 4 << 20}
		a := f.start("a")
		a.want("SELECT 1 IN (1"+strings.Repeat(", 1", 2000)+")", "limit exceeded: *its share*")
		a.want("SELECT RPAD('a', 500000, 'b')", "limit exceeded: *its share*")
	})
}

func TestStoredDefinitionsAreLimitedInBytes(t *testing.T) {
	withFixture(t, func(_ *testing.T, f *fixture) {
		f.limits = Limits{Memory: 4 << 20}
		a := f.start("a")
		a.exec("CREATE TYPE t0 AS STRUCT<" + strings.Repeat("x", 2500) + " INT>")
		for i := range 4 {
			a.exec(fmt.Sprintf("CREATE TYPE t%d AS STRUCT<a t%d, b t%[2]d, c t%[2]d, d t%[2]d>", i+1, i))
		}
		a.exec("CREATE TYPE u AS t4", "CREATE STREAM s (x t4) WITH (KAFKA_TOPIC='s', FORMAT='JSON', PARTITIONS=1)")
		a.want("CREATE TYPE v AS INT", "limit exceeded: *definitions of types*")
		a.want(createOrders, "limit exceeded: *definitions of streams*")
		a.as("bob").exec("CREATE TYPE w AS INT")
		a.exec("DROP TYPE u", "DROP STREAM s", "CREATE TYPE v AS INT", createOrders)
	})
}

func TestPushQueryEndsInTheMiddleOfAFanOut(t *testing.T) {
	withFixture(t, func(_ *testing.T, f *fixture) {
		f.limits = Limits{Memory: 8 << 20}
		a := f.start("a")
		const create = "CREATE TABLE %s (id STRING PRIMARY KEY, v STRING) " +
			"WITH (KAFKA_TOPIC='%[1]s', VALUE_FORMAT='JSON', PARTITIONS=1)"
		a.exec(fmt.Sprintf(create, "l"), fmt.Sprintf(create, "r"))
		for i := range 50 {
			f.write("l", strconv.Itoa(i), `{"v":"a"}`)
		}
		changes := a.with("auto.offset.reset", "latest").
			subscribe("SELECT LEN(r.v) FROM l JOIN r ON l.v = r.id EMIT CHANGES LIMIT 50")
		a.exec("INSERT INTO r VALUES ('a', RPAD('a', 100000, 'b'))")
		f.check(changes.text(), "limit exceeded: *")
	})
}

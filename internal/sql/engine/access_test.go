package engine

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"

	"moldau.dev/moldau/internal/base/fair"
	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/schema/serde"
	"moldau.dev/moldau/internal/sql/api"
	"moldau.dev/moldau/internal/sql/types"
)

func TestStatementsNeedPermissions(t *testing.T) {
	withFixture(t, func(t *testing.T, f *fixture) {
		a := f.start("a")
		a.exec(createOrders)
		const withDeadLetters = "CREATE STREAM copy WITH (DEAD_LETTER_TOPIC='bad') AS SELECT * FROM orders"
		for rule, statements := range map[string][]string{
			"READ orders": {
				createTotals, "SELECT * FROM orders", "SELECT (SELECT MAX(n) FROM orders)", "PRINT orders",
				"SELECT * FROM orders EMIT CHANGES", "EXPLAIN SELECT * FROM orders",
			},
			"WRITE orders":    {"INSERT INTO orders (n) VALUES (1)"},
			"DELETE orders":   {"DROP STREAM orders DELETE TOPIC"},
			"DESCRIBE orders": {"ASSERT TOPIC orders"},
			"WRITE TOTALS":    {createTotals},
			"CREATE TOTALS":   {createTotals},
			"WRITE bad":       {withDeadLetters},
			"CREATE bad":      {withDeadLetters},
		} {
			f.deny("alice " + rule)
			for _, statement := range statements {
				a.want(statement, "permission denied: *"+rule)
			}
		}
		f.deny("alice WRITE orders")
		f.check(fmt.Sprint(a.engine.Insert(t.Context(), a.request.User, "orders", nil)), "denied: *")
		a.want("SHOW TOPICS", "orders 2 1")
		const declare = "CREATE STREAM %s (n INT) WITH (KAFKA_TOPIC='orders', FORMAT='JSON')"
		a.exec(fmt.Sprintf(declare, "readable"))
		f.deny("alice WRITE orders", "alice READ orders")
		a.want(fmt.Sprintf(declare, "unusable"), "permission denied: *READ orders")
		for _, statement := range []string{
			"PRINT '%s'", "CREATE STREAM s (n INT) WITH (KAFKA_TOPIC='%s', FORMAT='JSON')",
			"CREATE STREAM s WITH (KAFKA_TOPIC='%s') AS SELECT * FROM orders",
			"CREATE STREAM s WITH (DEAD_LETTER_TOPIC='%s') AS SELECT * FROM orders",
		} {
			a.as("admin").want(fmt.Sprintf(statement, api.DefinitionsTopic("")), "permission denied: *is internal*")
		}
	})
}

func TestOthersCannotChangeOrDiscoverDefinitions(t *testing.T) {
	withFixture(t, func(t *testing.T, f *fixture) {
		a := f.start("a")
		id, bob := a.exec("CREATE TYPE t AS INT", createOrders, createTotals).QueryID, a.as("bob")
		for _, statement := range []string{
			"DROP TYPE t", "DROP TABLE totals", "ALTER STREAM orders ADD COLUMN x INT", "PAUSE " + id, createTotals,
		} {
			bob.want(statement, "permission denied: *belongs to alice*")
		}
		bob.want("TERMINATE ALL", "Queries terminated: 0")

		f.deny("bob DESCRIBE orders")
		for _, statement := range []string{
			"SHOW STREAMS", "SHOW TOPICS", "SHOW QUERIES EXTENDED", "DESCRIBE totals EXTENDED", "EXPLAIN " + id,
			"SELECT * FROM orderz", "PRINT orderz", "SELECT relname FROM pg_catalog.pg_class", "DESCRIBE STREAMS",
		} {
			if text := bob.send(statement).text(); strings.Contains(strings.ToLower(text), "orders") {
				t.Errorf("%s reveals the stream: %s", statement, text)
			}
		}
		bob.want("CREATE STREAM orders (n INT) WITH (KAFKA_TOPIC='TOTALS', FORMAT='JSON')", "conflict: *is taken*")
		a.as("admin").exec("DROP TABLE totals")
	})
}

func TestHiddenQueryProtectsItsInputWithoutBeingNamed(t *testing.T) {
	withFixture(t, func(t *testing.T, f *fixture) {
		a := f.start("a")
		const copied = "CREATE OR REPLACE STREAM copy AS SELECT id, %s FROM orders"
		a.exec(createOrders, fmt.Sprintf(copied, "n"))
		id := a.as("bob").exec("CREATE STREAM secret AS SELECT * FROM copy").QueryID
		f.deny("alice DESCRIBE SECRET")
		a.want("DROP STREAM copy", "conflict: *used by queries of other users*")
		for _, column := range []string{"item", "CAST(n AS STRING) AS n"} {
			a.want(fmt.Sprintf(copied, column), "invalid statement: *column N would change for queries of other users*")
		}
		if text := a.exec("DESCRIBE copy EXTENDED").text(); strings.Contains(text, id) {
			t.Errorf("DESCRIBE reveals the query: %s", text)
		}
	})
}

func TestRunningQueriesLosePermissions(t *testing.T) {
	withFixture(t, func(t *testing.T, f *fixture) {
		a := f.start("a")
		a.exec(createOrders, createTotals)
		a.awaitState(api.Running)
		changes := a.subscribe("SELECT * FROM orders EMIT CHANGES")
		f.deny("alice READ orders")
		f.check(changes.text(), "permission denied: *")
		a.awaitState(api.Failing)
		a.want("SHOW QUERIES", "*denied: alice READ orders")
		must.OK(f.t, a.engine.cluster.awaitEmptyGroup(t.Context(), a.exec("SHOW QUERIES").Queries[0].Group))
		f.order("tea", 1)
		f.deny()
		a.awaitRows(selectTotals, "tea 1")
	})
}

func TestMasksApplyOnEveryPath(t *testing.T) {
	withFixture(t, func(t *testing.T, f *fixture) {
		a := f.start("a").with(offsetResetProperty, "earliest")
		bob := a.as("bob")
		const table = "CREATE SOURCE TABLE %s (id STRING PRIMARY KEY, item STRING, n INT) " +
			"WITH (KAFKA_TOPIC='orders', VALUE_FORMAT='JSON')"
		a.exec(createOrders, fmt.Sprintf(table, "of_alice"))
		changes := bob.subscribe("SELECT * FROM orders EMIT CHANGES")
		f.update(func() { f.masks["bob orders"] = serde.Mask{"value": {{"item"}}} })
		f.check(changes.text(), "*masks have changed*")

		f.order("secret", 42)
		bob.exec(fmt.Sprintf(table, "of_bob"), "CREATE STREAM copy AS SELECT * FROM orders")
		a.awaitRows("SELECT item FROM of_alice WHERE id = '42'", "secret")
		for _, statement := range []string{
			"SELECT * FROM orders", "SELECT * FROM orders EMIT CHANGES LIMIT 1", "PRINT orders LIMIT 1",
			"SELECT * FROM of_alice WHERE id = '42'", "SELECT * FROM copy EMIT CHANGES LIMIT 1",
		} {
			if text := bob.exec(statement).text(); strings.Contains(text, "secret") || !strings.Contains(text, "42") {
				t.Errorf("%s: %s", statement, text)
			}
		}
		a.want("SELECT item FROM of_bob WHERE id = '42'", "secret")
	})
}

func TestTopicListCountsOnlyGroupsThatTheUserMayDescribe(t *testing.T) {
	withFixture(t, func(_ *testing.T, f *fixture) {
		f.CreateTopic("t", 1)
		f.Client(kgo.ConsumerGroup("g"), kgo.ConsumeTopics("t"))
		a := f.start("a")
		a.awaitRows("SHOW TOPICS EXTENDED", "t 1 1 1 1")
		f.deny("alice DESCRIBE g")
		a.want("SHOW TOPICS EXTENDED", "t 1 1 0 0")
	})
}

func TestLimitsApplyToEachPrincipal(t *testing.T) {
	withFixture(t, func(t *testing.T, f *fixture) {
		f.limits = Limits{Definitions: 3, PersistentQueries: 1, ConcurrentQueries: 1, Memory: 32 << 20}
		a := f.start("a")
		a.exec(createOrders, createTotals)
		a.want("CREATE STREAM copy AS SELECT * FROM orders", "limit exceeded: *persistent queries*")
		a.exec("CREATE TYPE t AS INT")
		a.want("CREATE TYPE u AS INT", "limit exceeded: *")
		changes := a.subscribe("PRINT orders")
		a.want("PRINT orders", "limit exceeded: *push queries*")
		a.as("bob").exec("CREATE TYPE u AS INT", "PRINT orders LIMIT 0")
		a.as("bob").want("TERMINATE "+changes.header.QueryID, "not found: *")
		a.exec("TERMINATE " + changes.header.QueryID)
		f.check(changes.text(), "")

		for n := range 100 {
			f.order("tea", n)
		}
		a.want("SELECT LPAD(item, 100000, 'x') FROM orders ORDER BY n", "limit exceeded: *")
		a.request.Statement = "SELECT * FROM orders"
		if _, err := a.engine.Execute(t.Context(), a.request, nil); !errors.Is(err, types.ErrInternal) {
			t.Errorf("a panic returned %v", err)
		}
		a.want("SELECT COUNT(*) FROM orders", "100")
		_, err := a.engine.memory.TryAcquire(fair.Client{Principal: "alice"}, f.limits.Memory/2)
		must.OK(f.t, err) // All memory has been returned.
	})
}

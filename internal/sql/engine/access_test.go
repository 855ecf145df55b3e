package engine

import (
	"crypto/rand"
	"errors"
	"fmt"
	"net/netip"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"moldau.dev/moldau/internal/base/fair"
	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/kafka/quotatest"
	"moldau.dev/moldau/internal/schema/serde"
	"moldau.dev/moldau/internal/sql/api"
	"moldau.dev/moldau/internal/sql/engine/definitions"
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

func TestClaimedNameCannotRedirectAnotherUsersScript(t *testing.T) {
	withFixture(t, func(_ *testing.T, f *fixture) {
		f.CreateTopic("shop", 1)
		f.CreateTopic("ledger", 1)
		admin := f.start("a").as("admin")
		bob := admin.as("bob")
		const declare = "CREATE STREAM %s (id STRING KEY, item STRING, n INT) " +
			"WITH (KAFKA_TOPIC='%s', VALUE_FORMAT='JSON')"
		admin.exec(createOrders)
		bob.exec(fmt.Sprintf(declare, "copy", "shop"), "CREATE TYPE t AS INT", "CREATE TYPE IF NOT EXISTS t AS INT",
			fmt.Sprintf(declare, "IF NOT EXISTS copy", "shop"))
		f.deny("bob DELETE shop", "bob WRITE ledger")
		for _, statement := range []string{
			fmt.Sprintf(declare, "IF NOT EXISTS copy", "copy"),
			"CREATE STREAM IF NOT EXISTS copy AS SELECT * FROM orders",
			"CREATE OR REPLACE STREAM copy AS SELECT * FROM orders", "DROP STREAM IF EXISTS copy DELETE TOPIC",
			"CREATE TYPE IF NOT EXISTS t AS STRING",
		} {
			admin.want(statement, "conflict: *belongs to bob*")
		}
		bob.want(fmt.Sprintf(declare, "IF NOT EXISTS copy", "other"), "conflict: *another topic*")
		bob.want(fmt.Sprintf(declare, "ledger", "shop"), "conflict: *is taken*")
		admin.exec(fmt.Sprintf(declare, "ledger", "shop"), "DROP STREAM copy")
	})
}

func TestNameOfHiddenTopicNeitherRevealsNorReplacesIt(t *testing.T) {
	withFixture(t, func(_ *testing.T, f *fixture) {
		f.CreateTopic("shop", 1)
		f.CreateTopic("payroll", 1)
		admin := f.start("a").as("admin")
		f.deny("bob DESCRIBE payroll", "bob WRITE payroll")
		const declare = "CREATE STREAM %s (id STRING KEY, item STRING, n INT) " +
			"WITH (KAFKA_TOPIC='shop', VALUE_FORMAT='JSON')"
		admin.as("bob").exec(fmt.Sprintf(declare, "payroll"), fmt.Sprintf(declare, "other"), "SELECT * FROM payroll")
		admin.exec("SELECT * FROM other")
		for _, statement := range []string{
			"SELECT * FROM payroll", "SELECT * FROM payroll EMIT CHANGES", "CREATE STREAM s AS SELECT * FROM payroll",
			"INSERT INTO payroll (item) VALUES ('secret')",
		} {
			admin.want(statement, "conflict: *ambiguous*")
		}
	})
}

func TestReplacementDoesNotAdoptTopicThatDiffersInCase(t *testing.T) {
	withFixture(t, func(_ *testing.T, f *fixture) {
		f.CreateTopic("copy", 1)
		admin := f.start("a").as("admin")
		admin.exec(createOrders)
		admin.as("bob").exec("CREATE STREAM copy (id STRING KEY, item STRING, n INT) " +
			"WITH (KAFKA_TOPIC='copy', VALUE_FORMAT='JSON')")
		admin.want("CREATE OR REPLACE STREAM copy AS SELECT * FROM orders", "conflict: *belongs to bob*")
	})
}

func TestRecreatedUserLearnsThatQueryHasStopped(t *testing.T) {
	withFixture(t, func(_ *testing.T, f *fixture) {
		const create = "CREATE OR REPLACE STREAM copy AS SELECT * FROM orders"
		a := f.start("a")
		a.request.User.KnownAtMs = 1
		a.exec(createOrders, create)
		f.deny("alice known at 1")
		a.request.User.KnownAtMs = 2
		a.want(create, "permission denied: *")
	})
}

func TestEngineKeepsItsOwnQuotaForClientsWithoutLogin(t *testing.T) {
	config := &Config{Host: new(node)}
	for principal, want := range map[string]string{"User:ANONYMOUS": "", "User:alice": "User:alice"} {
		if got := (access{config, api.User{Principal: principal}}).tag().Principal; got != want {
			t.Errorf("the work of %s counts for %q", principal, got)
		}
	}
}

func TestLongPrincipalCannotEscapeItsQuotas(t *testing.T) {
	withFixture(t, func(_ *testing.T, f *fixture) {
		a := f.start("a").as("User:" + strings.Repeat("ж", 30))
		a.request.User.Addr = netip.MustParseAddr("2001:db8:1:2:3:4:5:6") // Only the address is left out.
		a.exec(createOrders, createTotals, "INSERT INTO orders VALUES ('1', 'tea', 1)")
		a.awaitRows(selectTotals, "tea 1")
		for _, statement := range []string{
			selectTotals, "INSERT INTO orders VALUES ('1', 'tea', 1)", "CREATE STREAM copy AS SELECT * FROM orders",
		} {
			a.as("User:"+strings.Repeat("ж", 60)).want(statement, "permission denied: *principal is too long*")
		}
	})
}

func TestQueryIsTakenOverWithItsState(t *testing.T) {
	withFixture(t, func(_ *testing.T, f *fixture) {
		a := f.start("a")
		admin := a.as("admin")
		id := a.exec(createOrders, createTotals).QueryID
		f.order("tea", 1)
		a.awaitRows(selectTotals, "tea 1")
		f.deny("alice READ orders")
		a.awaitState(api.Failing)
		f.order("tea", 2)

		takeOver := "ALTER QUERY " + id + " OWNER TO CURRENT_USER"
		a.as("bob").want(takeOver, "permission denied: *belongs to alice*")
		a.want(takeOver, "permission denied: *READ orders")
		f.update(func() { f.masks["alice orders"] = serde.Mask{"value": {{"item"}}} })
		admin.want(takeOver, "conflict: *other field masks*")
		f.update(func() { clear(f.masks) })
		admin.want(takeOver, "The query now runs as admin, who now also owns *")
		admin.awaitRows(selectTotals, "tea 3")
		a.want("DROP TABLE totals", "permission denied: *belongs to admin*")
	})
}

func TestQuotasOfTheUserApply(t *testing.T) {
	const rows, rowSize, rate = 20, 10_000, 5000
	fill := func(s session) {
		for n := range rows {
			s.exec(fmt.Sprintf("INSERT INTO orders VALUES ('%d', '%s', 1)", n, incompressible(rowSize)))
		}
	}
	copyAll := func(s session, name string) {
		s.exec("CREATE STREAM " + name + " AS SELECT * FROM orders")
		s.as("User:other").awaitRows("SELECT COUNT(*) FROM "+name, fmt.Sprint(rows))
	}
	for _, c := range []struct {
		name, quota string
		work        func(s session, name string)
	}{
		{"insert", "producer_byte_rate", func(s session, _ string) { fill(s) }},
		{"scan", "consumer_byte_rate", func(s session, _ string) { s.exec("SELECT COUNT(*) FROM orders") }},
		{"push", "consumer_byte_rate", func(s session, _ string) {
			s.exec(fmt.Sprint("SELECT n FROM orders EMIT CHANGES LIMIT ", rows))
		}},
		{"persistent fetch", "consumer_byte_rate", copyAll},
	} {
		t.Run(c.name, func(t *testing.T) {
			withFixture(t, func(t *testing.T, f *fixture) {
				free := f.start("a").as("User:free").with(offsetResetProperty, "earliest")
				free.exec(createOrders)
				fill(free)
				must.OK(t, quotatest.Set(t.Context(), kadm.NewClient(f.client), "user=slow", c.quota, rate))
				for _, user := range []string{"slow", "free"} {
					start := time.Now()
					c.work(free.as("User:"+user), user+"_copy")
					if took := time.Since(start); (took > 15*time.Second) != (user == "slow") {
						t.Errorf("the work of the user %s took %v", user, took)
					}
				}
			})
		})
	}
}

func TestThrottledScanDoesNotDelayChangesOfDefinitions(t *testing.T) {
	withFixture(t, func(t *testing.T, f *fixture) {
		a := f.start("a")
		a.exec(createOrders)
		for n := range 200 {
			f.order(incompressible(500), n)
		}
		must.OK(t, quotatest.LimitFetches(t.Context(), f.client, clientID, 3000))
		start := time.Now()
		scan := a.subscribe("SELECT COUNT(*) FROM orders")
		for n := range 10 {
			time.Sleep(time.Second)
			began := time.Now()
			a.as("bob").exec(fmt.Sprintf("CREATE TYPE t%d AS DECIMAL(9, 2)", n))
			if took := time.Since(began); took > time.Second {
				t.Errorf("a change took %v", took)
			}
		}
		f.check(scan.text(), "200")
		if took := time.Since(start); took < 15*time.Second {
			t.Errorf("the scan has exceeded its quota: it took %v", took)
		}
	})
}

// The sink has many rows that the query has not written, so only the rewrite reads much.
func TestRewriteOfATableHasTheQuotaOfItsUser(t *testing.T) {
	withFixture(t, func(t *testing.T, f *fixture) {
		free := f.start("a").as("User:free")
		slow := free.as("User:slow")
		create := func(s session, table string, factor int) string {
			return s.exec(fmt.Sprintf("CREATE OR REPLACE TABLE %s AS SELECT item, SUM(n) * %d AS total "+
				"FROM orders GROUP BY item", table, factor)).QueryID
		}
		free.exec(createOrders)
		slowID, freeID := create(slow, "slow", 1), create(free, "free", 1)
		for n := range 8 {
			f.write("SLOW", fmt.Sprint(n), incompressible(10_000))
		}
		must.OK(t, quotatest.Set(t.Context(), kadm.NewClient(f.client), "user=slow", "consumer_byte_rate", 3000))
		awaitPhase := func(id string, want definitions.Phase) {
			f.await(string(want), func() string {
				if r := free.state().Queries[id].Replacement; r != nil {
					return string(r.Phase)
				}
				return ""
			})
		}
		create(slow, "slow", 2)
		awaitPhase(slowID, definitions.Switching)
		create(free, "free", 2)
		awaitPhase(freeID, "")
		if free.state().Queries[slowID].Replacement == nil {
			t.Error("the throttled rewrite has ended before that of the other user")
		}
		awaitPhase(slowID, "")
	})
}

func TestRewriteOfATableNeedsNoMemoryOfQueriesAndReportsItsWait(t *testing.T) {
	withFixture(t, func(t *testing.T, f *fixture) {
		a := f.start("a")
		id := a.exec(createOrders, createTotals).QueryID
		memory := must.Get(a.engine.memory.TryAcquire(fair.Client{Principal: "bob"}, 240<<20))(t)
		defer memory.Release()
		release := must.Get(a.engine.rewrites.acquire(t.Context(), "alice"))(t)
		a.exec(strings.Replace(createTotals, "SUM(n)", "SUM(n) * 2", 1))
		time.Sleep(rewriteWait + 5*time.Second)
		f.check(a.query(id).Replacement, "*switching, failing: *other tables*")
		release()
		f.await("", func() string { return a.query(id).Replacement })
	})
}

// The backlog is far more than the quota allows within the timeout of one transaction.
func TestPersistentQueryMakesProgressUnderProduceQuota(t *testing.T) {
	withFixture(t, func(t *testing.T, f *fixture) {
		const rows, rowSize, rate = 400, 10_000, 50_000
		slow := f.start("a").as("User:slow").with(offsetResetProperty, "earliest")
		slow.exec(createOrders)
		for n := range rows {
			f.order(strings.Repeat("x", rowSize), n)
		}
		must.OK(t, quotatest.Set(t.Context(), kadm.NewClient(f.client), "user=slow", "producer_byte_rate", rate))
		start := time.Now()
		slow.exec("CREATE STREAM copy AS SELECT * FROM orders")
		slow.await(fmt.Sprint(rows), func() string {
			time.Sleep(5 * time.Second)
			return slow.send("SELECT COUNT(*) FROM copy").text()
		})
		if took := time.Since(start); took < rows*rowSize/rate*time.Second/2 {
			t.Errorf("the query has exceeded its quota: it took %v", took)
		}
	})
}

func incompressible(size int) (text string) {
	for len(text) < size {
		text += rand.Text()
	}
	return text
}

func TestSessionIsBounded(t *testing.T) {
	withFixture(t, func(_ *testing.T, f *fixture) {
		a := f.start("a")
		a.request.Variables = map[string]string{"A": strings.Repeat("x", api.MaxSessionBytes/3)}
		a.want("DEFINE a = '${a}${a}${a}${a}'", "limit exceeded: *variables exceed*")
		a.want("SET 'x' = '${a}${a}${a}'", "limit exceeded: *variables exceed*")
		a.request.Variables["B"] = strings.Repeat("x", api.MaxSessionBytes)
		a.want("SHOW VARIABLES", "limit exceeded: *variables exceed*")
	})
}

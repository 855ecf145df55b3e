package engine

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/schema/serde"
	"moldau.dev/moldau/internal/sql/api"
)

const (
	createCopy   = "CREATE STREAM copy AS SELECT * FROM orders"
	selectValues = "SELECT reason, record_value FROM ksql_processing_log"
)

func (s session) hasLogTopic() bool {
	_, exists, err := s.engine.cluster.describeTopic(s.t.Context(), s.engine.config.logTopic())
	must.OK(s.t, err)
	return exists
}

func TestProcessingLogSupportsTheQueriesOfKSQLDB(t *testing.T) {
	withFixture(t, func(t *testing.T, f *fixture) {
		a := f.start("a").with(offsetResetProperty, "earliest")
		id := a.exec("CREATE STREAM raw (id VARCHAR, timestamp VARCHAR, enabled BOOLEAN) WITH (KAFKA_TOPIC='raw', "+
			"VALUE_FORMAT='JSON', TIMESTAMP='TIMESTAMP', TIMESTAMP_FORMAT='yyyy-MM-dd HH:mm:ss', PARTITIONS=1)",
			"CREATE STREAM sensors AS SELECT id, timestamp, enabled FROM raw PARTITION BY id").QueryID
		f.write("raw", "", `{"id":"a","timestamp":"1999-01-15 02:20:30","enabled":true}`)
		a.awaitRows("SELECT id FROM sensors", "a")
		a.want(selectValues, "")
		a.want("DESCRIBE ksql_processing_log", "LOGGER STRING|*")
		if a.hasLogTopic() || strings.Contains(a.send("EXPLAIN "+id).text(), "Details") {
			t.Error("the log exists or is mentioned, although no row was skipped")
		}
		const bad = `{"id":"b","timestamp":"1999-01-15 02:30:30","enabled":"true"}`
		f.write("raw", "", bad)
		a.want("SELECT logger, message->type, message->deserializationError->`topic`, "+
			"message->deserializationError->target, "+
			"ENCODE(message->deserializationError->recordB64, 'base64', 'utf8'), "+
			"message->deserializationError->errorMessage, message->deserializationError->cause "+
			"FROM KSQL_PROCESSING_LOG EMIT CHANGES LIMIT 1",
			"processing."+id+" 0 raw value "+bad+" decode the value*ENABLED* [decode the value*]")
		a.want("PRINT ksql_processing_log FROM BEGINNING LIMIT 1", `*"deserializationError":{*`)
		_, details, _ := strings.Cut(a.send("EXPLAIN "+id).text(), "Details:")
		details, _, _ = strings.Cut(details, ";")
		a.want(details, "*"+id+" undecodable decode the value* 1 raw 0 1 *"+bad)

		a.want("INSERT INTO ksql_processing_log (reason) VALUES ('x')", "*read-only*")
		a.want("DROP STREAM ksql_processing_log", "*does not exist*")
		a.want("CREATE STREAM ksql_processing_log AS SELECT * FROM raw", "*name of a built-in stream*")
		a.as("admin").want("CREATE STREAM s (n INT) WITH (FORMAT='JSON', KAFKA_TOPIC='"+a.engine.config.logTopic()+"')",
			"permission denied: *is internal*")
	})
}

func TestProcessingLogHasEachKindOfSkip(t *testing.T) {
	const (
		grouped  = "TABLE r AS SELECT item, COUNT(*) FROM events %s GROUP BY item"
		windowed = "WINDOW TUMBLING (SIZE 1 SECOND, GRACE PERIOD 0 SECONDS)"
	)
	for name, c := range map[string]struct{ query, value, want string }{
		"expression": {
			"STREAM r AS SELECT 1 / n FROM events", `{"n":0,"t":1}`,
			`expression 1 events 1 k {"n":0,"t":1} division by zero; divide by NULLIF*`,
		},
		"argument of an aggregate": {
			"TABLE r AS SELECT item, SUM(1 / n) FROM events GROUP BY item", `{"item":"a","n":0,"t":1}`,
			`expression 1 <nil> <nil> a {"N":0} division by zero*`,
		},
		"null grouping key": {fmt.Sprintf(grouped, ""), `{"t":1}`, `null_key 1 events 1 k {"t":1} the key is null`},
		"null join key": {
			"STREAM r AS SELECT * FROM events e JOIN orders o WITHIN 1 HOUR ON e.item = o.id", `{"n":7,"t":1}`,
			`null_key 1 <nil> <nil> <nil> {*"E_N":7*} the key is null`,
		},
		"late": {
			fmt.Sprintf(grouped, windowed), `{"item":"a","t":1}`,
			`late 1 <nil> <nil> a {} the record arrived after the grace period`,
		},
		"negative time": {
			"STREAM r AS SELECT * FROM events", `{"t":-1}`, `undecodable 0 events 1 k {"t":-1} *1970*`,
		},
		"future time": {
			"STREAM r AS SELECT * FROM events", `{"t":9000000000000}`,
			`undecodable 0 events 1 * raise 'ksql.max.time.ahead.ms' with SET*`,
		},
		"result that is too large": {
			"STREAM r AS SELECT LPAD('', n, 'x') a, LPAD('', n, 'x') b FROM events", `{"n":600000,"t":1}`,
			`failed 3 events 1 k {"n":600000,"t":1} * the limit is 1000000; select or aggregate less data`,
		},
		"result without a time": {
			"STREAM r WITH (TIMESTAMP='x') AS SELECT CAST(n AS BIGINT) x FROM events", `{"t":1}`,
			`failed 1 events 1 k {"t":1} *NULL*`,
		},
		"record that matches no column": {
			"STREAM r AS SELECT * FROM other", "", `warning 1 <nil> <nil> <nil> <nil> A record matches no column*`,
		},
	} {
		t.Run(name, func(t *testing.T) {
			withFixture(t, func(_ *testing.T, f *fixture) {
				a := f.start("a").with(offsetResetProperty, "earliest")
				a.exec(createOrders, "CREATE STREAM events (item STRING, n INT, t BIGINT) "+
					"WITH (KAFKA_TOPIC='events', VALUE_FORMAT='JSON', PARTITIONS=2, TIMESTAMP='t')",
					"CREATE STREAM other (x INT) WITH (KAFKA_TOPIC='events', VALUE_FORMAT='JSON')", "CREATE "+c.query)
				f.write("events", "k", `{"item":"a","n":1,"t":60000}`)
				a.awaitState(api.Running)
				time.Sleep(10 * time.Second) // Event time reaches the first row.
				f.write("events", "k", c.value)
				a.want("SELECT reason, message->type, record_topic, record_offset, record_key, record_value, error "+
					"FROM ksql_processing_log EMIT CHANGES LIMIT 1", c.want)
			})
		})
	}
}

func TestLookupsAreNeitherLoggedNorCounted(t *testing.T) {
	withFixture(t, func(_ *testing.T, f *fixture) {
		a := f.start("a")
		id := a.exec(createOrders,
			"CREATE TABLE r AS SELECT item, ABS(1 / SUM(n)) AS x FROM orders GROUP BY item").QueryID
		f.order("tea", 0)
		a.awaitRows("SELECT reason FROM ksql_processing_log", "expression")
		a.awaitRows("SELECT * FROM r", "tea <nil>")
		a.want("SELECT * FROM r WHERE item = 'tea'", "tea <nil>")
		f.check(fmt.Sprint(a.query(id).Failed), "1")
	})
}

func TestProcessingLogShowsUsersOnlyWhatTheyMayRead(t *testing.T) {
	withFixture(t, func(_ *testing.T, f *fixture) {
		f.masks["masked orders"] = serde.Mask{"value": {{"item"}}}
		f.deny("bob READ orders", "carol DESCRIBE COPY")
		a := f.start("a").with(offsetResetProperty, "earliest")
		a.exec(createOrders, createCopy,
			"CREATE STREAM public (n INT) WITH (KAFKA_TOPIC='public', VALUE_FORMAT='JSON', PARTITIONS=1)",
			"CREATE STREAM public_copy AS SELECT * FROM public")
		f.write("orders", "1", `{"item":"secret","n":"secret"}`)
		a.awaitRows(selectValues, `undecodable {"item":"secret","n":"secret"}`)
		f.write("public", "1", "open")
		for _, user := range []string{"bob", "carol"} {
			s := a.as(user)
			s.awaitRows(selectValues, "undecodable open")
			s.want(selectValues+" EMIT CHANGES LIMIT 1", "undecodable open")
			for _, topic := range []string{"ksql_processing_log", a.engine.config.logTopic()} {
				s.want("PRINT '"+topic+"' FROM BEGINNING LIMIT 1", `*"record_value":"open"*`)
			}
			s.exec("CREATE STREAM " + user + " AS " + selectValues)
			f.WantRecords(strings.ToUpper(user), `{"REASON":"undecodable","RECORD_VALUE":"open"}`)
		}
		const all = "SELECT * FROM ksql_processing_log WHERE record_topic = 'orders'"
		got := a.as("masked").send(all).text()
		if strings.Contains(got, "secret") || !strings.Contains(got, hiddenReason) {
			f.t.Errorf("a user with a mask sees %s", got)
		}
		f.deny("alice READ orders")
		a.want(selectValues, "undecodable open")
	})
}

func TestProcessingLogStoresNoRowIfTheCreatorHasAMaskOrOptsOut(t *testing.T) {
	withFixture(t, func(_ *testing.T, f *fixture) {
		f.masks["masked orders"] = serde.Mask{"value": {{"item"}}}
		a := f.start("a")
		a.exec(createOrders)
		a.as("masked").exec("CREATE STREAM x AS SELECT 1 / n FROM orders")
		a.with(logRowsProperty, "false").exec("CREATE STREAM y AS SELECT 1 / n FROM orders")
		f.order("secret", 0)
		a.awaitRows(selectValues, "expression <nil>|expression <nil>")
	})
}

func TestFloodOfBadRowsIsCountedWithFewEntries(t *testing.T) {
	withFixture(t, func(t *testing.T, f *fixture) {
		a := f.start("a")
		a.exec(createOrders, createCopy)
		var records []*kgo.Record
		for range 2000 {
			records = append(records, &kgo.Record{Topic: "orders", Value: slices.Repeat([]byte("x"), 10_000)})
		}
		must.OK(t, f.client.ProduceSync(t.Context(), records...).FirstErr())
		a.awaitRows("SELECT SUM(row_count), COUNT(*) < 200, MAX(LEN(record_value)) FROM ksql_processing_log",
			"2000 true 8192")
		a.want("SELECT error FROM ksql_processing_log WHERE row_count > 1 LIMIT 1", "the log omits * rows*")
	})
}

func TestQueryContinuesWhileTheProcessingLogRejectsEntries(t *testing.T) {
	withFixture(t, func(t *testing.T, f *fixture) {
		a, admin := f.start("a"), kadm.NewClient(f.client)
		topic := a.engine.config.logTopic()
		must.Get(admin.CreateTopic(t.Context(), 1, 1, map[string]*string{"max.message.bytes": new("1")}, topic))(t)
		a.exec(createOrders, createCopy)
		f.write("orders", "1", "bad")
		f.order("tea", 1)
		a.awaitRows("SELECT item FROM copy", "tea")
		a.want(selectValues, "")
		must.Get(admin.DeleteTopic(t.Context(), topic))(t)
		a.awaitRows(selectValues, "undecodable bad")
	})
}

func TestQueryThatReadsTheProcessingLogDoesNotFeedIt(t *testing.T) {
	withFixture(t, func(_ *testing.T, f *fixture) {
		a := f.start("a")
		a.exec(createOrders, createCopy)
		id := a.exec("CREATE STREAM one AS SELECT reason, row_count / 0 AS x FROM ksql_processing_log").QueryID
		// This query must not suppress the entries of the queries that read orders.
		a.exec("INSERT INTO orders SELECT reason item, 1 n FROM ksql_processing_log WHERE 1 = 0 PARTITION BY error")
		f.write("orders", "1", "bad")
		f.await("1", func() string { return fmt.Sprint(a.query(id).Failed) })
		a.exec("PAUSE " + id) // A query writes its last entries before it stops.
		a.want(selectValues, "undecodable bad")
	})
}

func TestPropertyLetsRowsBeFurtherAhead(t *testing.T) {
	withFixture(t, func(_ *testing.T, f *fixture) {
		a := f.start("a")
		a.want("SET '"+timeAheadProperty+"' = '-1'", "*not a valid value*")
		a = a.with(timeAheadProperty, "86400000")
		const totals = "CREATE OR REPLACE TABLE totals AS SELECT item, %s AS n FROM events GROUP BY item"
		a.exec("CREATE STREAM events (item STRING, t BIGINT) "+
			"WITH (KAFKA_TOPIC='events', VALUE_FORMAT='JSON', PARTITIONS=2, TIMESTAMP='t')",
			fmt.Sprintf(totals, "COUNT(*)"))
		for _, ahead := range []time.Duration{23 * time.Hour, 25 * time.Hour} {
			f.write("events", "k", fmt.Sprintf(`{"item":"a","t":%d}`, time.Now().Add(ahead).UnixMilli()))
		}
		a.awaitRows("SELECT record_offset FROM ksql_processing_log", "1")
		a.awaitRows("SELECT * FROM totals", "a 1")
		warnings := a.exec(fmt.Sprintf(totals, "COUNT(*) * 10")).warnings
		f.check(fmt.Sprint(warnings), "*TOTALS already exists*message.timestamp.after.max.ms*")
		a.awaitRows("SELECT * FROM totals", "a 10")
	})
}

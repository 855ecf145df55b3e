//go:build e2e

package platform

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"moldau.dev/moldau/test/harness/moldau"
)

const (
	analystUser              = "analyst"
	salesTopic, revenueTopic = "sql.sales", "sql.revenue"
	queryIdleTimeout         = 2 * time.Second
)

// startJoin starts the first query, which adds the customer's region to each order. It repartitions the orders, so its
// output is not in the order of event time.
func startJoin(p *platform) {
	p.cluster.addUser(analystUser, "read --topic shop. --prefixed", "create,read,write --topic sql. --prefixed")
	p.sql(`CREATE STREAM IF NOT EXISTS orders (id BIGINT KEY, customer BIGINT, cents BIGINT, placed BIGINT)
		WITH (KAFKA_TOPIC='%s', VALUE_FORMAT='AVRO', TIMESTAMP='placed');`, topicOf("orders"))
	p.sql(`CREATE TABLE IF NOT EXISTS customers (id BIGINT PRIMARY KEY, region STRING, since BIGINT)
		WITH (KAFKA_TOPIC='%s', VALUE_FORMAT='AVRO', TIMESTAMP='since');`, topicOf("customers"))
	p.sql(`CREATE STREAM IF NOT EXISTS sales WITH (KAFKA_TOPIC='%s', VALUE_FORMAT='JSON') AS
		SELECT o.customer, o.id AS id, c.region AS region, o.cents AS cents
		FROM orders o JOIN customers c ON o.customer = c.id;`, salesTopic)

	decode := func(_ context.Context, r *kgo.Record) (string, record, error) {
		sale, err := decodeJSON(r.Value)
		return sale.text("ID"), sale, err
	}
	want := func(b *batch) expectation {
		var sales []record
		for _, order := range b.orders() {
			sales = append(sales, record{"id": order["id"], "region": b.regionOf(order), "cents": order["cents"]})
		}
		return expectation(byID(sales))
	}
	p.outputs = append(p.outputs, output{
		name: "SQL join", want: want,
		read: p.cluster.readLog(salesTopic, decode), recentOrders: p.cluster.readRecent(salesTopic, decode),
	})
	p.watchQuery("SALES")
}

// startWindow starts the second query, which sums the output of the first one by region and window. The windows have
// no grace period, because the orders are in the order of event time.
func startWindow(p *platform) {
	p.sql(`SET 'ksql.idle.timeout.ms'='%d';
		CREATE TABLE IF NOT EXISTS revenue WITH (KAFKA_TOPIC='%s', RETENTION_MS=-1) AS
		SELECT region, AS_VALUE(region) AS name, WINDOWSTART AS began, COUNT(*) AS orders, SUM(cents) AS cents,
		COUNT(DISTINCT id) FILTER (WHERE id IS NOT NULL) AS ids
		FROM sales WINDOW TUMBLING (SIZE %d MINUTES, RETENTION %d DAYS) GROUP BY region EMIT FINAL;`,
		queryIdleTimeout.Milliseconds(), revenueTopic, int(queryWindow.Minutes()), p.windowRetentionDays)

	decode := func(_ context.Context, r *kgo.Record) (string, record, error) {
		row, err := decodeJSON(r.Value)
		if err != nil {
			return "", nil, err
		}
		if row.text("IDS") != row.text("ORDERS") {
			return "", nil, fmt.Errorf("the distinct count differs from the number of orders: %v", row)
		}
		key := windowKey(row.text("NAME"), row.number(p.t, "BEGAN"), queryWindow)
		return key, record{"orders": row["ORDERS"], "cents": row["CENTS"]}, nil
	}
	want := func(b *batch) expectation {
		open := windowKey("", b.latestTime(), queryWindow)
		return b.totals(func(order record) string {
			if windowKey("", order.number(p.t, "placed"), queryWindow) == open {
				return ""
			}
			return windowKey(b.regionOf(order), order.number(p.t, "placed"), queryWindow)
		})
	}
	p.outputs = append(p.outputs, output{name: "SQL window", read: p.cluster.readLog(revenueTopic, decode), want: want})
	p.watchQuery("REVENUE")
}

// watchQuery adds the query that writes a stream or a table to the platform.
func (p *platform) watchQuery(sink string) {
	p.queries = append(p.queries, sink)
	p.addStatus("query "+sink, func(ctx context.Context) error {
		query, err := p.cluster.describeQuery(ctx, sink)
		if err == nil && (query["State"] != "RUNNING" || query["Late"] != "0" || query["Failed"] != "0") {
			return fmt.Errorf("it is not running, or has skipped rows: %v", query)
		}
		return err
	})
}

// describeQuery returns the row of SHOW QUERIES for the query that writes a stream or a table.
func (c *cluster) describeQuery(ctx context.Context, sink string) (map[string]string, error) {
	queries, err := c.trySQL(ctx, "SHOW QUERIES;")
	for _, query := range queries {
		if query["Sink"] == sink {
			return query, nil
		}
	}
	return nil, errors.Join(err, fmt.Errorf("no query writes %s: %v", sink, queries))
}

// sql runs idempotent statements as the analyst until they succeed.
func (p *platform) sql(format string, args ...any) {
	p.t.Helper()
	p.await("a SQL statement", func(ctx context.Context) error {
		session := fmt.Sprintf("SET 'commit.interval.ms'='%d';", p.commitInterval.Milliseconds())
		_, err := p.cluster.trySQL(ctx, session+fmt.Sprintf(format, args...))
		return err
	})
}

func (c *cluster) trySQL(ctx context.Context, statements string) ([]map[string]string, error) {
	httpClient, url := c.httpClient(analystUser)
	return moldau.NewSQLAt(url, httpClient).Execute(ctx, statements)
}

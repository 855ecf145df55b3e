package engine

import (
	"testing"

	"moldau.dev/moldau/internal/sql/api"
)

func TestOnlyPostgreSQLRequestsUseItsDialect(t *testing.T) {
	withFixture(t, func(_ *testing.T, f *fixture) {
		ksql := f.start("a").with("auto.offset.reset", "earliest")
		ksql.exec(createOrders)
		f.order("tea", 100)
		postgres := ksql
		postgres.request.IsPostgreSQL = true
		for _, emit := range []string{"", " EMIT CHANGES LIMIT 1"} {
			const query = "SELECT CAST(LOG(n) AS INT) AS a, CAST(n / 40.0 AS INT) AS b FROM orders"
			ksql.want(query+emit, "4 2")
			postgres.want(query+emit, "2 3")
			postgres.want("SELECT n / 8.0, AVG(n) / 8 FROM orders GROUP BY n / 8.0"+emit, "12.5 12.5")
		}
		postgres.want("SELECT 1 / (n - 100) FROM orders EMIT CHANGES LIMIT 1", "*division by zero*")
		postgres.request.TimeZone = "Europe/Prague"
		for _, emit := range []string{"", " EMIT CHANGES LIMIT 1"} {
			postgres.want("SELECT FROM_UNIXTIME(rowtime)::date FROM orders"+emit, "*depends on the time zone*")
		}
		postgres.request.Parameters = []api.Parameter{{Text: new("1970-01-01T00:00:00.0005")}}
		postgres.want("SELECT n FROM orders WHERE FROM_UNIXTIME(n) >= $1 EMIT CHANGES LIMIT 1", "100")
		ksql.want("WITH o AS (SELECT n FROM orders) SELECT n FROM orders EMIT CHANGES", "*cannot have a query in WITH*")
		ksql.want("SELECT COLLECT_LIST(n ORDER BY n) FROM orders EMIT CHANGES", "*a query that ends accepts ORDER BY*")
	})
}

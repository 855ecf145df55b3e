package planner

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"

	"moldau.dev/moldau/internal/streams/bridge"
	"moldau.dev/moldau/internal/streams/driver"
	"moldau.dev/moldau/internal/streams/task"
	"moldau.dev/moldau/streams"
)

type order struct {
	Country string
	Total   int64
}

// BenchmarkAgainstStreams runs queries and the same topologies in package streams, in memory with two partitions.
func BenchmarkAgainstStreams(b *testing.B) {
	type orders = *streams.Stream[string, order]
	for _, c := range []struct {
		name, statement string
		define          func(*streams.Topology, orders)
	}{
		{"filter", "CREATE STREAM r AS SELECT * FROM s WHERE total > 10", func(_ *streams.Topology, s orders) {
			s.Filter(func(_ string, o order) bool { return o.Total > 10 }).To("R")
		}},
		{"sum", "CREATE TABLE r AS SELECT SUM(total) FROM s GROUP BY country", func(_ *streams.Topology, s orders) {
			groups := streams.GroupBy(s, "group", func(_ string, o order) string { return o.Country })
			streams.Aggregate(groups, "sum", func(_ string, o order, sum int64) int64 { return sum + o.Total }).To("R")
		}},
		{
			"join", "CREATE STREAM r AS SELECT t.country, s.total FROM s JOIN t ON s.k = t.k",
			func(t *streams.Topology, s orders) {
				table := streams.TableFrom[string, order](t, "t")
				streams.JoinTable(s, table, func(l, r order) order { return order{r.Country, l.Total} }).To("R")
			},
		},
	} {
		b.Run(c.name+"/sql", func(b *testing.B) {
			const rest = " KEY, country STRING, total BIGINT) WITH (PARTITIONS=2, KAFKA_TOPIC="
			s := newScript(b)
			require.NoError(b, s.execute("CREATE STREAM s (k STRING"+rest+"'s')"))
			require.NoError(b, s.execute("CREATE TABLE t (k STRING PRIMARY"+rest+"'t')"))
			require.NoError(b, s.execute(c.statement))
			benchmarkTopology(b, s.query.Topology)
		})
		b.Run(c.name+"/streams", func(b *testing.B) {
			t := streams.New("q")
			c.define(t, streams.From[string, order](t, "s"))
			topology, err := bridge.Open(t).Builder.Build()
			require.NoError(b, err)
			benchmarkTopology(b, topology)
		})
	}
}

func benchmarkTopology(b *testing.B, topology *task.Topology) {
	d, err := driver.New(topology, task.Config{}, 2, time.Unix(1, 0))
	require.NoError(b, err)
	rows := make([]kgo.Record, 1000)
	for i := range rows {
		rows[i] = kgo.Record{
			Topic: "t", Partition: -1, Timestamp: d.Now(),
			Key: fmt.Append(nil, i), Value: fmt.Appendf(nil, `{"Country":"c%d","Total":%d}`, i%50, i),
		}
		require.NoError(b, d.Send(&rows[i]))
	}
	for i := 0; b.Loop(); i++ {
		r := rows[i%len(rows)]
		r.Topic = "s"
		if err := d.Send(&r); err != nil {
			b.Fatal(err)
		}
	}
}

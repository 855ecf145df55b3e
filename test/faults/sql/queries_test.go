//go:build e2e

package sql

import "fmt"

const users = 5

// event is an input row. It is written to both narrow, which has one partition, and wide, which has three.
type event struct {
	id, user, amount int
	timestampMs      int64
}

const sources = `
CREATE STREAM narrow (id STRING KEY, buyer STRING, amount INT)
  WITH (KAFKA_TOPIC='narrow', PARTITIONS=1, REPLICAS=3, VALUE_FORMAT='JSON');
CREATE STREAM wide (id STRING KEY, buyer STRING, amount INT)
  WITH (KAFKA_TOPIC='wide', PARTITIONS=3, REPLICAS=3, VALUE_FORMAT='JSON');
CREATE TABLE users (name STRING PRIMARY KEY, city STRING)
  WITH (KAFKA_TOPIC='users', PARTITIONS=2, REPLICAS=3, VALUE_FORMAT='JSON');`

// query is a persistent query together with its model.
type query struct {
	// name is that of the result and of its topic, and kind is STREAM or TABLE.
	name, kind, text string
	// output returns the values of all records that the query must write for the events, in any order. They are unique.
	output func([]event) []string
	// count, if set, returns the column N that a pull query must return for a user.
	count func(events []event, user int) int
}

func (q query) statement() string {
	return fmt.Sprintf("CREATE %s %s WITH (KAFKA_TOPIC='%[2]s', VALUE_FORMAT='DELIMITED') AS %s;",
		q.kind, q.name, q.text)
}

func newQueries(n int) []query {
	kinds := []func(source string, variant int) query{filter, count, finalSum, tableJoin, streamJoin}
	var queries []query
	for i := range n {
		q := kinds[i%len(kinds)]([]string{"narrow", "wide"}[i%2], 1+i/len(kinds))
		q.name = fmt.Sprint("q", i)
		queries = append(queries, q)
	}
	return queries
}

// forEachAbove returns a model that has one record for each event with more than an amount.
func forEachAbove(amount int, value func(event) string) func([]event) []string {
	return func(events []event) (values []string) {
		for _, e := range events {
			if e.amount > amount {
				values = append(values, value(e))
			}
		}
		return values
	}
}

func filter(source string, amount int) query {
	return query{
		kind:   "STREAM",
		text:   fmt.Sprintf("SELECT id, AS_VALUE(id) AS e, 2 * amount AS a FROM %s WHERE amount > %d", source, amount),
		output: forEachAbove(amount, func(e event) string { return fmt.Sprintf("e%d,%d", e.id, 2*e.amount) }),
	}
}

func count(source string, amount int) query {
	total := func(events []event, user int) (n int) {
		for _, e := range events {
			if e.user == user && e.amount > amount {
				n++
			}
		}
		return n
	}
	return query{
		kind: "TABLE", count: total,
		text: fmt.Sprintf("SELECT buyer, AS_VALUE(buyer) AS b, COUNT(*) AS n FROM %s WHERE amount > %d GROUP BY buyer",
			source, amount),
		output: func(events []event) (values []string) {
			for user := range users {
				for n := range total(events, user) {
					values = append(values, fmt.Sprintf("u%d,%d", user, n+1))
				}
			}
			return values
		},
	}
}

// finalSum has a short grace period, so it loses rows unless its windows wait for a task that is failing over.
func finalSum(source string, seconds int) query {
	const graceMs = 1000
	return query{
		kind: "TABLE",
		text: fmt.Sprintf("SELECT buyer, AS_VALUE(buyer) AS b, WINDOWEND AS w, SUM(amount) AS s FROM %s "+
			"WINDOW TUMBLING (SIZE %d SECONDS, GRACE PERIOD %d MILLISECONDS) GROUP BY buyer EMIT FINAL",
			source, seconds, graceMs),
		output: func(events []event) (values []string) {
			sums, size := map[string]int{}, int64(seconds)*1000
			for _, e := range events {
				if end := e.timestampMs/size*size + size; end+graceMs <= events[len(events)-1].timestampMs {
					sums[fmt.Sprintf("u%d,%d", e.user, end)] += e.amount
				}
			}
			for window, sum := range sums {
				values = append(values, fmt.Sprint(window, ",", sum))
			}
			return values
		},
	}
}

func tableJoin(source string, amount int) query {
	return query{
		kind: "STREAM",
		text: fmt.Sprintf("SELECT e.buyer, e.id, u.city FROM %s e JOIN users u ON e.buyer = u.name WHERE e.amount > %d",
			source, amount),
		output: forEachAbove(amount, func(e event) string { return fmt.Sprintf("e%d,c%d", e.id, e.user) }),
	}
}

func streamJoin(_ string, amount int) query {
	return query{
		kind: "STREAM",
		text: fmt.Sprintf("SELECT n.id, AS_VALUE(n.id) AS e, n.amount + w.amount AS a FROM narrow n JOIN wide w "+
			"WITHIN 1 SECONDS GRACE PERIOD 1 SECONDS ON n.id = w.id WHERE n.amount > %d", amount),
		output: forEachAbove(amount, func(e event) string { return fmt.Sprintf("e%d,%d", e.id, 2*e.amount) }),
	}
}

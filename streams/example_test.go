package streams_test

import (
	"fmt"
	"iter"
	"strings"
	"testing"
	"time"

	"moldau.dev/moldau/streams"
	"moldau.dev/moldau/streams/streamstest"
)

// exampleT stands for the *testing.T that an example does not have.
var exampleT testing.TB = withoutTest{}

type withoutTest struct{ fatal }

func (withoutTest) Helper() {}

// This topology counts words. Printing it shows its plan, and Run would run it.
func Example() {
	t := streams.New("word-count")
	lines := streams.From[string, string](t, "lines")
	words := streams.FlatMap(lines, func(_, line string) iter.Seq[string] { return strings.FieldsSeq(line) })
	streams.GroupBy(words, "by-word", func(_, word string) string { return word }).Count("counts").To("word-counts")
	fmt.Println(t)
	// Output:
	// word-count: 2 subtopologies, 2 internal topics
	// 0  lines (string, string) → FlatMap → GroupBy by-word → word-count-by-word-repartition
	// 1  word-count-by-word-repartition → Count counts → word-counts (string, int64)
	//    store counts: key-value (string, int64), changelog word-count-counts-changelog
}

// A left join reports each order that is not shipped within a day.
func ExampleLeftJoin() {
	type Order struct{ Total int64 }
	type Shipment struct{ Warehouse string }

	t := streams.New("overdue")
	orders := streams.From[string, Order](t, "orders")
	shipments := streams.From[string, Shipment](t, "shipments")
	isOverdue := streams.LeftJoin(orders, shipments, "shipped", streams.Within(24*time.Hour),
		func(_ Order, s *Shipment) bool { return s == nil })
	isOverdue.Filter(func(_ string, overdue bool) bool { return overdue }).To("overdue-orders")
	fmt.Println(t.Validate())
	// Output: <nil>
}

// A timer reports each sensor that has been silent for a minute. The state is the time of the sensor's timer.
func ExampleProcessWithTimers() {
	onReading := func(deadline streams.State[time.Time], r streams.Record[string, float64], _ func(string)) error {
		if previous, ok := deadline.Get(); ok {
			deadline.CancelTimer(previous)
		}
		next := r.Time.Add(time.Minute)
		deadline.Set(next)
		deadline.SetTimer(next)
		return nil
	}
	onSilence := func(deadline streams.State[time.Time], sensor string, _ time.Time, emit func(string)) error {
		deadline.Delete()
		emit(sensor + " is silent")
		return nil
	}

	t := streams.New("watchdog")
	readings := streams.From[string, float64](t, "readings")
	streams.ProcessWithTimers(readings, "deadlines", onReading, onSilence).To("alerts")
	fmt.Println(t.Validate())
	// Output: <nil>
}

// The views that are too late for their window go to a topic of their own.
func ExampleWindowedStream_Late() {
	t := streams.New("views")
	perMinute := streams.From[string, string](t, "page-views").GroupByKey().WindowedBy(streams.Tumbling(time.Minute))
	perMinute.Count("counts").To("views-per-minute")
	perMinute.Late("counts").To("late-views")

	app := streamstest.Start(exampleT, t, 1)
	app.Send("page-views", "/tea", "ann")
	app.Send("page-views", "/tea", "bob", streamstest.At(app.Now().Add(-time.Hour)))
	for _, r := range app.Read("late-views") {
		fmt.Println(r.Key, r.Value)
	}
	// Output: /tea bob
}

// This topology selects records by a header, and copies another header and the time into the value.
func ExampleMapRecords() {
	t := streams.New("audit")
	logins := streams.From[string, string](t, "events").
		FilterRecords(func(r streams.Record[string, string]) bool { return r.Headers.Get("type") == "login" })
	streams.MapRecords(logins, func(r streams.Record[string, string]) (string, error) {
		return fmt.Sprintf("%s from %s on %s", r.Value, r.Headers.Get("ip"), r.Time.Format(time.DateOnly)), nil
	}).To("logins")

	app := streamstest.Start(exampleT, t, 1)
	app.Send("events", "1", "ann", streamstest.Header("type", "login"), streamstest.Header("ip", "192.0.2.1"))
	app.Send("events", "2", "ann", streamstest.Header("type", "logout"))
	for _, r := range app.Read("logins") {
		fmt.Println(r.Value)
	}
	// Output: ann from 192.0.2.1 on 2000-01-01
}

// This topology moves a time from a header to the timestamp, and adds a header.
func ExampleStream_SetTime() {
	type record = streams.Record[string, string]
	t := streams.New("import")
	streams.From[string, string](t, "imported").
		SetTime(func(r record) (time.Time, error) { return time.Parse(time.RFC3339, r.Headers.Get("created")) }).
		SetHeaders(func(r record) streams.Headers { return r.Headers.Without("created").With("source", "import") }).
		To("orders")

	app := streamstest.Start(exampleT, t, 1)
	app.Send("imported", "1", "tea", streamstest.Header("created", "1999-12-24T18:00:00Z"))
	order := app.Read("orders")[0]
	fmt.Printf("%v %s\n", order.Time, order.Headers)
	// Output: 1999-12-24 18:00:00 +0000 UTC [{source import}]
}

// A test shows why a join has no result.
func ExampleJoinTable() {
	t := streams.New("greetings")
	logins, names := streams.From[int, string](t, "logins"), streams.TableFrom[int, string](t, "names")
	streams.JoinTable(logins, names, func(_, name string) string { return "Hello, " + name }).To("greetings")

	app := streamstest.Start(exampleT, t, 1)
	app.Send("logins", 7, "web")
	fmt.Println(app.Dropped())
	// Output: [JoinTable: the record has no partner in the join]
}

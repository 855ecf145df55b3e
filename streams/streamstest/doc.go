// Package streamstest runs a topology of package streams inside a test, without a broker, goroutines or files. It uses
// the same operators and codecs as a real application, with several partitions and a virtual clock.
//
//	func TestViewsPerMinute(t *testing.T) {
//		app := streamstest.Start(t, viewsPerMinute(), 3) // Every topic has three partitions.
//		app.Send("page-views", "/tea", "ann")
//		app.Send("page-views", "/tea", "bob")
//		app.WantNone("views-per-minute")
//		app.Advance(2 * time.Minute) // The window closes without a later record.
//		app.Want("views-per-minute", "/tea", 2)
//	}
//
// [Driver.Send] returns when the record and all records that follow from it are processed, so a test never waits.
//
// # Keys and values
//
// Keys and values are Go values of the types that the topology uses for the topic. A constant such as 2 or "tea" is
// converted to that type. A value of any other type fails the test. Use nil for null, [Raw] for bytes that bypass the
// codec, and [Windowed] for the key of a windowed table.
//
// # Time
//
// The clock starts at midnight UTC on 1 January 2000. It moves with [Driver.Advance] and [At]. In a bubble of package
// testing/synctest it also follows the bubble's clock, so [time.Sleep] has the same effect as Advance.
//
// # Queries
//
// Write a query handler against [streams.Queryable], and pass it the Driver in a test:
//
//	topology, counts := wordCount()
//	app := streamstest.Start(t, topology, 3)
//	app.Send("lines", "1", "tea or tea")
//	response := httptest.NewRecorder()
//	newHandler(app, counts).ServeHTTP(response, httptest.NewRequest("GET", "/counts/tea", nil))
//
// # What it does not test
//
// There are no transactions, rebalances or standby replicas. To test those, run the topology against a broker of
// package moldau.dev/moldau/moldautest.
//
// In Apache Kafka: TopologyTestDriver.
package streamstest

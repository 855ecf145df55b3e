package streams_test

import (
	"context"
	"fmt"
	"log"
	"net/http"
	"net/http/httptest"
	"time"

	"moldau.dev/moldau/streams"
	"moldau.dev/moldau/streams/streamstest"
)

// A scan reads the rows of all partitions in the order of their keys.
func ExampleTable_Scan() {
	t := streams.New("stock")
	stock := streams.TableFrom[string, int](t, "stock")

	app := streamstest.Start(exampleT, t, 3) // A program would use the result of t.Start.
	app.Send("stock", "prague/tea", 7)
	app.Send("stock", "vienna/coffee", 12)
	app.Send("stock", "prague/coffee", 3)
	for row, err := range stock.Scan(context.Background(), app, streams.KeyRange[string]{Prefix: "prague/"}) {
		if err != nil {
			log.Fatal(err)
		}
		fmt.Println(row.Key, row.Value)
	}
	// Output:
	// prague/coffee 3
	// prague/tea 7
}

// With a retention, a query also finds the windows that have closed.
func ExampleWindowedTable_Scan() {
	t := streams.New("views")
	views := streams.From[string, string](t, "page-views").GroupByKey().
		WindowedBy(streams.Tumbling(time.Hour).Retention(24 * time.Hour)).Count("hourly")

	app := streamstest.Start(exampleT, t, 3)
	for _, page := range []string{"/tea", "/coffee", "/tea"} {
		app.Send("page-views", page, "ann")
		app.Advance(time.Hour)
	}
	for row, err := range views.Scan(context.Background(), app, streams.WindowRange[string]{Key: new("/tea")}) {
		if err != nil {
			log.Fatal(err)
		}
		fmt.Println(row.Window.Start.Format("15:04"), row.Value)
	}
	// Output:
	// 00:00 1
	// 02:00 1
}

// The handler takes a Queryable, so a program passes it an Instance, and a test passes it a Driver.
func ExampleQueryable() {
	t := streams.New("views")
	views := streams.From[string, string](t, "page-views").GroupByKey().Count("views")
	newHandler := func(app streams.Queryable) http.HandlerFunc {
		return func(w http.ResponseWriter, r *http.Request) {
			count, _, err := views.Get(r.Context(), app, r.URL.Path)
			if err != nil {
				http.Error(w, err.Error(), http.StatusServiceUnavailable)
				return
			}
			fmt.Fprint(w, count)
		}
	}

	app := streamstest.Start(exampleT, t, 3)
	app.Send("page-views", "/tea", "ann")
	app.Send("page-views", "/tea", "bob")
	response := httptest.NewRecorder()
	newHandler(app).ServeHTTP(response, httptest.NewRequest("GET", "/tea", nil))
	fmt.Println(response.Code, response.Body)
	// Output: 200 2
}

// The path /ready responds with 200 when the instance has restored its state. This example needs a broker.
func ExampleInstance_Readiness() {
	t := streams.New("views")
	streams.From[string, string](t, "page-views").GroupByKey().Count("views").To("view-counts")
	instance, err := t.Start(context.Background(), streams.Config{Brokers: []string{"localhost:9092"}})
	if err != nil {
		log.Fatal(err)
	}
	http.Handle("GET /ready", instance.Readiness())
	http.Handle("GET /metrics", instance.Metrics())
	go func() { log.Fatal(http.ListenAndServe(":9100", nil)) }()
	if err := instance.Wait(); err != nil {
		log.Fatal(err)
	}
}

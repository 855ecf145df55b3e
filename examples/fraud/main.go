// Command fraud reports a card payment that is accepted after three were declined within ten minutes. That is the
// pattern of a thief who guesses a card's security code. It shows how to keep your own state for each key, and how to
// serve state over HTTP.
//
//	moldau topics create payments fraud-alerts fraud-late-declines fraud-dead-letters --partitions 3
//	go run ./examples/fraud [host:port]
//	curl localhost:7080/ready localhost:7080/cards/visa/declines
package main

import (
	"context"
	"encoding/json"
	"log"
	"net/http"
	"os"
	"os/signal"
	"slices"
	"time"

	"moldau.dev/moldau/streams"
)

const (
	suspiciousDeclines = 3
	period             = 10 * time.Minute
)

// payment is the JSON value of a record in "payments". The key is the ID of the payment.
type payment struct {
	Card     string `json:"card"`
	Cents    int64  `json:"cents"`
	Declined bool   `json:"declined"`
}

// alert is the JSON value of a record in "fraud-alerts". The key is the card.
type alert struct {
	Cents    int64 `json:"cents"`
	Declines int   `json:"declines"`
}

// hourlyCounts holds the number of declined payments of each card in each hour.
type hourlyCounts = streams.WindowedTable[string, int64]

func main() {
	addr := "localhost:9092"
	if len(os.Args) > 1 {
		addr = os.Args[1]
	}
	if err := run(addr); err != nil {
		log.Fatal(err)
	}
}

func run(addr string) error {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt)
	defer stop()
	t, declines := topology()
	// To run several instances, set Queries too, so that each of them can read the cards of the others.
	instance, err := t.Start(ctx, streams.Config{Brokers: []string{addr}})
	if err != nil {
		return err
	}
	mux := newAPI(instance, declines)
	mux.Handle("GET /ready", instance.Readiness())
	server := &http.Server{Addr: "localhost:7080", Handler: mux, ReadHeaderTimeout: time.Minute}
	go func() { log.Fatal(server.ListenAndServe()) }()
	return instance.Wait()
}

func topology() (*streams.Topology, *hourlyCounts) {
	// A malformed payment must not stop the detection, so it goes to a dead-letter topic.
	t := streams.New("fraud", streams.DeadLetterTopic("fraud-dead-letters"))
	payments := streams.From[string, payment](t, "payments")
	byCard := streams.Repartition(payments, "by-card", func(_ string, p payment) string { return p.Card })
	streams.Process(byCard, "declines", detect).
		SetHeaders(func(r streams.Record[string, alert]) streams.Headers { return r.Headers.With("rule", "guessing") }).
		To("fraud-alerts")

	hourly := byCard.Filter(func(_ string, p payment) bool { return p.Declined }).GroupByKey().
		WindowedBy(streams.Tumbling(time.Hour).Grace(time.Minute).Retention(24 * time.Hour))
	declines := hourly.Count("hourly-declines")
	hourly.Late("hourly-declines").To("fraud-late-declines") // These payments are missing from the counts.
	return t, declines
}

// newAPI serves the declined payments of a card in each hour of the last day. A test passes its driver as app.
func newAPI(app streams.Queryable, declines *hourlyCounts) *http.ServeMux {
	mux := http.NewServeMux()
	mux.HandleFunc("GET /cards/{card}/declines", func(w http.ResponseWriter, r *http.Request) {
		hours, err := declines.Get(r.Context(), app, r.PathValue("card"))
		if err != nil {
			http.Error(w, err.Error(), http.StatusServiceUnavailable)
			return
		}
		counts := map[time.Time]int64{}
		for _, hour := range hours {
			counts[hour.Window.Start] = hour.Value
		}
		w.Header().Set("Content-Type", "application/json")
		_ = json.NewEncoder(w).Encode(counts) // The client notices an incomplete response.
	})
	return mux
}

// detect handles one payment. The state holds the times of the card's recent declined payments.
func detect(state streams.State[[]time.Time], r streams.Record[string, payment], emit func(alert)) error {
	declines, _ := state.Get()
	declines = slices.DeleteFunc(declines, func(at time.Time) bool { return r.Time.Sub(at) >= period })
	if r.Value.Declined {
		state.Set(append(declines, r.Time))
		state.ExpireAt(state.StreamTime().Add(period)) // Otherwise the store would keep every card forever.
		return nil
	}
	if len(declines) >= suspiciousDeclines {
		emit(alert{Cents: r.Value.Cents, Declines: len(declines)})
	}
	state.Delete()
	return nil
}

//go:build e2e

package streams

import (
	"context"
	"encoding/json"
	"fmt"
	"iter"
	"log"
	"net/http"
	"os"
	"os/exec"
	"os/signal"
	"strings"
	"syscall"
	"time"

	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/streams"
	"moldau.dev/moldau/test/harness/moldau"
)

// programVariable is the environment variable that makes the test binary run a program instead of the tests.
const programVariable = "STREAMS_TEST_PROGRAM"

// program describes a process that runs a topology.
type program struct {
	Topology, ID, Broker, StateDir string
	StandbyReplicas                int
	// HTTP is the address at which a word count responds to GET /WORD with the result of an interactive query.
	HTTP string
}

func (d *deployment) startProgram(name string, p program) *moldau.Process {
	p.ID, p.Broker = d.id, d.addr
	encoded, err := json.Marshal(p)
	must.OK(d.t, err)
	cmd := exec.Command(os.Args[0])
	cmd.Env = append(os.Environ(), programVariable+"="+string(encoded))
	return d.start(name, cmd)
}

// runProgram runs the program that a JSON text describes, until the process receives SIGTERM.
func runProgram(encoded string) error {
	var p program
	if err := json.Unmarshal([]byte(encoded), &p); err != nil {
		return err
	}
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM)
	defer stop()
	config := streams.Config{
		Brokers: []string{p.Broker}, StateDir: p.StateDir, StandbyReplicas: p.StandbyReplicas,
		TransactionTimeout: transactionTimeout,
	}
	if p.Topology == "shop" {
		return shop(p.ID).Run(ctx, config)
	}

	t := streams.New(p.ID)
	lines := streams.From[string, string](t, topicName(p.ID, "lines"))
	words := streams.FlatMap(lines, func(_, line string) iter.Seq[string] { return strings.FieldsSeq(line) })
	counts := streams.GroupBy(words, "by-word", func(_, word string) string { return word }).Count("counts")
	counts.To(topicName(p.ID, "word-counts"))
	if p.Topology == "word count with initials" {
		streams.GroupBy(words, "by-initial", func(_, word string) string { return word[:1] }).
			Count("initials").To(topicName(p.ID, "initial-counts"))
	}
	config.Queries = streams.QueryConfig{Listen: "127.0.0.1:0", Secret: "the secret of this test"}
	instance, err := t.Start(ctx, config)
	if err != nil {
		return err
	}
	http.HandleFunc("/{word}", func(w http.ResponseWriter, r *http.Request) {
		if count, _, err := counts.Get(r.Context(), instance, r.PathValue("word")); err != nil {
			http.Error(w, err.Error(), http.StatusServiceUnavailable)
		} else {
			fmt.Fprint(w, count)
		}
	})
	go func() { log.Fatal(http.ListenAndServe(p.HTTP, nil)) }()
	return instance.Wait()
}

// testdata/Shop.java has the same durations.
const (
	windowSize = time.Second
	sessionGap = 500 * time.Millisecond
	joinWindow = 500 * time.Millisecond
)

// shop returns the Go version of testdata/Shop.java. Both inputs have the user as their key. The value of a view is its
// page, and the value of an order is its ID.
func shop(id string) *streams.Topology {
	const grace = 200 * time.Millisecond
	t := streams.New(id, streams.KafkaStreamsSemantics())
	views := streams.From[string, string](t, topicName(id, "views"))
	orders := streams.From[string, string](t, topicName(id, "orders"))

	streams.GroupBy(views, "by-page", func(_, page string) string { return page }).
		Count("page-views").To(topicName(id, "page-views"))
	views.GroupByKey().WindowedBy(streams.Tumbling(windowSize).Grace(grace)).
		Count("windows").Final().To(topicName(id, "windows"))
	views.GroupByKey().WindowedBy(streams.Sessions(sessionGap).Grace(grace)).
		Count("sessions").To(topicName(id, "sessions"))
	swap := func(user, page string) (string, string) { return page, user }
	streams.GroupTable(views.ToTable("last-page"), "by-last-page", swap).
		Count("visitors").To(topicName(id, "visitors"))
	// With this grace period, the results do not depend on the order in which the two topics are read.
	streams.Join(orders, views, "referrals", streams.Within(joinWindow).Grace(6*time.Hour),
		func(order, page string) string { return order + " " + page }).To(topicName(id, "referrals"))
	return t
}

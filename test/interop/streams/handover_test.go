//go:build e2e

package streams

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"os/exec"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"moldau.dev/moldau/test/harness/moldau"
)

var shopOutputs = []string{"page-views", "windows", "sessions", "visitors", "referrals"}

func testHandoverWithClassicProtocol(t *testing.T, b broker) {
	h := newHandover(t, b, "classic")
	h.kill(h.runJava())
	h.stop(h.runGo())
	h.runJava()
	h.checkResults()
}

func testHandoverWithStreamsProtocol(t *testing.T, b broker) {
	h := newHandover(t, b, "streams")
	h.stop(h.runJava())
	h.kill(h.runGo())
	h.awaitMembers("the killed member has expired", 0, nil)
	if b.isApacheKafka {
		reset := exec.Command(binary, "streams", "reset", h.id, "--topology-only", "-y", "-b", b.addr)
		if output, err := reset.CombinedOutput(); err != nil {
			t.Fatalf("clear the topology: %v\n%s", err, output)
		}
	}
	h.runJava()
	h.checkResults()
}

// handover runs the Java and the Go version of the shop in turn, while its input keeps arriving.
type handover struct {
	*deployment
	protocol string
	// javaDir is kept between runs, so Java returns to local state that is out of date.
	javaDir  string
	traffic  *traffic
	stopLoad func()
}

func newHandover(t *testing.T, b broker, protocol string) *handover {
	d := newDeployment(t, b, "shop-"+protocol, []string{"views", "orders"}, shopOutputs)
	began := time.Now().Add(-6 * time.Hour).Truncate(time.Millisecond)
	h := &handover{
		deployment: d, protocol: protocol, javaDir: t.TempDir(),
		traffic: &traffic{id: d.id, random: rand.New(rand.NewPCG(1, 1)), began: began, now: began},
	}
	h.startLoad("")
	return h
}

// maxBacklog is how far the input may be ahead of the output, in event time. It takes about two seconds to write that
// much. Without a limit, Java would never catch up on a slow machine.
const maxBacklog = 5 * time.Second

// startLoad writes traffic whose users and pages have the given prefix.
func (h *handover) startLoad(prefix string) {
	h.stopLoad = h.load(func() []*kgo.Record {
		processed := h.traffic.began
		output := h.topic("page-views")
		for _, r := range output[max(0, len(output)-100):] { // The timestamps are only roughly in order.
			if r.Timestamp.After(processed) {
				processed = r.Timestamp
			}
		}
		if h.traffic.now.Sub(processed) > maxBacklog {
			return nil
		}
		return h.traffic.next(prefix)
	})
}

func (h *handover) runJava() *moldau.Process {
	h.t.Helper()
	args := []string{
		"-Xmx256m", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1", "-Djava.io.tmpdir=" + h.javaDir,
		"-Dorg.slf4j.simpleLogger.defaultLogLevel=warn", "-cp", classPath(), "Shop",
		"bootstrap.servers=" + h.addr, "application.id=" + h.id, "state.dir=" + h.javaDir,
		"group.protocol=" + h.protocol,
		"max.poll.records=100", // On a slow machine, larger batches of a backlog exceed the transaction timeout.
	}
	if h.protocol == "classic" {
		args = append(args, "session.timeout.ms="+sessionTimeout, "heartbeat.interval.ms="+heartbeatInterval)
	}
	p := h.start("Java", exec.Command("java", args...))
	h.awaitProgress("Java has caught up", "views", shopOutputs...)
	return p
}

func (h *handover) runGo() *moldau.Process {
	h.t.Helper()
	p := h.startProgram("Go", program{Topology: "shop", StateDir: h.t.TempDir()})
	h.awaitProgress("Go has caught up", "views", shopOutputs...)
	h.awaitProgress("Go has closed its own windows", "views", shopOutputs...)
	return p
}

// filler is the prefix of the users and pages that only advance stream time, so that the last windows close.
const filler = "filler-"

func (h *handover) checkResults() {
	h.t.Helper()
	h.stopLoad()
	want := expectedResults(h.topic("views"), h.topic("orders"))
	h.startLoad(filler)
	// A duplicate that followed the last expected result would otherwise be missed.
	h.awaitProgress("Java has processed all input", "views", shopOutputs...)
	h.await(fmt.Sprint("all ", len(want), " results are exact"), func() error {
		return want.compare(h.actualResults())
	})
}

// traffic generates page views and orders. Its clock advances with each record, regardless of the wall clock.
type traffic struct {
	id     string
	random *rand.Rand
	began  time.Time
	now    time.Time
	orders int
}

func (g *traffic) next(prefix string) (records []*kgo.Record) {
	add := func(topic, value string) {
		g.now = g.now.Add(time.Duration(1+g.random.IntN(20)) * time.Millisecond)
		user := fmt.Sprint(prefix, "user", g.random.IntN(20))
		records = append(records, &kgo.Record{
			Topic: topicName(g.id, topic), Key: []byte(user), Value: []byte(value), Timestamp: g.now,
		})
	}
	g.orders++
	add("orders", fmt.Sprint("order", g.orders))
	for range 4 {
		add("views", fmt.Sprint(prefix, "page", g.random.IntN(10)))
	}
	return records
}

// results has the content of the output topics. For a table, it has the latest count of each key. For the final
// results and the join, it has the number of times that each record occurs.
type results map[string]int64

// expectedResults is the model of the shop.
func expectedResults(views, orders []*kgo.Record) results {
	want, byUser := results{}, map[string][]*kgo.Record{}
	for _, view := range views {
		want["page-views "+string(view.Value)]++
		byUser[string(view.Key)] = append(byUser[string(view.Key)], view)
	}
	for user, views := range byUser {
		want["visitors "+string(views[len(views)-1].Value)]++
		windows, sessionStart := map[int64]int{}, 0
		for i, view := range views {
			now := view.Timestamp.UnixMilli()
			windows[now-now%windowSize.Milliseconds()]++
			if i+1 == len(views) || views[i+1].Timestamp.UnixMilli()-now > sessionGap.Milliseconds() {
				start := views[sessionStart].Timestamp.UnixMilli()
				want[fmt.Sprintf("sessions %s %d-%d", user, start, now)] = int64(i + 1 - sessionStart)
				sessionStart = i + 1
			}
		}
		for start, count := range windows {
			want[fmt.Sprintf("windows %s %d has %d", user, start, count)]++
		}
	}
	for _, order := range orders {
		for _, view := range byUser[string(order.Key)] {
			if order.Timestamp.Sub(view.Timestamp).Abs() <= joinWindow {
				want[fmt.Sprintf("referrals %s %s %s", order.Key, order.Value, view.Value)]++
			}
		}
	}
	return want
}

func (h *handover) actualResults() results {
	got := results{}
	for _, topic := range []string{"page-views", "visitors"} {
		for _, r := range h.topic(topic) {
			got[topic+" "+string(r.Key)] = readInt64(r.Value)
		}
	}
	for _, r := range h.topic("windows") {
		n := len(r.Key) - 8
		got[fmt.Sprintf("windows %s %d has %d", r.Key[:n], readInt64(r.Key[n:]), readInt64(r.Value))]++
	}
	for _, r := range h.topic("sessions") {
		n := len(r.Key) - 16
		session := fmt.Sprintf("sessions %s %d-%d", r.Key[:n], readInt64(r.Key[n+8:]), readInt64(r.Key[n:]))
		delete(got, session)
		if r.Value != nil {
			got[session] = readInt64(r.Value)
		}
	}
	for _, r := range h.topic("referrals") {
		got[fmt.Sprintf("referrals %s %s", r.Key, r.Value)]++
	}
	maps.DeleteFunc(got, func(result string, _ int64) bool { return strings.Contains(result, filler) })
	return got
}

// compare returns the first differences. A missing result equals a count of 0.
func (want results) compare(got results) error {
	all := maps.Clone(want)
	maps.Copy(all, got)
	var differences []string
	for result := range all {
		if got[result] != want[result] {
			differences = append(differences, fmt.Sprintf("%s: got %d, want %d", result, got[result], want[result]))
		}
	}
	if len(differences) == 0 {
		return nil
	}
	slices.Sort(differences)
	first := differences[:min(len(differences), 30)]
	return fmt.Errorf("%d results differ:\n%s", len(differences), strings.Join(first, "\n"))
}

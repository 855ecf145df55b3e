//go:build e2e

package console

import (
	"context"
	"flag"
	"fmt"
	"math"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/base/pause"
)

var (
	images = flag.String("images", "", "directory to which TestScreenshots writes the pictures of the documentation")
	fill   = flag.Duration("fill", 15*time.Minute, "duration of the load before TestScreenshots takes its pictures")
)

// TestScreenshots takes the pictures of the documentation. It uses the default ports, because the pictures show them.
func TestScreenshots(t *testing.T) {
	if *images == "" {
		t.Skip("requires Node.js and a browser; run it with make screenshots")
	}
	t.Run("terminal", func(t *testing.T) {
		dir := newWorkDir(t)
		first, second := openTerminal(t, dir), openTerminal(t, dir)
		first.run("./moldau start", "--log-level info.")
		second.run("echo hello | ./moldau produce greetings --create", prompt)
		second.run("./moldau consume greetings --to end", prompt)
		second.run("./moldau cluster status", prompt)
		n := &node{T: t}
		n.runBrowserScript("screenshots.js", "terminal", *images, first.screen(), second.screen())
	})
	t.Run("console", func(t *testing.T) {
		openTerminal(t, newWorkDir(t)).run("./moldau cluster local", "stop all nodes.")
		n := &node{T: t, kafka: "localhost:9092", http: "localhost:9080"}
		n.runShop()
		time.Sleep(*fill)
		n.runBrowserScript("screenshots.js", "console", *images, "http://"+n.http+"/")
	})
	t.Run("queue", func(t *testing.T) {
		openTerminal(t, newWorkDir(t)).run("./moldau start", "--log-level info.")
		n := &node{T: t, kafka: "localhost:9092", http: "localhost:9080"}
		n.fillQueue()
		n.runBrowserScript("screenshots.js", "queue", *images, "http://"+n.http+"/")
	})
	t.Run("operations", func(t *testing.T) {
		cluster := openTerminal(t, newWorkDir(t))
		cluster.run("./moldau cluster local --nodes 4 --override moldau.balancer.throttle.bytes.per.second=300000",
			"stop all nodes.")
		n := &node{T: t, kafka: "localhost:9092", http: "localhost:9080"}
		n.startMoves()
		n.runBrowserScript("screenshots.js", "moves", *images, "http://"+n.http+"/")
		cluster.send("3\n", "")
		n.runBrowserScript("screenshots.js", "doctor", *images, "http://"+n.http+"/")
	})
}

// startMoves fills some topics, and then starts a decommission and a user's move. Both are throttled.
func (n *node) startMoves() {
	n.runCommands("topics create orders payments -p 3", "topics create notifications -p 4",
		"topics create app-logs -p 1 --replicas 1", "partitions move app-logs --to 1 -y")
	var records []*kgo.Record
	for topic, count := range map[string]int{"orders": 180_000, "payments": 90_000, "app-logs": 70_000} {
		for range count {
			records = append(records, shopRecord(topic))
		}
	}
	producer := n.connect(kgo.ProducerBatchCompression(kgo.NoCompression()))
	must.OK(n.T, producer.ProduceSync(n.Context(), records...).FirstErr())
	n.runCommands("partitions move app-logs --to 3 --throttle 300KB --no-wait -y",
		"cluster decommission 4 --no-wait -y")
}

// newWorkDir returns a directory in which the binary is ./moldau, as it is after make run.
func newWorkDir(t *testing.T) string {
	dir := t.TempDir()
	if err := os.Symlink(*binary, filepath.Join(dir, "moldau")); err != nil {
		t.Fatal(err)
	}
	return dir
}

// runShop simulates the services of an online shop until the test ends. It has a sales peak, and one group that stops
// for a while and then catches up.
func (n *node) runShop() {
	// With the default retention, the console warns that this load will fill a small disk.
	const retention = " -c retention.ms=14400000 -c segment.ms=3600000"
	n.runCommands("topics create page-views -p 12"+retention, "topics create orders payments app-logs -p 6"+retention,
		"topics create shipments notifications -p 3"+retention,
		"topics create inventory customers -p 3 -c cleanup.policy=compact")
	began := time.Now()
	progress := func() float64 { return time.Since(began).Seconds() / fill.Seconds() }
	demand := func() float64 {
		x := progress()
		fromPeak := (x - 0.38) / 0.07
		return 0.8 + 0.3*x + 0.07*math.Sin(23*x) + 0.04*math.Sin(61*x) + 0.7*math.Exp(-fromPeak*fromPeak)
	}
	producer := n.connect(kgo.ProducerBatchCompression(kgo.NoCompression()), kgo.ProducerLinger(100*time.Millisecond))
	for topic, perSecond := range map[string]float64{
		"page-views": 640, "app-logs": 310, "orders": 85, "payments": 70, "inventory": 120,
		"shipments": 30, "notifications": 45, "customers": 6,
	} {
		n.repeatEverySecond(func(ctx context.Context) {
			for range int(perSecond * demand() * (0.9 + 0.2*rand.Float64())) {
				producer.Produce(ctx, shopRecord(topic), nil)
			}
		})
	}
	for group, topics := range map[string]string{
		"billing": "orders payments", "fraud-detection": "payments", "search-indexer": "inventory",
		"log-archive": "app-logs", "mailer": "notifications",
	} {
		reader := n.connect(kgo.ClientID(group), kgo.ConsumerGroup(group), kgo.ServerSideBalancer(),
			kgo.ConsumeTopics(strings.Fields(topics)...), kgo.AutoCommitInterval(time.Second))
		n.repeatEverySecond(func(ctx context.Context) { reader.PollFetches(ctx) })
	}
	slow := n.connect(kgo.ClientID("analytics"), kgo.ConsumerGroup("analytics"), kgo.ServerSideBalancer(),
		kgo.ConsumeTopics("page-views"), kgo.AutoCommitInterval(time.Second), kgo.FetchMaxPartitionBytes(16<<10))
	n.repeatEverySecond(func(ctx context.Context) {
		if x := progress(); x > 0.62 && x < 0.78 {
			return
		}
		ctx, cancel := context.WithTimeout(ctx, 500*time.Millisecond)
		defer cancel()
		for left := 1000; left > 0 && ctx.Err() == nil; {
			left -= slow.PollRecords(ctx, left).NumRecords()
		}
	})
}

func (n *node) repeatEverySecond(step func(context.Context)) {
	n.repeatInBackground(func(ctx context.Context) {
		next := time.Now().Add(time.Second)
		step(ctx)
		_ = pause.For(ctx, time.Until(next))
	})
}

func shopRecord(topic string) *kgo.Record {
	pick := func(words ...string) string { return words[rand.IntN(len(words))] }
	customer := fmt.Sprint("customer-", 1000+rand.IntN(9000))
	return &kgo.Record{Topic: topic, Key: []byte(customer), Value: fmt.Appendf(nil,
		`{"id":%d,"item":%q,"quantity":%d,"amount":%.2f,"currency":"EUR","city":%q}`, 100_000+rand.IntN(900_000),
		pick("coffee", "tea", "honey", "notebook", "umbrella"), 1+rand.IntN(4), 5+200*rand.Float64(),
		pick("Prague", "Vienna", "Berlin", "Lisbon", "Oslo"))}
}

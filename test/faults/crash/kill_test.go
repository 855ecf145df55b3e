//go:build e2e

package crash

import (
	"context"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"moldau.dev/moldau/internal/base/testport"
	"moldau.dev/moldau/test/harness/history"
	"moldau.dev/moldau/test/harness/moldau"
)

// killPoint specifies when the broker process is killed. The test waits until event has occurred a random number of
// times, and then for a random delay.
type killPoint struct {
	name      string
	event     event
	maxEvents int // The process is killed after a random number of events between 1 and maxEvents.
	maxDelay  time.Duration
	// signal, if set, is sent to the broker first. The test then waits for up to maxDelay and kills the broker.
	signal syscall.Signal
}

// killPoints lists the moments at which the broker is killed. The test cycles through them, using one per crash.
var killPoints = []killPoint{
	{name: "produce requests", event: acked, maxEvents: 600, maxDelay: time.Millisecond},
	{name: "segment roll", event: rolled, maxEvents: 12, maxDelay: 500 * time.Microsecond},
	{name: "rebalance", event: joining, maxEvents: 6, maxDelay: 10 * time.Millisecond},
	{name: "offset commit", event: committing, maxEvents: 30, maxDelay: 2 * time.Millisecond},
	{name: "topic creation", event: creating, maxEvents: 15, maxDelay: 4 * time.Millisecond},
	{name: "topic deletion", event: deleting, maxEvents: 10, maxDelay: 4 * time.Millisecond},
	{name: "clean shutdown", event: acked, maxEvents: 200, maxDelay: 40 * time.Millisecond, signal: syscall.SIGTERM},
}

// killTest holds the state that the test keeps across its repeated kills and restarts of the broker.
type killTest struct {
	t        *testing.T
	expected *expectedState
	options  moldau.Options
	addr     string
	steady   []*producer
}

// TestKilledBrokerLosesNoAcknowledgedData repeatedly kills a broker process and restarts it on the same data directory.
// In some iterations, the broker calls fsync before it acknowledges a write. Some processes are killed during startup,
// because recovery must tolerate being interrupted.
func TestKilledBrokerLosesNoAcknowledgedData(t *testing.T) {
	t.Logf("seed %d", *seed)
	address := testport.Address(t)
	k := &killTest{
		t:        t,
		expected: newExpectedState(),
		addr:     address,
		options:  moldau.Options{Binary: binary, Dir: t.TempDir()},
	}
	for i, codec := range []kgo.CompressionCodec{kgo.NoCompression(), kgo.ZstdCompression()} {
		cl := client(t, k.addr, producerOptions(codec)...)
		t.Cleanup(cl.Close)
		k.steady = append(k.steady, &producer{
			name:     fmt.Sprintf("steady-%d", i),
			cl:       cl,
			inFlight: make(chan struct{}, 6),
			steady:   true,
		})
	}
	for round := range *rounds {
		k.runRound(round)
	}
	p := k.start(nil)
	k.check(p, "the last round")
	ctx, cancel := withTimeout(t)
	defer cancel()
	if err := p.Stop(ctx); err != nil {
		t.Fatal(err)
	}
	if created, _ := k.expected.topics.Counts(); created < 2 || len(k.expected.commits.Snapshot()) == 0 {
		t.Error("the run created too few topics or committed no offsets, so the checks prove little")
	}
	results.kill.recordTotals(k.expected)
	inspect(t, &results.kill, k.options.Dir, k.options.Dir)
}

func (k *killTest) start(rng *rand.Rand) *moldau.Process {
	k.t.Helper()
	ctx, cancel := withTimeout(k.t)
	defer cancel()
	p, err := moldau.Start(ctx, k.startOptions(rng))
	if err != nil {
		k.t.Fatal(err)
	}
	k.t.Cleanup(p.Kill)
	return p
}

// startOptions returns the options for starting the node. If rng is not nil, they enable fsync after every write with a
// probability of 1/3.
func (k *killTest) startOptions(rng *rand.Rand) moldau.Options {
	o := k.options
	o.Overrides = append(slices.Clone(settings), "listeners=PLAINTEXT://"+k.addr+",CONTROLLER://127.0.0.1:0")
	if rng != nil && rng.IntN(3) == 0 {
		o.Overrides = append(o.Overrides, syncEveryWrite)
	}
	return o
}

// initProducerIDs makes the long-lived producers obtain their producer IDs before the first crash, because the client
// cannot recover from an interrupted InitProducerId request.
func (k *killTest) initProducerIDs() {
	for _, p := range k.steady {
		p.inFlight <- struct{}{}
		p.send(&clients{t: k.t, expected: k.expected, notify: func(event) {}}, history.Partition{Topic: loadTopic})
		p.flush(k.t)
	}
}

// check compares a restarted node's data with the acknowledgements that clients received.
func (k *killTest) check(p *moldau.Process, when string) {
	k.t.Helper()
	for _, producer := range k.steady {
		producer.flush(k.t)
	}
	records, err := k.expected.check(k.t, k.addr)
	if err != nil {
		k.t.Fatalf("after %s: %v\n%s", when, err, p.Output())
	}
	results.kill.compared.Add(records)
}

// runRound runs one iteration of the kill test. It starts the node, checks its data, and kills it under load.
func (k *killTest) runRound(round int) {
	rng := newRoundRNG("kill", round)
	m := killPoints[round%len(killPoints)]
	count := 1 + rng.IntN(m.maxEvents)
	later := time.Duration(rng.Int64N(int64(m.maxDelay) + 1))
	p := k.start(rng)
	if round == 0 {
		k.expected.createLoadTopic(k.t, k.addr)
		k.initProducerIDs()
	}
	k.check(p, fmt.Sprintf("round %d", round-1))

	due := make(chan struct{})
	var left atomic.Int64
	left.Store(int64(count))
	c := &clients{t: k.t, expected: k.expected, addr: k.addr, round: round, notify: func(e event) {
		if e == m.event && left.Add(-1) == 0 {
			close(due)
		}
	}}
	watching, stop := context.WithCancel(context.Background())
	defer stop()
	go watchRolls(watching, k.options.Dir, c.notify)
	c.begin(k.steady...)
	select {
	case <-due:
	case <-p.Exited():
		k.t.Fatalf("the node exited unexpectedly:\n%s", p.Output())
	case <-time.After(timeout):
		k.t.Fatalf("the clients are stuck with %d events left before the kill point %q:\n%s",
			left.Load(), m.name, p.Output())
	}
	if m.signal != 0 {
		p.Signal(m.signal)
	}
	time.Sleep(later)
	p.Kill()
	c.end()
	results.kill.countCrash(m.name)
	k.killDuringStartup(rng)
	if k.t.Failed() {
		k.t.Fatalf("in round %d, seed %d", round, *seed)
	}
}

// killDuringStartup starts the node up to two times and kills it before or just after it becomes ready.
func (k *killTest) killDuringStartup(rng *rand.Rand) {
	for range rng.IntN(3) {
		p, err := moldau.Launch(k.startOptions(rng))
		if err != nil {
			k.t.Fatal(err)
		}
		select {
		case <-p.Ready():
		case <-time.After(time.Duration(rng.IntN(80)) * time.Millisecond):
		}
		p.Kill()
		results.kill.countCrash("recovery")
	}
}

// watchRolls calls notify whenever a partition of loadTopic has a new segment.
func watchRolls(ctx context.Context, dir string, notify func(event)) {
	known := map[string]bool{}
	tick := time.NewTicker(time.Millisecond)
	defer tick.Stop()
	for ctx.Err() == nil {
		for partition := range loadPartitions {
			entries, err := os.ReadDir(filepath.Join(dir, fmt.Sprintf("%s-%d", loadTopic, partition)))
			if err != nil {
				continue // Skip a partition whose directory the broker has not created yet.
			}
			for _, e := range entries {
				if name := fmt.Sprint(partition, e.Name()); strings.HasSuffix(name, ".log") && !known[name] {
					known[name] = true
					notify(rolled)
				}
			}
		}
		select {
		case <-tick.C:
		case <-ctx.Done():
		}
	}
}

//go:build e2e

package hostile

import (
	"bufio"
	"context"
	"encoding/json"
	"flag"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"moldau.dev/moldau/internal/base/testport"
	"moldau.dev/moldau/internal/kafka/record"
	"moldau.dev/moldau/test/harness/moldau"
)

var (
	duration = flag.Duration("duration", 4*time.Second, "duration of the attack")
	seed     = flag.Uint64("seed", 1, "seed for all random choices")
	report   = flag.String("report", "", "`file` to write the report to; empty for no report")
	only     = flag.String("only", "", "run only the attacks whose names contain this `text`")
	target   = flag.String("attack", "", "`addresses` to attack, instead of running tests")
)

func TestMain(m *testing.M) { os.Exit(run(m)) }

func run(m *testing.M) int {
	if slices.Contains(os.Args, "-attack") {
		flag.Parse()
		return attackProcess(strings.Split(*target, ","))
	}
	return moldau.Main(m, &program)
}

// program is the path of the moldau binary under test.
var program string

const mib = 1 << 20

// These constants describe the limits of the node under attack.
const (
	maxConnections  = 5500
	maxRequestBytes = 16 * mib
	queuedBytes     = 64 * mib
	fetchBytes      = 4 * mib
	maxMessageBytes = mib
	idleAfter       = 10 * time.Second
	// bombsAtOnce is the maximum number of large batches, such as decompression bombs, that the broker decompresses
	// concurrently.
	bombsAtOnce = 2
	bombBytes   = record.DefaultMaxDecompressed
	// connectionBytes is the memory allowed for an idle connection, including its goroutine.
	connectionBytes = 40 << 10
	idleBytes       = 64 * mib // idleBytes is an upper bound on the memory of an idle node.
	// collectorOverhead accounts for the garbage collector, which lets the heap grow to twice the live size.
	collectorOverhead = 2
)

// memoryBound is the memory that the node's configuration allows. It covers the queued requests plus one request beyond
// the queue limit, the batches being decompressed, the connections, and the idle baseline.
const memoryBound = collectorOverhead*
	(queuedBytes+maxRequestBytes+bombsAtOnce*bombBytes+maxConnections*connectionBytes) + idleBytes

// settings configures the node under attack.
var settings = []string{
	fmt.Sprintf("max.connections=%d", maxConnections), fmt.Sprintf("socket.request.max.bytes=%d", maxRequestBytes),
	fmt.Sprintf("queued.max.request.bytes=%d", queuedBytes), fmt.Sprintf("fetch.max.bytes=%d", fetchBytes),
	fmt.Sprintf("message.max.bytes=%d", maxMessageBytes),
	fmt.Sprintf("connections.max.idle.ms=%d", idleAfter.Milliseconds()), "group.initial.rebalance.delay.ms=0",
	"offsets.topic.num.partitions=2",
}

// harness holds the node under attack and the measurements of one run.
type harness struct {
	t       *testing.T
	process *moldau.Process
	http    string

	before, during latencies
	attacks        map[string]int64
	// These fields are measurements of the broker process. Memory and log output are in bytes.
	peakRSS, rssBefore, rssAfter      int64
	goroutinesBefore, goroutinesAfter int
	logged                            int64
	connections                       int
}

// TestHostileClientsDoNotHarmOthers runs all attacks against one node and checks their effects.
func TestHostileClientsDoNotHarmOthers(t *testing.T) {
	t.Logf("seed %d", *seed)
	addresses := testport.Addresses(t, 3)
	s := &harness{t: t, http: addresses[2]}
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	var err error
	s.process, err = moldau.Start(ctx, moldau.Options{Binary: program, Dir: t.TempDir(), Overrides: append([]string{
		"listeners=PLAINTEXT://" + addresses[0] + ",CONTROLLER://" + addresses[1], "moldau.http.listener=" + s.http,
	}, settings...)})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(s.process.Kill)
	s.createTopics(ctx)
	s.measure(max(2*time.Second, *duration/5), &s.before)
	s.rssBefore, s.goroutinesBefore = s.rss(), s.goroutines()
	s.attack(addresses[:2])
	s.awaitCleanup()
	s.verify()
	if *report != "" {
		if err := os.WriteFile(*report, []byte(s.renderReport()), 0o644); err != nil {
			t.Error(err)
		}
	}
}

func (s *harness) createTopics(ctx context.Context) {
	cl, err := kgo.NewClient(kgo.SeedBrokers(s.process.Addr()))
	if err != nil {
		s.t.Fatal(err)
	}
	defer cl.Close()
	adm := kadm.NewClient(cl)
	for topic, configs := range map[string]map[string]*string{
		goodTopic: nil, bigTopic: nil, "victim": nil, "recompressed": {"compression.type": kadm.StringPtr("lz4")},
	} {
		if _, err := adm.CreateTopic(ctx, 1, 1, configs, topic); err != nil {
			s.t.Fatal(err)
		}
	}
	if err := fillBigTopic(ctx, cl); err != nil {
		s.t.Fatal(err)
	}
}

// attack runs the attacker in a separate process for the time given by -duration, and meanwhile measures the
// well-behaved client.
func (s *harness) attack(addresses []string) {
	self, err := os.Executable()
	if err != nil {
		s.t.Fatal(err)
	}
	ctx, cancel := context.WithTimeout(context.Background(), *duration+2*time.Minute)
	defer cancel()
	attacker := exec.CommandContext(ctx, self, "-attack", strings.Join(addresses, ","), "-duration", duration.String(),
		"-seed", strconv.FormatUint(*seed, 10), "-only", *only)
	attacker.Stderr = os.Stderr
	out, err := attacker.StdoutPipe()
	if err != nil {
		s.t.Fatal(err)
	}
	logged := s.process.LoggedBytes()
	if err := attacker.Start(); err != nil {
		s.t.Fatal(err)
	}
	// Wait for the newline that the attacking process prints once it has built its decompression bombs and is ready.
	if _, err := out.Read(make([]byte, 1)); err != nil {
		s.t.Fatalf("the attacker did not start: %v", err)
	}
	stop := s.watch()
	s.measure(*duration, &s.during)
	output, err := io.ReadAll(out)
	if err := attacker.Wait(); err != nil {
		s.t.Errorf("the attacker failed: %v", err)
	}
	stop()
	s.logged = s.process.LoggedBytes() - logged
	if err != nil || json.Unmarshal(output, &s.attacks) != nil {
		s.t.Fatalf("cannot parse the attacker's output %q (%v)", output, err)
	}
}

// watch tracks the peak memory and connection count of the broker process until stop is called.
func (s *harness) watch() (stop func()) {
	ctx, cancel := context.WithCancel(context.Background())
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		tick := time.NewTicker(100 * time.Millisecond)
		defer tick.Stop()
		for ctx.Err() == nil {
			s.peakRSS = max(s.peakRSS, s.rss())
			s.connections = max(s.connections, s.openFiles())
			select {
			case <-tick.C:
			case <-ctx.Done():
			}
		}
	}()
	return func() {
		cancel()
		<-ended
	}
}

// awaitCleanup waits until the node has released the goroutines that the attack created.
func (s *harness) awaitCleanup() {
	deadline := time.Now().Add(idleAfter + time.Minute)
	for {
		s.goroutinesAfter = s.goroutines()
		if s.goroutinesAfter <= s.goroutinesBefore+extraGoroutines || time.Now().After(deadline) {
			break
		}
		time.Sleep(time.Second)
	}
	s.rssAfter = s.rss()
}

// rss returns the broker's resident memory in bytes, or -1 if it is unavailable.
func (s *harness) rss() int64 {
	f, err := os.Open(fmt.Sprintf("/proc/%d/status", s.process.PID()))
	if err != nil {
		return -1
	}
	defer func() { _ = f.Close() }()
	for lines := bufio.NewScanner(f); lines.Scan(); {
		if fields := strings.Fields(lines.Text()); len(fields) == 3 && fields[0] == "VmRSS:" {
			n, err := strconv.ParseInt(fields[1], 10, 64)
			if err == nil {
				return n << 10
			}
		}
	}
	return -1
}

// openFiles returns the number of the broker's open files, most of which are connections.
func (s *harness) openFiles() int {
	entries, err := os.ReadDir(fmt.Sprintf("/proc/%d/fd", s.process.PID()))
	if err != nil {
		return -1
	}
	return len(entries)
}

// goroutines returns the broker's goroutine count from its metrics endpoint.
func (s *harness) goroutines() int {
	client := http.Client{Timeout: 30 * time.Second}
	resp, err := client.Get("http://" + s.http + "/metrics")
	if err != nil {
		s.t.Fatalf("metrics: %v", err)
	}
	defer func() { _ = resp.Body.Close() }()
	for lines := bufio.NewScanner(resp.Body); lines.Scan(); {
		if value, ok := strings.CutPrefix(lines.Text(), "go_goroutines "); ok {
			n, err := strconv.Atoi(value)
			if err != nil {
				s.t.Fatalf("metrics: %v", err)
			}
			return n
		}
	}
	s.t.Fatal("metrics: no go_goroutines")
	return 0
}

// sequence generates the sequence numbers of the records that the non-attacking client produces.
var sequence atomic.Int64

//go:build e2e

package crash

import (
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"

	"moldau.dev/moldau/test/harness/history"
	"moldau.dev/moldau/test/harness/moldau"
)

var (
	rounds = flag.Int("rounds", 5, "number of crashes of each kind")
	seed   = flag.Uint64("seed", 1, "seed for all random choices")
	report = flag.String("report", "", "`file` to write the report to; empty for no report")
)

// binary is the path of the moldau binary under test.
var binary string

// timeout bounds every wait for a node or for clients.
const timeout = 90 * time.Second

func TestMain(m *testing.M) { os.Exit(run(m)) }

func run(m *testing.M) int {
	code := moldau.Main(m, &binary)
	if *report != "" {
		if err := os.WriteFile(*report, []byte(renderReport()), 0o644); err != nil {
			fmt.Fprintln(os.Stderr, err)
			return 1
		}
	}
	return code
}

// expectedState holds everything that the broker has acknowledged to clients since the test began, all of which must
// survive crashes.
type expectedState struct {
	ledger  *history.Ledger
	commits *history.Commits
	topics  *history.Topics
}

func newExpectedState() *expectedState {
	return &expectedState{ledger: history.NewLedger(), commits: history.NewCommits(), topics: history.NewTopics()}
}

// snapshot returns a copy of the current expected state.
func (expected *expectedState) snapshot() *expectedState {
	return &expectedState{
		ledger:  expected.ledger.Snapshot(),
		commits: expected.commits.Clone(),
		topics:  expected.topics.Snapshot(),
	}
}

const (
	loadTopic      = "load"
	loadGroup      = "readers"
	loadPartitions = 4
)

// settings holds broker settings that make logs roll often and group sessions expire quickly.
var settings = []string{
	"log.roll.ms=100", "offsets.topic.num.partitions=2", "group.initial.rebalance.delay.ms=0",
	"group.min.session.timeout.ms=500",
	"log.flush.offset.checkpoint.interval.ms=500", "log.flush.start.offset.checkpoint.interval.ms=500",
}

// syncEveryWrite is the setting that makes the broker sync records before it acknowledges them.
const syncEveryWrite = "log.flush.interval.messages=1"

// createLoadTopic creates loadTopic unless it has survived an earlier crash.
func (expected *expectedState) createLoadTopic(t *testing.T, addr string) {
	t.Helper()
	ctx, cancel := withTimeout(t)
	defer cancel()
	cl := client(t, addr)
	defer cl.Close()
	adm := kadm.NewClient(cl)
	listed, err := adm.ListTopics(ctx, loadTopic)
	if err != nil {
		t.Fatal(err)
	}
	if listed.Has(loadTopic) {
		return
	}
	created, err := adm.CreateTopic(ctx, loadPartitions, 1, nil, loadTopic)
	if err != nil {
		t.Fatal(err)
	}
	expected.topics.Created(loadTopic, created.ID)
}

// newRoundRNG returns the random number generator for one iteration of a crash test. It is derived from the -seed flag.
func newRoundRNG(kind string, round int) *rand.Rand {
	return rand.New(rand.NewPCG(*seed, uint64(round)<<8|uint64(len(kind))))
}

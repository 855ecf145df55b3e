//go:build synctests

package nodes

import (
	"flag"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"moldau.dev/moldau/broker/internal/sim"
	"moldau.dev/moldau/internal/base/bubble"
	"moldau.dev/moldau/internal/kafka"
)

const rounds = 6

var (
	seeds = sim.Seeds{End: 1}
	only  = flag.String("faults", "", "only these faults, by their names with commas between; seeds whose layouts have none of them are left out")
	// totals are of all histories.
	totals struct{ seeds, faults, records, transactions, time atomic.Int64 }
)

func TestMain(m *testing.M) {
	flag.Var(&seeds, "seeds", "the seed of a history, or first:end")
	m.Run()
	fmt.Printf("nodes: %d seeds passed: %d faults, %d acknowledged records, %d committed transactions, %v of simulated time\n",
		totals.seeds.Load(), totals.faults.Load(), totals.records.Load(), totals.transactions.Load(), time.Duration(totals.time.Load()).Round(time.Second))
}

func TestSeeds(t *testing.T) {
	for seed := seeds.First; seed < seeds.End; seed++ {
		t.Run(fmt.Sprint(seed), func(t *testing.T) { liveThrough(t, seed, *only) })
	}
}

// TestRegressions has the seeds that have found something, with the faults that it took: so they mean the
// same when there are more kinds.
func TestRegressions(t *testing.T) {
	for name, found := range map[string]struct {
		seed   uint64
		faults string
	}{
		"a node with a new disk gets its vote and its replicas again": {4, "new disk"},
		"a full disk leaves no directory":                             {8, "full disk"},
		"a metadata log that cannot be read is no panic":              {11, "restart storm,disk error,log directory move,blackout"},
		"a voter that was removed hears of it":                        {11, "voter removed"},
		"a deleted directory does not come back beside its successor": {135, "blackout"},
	} {
		t.Run(name, func(t *testing.T) { liveThrough(t, found.seed, found.faults) })
	}
}

func liveThrough(t *testing.T, seed uint64, only string) {
	t.Helper()
	bubble.Test(t, func(t *testing.T) {
		d, began := sim.NewDice(seed), time.Now()
		l := anyLayout(d)
		choices := faults(l)
		if only == "" { // With few kinds in a history those meet each other, and themselves, much more often.
			choices = sim.Some(d, 3+d.IntN(10), choices)
		} else {
			choices = slices.DeleteFunc(choices, func(f fault) bool { return !slices.Contains(strings.Split(only, ","), f.name) })
		}
		if len(choices) == 0 {
			return
		}
		c := startCluster(t, l)
		c.under(d, workloads, func() {
			for range rounds {
				c.round(d, choices)
			}
		})
		totals.seeds.Add(1)
		totals.time.Add(int64(time.Since(began)))
	})
}

// TestEachFault lets each strike the active controller, which is a broker too, for longer than its session, its log and
// the records of trimmedTopic last. Unlike a seed it means the same when the tables grow.
func TestEachFault(t *testing.T) {
	l := layout{roles: "xxx", dynamicQuorum: true, durable: true, logDirs: 2, latency: time.Millisecond}
	for _, f := range faults(l) {
		t.Run(f.name, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				d, c := sim.NewDice(0), startCluster(t, l)
				c.under(d, workloads, func() { c.strike(d, f, c.leader(kafka.ClusterMetadataTopic, 0), 3*sessionTimeout) })
			})
		})
	}
}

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
	only  = flag.String("faults", "",
		"comma-separated names of the faults to inject; seeds whose layout supports none of them are skipped")
	// totals accumulates statistics over all simulation runs.
	totals struct {
		seeds, faults, flippedBits, records, transactions, objects, restorePoints, restores, time atomic.Int64

		failovers, promotions, savedRecords, partialTransactions, switches, scheduled, clockJumps atomic.Int64

		demotions atomic.Int64
	}
)

func TestMain(m *testing.M) {
	flag.Var(&seeds, "seeds", "a single seed, or a range as first:end")
	flag.Var(&mirrorSeeds, "mirror-seeds", "like -seeds, for the simulation of two clusters")
	flag.Var(&disklessSeeds, "diskless-seeds", "like -seeds, for the simulation of diskless topics")
	flag.Var(&delaySeeds, "delay-seeds", "like -seeds, for the simulation of delay topics")
	flag.Var(&sickSeeds, "sick-seeds", "like -seeds, for the simulation of sick nodes")
	m.Run()
	fmt.Printf("nodes: %d seeds passed: %d faults, %d flipped bits, %d acknowledged records, "+
		"%d committed transactions, %d uploaded objects, %d restore points, %d restores, %v of simulated time\n",
		totals.seeds.Load(), totals.faults.Load(), totals.flippedBits.Load(), totals.records.Load(),
		totals.transactions.Load(), totals.objects.Load(), totals.restorePoints.Load(), totals.restores.Load(),
		time.Duration(totals.time.Load()).Round(time.Second))
	fmt.Printf("mirrors: %d failovers, %d promotions, %d saved records, %d partial transactions\n",
		totals.failovers.Load(), totals.promotions.Load(), totals.savedRecords.Load(),
		totals.partialTransactions.Load())
	fmt.Printf("sick nodes: %d automatic demotions\n", totals.demotions.Load())
	fmt.Printf("diskless topics: %d switches\n", totals.switches.Load())
	fmt.Printf("delay topics: %d scheduled records, %d clock jumps\n",
		totals.scheduled.Load(), totals.clockJumps.Load())
}

func TestSeeds(t *testing.T) {
	for seed := seeds.First; seed < seeds.End; seed++ {
		t.Run(fmt.Sprint(seed), func(t *testing.T) { runSeed(t, seed, *only, randomTier(seed)) })
	}
}

// TestRegressionSeeds runs the seeds that have found bugs in the past. Each case names its faults, so that adding new
// kinds of faults does not change the case.
func TestRegressionSeeds(t *testing.T) {
	for name, found := range map[string]struct {
		seed   uint64
		faults string
	}{
		"a node with a new disk becomes a voter and gets its replicas again": {4, "new disk"},
		"a full disk leaves no stray directory":                              {8, "full disk"},
		"an unreadable metadata log does not cause a panic": {
			11, "restart storm,disk error,log directory move,blackout",
		},
		"a removed voter learns of its removal":                                   {11, "voter removed"},
		"a deleted partition directory does not reappear next to its replacement": {135, "blackout"},
	} {
		t.Run(name, func(t *testing.T) { runSeed(t, found.seed, found.faults, tierLayout{}) })
	}
}

func runSeed(t *testing.T, seed uint64, only string, tier tierLayout) {
	t.Helper()
	bubble.Test(t, func(t *testing.T) {
		rng, began := sim.NewRNG(seed), time.Now()
		l := randomLayout(rng)
		l.balancing, l.tier = seed%4 == 2, tier
		choices := selectFaults(rng, l, only)
		if len(choices) == 0 {
			return
		}
		c := startCluster(t, l)
		c.runUnderLoad(rng, workloads, func() {
			for range rounds {
				c.injectRound(rng, choices)
			}
		})
		totals.seeds.Add(1)
		totals.time.Add(int64(time.Since(began)))
	})
}

// selectFaults returns the faults with the given comma-separated names, or random ones if names is empty.
func selectFaults(rng sim.RNG, l layout, names string) []fault {
	if names == "" {
		// Enable only a few kinds of faults per run. This makes it much more likely that those particular kinds overlap
		// in time.
		return sim.Sample(rng, 3+rng.IntN(10), faults(l))
	}
	return slices.DeleteFunc(faults(l), func(f fault) bool {
		return !slices.Contains(strings.Split(names, ","), f.name)
	})
}

// TestClusterRecoversFromEachFault injects each kind of fault into the active controller, which is also a broker. Each
// fault lasts longer than the broker session timeout. It also lasts longer than the retention time of the metadata log
// and of trimmedTopic.
//
// Unlike the randomized tests, this test runs the same scenarios even after new faults or workloads are added.
func TestClusterRecoversFromEachFault(t *testing.T) {
	l := layout{roles: "xxx", dynamicQuorum: true, durable: true, logDirs: 2, latency: time.Millisecond}
	for _, f := range faults(l) {
		t.Run(f.name, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				rng, c := sim.NewRNG(0), startCluster(t, l)
				c.runUnderLoad(rng, workloads, func() {
					c.inject(rng, f, c.leader(kafka.ClusterMetadataTopic, 0), 3*sessionTimeout)
				})
			})
		})
	}
}

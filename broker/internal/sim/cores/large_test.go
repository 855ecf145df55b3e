package cores

import (
	"flag"
	"fmt"
	"slices"
	"strconv"
	"testing"
	"time"

	"moldau.dev/moldau/broker/internal/sim"
	"moldau.dev/moldau/internal/base/testtier"
	"moldau.dev/moldau/internal/kafka"
)

const (
	// failoverBound is the maximum time from the failure of a rack until every partition has committed a record. It
	// includes the session timeout of 3 s, and the random pauses of the simulated producers and followers.
	failoverBound = 12 * time.Second
	// restartBound is the maximum time from the end of an outage until all replicas are in sync. It includes the random
	// delay of a restart, which is up to 6 s.
	restartBound = 15 * time.Second
)

var (
	largeBrokers = flag.Int("large-brokers", 100, "the number of brokers and of partitions in TestLargeCluster")
	largeSeeds   = sim.Seeds{End: 1}
)

func rackOf(id kafka.NodeID) string { return strconv.Itoa(int(id % 3)) }

// TestLargeCluster takes brokers in three racks through the failure of a rack and a full outage. Odd seeds end with the
// random faults of a small cluster. "make sim-large" runs it with 1,000 brokers.
func TestLargeCluster(t *testing.T) {
	testtier.RequireFull(t)
	for seed := largeSeeds.First; seed < largeSeeds.End; seed++ {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			sm := newSimulation(t, staticConfig(t), seed, kafka.NodeID(*largeBrokers), int32(*largeBrokers-1))
			sm.isLarge, sm.keptMinISR, sm.durable = true, 2, sm.OneIn(3)
			sm.startController()
			sm.build(*largeBrokers)
			sm.failRack()
			sm.crashAll(sm.brokers[0])
			sm.expectPrompt("all replicas are in sync after a full outage", restartBound, sm.checkInSync)
			if seed%2 == 1 {
				sm.injectManyFaults()
			}
			sm.awaitCommits()
			sm.producing = false
			sm.await(sm.checkReplicasEqual)
			t.Logf("%d steps and %d metadata records in %v", sm.steps, len(sm.quorum.log), sm.elapsed)
		})
	}
}

// failRack crashes a random rack, and restarts it when the other racks have had their time to take over.
func (sm *simulation) failRack() {
	rack, end := rackOf(sim.Pick(sm.RNG, sm.brokers...).id), sm.elapsed+failoverBound
	for _, b := range sm.brokers {
		if rackOf(b.id) == rack {
			b.downUntil = end
			sm.crash(b)
		}
	}
	// Records that the rack had already replicated may still commit, so ignore the first second.
	sm.expectPrompt("every partition commits without a rack", failoverBound, sm.commitsAfter(sm.elapsed+time.Second))
	sm.advance(max(end-sm.elapsed, 0))
	sm.expectPrompt("the rack is in sync again", restartBound, sm.checkInSync)
}

func (sm *simulation) expectPrompt(what string, bound time.Duration, condition func() error) {
	began := sm.elapsed
	sm.awaitWithin(bound, condition)
	sm.t.Logf("%s after %v", what, sm.elapsed-began)
}

func (sm *simulation) injectManyFaults() {
	choices := slices.DeleteFunc(slices.Clone(faults), func(f fault) bool { return f.name == "full outage" })
	sm.unreliable = true
	for range 100 {
		sm.inject(choices)
		sm.advance(sm.UpTo(200 * time.Millisecond))
	}
	sm.unreliable = false
	sm.await(sm.checkInSync)
}

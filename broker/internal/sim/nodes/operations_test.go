//go:build synctests

package nodes

import (
	"context"
	"fmt"
	"slices"
	"testing"
	"time"

	"moldau.dev/moldau/broker/internal/kraft/quorum"
	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/broker/internal/sim"
	"moldau.dev/moldau/internal/base/bubble"
	"moldau.dev/moldau/internal/client/admin"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/extension/operations"
)

// lightWorkloads leaves out the workloads that cost the most CPU time.
var lightWorkloads = []workload{keptRecords, trimmedRecords, uncleanRecords, transientTopics, lateTiering}

// TestDecommissionSeeds decommissions a node during other faults. It cancels the decommission either while the faults
// last or after its completion, and the node must then return.
func TestDecommissionSeeds(t *testing.T) {
	forEachSeed(t, func(t *testing.T, rng sim.RNG, tier tierLayout) {
		l := randomLayout(rng)
		l.tier = tier
		l.roles = sim.Pick(rng, "xxxxx", "xxxb", "cccbbbb")
		l.dynamicQuorum = true
		choices := slices.DeleteFunc(faults(l), func(f fault) bool { return f.severity == losesData })
		c := startCluster(t, l)
		c.runUnderLoad(rng, lightWorkloads, func() {
			for range 2 {
				victim, chosen := c.randomVictim(rng), sim.Sample(rng, 1+rng.IntN(3), choices)
				start := operations.DecommissionRequest{Start: []int32{int32(victim.id)}}
				cancel := operations.DecommissionRequest{Cancel: start.Start}
				completes := rng.OneIn(2)
				c.injectTogether(rng, append(chosen, fault{"decommission", weakens, func(s *injection) {
					_ = s.alterDecommissions(start) // The other faults may make the requests fail.
					if !completes {
						s.undoAtEnd(func() { _ = s.alterDecommissions(cancel) })
					}
				}}))
				if completes {
					c.await(func(*cluster) error { return c.alterDecommissions(start) })
					// A disk that was full is no target until the broker's next load report, which takes a minute.
					c.awaitWithin(recoveryBound+time.Minute, victim.hasLeft)
					restarted := sim.Pick(rng, victim, c.machines[0])
					c.inject(rng, fault{"restart", weakens, (*injection).restart}, restarted, 0)
					time.Sleep(rng.UpTo(sessionTimeout))
					c.await(victim.hasLeft)
				}
				// Cancel twice, because a start request that has timed out may still arrive after the first time.
				c.await(func(*cluster) error { return c.alterDecommissions(cancel) })
				time.Sleep(2 * sessionTimeout)
				c.await(func(*cluster) error { return c.alterDecommissions(cancel) })
				c.awaitRecovery()
			}
		})
	})
}

func (c *cluster) alterDecommissions(req operations.DecommissionRequest) error {
	ctx, cancel := context.WithTimeout(c.ctx, 2*sessionTimeout)
	defer cancel()
	_, err := admin.New(c.operator, admin.Options{}).AlterDecommissions(ctx, req)
	c.logEvent("alter decommissions %+v: %v", req, err)
	return err
}

// hasLeft checks that the machine's decommission is complete, and that it has no vote, registration or replica.
func (m *machine) hasLeft(c *cluster) error {
	image, active := c.image(), c.leader(kafka.ClusterMetadataTopic, 0)
	if d := image.Decommission(m.id); d == nil || !d.IsComplete() || active == nil {
		return fmt.Errorf("the decommission of %v is %+v, and the active controller is %v", m, d, active)
	}
	parts, serves := active.components()
	if !serves || image.Broker(m.id) != nil ||
		slices.ContainsFunc(parts.Raft.Voters(), func(v quorum.Voter) bool { return v.ID == m.id }) {
		return fmt.Errorf("%v is still registered or a voter", m)
	}
	return c.eachPartition(func(_ kafka.TopicPartition, p *metadata.Partition) error {
		if p.HasReplica(m.id) {
			return fmt.Errorf("%v still has a replica", m)
		}
		return nil
	})
}

// TestSafeStopSeeds terminates several nodes at once. They must restart one at a time, also while the active controller
// changes and the balancer moves replicas.
func TestSafeStopSeeds(t *testing.T) {
	forEachSeed(t, func(t *testing.T, rng sim.RNG, tier tierLayout) {
		l := randomLayout(rng)
		l.tier = tier
		l.roles = sim.Pick(rng, "xxx", "xxxxx", "cccbbb")
		l.balancing = rng.OneIn(2)
		l.brokerProperties = map[string]string{"moldau.shutdown.wait.ms": "300000"}
		l.controllerProperties = l.brokerProperties
		c := startCluster(t, l)
		c.runUnderLoad(rng, lightWorkloads, func() {
			// One node keeps running, because the controller lets all nodes stop if the whole cluster is stopping.
			victims := sim.Sample(rng, len(c.machines)-1, c.machines)
			old := map[*machine]*process{}
			for _, m := range victims {
				old[m], _ = m.current()
				time.AfterFunc(rng.UpTo(sim.Pick(rng, time.Millisecond, sessionTimeout)), old[m].terminate)
			}
			c.awaitWithin(2*recoveryBound, func(*cluster) error {
				c.must(c.checkAvailability())
				for _, m := range victims {
					if p, _ := m.current(); p == old[m] || p.probe.Load() == nil {
						return fmt.Errorf("%v has not restarted", m)
					}
				}
				return nil
			})
		})
	})
}

// checkAvailability checks that at most one node is down, and that keptTopic has enough in-sync replicas.
func (c *cluster) checkAvailability() error {
	down := slices.DeleteFunc(slices.Clone(c.machines), func(m *machine) bool {
		_, serves := m.components()
		return serves
	})
	if len(down) > 1 {
		return fmt.Errorf("unsafe stop: %v are down at the same time", down)
	}
	return c.eachPartition(func(tp kafka.TopicPartition, p *metadata.Partition) error {
		if tp.Topic == keptTopic && len(p.ISR) < 2 {
			return fmt.Errorf("unsafe stop: the ISR is %v while %v is down", p.ISR, down)
		}
		return nil
	})
}

// forEachSeed runs test in a synctest bubble for each seed of the flag -seeds.
func forEachSeed(t *testing.T, test func(*testing.T, sim.RNG, tierLayout)) {
	for seed := seeds.First; seed < seeds.End; seed++ {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) { test(t, sim.NewRNG(seed), randomTier(seed)) })
		})
	}
}

//go:build synctests

package nodes

import (
	"fmt"
	"testing"
	"time"

	"moldau.dev/moldau/broker/internal/sim"
	"moldau.dev/moldau/internal/base/bubble"
	"moldau.dev/moldau/internal/base/vfs/memfs"
)

// TestFormationSeeds interrupts the formation of a cluster with power failures at random disk writes, network
// partitions, and the loss of one disk. The nodes must end up in one working cluster.
func TestFormationSeeds(t *testing.T) {
	for seed := seeds.First; seed < seeds.End; seed++ {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				rng := sim.NewRNG(seed)
				l := randomLayout(rng)
				l.roles = sim.Pick(rng, "xxx", "xxx", "xxxxx", "cccbbb")
				l.dynamicQuorum = true
				c := newCluster(t, l)
				c.boot(c.machines...)
				diskLoss := rng.IntN(rounds)
				for round := range rounds {
					victims := sim.Sample(rng, 1+rng.IntN(len(c.controllers)), c.controllers)
					c.interruptFormation(rng, victims, round == diskLoss)
				}
				c.await(recovered...)
				c.cancel()
			})
		})
	}
}

// interruptFormation cuts the power of the victims at one of their next disk writes, and restarts them.
func (c *cluster) interruptFormation(rng sim.RNG, victims []*machine, losesDisk bool) {
	time.Sleep(200 * time.Millisecond) // Let the supervisors start the nodes.
	if rng.OneIn(3) {
		time.AfterFunc(rng.UpTo(5*time.Second), c.network.isolate(sim.Pick(rng, c.controllers...).host))
	}
	// The first writes of the formation follow the time for which the nodes listen for an existing cluster.
	const formationTime = 5 * time.Second
	c.crashDuringDiskIO(rng, formationTime, func() {
		for _, m := range victims {
			m.kill()
		}
	}, victims...)
	for _, m := range victims {
		m.losePageCache(memfs.CrashOptions{Seed: rng.Uint64(), KeepPercent: sim.Pick(rng, 0, 50), TearPercent: 20})
	}
	if losesDisk {
		c.logEvent("%v loses its disk", victims[0])
		victims[0].insertDisk()
	}
	for _, m := range victims {
		m.release()
	}
}

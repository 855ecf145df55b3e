//go:build synctests

package nodes

import (
	"fmt"
	"testing"
	"time"

	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/broker/internal/sim"
	"moldau.dev/moldau/internal/base/bubble"
	"moldau.dev/moldau/internal/kafka"
)

// Clients must lose nothing while the balancer replaces a broker, and fills it again under a new active controller.
func TestBalancerReplacesAndRefillsABrokerUnderLoad(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := startCluster(t, layout{roles: "xxxb", balancing: true, logDirs: 1, latency: time.Millisecond})
		victim := c.machines[3]
		hosts := func(wanted func(replicas int) bool) condition {
			return func(c *cluster) error {
				replicas := 0
				_ = c.eachPartition(func(_ kafka.TopicPartition, p *metadata.Partition) error {
					if p.HasReplica(victim.id) && p.Leader != kafka.NoNode {
						replicas++
					}
					return nil
				})
				if !wanted(replicas) {
					return fmt.Errorf("%v has %d replicas", victim, replicas)
				}
				return nil
			}
		}
		c.runUnderLoad(sim.NewRNG(0), workloads, func() {
			victim.kill()
			c.await(hosts(func(replicas int) bool { return replicas == 0 }))
			victim.release()
			c.await(hosts(func(replicas int) bool { return replicas > 0 }))
			controller := c.leader(kafka.ClusterMetadataTopic, 0)
			controller.kill()
			controller.release()
			c.await(hosts(func(replicas int) bool { return replicas >= c.image().NumPartitions()/2 }))
		})
	})
}

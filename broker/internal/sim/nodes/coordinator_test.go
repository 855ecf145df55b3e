//go:build synctests

package nodes

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/broker/internal/sim"
	"moldau.dev/moldau/internal/base/bubble"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/test/harness/history"
)

// stableGroup is a group with one member that has committed offsets.
type stableGroup struct {
	*cluster
	commits    *history.Commits
	member     string
	generation int32
	offset     int64
}

// stableGroupID is a group ID that hashes to partition 0 of __consumer_offsets, which has three partitions here.
const stableGroupID = "c"

func newStableGroup(c *cluster) *stableGroup {
	g := &stableGroup{cluster: c, commits: history.NewCommits()}
	assigned := make(chan struct{}, 1)
	cl := c.client(1, kgo.ConsumerGroup(stableGroupID), kgo.ConsumeTopics(keptTopic), kgo.DisableAutoCommit(),
		// Send no heartbeats during the test. franz-go may rejoin if one fails, which changes the generation.
		kgo.HeartbeatInterval(5*time.Minute), kgo.SessionTimeout(10*time.Minute),
		kgo.OnPartitionsAssigned(func(context.Context, *kgo.Client, map[string][]int32) {
			select {
			case assigned <- struct{}{}:
			default:
			}
		}))
	<-assigned
	g.member, g.generation = cl.GroupMetadata()
	for range 50 {
		c.must(g.commitNext(c.operator))
	}
	return g
}

func (g *stableGroup) commitNext(to kmsg.Requestor) error {
	g.offset++
	p := groupPartition(stableGroupID, int32(g.offset%partitions))
	g.commits.Attempt(p, g.offset)
	err := g.commit(g.ctx, to, p, g.offset, g.member, g.generation)
	if err == nil {
		g.commits.Acked(p, g.offset)
	}
	return err
}

func (g *stableGroup) coordinator() *machine { return g.leader(kafka.ConsumerOffsetsTopic, 0) }

// servedWithout returns a condition that holds once the group coordinator has moved away from the broker "old". The new
// coordinator must have the committed offsets. It must also accept a commit with the member's existing generation ID.
func (g *stableGroup) servedWithout(old *machine) condition {
	return func(*cluster) error {
		next := g.coordinator()
		if next == nil || next == old {
			return errors.New("there is no new coordinator")
		}
		if err := g.checkOffsets(g.ctx, g.operator.Broker(int(next.id)), g.commits, stableGroupID); err != nil {
			return err
		}
		return g.commitNext(g.operator.Broker(int(next.id)))
	}
}

// checkRedirects checks that every broker returns the group's current coordinator in FindCoordinator, and that all
// other brokers reject a commit with NOT_COORDINATOR.
func (g *stableGroup) checkRedirects(*cluster) error {
	leader := g.coordinator()
	for _, m := range g.brokers {
		to := g.operator.Broker(int(m.id))
		if id, err := findCoordinator(g.ctx, to, stableGroupID); err != nil || id != int32(leader.id) {
			return fmt.Errorf("%v reports coordinator %d, want %v: %w", m, id, leader, err)
		}
		if err := g.commitNext(to); m == leader && err != nil || m != leader && !errors.Is(err, kerr.NotCoordinator) {
			return fmt.Errorf("the coordinator is %v, but %v responds to a commit with: %w", leader, m, err)
		}
	}
	return nil
}

func TestGroupCoordinatorMovesWhenOffsetsPartitionLeaderChanges(t *testing.T) {
	for name, test := range map[string]struct {
		do    func(*injection)
		bound time.Duration
	}{
		"kill": {func(s *injection) {
			s.victim.kill()
			s.undoAtEnd(s.victim.release)
		}, time.Second},
		"restart":       {(*injection).restart, time.Second},
		"reassignment":  {(*injection).drainCoordinator, 2 * time.Second},
		"power failure": {(*injection).powerFailure, sessionTimeout + 2*time.Second},
		"pause":         {(*injection).freeze, sessionTimeout + time.Second},
	} {
		t.Run(name, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				c := startCluster(t, layout{roles: "cbbbb", logDirs: 1, latency: time.Millisecond})
				c.createTopic(keptTopic, 3, nil)
				g := newStableGroup(c)
				for range 2 {
					old := g.coordinator()
					c.running.Go(func() { c.inject(sim.NewRNG(0), fault{name: name, do: test.do}, old, test.bound) })
					c.awaitWithin(test.bound, g.servedWithout(old))
					time.Sleep(test.bound + time.Second)
					c.await(recovered...)
					c.await(g.checkRedirects)
				}
			})
		})
	}
}

func (s *injection) drainCoordinator() {
	var others []int32
	for _, m := range s.brokers {
		if m != s.victim {
			others = append(others, int32(m.id))
		}
	}
	_, err := s.admin.AlterPartitionAssignments(s.ctx, kadm.AlterPartitionAssignmentsReq{
		kafka.ConsumerOffsetsTopic: {0: others},
	})
	s.check(err)
}

func TestGroupSurvivesLossOfOriginalBrokerAfterBrokersAreAdded(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := newCluster(t, layout{roles: "cbbb", logDirs: 1, latency: time.Millisecond})
		first := c.brokers[0]
		c.boot(c.controllers[0], first)
		c.await(func(*cluster) error {
			_, err := c.admin.CreateTopic(c.ctx, partitions, 1, nil, keptTopic)
			return err
		})
		g := newStableGroup(c)
		c.boot(c.brokers[1:]...)
		c.await((*cluster).allServing)
		// The internal topics were created with one broker. Creating the first topic with several replicas makes the
		// controller raise their replication factor too.
		c.createTopic(trimmedTopic, 3, nil)
		time.Sleep(time.Second) // Give the controller's periodic task time to add replicas to the internal topics.
		c.await(quiescent...)
		c.must(c.eachPartition(func(tp kafka.TopicPartition, p *metadata.Partition) error {
			if tp.Topic == kafka.ConsumerOffsetsTopic && len(p.ISR) != 3 {
				return fmt.Errorf("got the replicas %v, want 3 in sync", p.Replicas)
			}
			return nil
		}))
		c.await(g.checkRedirects)
		first.kill()
		c.awaitWithin(time.Second, g.servedWithout(first))
	})
}

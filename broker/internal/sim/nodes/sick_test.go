//go:build synctests

package nodes

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/broker/internal/sim"
	"moldau.dev/moldau/internal/base/vfs/faultfs"
	"moldau.dev/moldau/internal/client/admin"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/extension/operations"
	"moldau.dev/moldau/internal/objstore/memstore"
)

const (
	// demotionBound is how long the broken links of one broker may block writes.
	demotionBound = 5 * time.Second
	// bypassBound is the same for a single broken link, and slowBound for a slow broker.
	bypassBound = 7 * time.Second
	slowBound   = 10 * time.Second
	// hungSyncBound applies to a disk that still completes writes.
	hungSyncBound = 12 * time.Second
)

// runSick runs a test with the default settings, while producers write to each partition of the topic "t".
func runSick(t *testing.T, name, roles string, test func(c *livenessTest)) {
	runFrozen(t, name, layout{roles: roles}, func(_ *testing.T, c *livenessTest) {
		for partition := range int32(3) {
			client := c.client(0)
			c.running.Go(func() {
				for pause(c.ctx, 100*time.Millisecond) {
					client.ProduceSync(c.ctx, &kgo.Record{Topic: "t", Partition: partition})
				}
			})
		}
		time.Sleep(2 * time.Second)
		test(c)
	})
}

func (c *cluster) otherBrokers(m *machine) []*machine {
	return slices.DeleteFunc(slices.Clone(c.brokers), func(other *machine) bool { return other == m })
}

// isDemoted returns the condition that m is the only demoted node, and is in no ISR of the topic "t".
func isDemoted(m *machine, cause operations.Cause) condition {
	return func(c *cluster) error {
		if d, _ := c.image().Demotion(m.id); d.Cause != cause || len(c.image().DemotedNodes()) != 1 {
			return fmt.Errorf("the nodes %v are demoted, and %v has %+v", c.image().DemotedNodes(), m, d)
		}
		return c.eachPartition(func(tp kafka.TopicPartition, p *metadata.Partition) error {
			if tp.Topic == "t" && slices.Contains(p.ISR, m.id) {
				return fmt.Errorf("%v is in the ISR of %v", m, tp)
			}
			return nil
		})
	}
}

func (c *cluster) leadsPreferred() error {
	return c.eachPartition(func(tp kafka.TopicPartition, p *metadata.Partition) error {
		if len(p.ISR) < len(p.Replicas) || !p.HasPreferredLeader() {
			return fmt.Errorf("%v has not recovered: %+v", tp, *p)
		}
		return nil
	})
}

// expectWritable fails the test unless a new client can write to each partition of the topic "t" at once.
func (c *livenessTest) expectWritable() {
	client, began := c.client(1), time.Now()
	for partition := range int32(3) {
		c.must(client.ProduceSync(c.ctx, &kgo.Record{Topic: "t", Partition: partition}).FirstErr())
	}
	if took := time.Since(began); took > 2*time.Second {
		c.t.Errorf("writing took %v", took)
	}
}

func (c *livenessTest) forbidDemotionFor(d time.Duration) {
	for began := time.Now(); time.Since(began) < d; time.Sleep(100 * time.Millisecond) {
		if ids := c.image().DemotedNodes(); len(ids) > 0 {
			c.t.Fatalf("the nodes %v were demoted after %v", ids, time.Since(began))
		}
	}
}

func TestBrokerThatLosesTheOtherBrokersIsDemotedAndReturns(t *testing.T) {
	runSick(t, "links", "cbbb", func(c *livenessTest) {
		victim := c.brokers[0]
		reconnect := c.network.cut(linksBetween([]*machine{victim}, c.otherBrokers(victim))...)
		c.awaitWithin(demotionBound, isDemoted(victim, operations.CauseReplication))
		c.expectWritable()
		reconnect()
		c.await((*cluster).leadsPreferred)
	})
}

func TestSlowBrokerIsDemotedForAsLongAsItIsSlow(t *testing.T) {
	for _, roles := range []string{"cbbb", "xxx"} {
		runSick(t, "latency", roles, func(c *livenessTest) {
			victim := c.otherBroker()
			out, _ := c.network.boundaryLinks(victim.host)
			undo := c.network.delay(200*time.Millisecond, out...)
			c.awaitWithin(slowBound, isDemoted(victim, operations.CauseSlow))
			time.Sleep(time.Minute)
			if d, ok := c.image().Demotion(victim.id); !ok || d.Relapses > 0 {
				c.t.Errorf("the demotion has ended: %+v", d)
			}
			undo()
			c.await((*cluster).leadsPreferred)
		})
	}
}

func TestNodeWithAHungMetadataDiskIsDemotedAndRefusesClients(t *testing.T) {
	runSick(t, "metadata log", "xxx", func(c *livenessTest) {
		victim := c.otherBroker()
		p, _ := victim.current()
		// Only syncs hang. A blocked write holds a sync.Mutex, and waiting for one stops the virtual clock.
		hanging, unblock := context.WithCancel(c.ctx)
		defer unblock()
		p.files.SetHook(func(op faultfs.Op) {
			if op.Kind == faultfs.Sync {
				<-hanging.Done()
			}
		})
		c.awaitWithin(hungSyncBound, isDemoted(victim, operations.CauseDisk))
		if took := c.timeUntilFenced(victim, true); took > 2*time.Second {
			c.t.Errorf("fencing took %v", took)
		}
		c.expectWritable()
		unblock()
		c.await((*cluster).leadsPreferred)
	})
}

func TestSingleBrokenLinkIsBypassedWithoutADemotion(t *testing.T) {
	runSick(t, "link", "cbbb", func(c *livenessTest) {
		reconnect := c.network.cut(linksBetween(c.brokers[:1], c.brokers[1:2])...)
		c.forbidDemotionFor(bypassBound)
		c.expectWritable()
		c.forbidDemotionFor(time.Minute)
		reconnect()
		c.await((*cluster).leadsPreferred)
	})
}

func TestFollowersThatWaitForManyBytesAreNotStalled(t *testing.T) {
	waits := map[string]string{"replica.fetch.min.bytes": "1000000", "replica.fetch.wait.max.ms": "8000"}
	runFrozen(t, "long poll", layout{roles: "cbbb", brokerProperties: waits}, func(_ *testing.T, c *livenessTest) {
		c.client(0).Produce(c.ctx, &kgo.Record{Topic: "t"}, nil)
		c.forbidDemotionFor(20 * time.Second)
	})
}

func TestBrokenNetworkIsOnlyReported(t *testing.T) {
	runSick(t, "all links", "cbbb", func(c *livenessTest) {
		for i := range c.brokers {
			defer c.network.cut(linksBetween(c.brokers[i:i+1], c.brokers[i+1:])...)()
		}
		c.forbidDemotionFor(20 * time.Second)
		status, err := admin.New(c.operator, admin.Options{}).ClusterStatus(c.ctx)
		c.must(err)
		if status.Health.Healthy || len(status.Health.Symptoms) == 0 {
			c.t.Errorf("the health is %+v", status.Health)
		}
	})
}

func TestOperatorDemotesTheActiveController(t *testing.T) {
	runSick(t, "manual", "xxx", func(c *livenessTest) {
		victim, operator := c.activeController(), admin.New(c.operator, admin.Options{})
		_, err := operator.AlterDemotion(c.ctx, operations.DemotionRequest{NodeID: int32(victim.id)})
		c.must(err)
		time.Sleep(2 * time.Second)
		if c.activeController() == victim {
			c.t.Error("the demoted node still leads the quorum")
		}
		epoch := c.image().Partition(kafka.TopicPartition{Topic: "t"}).PartitionEpoch
		time.Sleep(time.Minute)
		c.must(isDemoted(victim, operations.CauseManual)(c.cluster))
		if c.image().Partition(kafka.TopicPartition{Topic: "t"}).PartitionEpoch != epoch {
			c.t.Error("the ISR keeps changing")
		}
		_, err = operator.AlterDemotion(c.ctx, operations.DemotionRequest{NodeID: int32(victim.id), Cancel: true})
		c.must(err)
		c.await((*cluster).leadsPreferred)
	})
}

func TestBrokerThatAloneLosesTheStoreIsDemoted(t *testing.T) {
	runFrozen(t, "store", layout{roles: "xxx", tier: eagerTier}, func(_ *testing.T, c *livenessTest) {
		undo := c.bucket.add(storeFault{inject: memstore.Always(memstore.Hang)})
		c.forbidDemotionFor(time.Minute)
		undo()
		c.forbidDemotionFor(time.Minute)
		victim := c.otherBroker()
		undo = c.bucket.add(storeFault{only: victim, inject: memstore.Always(memstore.Hang)})
		c.awaitWithin(time.Minute, isDemoted(victim, operations.CauseStore))
		time.Sleep(time.Minute)
		if d, ok := c.image().Demotion(victim.id); !ok || d.Relapses > 0 {
			c.t.Errorf("the demotion has ended: %+v", d)
		}
		undo()
		c.await((*cluster).leadsPreferred)
	})
}

// sickFaults returns the faults after which a node still sends heartbeats. Each lasts long enough for a demotion.
func sickFaults() []fault {
	return []fault{
		{"demotion", harmless, (*injection).demotion},
		{"hung file", weakens, (*injection).hungFile},
		{"slow machine", harmless, (*injection).slowMachine},
		{"flapping replication", harmless, (*injection).flappingReplication},
	}
}

// hungFile makes the victim conclude that the disk of a log directory hangs, with all that follows from it. Only a file
// of the test really hangs, because a goroutine that waits for the lock of a log would stop the virtual clock.
func (s *injection) hungFile() {
	p, _ := s.victim.current()
	probe := p.probe.Load()
	if probe == nil {
		return
	}
	p.mayExit.Store(true) // A shutdown may report the disk.
	name := filepath.Join(sim.Pick(s.RNG, s.dirs()...), "hung")
	file, err := probe.Disks.OpenFile(name, os.O_WRONLY|os.O_CREATE, 0o644)
	if err != nil {
		return
	}
	defer file.Close()
	delay := hungSyncBound + s.UpTo(4*sessionTimeout)
	defer p.files.Inject(faultfs.Fault{Kinds: []faultfs.Kind{faultfs.Write}, Path: name, Delay: delay}).Remove()
	_, _ = file.WriteAt([]byte{0}, 0)
}

func (s *injection) slowMachine() {
	out, _ := s.network.boundaryLinks(s.victim.host)
	undo := s.network.delay(50*time.Millisecond+s.UpTo(500*time.Millisecond), out...)
	pause(s.ctx, slowBound)
	s.undoAtEnd(undo)
}

// flappingReplication repeatedly cuts the links between the victim and some or all of the other brokers.
func (s *injection) flappingReplication() {
	others := s.otherBrokers(s.victim)
	for range 1 + s.IntN(3) {
		peers := sim.Sample(s.RNG, sim.Pick(s.RNG, 1, 2, len(others)), others)
		reconnect := s.network.cut(linksBetween([]*machine{s.victim}, peers)...)
		pause(s.ctx, s.UpTo(2*demotionBound))
		reconnect()
		pause(s.ctx, s.UpTo(demotionBound))
	}
}

// demotion is a fault that demotes the victim by hand. It lasts until endDemotions.
func (s *injection) demotion() {
	req := operations.DemotionRequest{NodeID: int32(s.victim.id)}
	_, err := admin.New(s.operator, admin.Options{}).AlterDemotion(s.active, req)
	s.logEvent("demote %v: %v", s.victim, err)
	<-s.active.Done()
}

// endDemotions cancels all demotions, as an operator would after repairing the faults. Otherwise the relapses of a long
// run would keep a broker out of the ISRs for up to an hour.
func (c *cluster) endDemotions() error {
	demoted := c.image().DemotedNodes()
	if len(demoted) == 0 {
		return nil
	}
	req := operations.DemotionRequest{NodeID: int32(demoted[0]), Cancel: true}
	_, err := admin.New(c.operator, admin.Options{}).AlterDemotion(c.ctx, req)
	return errors.Join(fmt.Errorf("the nodes %v are demoted", demoted), err)
}

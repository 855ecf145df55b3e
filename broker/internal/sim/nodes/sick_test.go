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
	"moldau.dev/moldau/internal/base/bubble"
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
	bypassBound = 6 * time.Second
	slowBound   = 10 * time.Second
	// hungSyncBound applies to a disk that still completes writes.
	hungSyncBound = 13 * time.Second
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

func (c *livenessTest) forbidPartitionChangesFor(d time.Duration) {
	before := c.image().Topic("t")
	time.Sleep(d)
	for id, p := range c.image().Topic("t").Partitions() {
		if p.PartitionEpoch != before.Partition(id).PartitionEpoch {
			c.t.Errorf("partition %d has changed from %+v to %+v", id, *before.Partition(id), *p)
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

func TestDemotedBrokerJoinsTheISRsAfterAnotherFault(t *testing.T) {
	for name, inject := range map[string]func(c *livenessTest) (undo func()){
		"broken link": func(c *livenessTest) func() {
			return c.network.cut(linksBetween(c.brokers[:1], c.brokers[1:2])...)
		},
		"sick broker": func(c *livenessTest) func() {
			c.running.Go(func() { c.brokers[0].hangFile(c.dirs()[0], time.Minute) })
			return func() {}
		},
	} {
		runSick(t, name, "cbbb", func(c *livenessTest) {
			req := operations.DemotionRequest{NodeID: int32(c.brokers[2].id)}
			_, err := admin.New(c.operator, admin.Options{}).AlterDemotion(c.ctx, req)
			c.must(err)
			c.await(isDemoted(c.brokers[2], operations.CauseManual))
			defer inject(c)()
			time.Sleep(2 * bypassBound)
			c.expectWritable()
			c.forbidPartitionChangesFor(20 * time.Second)
			if p := c.image().Partition(kafka.TopicPartition{Topic: "t"}); !slices.Contains(p.ISR, c.brokers[2].id) {
				c.t.Errorf("the ISR is %v", p.ISR)
			}
		})
	}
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

func TestHungDisksOfAllBrokersAreOnlyReported(t *testing.T) {
	runSick(t, "shared storage", "cbbb", func(c *livenessTest) {
		for _, m := range c.brokers {
			c.running.Go(func() { m.hangFile(c.dirs()[0], 30*time.Second) })
			time.Sleep(100 * time.Millisecond)
		}
		c.forbidDemotionFor(time.Minute)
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
		c.forbidPartitionChangesFor(time.Minute)
		c.must(isDemoted(victim, operations.CauseManual)(c.cluster))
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

var sickSeeds = sim.Seeds{End: 2}

// TestSickSeeds adds a sick node to each round of random faults. It keeps the default of replica.lag.time.max.ms,
// because the short time of the other tests often shrinks the ISRs before a node can be demoted.
func TestSickSeeds(t *testing.T) {
	for seed := sickSeeds.First; seed < sickSeeds.End; seed++ {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				rng, began := sim.NewRNG(seed), time.Now()
				l := randomLayout(rng)
				l.brokerProperties = map[string]string{"replica.lag.time.max.ms": "30000"}
				others := selectFaults(rng, l, "kill,restart,pause,one-way partition,broken link,resets,demotion,"+
					"reassignment,preferred election")
				c := startCluster(t, l)
				c.running.Go(c.countDemotions)
				c.runUnderLoad(rng, []workload{keptRecords, transactions}, func() {
					for range 2 {
						c.injectRound(rng, others, sim.Pick(rng, sickFaults()[1:]...))
					}
				})
				totals.seeds.Add(1)
				totals.time.Add(int64(time.Since(began)))
			})
		})
	}
}

// countDemotions adds the automatic demotions to the totals until the run ends.
func (c *cluster) countDemotions() {
	started := map[kafka.NodeID]time.Time{}
	for pause(c.ctx, 200*time.Millisecond) {
		image := c.image()
		for _, id := range image.DemotedNodes() {
			if d, _ := image.Demotion(id); d.Cause != operations.CauseManual && d.Started.After(started[id]) {
				started[id] = d.Started
				totals.demotions.Add(1)
			}
		}
	}
}

// sickFaults returns the faults after which a node still sends heartbeats. Each lasts long enough for a demotion. The
// first one is the manual demotion.
func sickFaults() []fault {
	return []fault{
		{"demotion", harmless, (*injection).demotion},
		{"hung file", weakens, (*injection).hungFile},
		{"slow machine", harmless, (*injection).slowMachine},
		{"flapping replication", harmless, (*injection).flappingReplication},
	}
}

func (s *injection) hungFile() {
	s.victim.hangFile(sim.Pick(s.RNG, s.dirs()...), hungSyncBound+s.UpTo(4*sessionTimeout))
}

// hangFile makes a node conclude that the disk of a log directory hangs, with all that follows from it, and returns
// after the duration d. Only a file of the test really hangs, because a goroutine that waits for the lock of a log
// would stop the virtual clock.
func (m *machine) hangFile(dir string, d time.Duration) {
	p, _ := m.current()
	probe := p.probe.Load()
	if probe == nil {
		return
	}
	p.mayExit.Store(true) // A shutdown may report the disk.
	name := filepath.Join(dir, "hung")
	file, err := probe.Disks.OpenFile(name, os.O_WRONLY|os.O_CREATE, 0o644)
	if err != nil {
		return
	}
	defer file.Close()
	defer p.files.Inject(faultfs.Fault{Kinds: []faultfs.Kind{faultfs.Write}, Path: name, Delay: d}).Remove()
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

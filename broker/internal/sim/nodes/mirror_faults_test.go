//go:build synctests

package nodes

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"moldau.dev/moldau/broker/internal/sim"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/extension/mirrortag"
)

// mirrorFaults selects the kinds of faults for one of two clusters. It leaves out flipped bits, which the comparison of
// the logs would find before the broker does.
func mirrorFaults(rng sim.RNG, l layout) []fault {
	return slices.DeleteFunc(selectFaults(rng, l, *only), func(f fault) bool { return f.name == "flipped bit" })
}

// linksBetween returns the links between two sets of machines, in both directions.
func linksBetween(these, those []*machine) (links []link) {
	for _, a := range these {
		for _, b := range those {
			links = append(links, link{a.host, b.host}, link{b.host, a.host})
		}
	}
	return links
}

// linkFault returns a fault that cuts or slows down some or all links between the clusters.
func (p *pair) linkFault() fault {
	all := linksBetween(p.primary.brokers, p.standby.brokers)
	return fault{"link between the clusters", harmless, func(s *injection) {
		links := sim.Sample(s.RNG, sim.Pick(s.RNG, 3, len(all)), all)
		if s.OneIn(3) {
			s.undoAtEnd(s.network.delay(s.UpTo(time.Second), links...))
		} else {
			s.undoAtEnd(s.network.cut(links...))
		}
	}}
}

// planFaults returns the faults of one round in each of the clusters, and the clusters in which a replica loses data.
func (p *pair) planFaults(clusters []*cluster) (plan map[*cluster][]fault, losing []*cluster) {
	plan = map[*cluster][]fault{}
	for _, c := range clusters {
		if len(p.choices[c]) == 0 || p.OneIn(3) {
			continue
		}
		var total severity
		plan[c], total = chooseFaults(p.RNG, p.choices[c])
		if total == losesData {
			losing = append(losing, c)
		}
	}
	if p.OneIn(3) {
		plan[p.standby] = append(plan[p.standby], p.linkFault())
	}
	return plan, losing
}

// consumersWait is how long a failback waits for consumers before it tells the operator to stop them.
const consumersWait = 30 * time.Second

// duringFaults injects a round of faults into the clusters, and meanwhile repeats an operation until it succeeds. That
// must happen within recoveryBound after the last fault, apart from one wait for running consumers.
func (p *pair) duringFaults(name string, operation func(context.Context) error, clusters ...*cluster) {
	p.standby.must(nil)
	plan, losing := p.planFaults(clusters)
	for _, c := range losing {
		c.await(recovered...)
	}
	var injections sync.WaitGroup
	for _, c := range clusters {
		rng := p.Fork()
		injections.Go(func() { c.injectTogether(rng, plan[c]) })
	}
	ctx, cancel := context.WithCancel(p.standby.ctx)
	defer cancel()
	p.standby.running.Go(func() {
		injections.Wait()
		pause(ctx, recoveryBound+consumersWait)
		cancel()
	})
	time.Sleep(p.UpTo(sessionTimeout))
	p.standby.repeatUntilSuccess(ctx, name, operation)
	injections.Wait()
	for _, c := range losing {
		c.await(recovered...)
	}
	p.awaitTruncation()
}

func (c *cluster) repeatUntilSuccess(ctx context.Context, name string, operation func(context.Context) error) {
	c.logEvent("%s begins", name)
	for began := time.Now(); ; {
		err := operation(ctx)
		c.logEvent("%s returns after %v: %v", name, time.Since(began), err)
		if err == nil {
			return
		}
		if !pause(ctx, time.Second) {
			c.must(fmt.Errorf("no progress: %s: %w", name, err))
		}
	}
}

// beginDisaster stops the primary cluster, separates it from the standby, or leaves it running. Before that, one of its
// brokers may become unreachable for the mirror, so that transactions arrive in part.
func (p *pair) beginDisaster() (end func()) {
	c, rng := p.primary, p.Fork()
	reconnect := c.network.cut(linksBetween(p.awaitTransaction(rng.UpTo(sessionTimeout)), p.standby.brokers)...)
	time.Sleep(rng.UpTo(sessionTimeout))
	links := linksBetween(c.machines, p.standby.machines)
	outage := fault{"outage", weakens, (*injection).killAll}
	if c.durable {
		outage.do = (*injection).blackout
	}
	f := sim.Pick(rng, outage, outage,
		fault{"split", harmless, func(s *injection) { s.undoAtEnd(s.network.cut(links...)) }},
		fault{"false alarm", harmless, func(*injection) {}})
	c.logEvent("disaster: %s", f.name)
	active, cancel := context.WithCancel(c.ctx)
	var injected sync.WaitGroup
	injected.Go(func() { f.do(&injection{cluster: c, RNG: rng, active: active}) })
	return func() {
		cancel()
		injected.Wait()
		reconnect()
	}
}

// awaitTransaction returns the source's leader of a partition as soon as the mirror has an open transaction in it. It
// returns no machine after the timeout.
func (p *pair) awaitTransaction(timeout time.Duration) []*machine {
	for began := time.Now(); time.Since(began) < timeout; time.Sleep(10 * time.Millisecond) {
		source, m := p.primary.leader(paymentsTopic, 0), p.standby.leader(paymentsTopic, 0)
		if source != nil && m != nil {
			log, err := m.log(kafka.TopicPartition{Topic: paymentsTopic})
			if err == nil && len(log.OpenTransactions()) > 0 {
				return []*machine{source}
			}
		}
	}
	return nil
}

func (s *injection) killAll() {
	for _, m := range s.machines {
		m.kill()
		defer m.release()
	}
	<-s.active.Done()
}

// divergeSource makes the source lose mirrored records in an unclean election. The partition must halt and keep these
// records, until a resync saves them.
func (p *pair) divergeSource() {
	source, tp := p.primary, kafka.TopicPartition{Topic: uncleanTopic}
	source.createTopic(uncleanTopic, 2, map[string]*string{"min.insync.replicas": new("1")})
	source.writeUnclean(p.IntN(3))
	replicas := source.image().Partition(tp).Replicas
	leader, follower := source.machines[replicas[0]-1], source.machines[replicas[1]-1]
	follower.kill()
	lost := source.writeUnclean(3)
	p.awaitMirror()
	p.standby.contentInvariant.Store(nil)
	// Without a connection, the mirror does not see the source's log while that is shorter than its own.
	reconnect := source.network.cut(sim.Pick(p.RNG, nil, linksBetween(source.brokers, p.standby.brokers))...)
	leader.kill()
	follower.release()
	source.await(follower.winsUncleanElection)
	leader.release()
	source.writeUnclean(sim.Pick(p.RNG, 0, 1, len(lost), 2*len(lost)))
	reconnect()
	p.standby.await(func(c *cluster) error {
		all, err := p.describe(c.ctx)
		if got := all[tp]; got.Halt != mirrortag.Diverged || got.End != lost[len(lost)-1].Offset+1 {
			return errors.Join(fmt.Errorf("%v has not halted at the lost records: %+v", tp, got), err)
		}
		return nil
	})
	p.standby.await(func(c *cluster) error { return p.failBack(c.ctx) })
	for _, r := range lost {
		if _, ok := p.history.saved.Load(identify(r)); !ok {
			source.must(fmt.Errorf("records are lost: the resync has not saved %v", identify(r)))
		}
	}
	p.awaitEqualLogs()
}

// writeUnclean writes n batches to the first partition of uncleanTopic.
func (c *cluster) writeUnclean(n int) (records []*kgo.Record) {
	cl := c.client(0)
	defer cl.Close()
	for range n {
		r := &kgo.Record{Topic: uncleanTopic, Value: fmt.Append(nil, time.Now().UnixNano())}
		c.must(cl.ProduceSync(c.ctx, r).FirstErr())
		records = append(records, r)
	}
	return records
}

func (m *machine) winsUncleanElection(c *cluster) error {
	if c.leader(uncleanTopic, 0) == m {
		return nil
	}
	_, err := c.admin.ElectLeaders(c.ctx, kadm.ElectLiveReplica, kadm.TopicsSet{uncleanTopic: {0: {}}})
	return errors.Join(fmt.Errorf("%v is not the leader of %s-0", m, uncleanTopic), err)
}

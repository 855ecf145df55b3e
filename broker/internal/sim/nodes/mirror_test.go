//go:build synctests

package nodes

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"moldau.dev/moldau/broker/internal/sim"
	"moldau.dev/moldau/internal/base/bubble"
	"moldau.dev/moldau/internal/client/admin"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/extension/mirrortag"
)

const (
	east, west = "east", "west"
	// moves is how often the applications move to the other cluster in one run.
	moves = 3
	// shortRetention is a delete.retention.ms that faults can outlast, so that the mirror may halt.
	shortRetention = 15 * time.Second
	// lagDelay is how old the evidence for a known lag may be.
	lagDelay = 7 * time.Second
)

var mirrorSeeds = sim.Seeds{End: 1}

// TestMirrorSeeds moves applications back and forth between two clusters, by failovers and promotions. After each move,
// a failback makes the former primary cluster the standby. Faults hit both clusters and the network between them.
func TestMirrorSeeds(t *testing.T) {
	for seed := mirrorSeeds.First; seed < mirrorSeeds.End; seed++ {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) { startPair(t, seed).run() })
		})
	}
}

// pair is a primary cluster and a standby that mirrors it. Only the test's goroutine may use it.
type pair struct {
	sim.RNG
	primary, standby *cluster
	// choices holds the kinds of faults of each cluster.
	choices         map[*cluster][]fault
	deleteRetention time.Duration
	history         *mirrorHistory
	// applications run in the primary cluster.
	applications *applications
	// isResyncing is true while a resync must be repeated.
	isResyncing bool
}

func startPair(t *testing.T, seed uint64) *pair {
	t.Helper()
	p := &pair{RNG: sim.NewRNG(seed), choices: map[*cluster][]fault{}}
	w := newWorld(t, sim.Pick(p.RNG, 200*time.Microsecond, 3*time.Millisecond))
	tier := randomTier(seed)
	tier.late, tier.backups = false, false
	p.primary = p.startCluster(w, east, tier)
	p.standby = p.startCluster(w, west, sim.Pick(p.RNG, tier, tier, tierLayout{}))
	w.network.delay(p.UpTo(50*time.Millisecond), linksBetween(p.primary.machines, p.standby.machines)...)
	p.deleteRetention = sim.Pick(p.RNG, shortRetention, time.Hour, time.Hour)
	p.primary.createMirroredTopics(p.deleteRetention)
	p.history = &mirrorHistory{
		table: p.primary.table, transactions: p.primary.transactions, partial: map[string]bool{},
	}
	return p
}

func (p *pair) startCluster(w *world, name string, tier tierLayout) *cluster {
	l := randomLayout(p.RNG)
	l.name, l.tier, l.roles = name, tier, sim.Pick(p.RNG, "xxx", "xxx", "cbbb", "xxxb")
	c := w.addCluster(l)
	c.boot(c.machines...)
	c.await(recovered...)
	p.choices[c] = mirrorFaults(p.RNG, l)
	return c
}

func (p *pair) run() {
	began := time.Now()
	p.startApplications()
	time.Sleep(p.UpTo(10 * time.Second))
	p.standby.must(p.admin().PutMirror(p.standby.ctx, mirrortag.PutArgs{Spec: *p.spec(), Create: true}))
	p.standby.watchPrefix(p.primary)
	p.awaitMirror()
	for range moves {
		for range p.IntN(3) {
			p.duringFaults("mirror", p.checkLags, p.primary, p.standby)
		}
		if p.OneIn(2) {
			p.isolateSourceBroker()
		}
		if p.OneIn(2) {
			p.primary.awaitRecovery()
			p.awaitMirror()
		}
		sim.Pick(p.RNG, p.failOver, p.failOver, p.promote)()
	}
	p.primary.awaitRecovery()
	p.applications.stop()
	p.primary.verifyHistory(p.RNG, p.history)
	p.awaitEqualLogs()
	p.standby.verifyHistory(p.RNG, p.history)
	p.divergeSource()
	totals.partialTransactions.Add(int64(len(p.history.partial)))
	totals.seeds.Add(1)
	totals.time.Add(int64(time.Since(began)))
}

func (p *pair) startApplications() {
	p.applications = p.primary.startApplications(p.RNG, p.history.beginTerm())
}

// admin returns a new client of the standby, as each command has its own.
func (p *pair) admin() *admin.Client { return admin.New(p.standby.operator, admin.Options{}) }

// mirror selects topics of the standby's mirror, or all of them.
func (p *pair) mirror(topics ...string) mirrortag.Selection {
	return mirrortag.Selection{Mirror: p.primary.name, Topics: topics}
}

func (p *pair) spec() *mirrortag.Spec {
	return &mirrortag.Spec{
		Name:   p.primary.name,
		Source: map[string]string{"bootstrap.servers": strings.Join(p.primary.brokerAddresses(), ",")},
		Groups: mirrortag.Filter{Include: []string{mirroredGroup}},
	}
}

// failOver moves the applications during a disaster. Their old instances write again when their cluster returns.
func (p *pair) failOver() {
	old, endDisaster := p.applications, p.beginDisaster()
	p.standby.contentInvariant.Store(nil)
	for _, topics := range [][]string{{keptTopic}, nil}[p.IntN(2):] {
		p.duringFaults("failover", func(ctx context.Context) error {
			report, err := p.admin().FailoverMirror(ctx, admin.StopMirrorRequest{Selection: p.mirror(topics...)})
			if err == nil {
				p.standby.logEvent("report %+v", *report)
				old.term.failedOver(report.Topics)
				p.standby.check(old.term.checkReport(report.Topics))
			}
			return err
		}, p.standby)
	}
	for tp, offset := range p.standby.groupOffsets() {
		if end := old.term.cuts[tp]; offset > end {
			p.standby.must(fmt.Errorf("the group skips records: it has offset %d of %v, which ends at %d",
				offset, tp, end))
		}
	}
	p.standby.await((*cluster).noOpenTransactions)
	p.primary, p.standby = p.standby, p.primary
	p.startApplications()
	time.Sleep(p.UpTo(2 * sessionTimeout))
	endDisaster()
	p.standby.awaitRecovery()
	if p.OneIn(2) {
		old.stop()
	}
	p.duringFaults("failback", func(ctx context.Context) error {
		err := p.failBack(ctx)
		if errors.Is(err, admin.ErrRunningConsumers) {
			old.stop()
		}
		return err
	}, p.primary, p.standby)
	old.stop()
	totals.failovers.Add(1)
}

// promote moves the applications without a loss.
func (p *pair) promote() {
	p.applications.stop()
	p.duringFaults("promote", func(ctx context.Context) error {
		if err := p.resyncMissedDeletes(ctx); err != nil {
			return err
		}
		_, err := p.admin().PromoteMirror(ctx, admin.StopMirrorRequest{Selection: p.mirror()})
		return err
	}, p.primary, p.standby)
	p.standby.contentInvariant.Store(nil)
	p.standby.verifyHistory(p.RNG, p.history)
	// The group may be ahead where it has not run since it left the standby. verifyHistory has found no skipped record.
	got := p.standby.groupOffsets()
	for tp, want := range p.primary.groupOffsets() {
		if got[tp] < want {
			p.standby.must(fmt.Errorf("the group has offset %d of %v after the promotion, want %d", got[tp], tp, want))
		}
	}
	p.primary, p.standby = p.standby, p.primary
	p.startApplications()
	p.duringFaults("failback", p.failBack, p.primary, p.standby)
	totals.promotions.Add(1)
}

// failBack makes the standby follow the primary cluster. It suspends the invariants until awaitTruncation.
func (p *pair) failBack(ctx context.Context) error {
	cl := p.admin()
	plan, err := cl.PlanFailback(ctx, admin.FailbackRequest{Selection: p.mirror(), Spec: p.spec()})
	if err != nil {
		return err
	}
	p.standby.discarding.Store(true)
	err = cl.Failback(ctx, plan, &saver{p.history, map[recordID]admin.DiscardKind{}})
	p.standby.logEvent("differences %+v", plan.Topics)
	return err
}

// awaitTruncation waits until all replicas have completed a failback, if there was one.
func (p *pair) awaitTruncation() {
	if p.standby.discarding.Load() {
		p.standby.await(recovered...)
		p.standby.watchPrefix(p.primary)
		p.standby.discarding.Store(false)
	}
}

// saver adds the records that a failback discards to the history.
type saver struct {
	history *mirrorHistory
	pending map[recordID]admin.DiscardKind
}

func (s *saver) Save(r *kgo.Record, kind admin.DiscardKind) error {
	s.pending[identify(r)] = kind
	return nil
}

func (s *saver) Commit() error {
	for id, kind := range s.pending {
		s.history.saved.Store(id, kind)
	}
	totals.savedRecords.Add(int64(len(s.pending)))
	return nil
}

// describe returns the status of each partition of the mirror.
func (p *pair) describe(ctx context.Context) (map[kafka.TopicPartition]mirrortag.Partition, error) {
	m, err := p.admin().DescribeMirror(ctx, mirrortag.DescribeArgs{Selection: p.mirror(), Partitions: true})
	if err != nil {
		return nil, err
	}
	all := map[kafka.TopicPartition]mirrortag.Partition{}
	for _, t := range m.Topics {
		for _, status := range t.Partitions {
			all[kafka.TopicPartition{Topic: t.Name, Partition: status.Partition}] = status
		}
	}
	return all, nil
}

// checkLags checks for some seconds that each known lag accounts for all records that the source has acknowledged,
// apart from those of the last moments.
func (p *pair) checkLags(ctx context.Context) error {
	for began := time.Now(); time.Since(began) < 2*lagDelay && pause(ctx, time.Second); {
		asked := time.Now()
		all, _ := p.describe(ctx) // An error makes no statement.
		for tp, status := range all {
			acked := p.applications.term.endAt(tp, asked.Add(-lagDelay))
			if status.Lag != mirrortag.UnknownLag && status.End+status.Lag.Records < acked {
				p.standby.must(fmt.Errorf("false statement: %v has the status %+v, but the source has acknowledged "+
					"offset %d more than %v ago", tp, status, acked-1, lagDelay))
			}
		}
	}
	return nil
}

// isolateSourceBroker separates a broker from the rest of its cluster, but not from the mirror. It goes on acting as
// the leader of partitions that have new leaders.
func (p *pair) isolateSourceBroker() {
	p.primary.awaitRecovery()
	m := sim.Pick(p.RNG, p.primary.brokers...)
	others := slices.DeleteFunc(slices.Clone(p.primary.machines), func(other *machine) bool { return other == m })
	p.primary.logEvent("%v becomes a stale leader", m)
	defer p.primary.network.cut(linksBetween([]*machine{m}, others)...)()
	time.Sleep(2 * sessionTimeout)
	p.standby.must(p.checkLags(p.standby.ctx))
}

// resyncMissedDeletes follows the hint of a partition that has halted because of shortRetention.
func (p *pair) resyncMissedDeletes(ctx context.Context) error {
	all, err := p.describe(ctx)
	for tp, status := range all {
		if status.Halt == mirrortag.MissedDeletes && p.deleteRetention == shortRetention {
			p.standby.logEvent("resync, because %v has halted: %s", tp, status.Error)
			p.isResyncing = true
		}
	}
	if p.isResyncing {
		err = p.failBack(ctx)
		p.isResyncing = err != nil
	}
	return err
}

// awaitMirror waits until each partition reports that it has the records that the source has now.
func (p *pair) awaitMirror() {
	began := time.Now()
	p.standby.await(func(c *cluster) error { return p.resyncMissedDeletes(c.ctx) }, func(c *cluster) error {
		all, err := p.describe(c.ctx)
		return p.primary.eachUserPartition(func(tp kafka.TopicPartition) error {
			if all[tp].CompleteAtMs < began.UnixMilli() {
				return errors.Join(fmt.Errorf("the mirror is behind: %+v", all[tp]), err)
			}
			return nil
		})
	})
	p.standby.logEvent("the mirror has caught up after %v", time.Since(began))
	p.awaitTruncation()
}

func (p *pair) awaitEqualLogs() {
	p.awaitMirror()
	p.standby.await(append(slices.Clone(quiescent), p.primary.isCopiedTo)...)
}

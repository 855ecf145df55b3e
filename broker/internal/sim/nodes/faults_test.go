//go:build synctests

package nodes

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/broker/internal/sim"
	"moldau.dev/moldau/internal/base/vfs/faultfs"
	"moldau.dev/moldau/internal/base/vfs/memfs"
	"moldau.dev/moldau/internal/kafka"
)

// fault is a kind of failure that a test can inject. Its do function injects the failure and returns when it has ended.
type fault struct {
	name     string
	severity severity
	do       func(*injection)
}

// severity classifies faults by the damage they can do. It determines which faults may be injected at the same time
// without exceeding Kafka's durability guarantees.
//
// With min.insync.replicas=2, one replica may lose records only while the other replicas are known to have all
// committed records (KIP-966).
type severity int

const (
	harmless severity = iota
	// weakens is the severity of a fault that reduces redundancy but loses no acknowledged records. Such a fault may
	// cause an unclean shutdown or shrink the controller quorum.
	weakens
	// losesData marks a fault that makes a node lose acknowledged records.
	losesData
)

// faults returns the faults that a cluster with the given layout must survive.
func faults(l layout) []fault {
	all := []fault{
		{"kill", weakens, (*injection).kill},
		{"restart", weakens, (*injection).restart},
		{"restart storm", weakens, (*injection).restartStorm},
		{"disk error", weakens, (*injection).diskError},
		{"full disk", weakens, (*injection).fullDisk},
		{"new disk", losesData, (*injection).replaceDisk},
		{"flipped bit", losesData, (*injection).flippedBit},
		{"full outage", losesData, (*injection).fullOutage},
		{"min.insync.replicas", harmless, (*injection).changeMinISR},
		{"pause", harmless, (*injection).freeze},
		{"partition", harmless, (*injection).partition},
		{"one-way partition", harmless, (*injection).oneWayPartition},
		{"broken link", harmless, (*injection).brokenLink},
		{"delay and reorder", harmless, (*injection).delay},
		{"resets", harmless, (*injection).resetConnections},
		{"firewall", harmless, (*injection).firewall},
		{"clock jump", harmless, (*injection).clockJump},
		{"reassignment", harmless, (*injection).reassignment},
		{"log directory move", harmless, (*injection).logDirMove},
		{"throttle", harmless, (*injection).throttle},
		{"preferred election", harmless, (*injection).preferredElection},
		{"unclean election", harmless, (*injection).uncleanElection},
	}
	all = slices.Concat(all, sickFaults(), storeFaults(l), disklessFaults(l))
	if l.dynamicQuorum {
		all = append(all, fault{"voter removed", weakens, (*injection).removeVoter})
	}
	if l.durable {
		return append(all, fault{"power failure", weakens, (*injection).powerFailure}, fault{
			"blackout", weakens, (*injection).blackout,
		})
	}
	return append(all, fault{"power failure", losesData, (*injection).powerFailure})
}

// chooseFaults returns up to four faults that may overlap in time, and their highest severity.
func chooseFaults(rng sim.RNG, choices []fault) (chosen []fault, total severity) {
	for range 1 + rng.IntN(4) {
		if f := sim.Pick(rng, choices...); total+f.severity <= losesData {
			chosen, total = append(chosen, f), max(total, f.severity)
		}
	}
	return chosen, total
}

// injectRound injects up to four randomly chosen faults that overlap in time. It may return before the cluster has
// recovered from them. The additional faults must be harmless.
func (c *cluster) injectRound(rng sim.RNG, choices []fault, additional ...fault) {
	chosen, total := chooseFaults(rng, choices)
	if total == losesData {
		c.awaitRecovery()
	}
	c.injectTogether(rng, append(chosen, additional...))
	if total == losesData {
		c.await((*cluster).allServing, (*cluster).uncleanTopicHasLeaders)
	}
	if total == losesData || rng.OneIn(3) {
		c.awaitRecovery()
	}
}

// injectTogether injects faults that overlap in time, and returns when all of them have ended.
func (c *cluster) injectTogether(rng sim.RNG, chosen []fault) {
	var injections sync.WaitGroup
	for _, f := range chosen {
		rng := rng.Fork()
		injections.Go(func() {
			pause(c.ctx, rng.UpTo(sessionTimeout))
			c.inject(rng, f, c.randomVictim(rng),
				rng.UpTo(sim.Pick(rng, time.Second, 2*sessionTimeout, 4*sessionTimeout)))
		})
	}
	injections.Wait()
}

// uncleanTopicHasLeaders requests an unclean election for a partition of uncleanTopic whose only in-sync replica has
// lost its log, which min.insync.replicas=1 allows. The partition then waits for this decision of an operator. In all
// other cases the controller must find a leader by itself.
func (c *cluster) uncleanTopicHasLeaders() error {
	return c.eachPartition(func(tp kafka.TopicPartition, p *metadata.Partition) error {
		if tp.Topic != uncleanTopic || p.Leader != kafka.NoNode {
			return nil
		}
		for _, id := range slices.Concat(p.ELR, p.LastKnownELR, p.FormerISR) {
			if _, err := c.machines[id-1].log(tp); err == nil {
				return fmt.Errorf("there is no leader, although broker %d has its log: %+v", id, *p)
			}
		}
		_, err := c.admin.ElectLeaders(c.ctx, kadm.ElectLiveReplica, kadm.TopicsSet{tp.Topic: {tp.Partition: {}}})
		return errors.Join(errors.New("there is no leader"), err)
	})
}

// randomVictim picks the target of a fault. It prefers the active controller, coordinators and partition leaders.
func (c *cluster) randomVictim(rng sim.RNG) *machine {
	return cmp.Or(c.leader(sim.Pick(rng, kafka.ClusterMetadataTopic, kafka.ConsumerOffsetsTopic,
		kafka.TransactionStateTopic, keptTopic, kafka.ShareGroupStateTopic, ""), 0), sim.Pick(rng, c.machines...))
}

// injection holds the state of a fault while it is being injected, including the target machine.
type injection struct {
	*cluster
	sim.RNG
	victim *machine
	// active is canceled when the fault should end.
	active context.Context
}

func (c *cluster) inject(rng sim.RNG, f fault, victim *machine, duration time.Duration) {
	active, cancel := context.WithTimeout(c.ctx, duration)
	defer cancel()
	c.logEvent("%s (%v) for %v", f.name, victim, duration.Round(time.Millisecond))
	f.do(&injection{cluster: c, RNG: rng, victim: victim, active: active})
	c.logEvent("%s (%v) is over", f.name, victim)
	totals.faults.Add(1)
}

// undoAtEnd blocks until the injected fault is due to end, and then calls undo.
func (s *injection) undoAtEnd(undo func()) {
	<-s.active.Done()
	undo()
}

// crashDuringDiskIO calls crash just before a randomly chosen disk write on one of the machines. If the machines do not
// write, it calls crash after the timeout.
//
// Before the crash, it blocks all fsync calls and lets the other goroutines run as far as they can. This exposes code
// that continues without waiting for an fsync.
func (c *cluster) crashDuringDiskIO(rng sim.RNG, timeout time.Duration, crash func(), machines ...*machine) {
	var left atomic.Int32
	left.Store(1 + rng.Int32N(30))
	reached, crashed := make(chan faultfs.Op, 1), make(chan struct{})
	defer close(crashed)
	for _, m := range machines {
		p, _ := m.current()
		p.files.SetHook(func(op faultfs.Op) {
			if !op.Kind.IsMutation() {
				return
			}
			if n := left.Add(-1); n == 0 {
				reached <- op
				<-crashed
			} else if n < 0 && op.Kind == faultfs.Sync {
				<-crashed
			}
		})
	}
	select {
	case op := <-reached:
		for range 500 {
			runtime.Gosched()
		}
		c.logEvent("crash of %v before %v", machines, op)
	case <-time.After(timeout):
		c.logEvent("crash of %v", machines)
	}
	crash()
}

// crashDuringDiskIO is like cluster.crashDuringDiskIO, with a random timeout of at most a second.
func (s *injection) crashDuringDiskIO(crash func(), machines ...*machine) {
	s.cluster.crashDuringDiskIO(s.RNG, s.UpTo(time.Second), crash, machines...)
}

func (s *injection) kill() {
	s.crashDuringDiskIO(s.victim.kill, s.victim)
	s.undoAtEnd(s.victim.release)
}

func (s *injection) restart() {
	s.victim.hold()
	p, _ := s.victim.current()
	p.terminate()
	s.undoAtEnd(s.victim.release)
}

func (s *injection) restartStorm() {
	for pause(s.active, s.UpTo(2*time.Second)) {
		s.crashDuringDiskIO(s.victim.kill, s.victim)
		s.victim.release()
		s.victim = s.randomVictim(s.RNG)
	}
}

func (s *injection) powerFailure() { s.cutPower(s.victim) }

func (s *injection) blackout() { s.cutPower(s.machines...) }

// cutPower simulates a power failure of the given machines. Other nodes see no connection reset, but responses that are
// in flight to clients may still arrive. The machines then restart one at a time.
func (s *injection) cutPower(machines ...*machine) {
	undo, arrives := map[*machine]func(){}, sim.Pick(s.RNG, nil, s.clientHosts)
	s.crashDuringDiskIO(func() {
		for _, m := range machines {
			out, in := s.network.boundaryLinks(m.host)
			undo[m] = s.network.cut(slices.DeleteFunc(append(out, in...), func(w link) bool {
				return slices.Contains(arrives, w.to)
			})...)
		}
		for _, m := range machines {
			m.kill()
			m.losePageCache(memfs.CrashOptions{
				Seed:        s.Uint64(),
				KeepPercent: sim.Pick(s.RNG, 0, 0, 50, 90),
				TearPercent: 20,
			})
		}
	}, machines...)
	<-s.active.Done()
	for _, m := range sim.Sample(s.RNG, len(machines), machines) {
		pause(s.ctx, s.UpTo(time.Second))
		undo[m]()
		m.release()
	}
}

// fullOutage kills all nodes at once. One of them also loses its unsynced data or its whole disk. The nodes restart in
// random order, some of them only after their broker sessions have expired.
func (s *injection) fullOutage() {
	s.crashDuringDiskIO(func() {
		for _, m := range s.machines {
			m.kill()
		}
	}, s.machines...)
	if !s.victim.isController && s.OneIn(2) {
		s.victim.insertDisk()
	} else {
		s.victim.losePageCache(memfs.CrashOptions{
			Seed:        s.Uint64(),
			KeepPercent: sim.Pick(s.RNG, 0, 50),
			TearPercent: 20,
		})
	}
	<-s.active.Done()
	for _, m := range sim.Sample(s.RNG, len(s.machines), s.machines) {
		pause(s.ctx, s.UpTo(sim.Pick(s.RNG, time.Second, 2*sessionTimeout)))
		m.release()
	}
}

// changeMinISR repeatedly sets min.insync.replicas to 2, so that configuration changes coincide with other faults. It
// never sets a lower value, because acknowledged records could then be lost and the test would fail.
func (s *injection) changeMinISR() {
	config := []kadm.AlterConfig{{Name: "min.insync.replicas", Value: new("2")}}
	for pause(s.active, s.UpTo(time.Second)) {
		_, _ = s.admin.AlterBrokerConfigs(s.active, config)
	}
}

// diskError injects I/O errors and then restarts the node, because a failed log directory stays offline until a
// restart.
func (s *injection) diskError() {
	p, _ := s.victim.current()
	p.mayExit.Store(true)
	f := faultfs.Fault{
		Kinds: sim.Pick(s.RNG, nil, []faultfs.Kind{faultfs.Write}, []faultfs.Kind{faultfs.Read},
			[]faultfs.Kind{faultfs.Sync, faultfs.SyncDir}),
		Path:  sim.Pick(s.RNG, "", s.dirs()[s.logDirs-1]+"/*/*"),
		Skip:  s.IntN(20),
		Times: s.IntN(2),
		Torn:  s.OneIn(2),
		Err:   syscall.EIO,
	}
	s.logEvent("%v has the disk fault %+v", s.victim, f)
	s.undoAtEnd(p.files.Inject(f).Remove)
	p.terminate()
}

func (s *injection) fullDisk() { s.undoAtEnd(s.victim.fillDisk()) }

// replaceDisk restarts a node with an empty disk. A voter's disk is replaced only if the quorum is dynamic and has
// other voters.
func (s *injection) replaceDisk() {
	s.victim.kill()
	if !s.victim.isController || s.dynamicQuorum && len(s.controllers) > 1 {
		s.victim.insertDisk()
	}
	s.undoAtEnd(s.victim.release)
}

// freeze simulates a paused process by isolating the node from the network. Its connections stay open, and it receives
// all messages late. Unlike in a paused process, its timers keep running.
func (s *injection) freeze() { s.undoAtEnd(s.network.isolate(s.victim.host)) }

func (s *injection) partition() {
	s.undoAtEnd(s.network.isolate(s.victim.host, sim.Pick(s.RNG, s.network.hosts...),
		sim.Pick(s.RNG, s.clientHosts...)))
}

func (s *injection) oneWayPartition() {
	out, in := s.network.boundaryLinks(s.victim.host, sim.Pick(s.RNG, s.clientHosts...))
	s.undoAtEnd(s.network.cut(sim.Pick(s.RNG, out, in)...))
}

func (s *injection) brokenLink() {
	out, in := s.network.boundaryLinks(s.victim.host)
	s.undoAtEnd(s.network.cut(sim.Sample(s.RNG, 2, append(out, in...))...))
}

// delay repeatedly adds latency to a random subset of the target node's network links, so that messages on different
// connections arrive out of order.
func (s *injection) delay() {
	out, in := s.network.boundaryLinks(s.victim.host)
	for s.active.Err() == nil {
		undo := s.network.delay(s.UpTo(sim.Pick(s.RNG, 100*time.Millisecond, sessionTimeout)),
			sim.Sample(s.RNG, len(out), slices.Concat(out, in))...)
		pause(s.active, s.UpTo(time.Second))
		undo()
	}
	pause(s.ctx, sessionTimeout) // Wait until the last delayed message has arrived.
}

func (s *injection) resetConnections() {
	for pause(s.active, s.UpTo(500*time.Millisecond)) {
		for _, conn := range s.victim.host.Conns() {
			if s.OneIn(2) {
				conn.Reset()
			}
		}
	}
}

// firewall makes the outgoing connections of the target node fail, so that the node wrongly concludes that its peers
// are down.
func (s *injection) firewall() {
	s.victim.rejecting.Add(1)
	defer s.victim.rejecting.Add(-1)
	s.resetConnections()
}

// clockJump shifts the producers' clock by up to 30 minutes. That changes the record timestamps, which determine when
// log segments roll. It cannot shift a node's clock, because all nodes share the testing/synctest clock. Package
// sim/cores tests that case.
func (s *injection) clockJump() {
	s.clockError.Store(int64(s.UpTo(time.Hour) - 30*time.Minute))
	s.undoAtEnd(func() { s.clockError.Store(0) })
}

// reassignment repeatedly starts, replaces and cancels partition reassignments.
func (s *injection) reassignment() {
	for pause(s.active, s.UpTo(time.Second)) {
		topic := sim.Pick(s.RNG, keptTopic, trimmedTopic, balancesTopic, kafka.ConsumerOffsetsTopic,
			kafka.TransactionStateTopic, kafka.ShareGroupStateTopic)
		if s.tier.enabled && s.OneIn(2) {
			topic = sim.Pick(s.RNG, compactedTopic, paymentsTopic, kafka.RemoteLogMetadataTopic)
		}
		topic = s.preferDelayTopics(topic)
		partition := s.Int32N(partitions)
		var replicas []int32
		for _, m := range sim.Sample(s.RNG, sim.Pick(s.RNG, 0, 2, 3, 3, 3), s.brokers) {
			replicas = append(replicas, int32(m.id))
		}
		var req kadm.AlterPartitionAssignmentsReq
		req.Assign(topic, partition, replicas)
		_, err := s.admin.AlterPartitionAssignments(s.active, req)
		s.logEvent("reassign %s-%d to %v: %v", topic, partition, replicas, err)
	}
}

// logDirMove makes all brokers move replicas between log directories, so that any crash may interrupt a move.
func (s *injection) logDirMove() {
	for pause(s.active, s.UpTo(500*time.Millisecond)) {
		dir := sim.Pick(s.RNG, s.dirs()...)
		topic := sim.Pick(s.RNG, keptTopic, trimmedTopic, uncleanTopic, recreatedTopic, balancesTopic,
			kafka.ConsumerOffsetsTopic)
		if s.tier.enabled && s.OneIn(2) {
			topic = sim.Pick(s.RNG, compactedTopic, paymentsTopic, expiringTopic)
		}
		topic = s.preferDelayTopics(topic)
		_, err := s.admin.AlterAllReplicaLogDirs(s.active, kadm.AlterReplicaLogDirsReq{dir: {topic: {0: {}}}})
		s.logEvent("move %s-0 to %s: %v", topic, dir, err)
	}
}

// throttle sets replication throttles and never removes them. The rate slows down reassignments, but is high enough for
// them to finish before the test times out.
func (s *injection) throttle() {
	rate, all := new("100000"), new("*")
	_, _ = s.admin.AlterTopicConfigs(s.active, []kadm.AlterConfig{
		{Name: "leader.replication.throttled.replicas", Value: all},
		{Name: "follower.replication.throttled.replicas", Value: all},
	}, keptTopic, trimmedTopic)
	for _, m := range s.brokers {
		_, _ = s.admin.AlterBrokerConfigs(s.active, []kadm.AlterConfig{
			{Name: "leader.replication.throttled.rate", Value: rate},
			{Name: "follower.replication.throttled.rate", Value: rate},
			{Name: "replica.alter.log.dirs.io.max.bytes.per.second", Value: rate},
		}, int32(m.id))
	}
}

func (s *injection) preferredElection() {
	for pause(s.active, s.UpTo(time.Second)) {
		_, _ = s.admin.ElectLeaders(s.active, kadm.ElectPreferredReplica, nil)
	}
}

// uncleanElection isolates a follower, so that the leader commits records as the only ISR member. It then isolates the
// leader and forces the election of the out-of-sync follower.
func (s *injection) uncleanElection() {
	p := s.image().Partition(kafka.TopicPartition{Topic: uncleanTopic})
	if p == nil {
		return
	}
	for _, id := range sim.Sample(s.RNG, 2, p.Replicas) {
		undo := s.network.isolate(s.machines[id-1].host)
		isolated, cancel := context.WithTimeout(s.ctx, 2*sessionTimeout)
		for pause(isolated, time.Second) {
			_, _ = s.admin.ElectLeaders(isolated, kadm.ElectLiveReplica, kadm.TopicsSet{uncleanTopic: {0: {}}})
		}
		cancel()
		undo()
	}
}

// removeVoter removes a controller from the quorum. The controller rejoins automatically.
func (s *injection) removeVoter() {
	parts, serves := s.victim.components()
	if !serves {
		return
	}
	voter := sim.Pick(s.RNG, parts.Raft.Voters()...)
	req := kmsg.NewPtrRemoveRaftVoterRequest()
	req.VoterID = int32(voter.ID)
	req.VoterDirectoryID = voter.DirectoryID
	resp, err := req.RequestWith(s.active, s.operator)
	s.logEvent("remove voter %d: %+v, %v", voter.ID, resp, err)
}

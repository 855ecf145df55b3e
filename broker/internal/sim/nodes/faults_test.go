//go:build synctests

package nodes

import (
	"cmp"
	"context"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker"
	"moldau.dev/moldau/broker/internal/sim"
	"moldau.dev/moldau/internal/base/vfs/faultfs"
	"moldau.dev/moldau/internal/base/vfs/memfs"
	"moldau.dev/moldau/internal/kafka"
)

// fault is something that goes wrong. Its function returns when that is over.
type fault struct {
	name string
	harm harm
	do   func(*strike)
}

// harm says which faults may come together without voiding what Kafka promises: with
// min.insync.replicas=2 one replica may lose records while the others are known to have theirs (KIP-966).
type harm int

const (
	harmless harm = iota
	// weakens may end a process uncleanly, or make the quorum smaller.
	weakens
	// loses takes from a node what it has acknowledged.
	loses
)

// faults returns those that a cluster has to survive.
func faults(l layout) []fault {
	all := []fault{
		{"kill", weakens, (*strike).kill},
		{"restart", weakens, (*strike).restart},
		{"restart storm", weakens, (*strike).restartStorm},
		{"disk error", weakens, (*strike).diskError},
		{"full disk", weakens, (*strike).fullDisk},
		{"new disk", loses, (*strike).newDisk},
		{"full outage", loses, (*strike).fullOutage},
		{"min.insync.replicas", harmless, (*strike).changeMinISR},
		{"pause", harmless, (*strike).silence},
		{"partition", harmless, (*strike).partition},
		{"one-way partition", harmless, (*strike).oneWayPartition},
		{"broken link", harmless, (*strike).brokenLink},
		{"delay and reorder", harmless, (*strike).delay},
		{"resets", harmless, (*strike).resets},
		{"firewall", harmless, (*strike).firewall},
		{"clock jump", harmless, (*strike).clockJump},
		{"reassignment", harmless, (*strike).reassignment},
		{"log directory move", harmless, (*strike).logDirMove},
		{"throttle", harmless, (*strike).throttle},
		{"preferred election", harmless, (*strike).preferredElection},
		{"unclean election", harmless, (*strike).uncleanElection},
	}
	if l.dynamicQuorum {
		all = append(all, fault{"voter removed", weakens, (*strike).removeVoter})
	}
	if l.durable {
		return append(all, fault{"power failure", weakens, (*strike).powerFailure}, fault{"blackout", weakens, (*strike).blackout})
	}
	return append(all, fault{"power failure", loses, (*strike).powerFailure})
}

// round lets up to four faults overlap. The next round may begin before the cluster has recovered.
func (c *cluster) round(d sim.Dice, choices []fault) {
	var chosen []fault
	var total harm
	for range 1 + d.IntN(4) {
		if f := sim.Pick(d, choices...); total+f.harm <= loses {
			chosen, total = append(chosen, f), max(total, f.harm)
		}
	}
	if total == loses {
		c.awaitRecovery()
	}
	var striking sync.WaitGroup
	for _, f := range chosen {
		d := d.Fork()
		striking.Go(func() {
			pause(c.ctx, d.UpTo(sessionTimeout))
			c.strike(d, f, c.anyVictim(d), d.UpTo(sim.Pick(d, time.Second, 2*sessionTimeout, 4*sessionTimeout)))
		})
	}
	striking.Wait()
	if total == loses || d.OneIn(3) {
		c.awaitRecovery()
	}
}

// anyVictim prefers who has something to lose.
func (c *cluster) anyVictim(d sim.Dice) *machine {
	return cmp.Or(c.leader(sim.Pick(d, kafka.ClusterMetadataTopic, kafka.ConsumerOffsetsTopic, kafka.TransactionStateTopic, keptTopic, kafka.ShareGroupStateTopic, ""), 0), sim.Pick(d, c.machines...))
}

// strike is one occurrence of a fault.
type strike struct {
	*cluster
	sim.Dice
	victim *machine
	// during ends when the fault is to.
	during context.Context
}

func (c *cluster) strike(d sim.Dice, f fault, victim *machine, duration time.Duration) {
	during, cancel := context.WithTimeout(c.ctx, duration)
	defer cancel()
	c.note("%s (%v) for %v", f.name, victim, duration.Round(time.Millisecond))
	f.do(&strike{cluster: c, Dice: d, victim: victim, during: during})
	c.note("%s (%v) is over", f.name, victim)
	totals.faults.Add(1)
}

// until calls heal when the time of the fault is over.
func (s *strike) until(heal func()) {
	<-s.during.Done()
	heal()
}

// midway calls crash just before one of the next changes to the machines' disks, or after a while if there
// are none. Their syncs hang from then on, and all else gets as far as it can without time: so it shows who
// does not wait for them.
func (s *strike) midway(crash func(), machines ...*machine) {
	var left atomic.Int32
	left.Store(1 + s.Int32N(30))
	reached, crashed := make(chan faultfs.Op, 1), make(chan struct{})
	defer close(crashed)
	for _, m := range machines {
		p, _ := m.current()
		p.files.SetHook(func(op faultfs.Op) {
			if !op.Kind.Changes() {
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
		s.note("crash of %v before %v", machines, op)
	case <-time.After(s.UpTo(time.Second)):
		s.note("crash of %v", machines)
	}
	crash()
}

func (s *strike) kill() {
	s.midway(s.victim.kill, s.victim)
	s.until(s.victim.release)
}

func (s *strike) restart() {
	s.victim.hold()
	p, _ := s.victim.current()
	p.terminate()
	s.until(s.victim.release)
}

func (s *strike) restartStorm() {
	for pause(s.during, s.UpTo(2*time.Second)) {
		s.midway(s.victim.kill, s.victim)
		s.victim.release()
		s.victim = s.anyVictim(s.Dice)
	}
}

func (s *strike) powerFailure() { s.cutPower(s.victim) }

func (s *strike) blackout() { s.cutPower(s.machines...) }

// cutPower ends machines without a word to other nodes; what is on its way to clients may arrive. They come
// back one by one.
func (s *strike) cutPower(machines ...*machine) {
	heal, arrives := map[*machine]func(){}, sim.Pick(s.Dice, nil, s.clientHosts)
	s.midway(func() {
		for _, m := range machines {
			out, in := s.network.border(m.host)
			heal[m] = s.network.cut(slices.DeleteFunc(append(out, in...), func(w way) bool { return slices.Contains(arrives, w.to) })...)
		}
		for _, m := range machines {
			m.kill()
			m.loseCache(memfs.CrashOptions{Seed: s.Uint64(), KeepPercent: sim.Pick(s.Dice, 0, 0, 50, 90), TearPercent: 20})
		}
	}, machines...)
	<-s.during.Done()
	for _, m := range sim.Some(s.Dice, len(machines), machines) {
		pause(s.ctx, s.UpTo(time.Second))
		heal[m]()
		m.release()
	}
}

// fullOutage kills every node. The victim also loses what it had not synced, or its whole disk. The nodes return in
// any order, and some only after the others have given up on them.
func (s *strike) fullOutage() {
	s.midway(func() {
		for _, m := range s.machines {
			m.kill()
		}
	}, s.machines...)
	if !s.victim.isController && s.OneIn(2) {
		s.victim.insertDisk(broker.FormatOptions{})
	} else {
		s.victim.loseCache(memfs.CrashOptions{Seed: s.Uint64(), KeepPercent: sim.Pick(s.Dice, 0, 50), TearPercent: 20})
	}
	<-s.during.Done()
	for _, m := range sim.Some(s.Dice, len(s.machines), s.machines) {
		pause(s.ctx, s.UpTo(sim.Pick(s.Dice, time.Second, 2*sessionTimeout)))
		m.release()
	}
}

// changeMinISR keeps setting min.insync.replicas to 2, so that the changes meet whatever outage is under way. A
// lower value would void the promise that the checks rely on.
func (s *strike) changeMinISR() {
	config := []kadm.AlterConfig{{Name: "min.insync.replicas", Value: new("2")}}
	for pause(s.during, s.UpTo(time.Second)) {
		_, _ = s.admin.AlterBrokerConfigs(s.during, config)
	}
}

// diskError ends with the restart that a failed log directory needs.
func (s *strike) diskError() {
	p, _ := s.victim.current()
	p.excused.Store(true)
	f := faultfs.Fault{
		Kinds: sim.Pick(s.Dice, nil, []faultfs.Kind{faultfs.Write}, []faultfs.Kind{faultfs.Read}, []faultfs.Kind{faultfs.Sync, faultfs.SyncDir}),
		Path:  sim.Pick(s.Dice, "", s.dirs()[s.logDirs-1]+"/*/*"), Skip: s.IntN(20), Times: s.IntN(2), Torn: s.OneIn(2), Err: syscall.EIO,
	}
	s.note("%v has %+v", s.victim, f)
	s.until(p.files.Inject(f).Remove)
	p.terminate()
}

func (s *strike) fullDisk() { s.until(s.victim.fill()) }

// newDisk has a node come back empty. A voter can only where the others may replace it.
func (s *strike) newDisk() {
	s.victim.kill()
	if !s.victim.isController || s.dynamicQuorum && len(s.controllers) > 1 {
		s.victim.insertDisk(broker.FormatOptions{NoInitialControllers: true})
	}
	s.until(s.victim.release)
}

// silence is what others see of a process that is stopped: its connections stay, and it acts late on all that
// was sent. Its own timers go on, unlike in package cores.
func (s *strike) silence() { s.until(s.network.isolate(s.victim.host)) }

func (s *strike) partition() {
	s.until(s.network.isolate(s.victim.host, sim.Pick(s.Dice, s.network.hosts...), sim.Pick(s.Dice, s.clientHosts...)))
}

func (s *strike) oneWayPartition() {
	out, in := s.network.border(s.victim.host, sim.Pick(s.Dice, s.clientHosts...))
	s.until(s.network.cut(sim.Pick(s.Dice, out, in)...))
}

func (s *strike) brokenLink() {
	out, in := s.network.border(s.victim.host)
	s.until(s.network.cut(sim.Some(s.Dice, 2, append(out, in...))...))
}

// delay keeps changing which ways are slow, so that what is sent on others, or on newer connections, overtakes.
func (s *strike) delay() {
	out, in := s.network.border(s.victim.host)
	for s.during.Err() == nil {
		heal := s.network.delay(s.UpTo(sim.Pick(s.Dice, 100*time.Millisecond, sessionTimeout)), sim.Some(s.Dice, len(out), slices.Concat(out, in))...)
		pause(s.during, s.UpTo(time.Second))
		heal()
	}
	pause(s.ctx, sessionTimeout) // Until the last has arrived.
}

func (s *strike) resets() {
	for pause(s.during, s.UpTo(500*time.Millisecond)) {
		for _, conn := range s.victim.host.Conns() {
			if s.OneIn(2) {
				conn.Reset()
			}
		}
	}
}

// firewall has the victim take the living for dead.
func (s *strike) firewall() {
	s.victim.rejecting.Add(1)
	defer s.victim.rejecting.Add(-1)
	s.resets()
}

// clockJump is one of the producers' clocks, by which segments roll. Nodes share the clock of their
// bubble: theirs jump in package cores.
func (s *strike) clockJump() {
	s.clockError.Store(int64(s.UpTo(time.Hour) - 30*time.Minute))
	s.until(func() { s.clockError.Store(0) })
}

// reassignment also changes its mind, and cancels.
func (s *strike) reassignment() {
	for pause(s.during, s.UpTo(time.Second)) {
		topic, partition := sim.Pick(s.Dice, keptTopic, trimmedTopic, balancesTopic, kafka.ConsumerOffsetsTopic, kafka.TransactionStateTopic, kafka.ShareGroupStateTopic), s.Int32N(partitions)
		var replicas []int32
		for _, m := range sim.Some(s.Dice, sim.Pick(s.Dice, 0, 2, 3, 3, 3), s.brokers) {
			replicas = append(replicas, int32(m.id))
		}
		var req kadm.AlterPartitionAssignmentsReq
		req.Assign(topic, partition, replicas)
		_, err := s.admin.AlterPartitionAssignments(s.during, req)
		s.note("%s-%d is to move to %v: %v", topic, partition, replicas, err)
	}
}

// logDirMove has all brokers move replicas, so that whoever crashes may be in the middle of it.
func (s *strike) logDirMove() {
	for pause(s.during, s.UpTo(500*time.Millisecond)) {
		dir, topic := sim.Pick(s.Dice, s.dirs()...), sim.Pick(s.Dice, keptTopic, trimmedTopic, uncleanTopic, rebornTopic, balancesTopic, kafka.ConsumerOffsetsTopic)
		_, err := s.admin.AlterAllReplicaLogDirs(s.during, kadm.AlterReplicaLogDirsReq{dir: {topic: {0: {}}}})
		s.note("%s-0 is to move to %s: %v", topic, dir, err)
	}
}

// throttle stays, at a rate that draws moves out and lets them end in time.
func (s *strike) throttle() {
	rate, all := new("100000"), new("*")
	_, _ = s.admin.AlterTopicConfigs(s.during, []kadm.AlterConfig{
		{Name: "leader.replication.throttled.replicas", Value: all}, {Name: "follower.replication.throttled.replicas", Value: all},
	}, keptTopic, trimmedTopic)
	for _, m := range s.brokers {
		_, _ = s.admin.AlterBrokerConfigs(s.during, []kadm.AlterConfig{
			{Name: "leader.replication.throttled.rate", Value: rate},
			{Name: "follower.replication.throttled.rate", Value: rate},
			{Name: "replica.alter.log.dirs.io.max.bytes.per.second", Value: rate},
		}, int32(m.id))
	}
}

func (s *strike) preferredElection() {
	for pause(s.during, s.UpTo(time.Second)) {
		_, _ = s.admin.ElectLeaders(s.during, kadm.ElectPreferredReplica, nil)
	}
}

// uncleanElection lets a leader commit alone, and then has its follower take over.
func (s *strike) uncleanElection() {
	p := s.image().Partition(kafka.TopicPartition{Topic: uncleanTopic})
	if p == nil {
		return
	}
	for _, id := range sim.Some(s.Dice, 2, p.Replicas) {
		heal := s.network.isolate(s.machines[id-1].host)
		away, cancel := context.WithTimeout(s.ctx, 2*sessionTimeout)
		for pause(away, time.Second) {
			_, _ = s.admin.ElectLeaders(away, kadm.ElectLiveReplica, kadm.TopicsSet{uncleanTopic: {0: {}}})
		}
		cancel()
		heal()
	}
}

// removeVoter takes a controller out of the quorum, which joins again by itself.
func (s *strike) removeVoter() {
	parts, serves := s.victim.parts()
	if !serves {
		return
	}
	voter := sim.Pick(s.Dice, parts.Raft.Voters()...)
	req := kmsg.NewPtrRemoveRaftVoterRequest()
	req.ClusterID, req.VoterID, req.VoterDirectoryID = new(clusterID), int32(voter.ID), voter.DirectoryID
	resp, err := req.RequestWith(s.during, s.operator)
	s.note("voter %d is to go: %+v, %v", voter.ID, resp, err)
}

package streams_test

import (
	"cmp"
	"flag"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker/internal/coordinator/group"
	"moldau.dev/moldau/broker/internal/coordinator/group/grouptest"
	"moldau.dev/moldau/broker/internal/coordinator/group/streams"
	"moldau.dev/moldau/internal/base/testtier"
)

var seeds = flag.Uint64("seeds", 0, "number of seeds to simulate; 0 selects the default of the test tier")

// These are the task roles, in ascending order: warm-up, standby and active.
const (
	warmup = 1 + iota
	standby
	active
)

// thread is a simulated Kafka Streams thread, which is one group member. It starts assigned tasks immediately, but
// gives up revoked tasks only after a delay.
type thread struct {
	id, process string
	instanceID  *string
	version     int16
	epoch       int32
	topology    *streams.Topology
	// has holds the tasks that the stream thread runs. assigned holds its latest assignment. sent holds the tasks that
	// it last reported in a heartbeat, and is nil after an error.
	has, assigned, sent map[string]int
	// stateDirs holds the tasks for which the thread has a state directory, which are all tasks that it has ever run.
	stateDirs map[string]int
	// endpoints is the last endpoint list that the thread received.
	endpoints     []kmsg.StreamsGroupHeartbeatResponsePartitionsByUserEndpoint
	endpointEpoch int32
}

type simulation struct {
	*grouptest.Harness
	*rand.Rand
	// topology is the newest version of the application.
	topology *streams.Topology
	sources  map[string]int32
	threads  []*thread
	standbys int
	nextID   int
	// members holds the group's members as of the last check.
	members []kmsg.StreamsGroupDescribeResponseGroupMember
}

// TestStreamsGroupKeepsInvariantsUnderRandomFaults runs random topologies with membership changes, lost responses,
// failed writes, topic, topology and configuration changes, and coordinator failovers. It checks these properties:
//
//   - No input or changelog partition is active twice, and no task is assigned twice within one process.
//   - A member with an older topology never gains a task.
//   - A failover preserves the group's state.
//   - After faults stop, all tasks and their standbys run and are balanced, every member knows all endpoints, and
//     another assignment moves no task.
func TestStreamsGroupKeepsInvariantsUnderRandomFaults(t *testing.T) {
	for seed := range cmp.Or(*seeds, testtier.Pick[uint64](4, 16)) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			grouptest.Run(t, grouptest.Options{Kind: streams.Kind}, func(h *grouptest.Harness) {
				s := &simulation{Harness: h, Rand: rand.New(rand.NewPCG(seed, 0)), sources: map[string]int32{}}
				s.randomTopology()
				for range 3 {
					s.configure()
					for range 100 {
						s.step()
						s.checkExclusive()
						s.checkStaleMembers()
					}
					s.stopFaults()
				}
			})
		})
	}
}

func (s *simulation) randomTopology() {
	all := make([]subtopology, 1+s.IntN(5))
	for i := range all {
		sub, fixed := &all[i], s.Int32N(4)*s.Int32N(2)
		sub.SubtopologyID = fmt.Sprint(i)
		if i == 0 || s.IntN(2) == 0 {
			sub.SourceTopics = []string{fmt.Sprint("source", i)}
			s.sources[sub.SourceTopics[0]] = 1 + s.Int32N(6)
		}
		if i > 0 {
			name, writer := fmt.Sprint("repartition", i), &all[s.IntN(i)]
			writer.RepartitionSinkTopics = append(writer.RepartitionSinkTopics, name)
			sub.RepartitionSourceTopics = []kmsg.TopicInfo{{Topic: name, NumPartitions: fixed}}
		}
		if i > 0 && sub.SourceTopics != nil && fixed == 0 {
			sub.CopartitionGroups = []copartition{{SourceTopics: []int16{0}, RepartitionSourceTopics: []int16{0}}}
		}
		if s.IntN(3) > 0 {
			sub.StateChangelogTopics = []kmsg.TopicInfo{{Topic: fmt.Sprint("changelog", i)}}
		}
	}
	s.topology = &streams.Topology{Subtopologies: all}
	s.resetTopics()
}

// changeTopology releases a new version of the application. Threads run it after their next restart.
func (s *simulation) changeTopology() {
	all := slices.Clone(s.topology.Subtopologies)
	a, b := &all[s.IntN(len(all))], &all[s.IntN(len(all))]
	switch s.IntN(4) {
	case 0:
		a.StateChangelogTopics = []kmsg.TopicInfo{{Topic: "changelog-" + s.newID()}}
	case 1:
		a.StateChangelogTopics, b.StateChangelogTopics = b.StateChangelogTopics, a.StateChangelogTopics
	default:
		a.SubtopologyID, b.SubtopologyID = b.SubtopologyID, a.SubtopologyID
	}
	s.release(all)
}

// release sets the newest topology, with the epoch that replaces the group's topology.
func (s *simulation) release(subtopologies []subtopology) {
	s.topology = &streams.Topology{Subtopologies: subtopologies}
	if t := describe(s.Harness).Topology; t != nil {
		s.topology.Epoch = t.Epoch + 1
	}
}

// kill simulates a thread that is killed and then rejoins with its member ID and the given topology.
func (th *thread) kill(topology *streams.Topology) {
	th.epoch, th.topology = 0, topology
	th.has, th.assigned, th.sent = nil, nil, nil
}

// topicsOf returns the input and changelog topics of a subtopology.
func topicsOf(sub subtopology) []string {
	topics := slices.Clone(sub.SourceTopics)
	for _, t := range slices.Concat(sub.RepartitionSourceTopics, sub.StateChangelogTopics) {
		topics = append(topics, t.Topic)
	}
	return topics
}

// partitionsOf returns the input and changelog partitions that a task has in the thread's topology.
func (th *thread) partitionsOf(task string) (partitions []string) {
	id, partition, _ := strings.Cut(task, "_")
	for _, topic := range topicsOf(subtopologyByID(th.topology, id)) {
		partitions = append(partitions, topic+"-"+partition)
	}
	return partitions
}

func subtopologyByID(t *streams.Topology, id string) subtopology {
	return t.Subtopologies[slices.IndexFunc(t.Subtopologies, func(s subtopology) bool { return s.SubtopologyID == id })]
}

func (s *simulation) resetTopics() {
	topics, err := streams.Topics(s.topology)
	s.Must(err)
	for _, topic := range topics {
		if n := s.sources[topic]; n > 0 {
			s.EnsureTopic(topic, n)
		} else {
			s.DeleteTopic(topic)
		}
	}
}

func (s *simulation) configure() {
	s.standbys = s.IntN(3)
	for key, n := range map[string]int{
		"num.standby.replicas":       s.standbys,
		"num.warmup.replicas":        s.IntN(3),
		"session.timeout.ms":         45_000 + s.IntN(15_000),
		"assignment.interval.ms":     1000 * s.IntN(2),
		"initial.rebalance.delay.ms": 3000 * s.IntN(2),
	} {
		s.Configure("g", "streams."+key, fmt.Sprint(n))
	}
}

func (s *simulation) newID() string {
	s.nextID++
	return fmt.Sprint("m", s.nextID)
}

func (s *simulation) step() {
	if len(s.threads) < 2 || len(s.threads) < 7 && s.IntN(15) == 0 {
		th := &thread{
			id:        s.newID(),
			process:   fmt.Sprint(s.IntN(4)),
			version:   int16(min(s.IntN(4), 1)),
			topology:  s.topology,
			stateDirs: map[string]int{},
		}
		if s.IntN(3) == 0 {
			th.instanceID = new(th.id)
		}
		s.threads = append(s.threads, th)
	}
	i := s.IntN(len(s.threads))
	switch th, n := s.threads[i], s.IntN(106); {
	case n < 50:
		s.heartbeat(th, s.IntN(8) == 0, s.IntN(3) == 0)
	case n < 70:
		th.has = maps.Clone(th.assigned)
	case n < 85:
		time.Sleep(time.Duration(s.IntN(5000)) * time.Millisecond)
	case n < 89: // Simulate a restart of the stream thread, which leaves the group and rejoins with a new member ID.
		th.epoch = -1
		th.has = nil
		th.assigned = nil
		if th.instanceID != nil {
			th.epoch = -2
		}
		s.heartbeat(th, true, false)
		th.id, th.epoch, th.topology = s.newID(), 0, s.topology
		if n < 87 { // Simulate the loss of the state directory, which also stores the Kafka Streams process ID.
			th.process, th.stateDirs = fmt.Sprint(s.IntN(4)), map[string]int{}
		}
	case n < 92:
		s.threads = slices.Delete(s.threads, i, i+1)
	case n < 95:
		s.Log.FailAppends(kerr.NotEnoughReplicas)
	case n < 98:
		before := describe(s.Harness)
		s.Failover(s.Float64())
		if after := describe(s.Harness); showGroup(after) != showGroup(before) {
			s.T.Fatalf("violation: the group was\n%s\nand after a failover is\n%s", showGroup(before), showGroup(after))
		}
	case n < 99:
		s.configure()
	case n < 102:
		s.changeTopology()
		th.kill(s.topology)
	case n < 104:
		th.kill(s.topology)
	case n < 105:
		th.kill(th.topology)
	default:
		s.sources["source0"]++
		s.resetTopics()
	}
	synctest.Wait()
}

func rolesOf(a kmsg.StreamsAssignment) map[string]int {
	roles := map[string]int{}
	for role, list := range [][]kmsg.TaskIDs{warmup: a.WarmupTasks, standby: a.StandbyTasks, active: a.ActiveTasks} {
		for _, name := range taskNames(list) {
			roles[name] = role
		}
	}
	return roles
}

func (s *simulation) heartbeat(th *thread, lost, caughtUp bool) {
	req := heartbeat(th.id, th.epoch, th.process, th.topology)
	req.Version, req.InstanceID = th.version, th.instanceID
	req.UserEndpoint = &kmsg.StreamsGroupHeartbeatRequestUserEndpoint{Host: th.id}
	req.EndpointInformationEpoch = th.endpointEpoch
	var names [active + 1][]string
	var offsets []string
	maps.Copy(th.stateDirs, th.has)
	for name := range th.stateDirs {
		role := th.has[name]
		names[role] = append(names[role], name)
		if role != active {
			offsets = append(offsets,
				name+map[bool]string{true: ":50000/50000", false: ":0/50000"}[caughtUp && role > 0])
		}
	}
	if th.sent == nil || !maps.Equal(th.sent, th.has) {
		req.ActiveTasks = parseTasks(names[active])
		req.StandbyTasks = parseTasks(names[standby])
		req.WarmupTasks = parseTasks(names[warmup])
	}
	if th.version > 0 {
		offsetReport(req, offsets)
	}
	resp, missing := s.StreamsGroupHeartbeat(s.T.Context(), group.Client{ID: th.id}, req)
	for _, t := range missing {
		s.EnsureTopic(t.Topic, t.NumPartitions)
	}
	if slices.ContainsFunc(resp.Status,
		func(status streams.Status) bool { return status.StatusCode == streams.IncorrectlyPartitionedTopics }) {
		s.resetTopics() // A changelog has moved to a subtopology with another task count.
	}
	th.sent = nil
	switch {
	case lost, resp.ErrorCode == kerr.CoordinatorNotAvailable.Code, resp.ErrorCode == kerr.UnreleasedInstanceID.Code:
	case resp.ErrorCode == kerr.UnknownMemberID.Code, resp.ErrorCode == kerr.FencedMemberEpoch.Code:
		th.kill(th.topology)
	case resp.ErrorCode == kerr.StreamsInvalidTopologyEpoch.Code:
		s.release(s.topology.Subtopologies)
		th.kill(s.topology)
	case resp.ErrorCode != 0 || resp.MemberEpoch < th.epoch:
		s.T.Fatalf("violation: %s in epoch %d: %s", th.id, th.epoch, showResponse(resp, nil))
	default:
		th.epoch, th.sent = resp.MemberEpoch, maps.Collect(maps.All(th.has))
		th.endpointEpoch = resp.EndpointInformationEpoch
		if resp.PartitionsByUserEndpoint != nil {
			th.endpoints = resp.PartitionsByUserEndpoint
		}
		if resp.ActiveTasks != nil {
			th.assigned, th.has = rolesOf(assignmentOf(resp)), maps.Clone(th.sent)
		}
		for name, role := range th.assigned {
			th.has[name] = max(th.has[name], role)
		}
	}
}

// checkExclusive checks that no two threads have active tasks for the same partition, and that no two threads of one
// process have the same task. It ignores threads that the coordinator has removed, because they are fenced.
func (s *simulation) checkExclusive() {
	g, holders := describe(s.Harness), map[string]string{}
	for _, th := range s.threads {
		if !slices.ContainsFunc(g.Members,
			func(m kmsg.StreamsGroupDescribeResponseGroupMember) bool { return m.MemberID == th.id }) {
			continue
		}
		hold := func(resource string) {
			if holders[resource] != "" {
				s.T.Fatalf("violation: %s and %s have %s:\n%s", holders[resource], th.id, resource, showGroup(g))
			}
			holders[resource] = th.id
		}
		for name, role := range th.has {
			hold(name + " in process " + th.process)
			for _, partition := range th.partitionsOf(name) {
				if role == active {
					hold(partition + " active")
				}
			}
		}
	}
}

// checkStaleMembers checks that no member with an older topology has gained a task since the last check.
func (s *simulation) checkStaleMembers() {
	g, before := describe(s.Harness), map[string]map[string]int{}
	for _, m := range s.members {
		before[m.MemberID] = rolesOf(m.Assignment)
	}
	for _, m := range g.Members {
		for name, role := range rolesOf(m.Assignment) {
			if m.TopologyEpoch < g.Topology.Epoch && role > before[m.MemberID][name] {
				s.T.Fatalf("violation: stale member %s has gained task %s:\n%s", m.MemberID, name, showGroup(g))
			}
		}
	}
	s.members = g.Members
}

// finishUpgrade restarts all threads with the newest topology, unless all of them and the group already have it.
func (s *simulation) finishUpgrade() {
	if t := describe(s.Harness).Topology; t != nil && t.Epoch == s.topology.Epoch &&
		!slices.ContainsFunc(s.threads, func(th *thread) bool { return th.topology != s.topology || th.epoch == 0 }) {
		return
	}
	s.release(s.topology.Subtopologies)
	for _, th := range s.threads {
		th.kill(s.topology)
	}
}

func (s *simulation) stopFaults() {
	s.Log.ClearFailures()
	s.finishUpgrade()
	for round, stableRounds, last := 0, 0, ""; stableRounds < 3; round++ {
		for _, th := range s.threads {
			s.heartbeat(th, false, true)
			th.has = maps.Clone(th.assigned)
		}
		s.checkExclusive()
		s.checkStaleMembers()
		time.Sleep(5 * time.Second)
		synctest.Wait()
		g := describe(s.Harness)
		stableRounds++
		if g.State != "Stable" || showGroup(g) != last || round < 13 {
			// Restart the count of stable rounds if the group has changed. Also ignore the first 13 rounds, in which
			// the sessions of crashed members expire.
			stableRounds, last = 0, showGroup(g)
		}
		if round > 200 {
			s.T.Fatalf("violation: the group does not stabilize:\n%s", last)
		}
	}
	s.checkComplete()
	s.checkEndpoints()
	s.checkSticky()
}

func (s *simulation) checkComplete() {
	got := map[string][active + 1]int{}
	want := map[string][active + 1]int{}
	processes := map[string]bool{}
	loads := make([]int, len(s.threads))
	for i, th := range s.threads {
		processes[th.process] = true
		for name, role := range th.has {
			copies := got[name]
			copies[role]++
			got[name] = copies
			loads[i] += role / active
		}
	}
	for _, sub := range s.topology.Subtopologies {
		for _, input := range topicsOf(sub) {
			for p, topic := 0, s.Image.Topic(input); topic != nil && p < topic.NumPartitions(); p++ {
				want[fmt.Sprint(sub.SubtopologyID, "_", p)] = [...]int{
					active:  1,
					standby: len(sub.StateChangelogTopics) * min(s.standbys, len(processes)-1),
				}
			}
		}
	}
	if !maps.Equal(got, want) || slices.Max(loads) > slices.Min(loads)+1 {
		s.T.Fatalf("violation: copies by role are %v, want %v; loads %v:\n%s",
			got, want, loads, showGroup(describe(s.Harness)))
	}
}

func (s *simulation) checkEndpoints() {
	want, readers := map[string]string{}, map[string]string{}
	for _, sub := range s.topology.Subtopologies {
		for _, topic := range topicsOf(sub) {
			readers[topic] = sub.SubtopologyID
		}
	}
	for _, th := range s.threads {
		for name, role := range th.has {
			if role == active {
				want[name] = th.id
			}
		}
	}
	for _, th := range s.threads {
		got := map[string]string{}
		for _, e := range th.endpoints {
			for _, t := range e.ActivePartitions {
				for _, p := range t.Partitions {
					got[fmt.Sprint(readers[t.Topic], "_", p)] = e.UserEndpoint.Host
				}
			}
		}
		if !maps.Equal(got, want) || len(th.endpoints) != len(s.threads) {
			s.T.Fatalf("violation: %s sends queries to %v, and the tasks are at %v", th.id, got, want)
		}
	}
}

func (s *simulation) checkSticky() {
	th := s.threads[0]
	req := heartbeat(th.id, th.epoch, th.process, nil)
	req.RackID = new(s.newID()) // Change the member's rack to bump the group epoch and force a new target assignment.
	resp, _ := s.StreamsGroupHeartbeat(s.T.Context(), group.Client{ID: th.id}, req)
	g := describe(s.Harness)
	if resp.MemberEpoch <= th.epoch ||
		slices.ContainsFunc(g.Members, func(m kmsg.StreamsGroupDescribeResponseGroupMember) bool {
			return showTasks(m.Assignment) != showTasks(m.TargetAssignment)
		}) {
		s.T.Fatalf("violation: tasks move without a reason:\n%s", showGroup(g))
	}
	th.epoch = resp.MemberEpoch
}

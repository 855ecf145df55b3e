package group

import (
	"cmp"
	"flag"
	"fmt"
	"math/rand/v2"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker/internal/group/classic"
	"moldau.dev/moldau/broker/internal/group/common"
	"moldau.dev/moldau/broker/internal/group/offset"
	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/internal/base/testtier"
)

var consumerSeeds = flag.Uint64("consumer-seeds", 0, "number of seeds for TestConsumerSimulation; 0 selects the default of the test tier")

// consumerSim simulates one group with clients of both protocols. Clients join, leave, crash and lose responses, while
// topics change, writes fail, and the coordinator fails over with a compacted log.
type consumerSim struct {
	*consumerHarness
	*rand.Rand
	t         *testing.T
	consumers []*modelConsumer
	// classics is the number of new consumers, out of ten, that use the classic protocol.
	classics int
	// maxConsumers limits the number of live consumers.
	maxConsumers  int
	settings      map[string]string
	faultsStopped bool
	deleted       map[string]byte
	// leaderBehind indicates that the leader of a classic group needs to compute a new assignment.
	leaderBehind bool
}

// The test checks that no partition ever has two owners and that the log matches the coordinator's state. After faults
// stop, the group must become stable with an owner for every partition, and must leave no records behind when it
// expires.
func TestConsumerSimulation(t *testing.T) {
	for seed := range cmp.Or(*consumerSeeds, testtier.Pick[uint64](20, 100)) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			w := &consumerSim{t: t, Rand: rand.New(rand.NewPCG(seed, 0)), deleted: map[string]byte{}}
			w.settings = map[string]string{
				"group.consumer.migration.policy": w.oneOf("bidirectional", "bidirectional", "upgrade"),
				"group.consumer.assignors":        w.oneOf("uniform,range", "range,uniform"), "group.initial.rebalance.delay.ms": w.oneOf("0", "3000"),
				"group.consumer.session.timeout.ms": w.oneOf("6000", "45000"), "group.consumer.min.session.timeout.ms": "6000",
			}
			w.consumerHarness = newConsumerHarness(w.settings)
			w.classics, w.maxConsumers = 4*w.IntN(3), 2+w.IntN(8)
			w.topic("t0", idOfName("t0"), 6)
			for range 100 + w.IntN(900) {
				w.randomStep()
				w.checkOwners()
			}
			w.stopFaults()
			w.checkLog()
			w.checkNothingIsLeft()
			if w.errors.Len() > 0 {
				w.fail("the coordinator has logged %s", &w.errors)
			}
		})
	}
}

// A group that 500 members join at once must become stable within two seconds, which is less than one default heartbeat
// interval.
func TestConsumerGroupStabilizesQuicklyAfterMassJoin(t *testing.T) {
	w := &consumerSim{t: t, consumerHarness: newConsumerHarness(nil), faultsStopped: true}
	w.topic("t0", idOfName("t0"), 1000)
	for start := w.now; len(w.consumers) < 500 || w.unsettled() != ""; w.advance(50 * time.Millisecond) {
		for range min(50, 500-len(w.consumers)) {
			w.consumers = append(w.consumers, &modelConsumer{w: w, id: w.nextID(), topics: []string{"t0"}, timeoutMs: 60_000, needsResync: true})
		}
		for _, c := range w.consumers {
			if c.applyAssignment(); c.ownedChanged || !c.due.After(w.now) {
				c.step()
			}
		}
		w.storeAll()
		if w.checkOwners(); w.now.Sub(start) > 2*time.Second {
			w.fail("%s", w.unsettled())
		}
	}
	for _, c := range w.consumers {
		if len(c.owned) != 2 {
			t.Fatalf("%s has %s", c.id, showPartitions(c.owned))
		}
	}
}

func (w *consumerSim) fail(format string, args ...any) {
	var b strings.Builder
	for _, r := range w.stored[max(len(w.stored)-40, 0):] {
		fmt.Fprintln(&b, new(consumerScript).show(r))
	}
	for _, c := range w.consumers {
		fmt.Fprintf(&b, "%q, classic %t, static %t, of %v %q has %s in epoch %d\n", c.id, c.classic, c.instance != nil, c.topics, c.regex, showPartitions(c.owned), c.epoch)
	}
	w.t.Fatalf("violation: %s, after\n%s", fmt.Sprintf(format, args...), &b)
}

func (w *consumerSim) oneOf(words ...string) string { return words[w.IntN(len(words))] }

func (w *consumerSim) dropsMessage() bool { return !w.faultsStopped && w.IntN(20) == 0 }

func (w *consumerSim) randomStep() {
	if len(w.consumers) == 0 {
		w.start()
	}
	i, some := w.IntN(len(w.consumers)), w.IntN(len(w.pending)+1)
	switch c, n := w.consumers[i], w.IntN(200); {
	case n < 87:
		c.step()
	case n < 88: // An operator removes the member.
		out := kmsg.LeaveGroupRequestMember{MemberID: c.id}
		if c.instance != nil {
			out = kmsg.LeaveGroupRequestMember{InstanceID: c.instance}
		}
		w.request("operator", &kmsg.LeaveGroupRequest{Group: "g", Members: []kmsg.LeaveGroupRequestMember{out}}, nil)
	case n < 89:
		w.request("operator", &kmsg.DeleteGroupsRequest{Groups: []string{"g"}}, nil)
	case n < 90:
		w.advance(time.Duration(w.IntN(40)) * time.Second)
	case n < 110:
		c.applyAssignment()
	case n < 150:
		w.storeAll()
	case n < 155:
		w.store(some)
	case n < 159:
		w.rollBack(some)
	case n < 174:
		w.advance(time.Duration(w.IntN(3000)) * time.Millisecond)
	case n < 180:
		w.resolve()
	case n < 186 && len(w.consumers) < w.maxConsumers:
		w.start()
	case n < 192:
		if w.consumers = slices.Delete(w.consumers, i, i+1); n < 191 {
			c.leave()
		}
	case n < 195:
		w.subscribe(c)
	case n < 197:
		w.changeTopic()
	case n < 198:
		w.follow(&metadata.ConfigRecord{ResourceType: metadata.ResourceGroup, ResourceName: "g", Name: "consumer.session.timeout.ms", Value: new(w.oneOf("6000", "20000", "60000"))})
		w.follow(&metadata.ConfigRecord{ResourceType: metadata.ResourceGroup, ResourceName: "g", Name: "consumer.assignment.interval.ms", Value: new(w.oneOf("0", "1000", "9000"))})
	default:
		w.checkLog()
		w.setPolicy(w.oneOf("bidirectional", "bidirectional", "upgrade", "downgrade"))
		w.stored = w.compacted(func() bool { return w.IntN(3) == 0 })
		w.failover(some)
		for _, c := range w.consumers { // The failover makes the consumer's next SyncGroup fail.
			c.joined, c.needsResync = nil, c.needsResync || c.joined != nil
		}
	}
}

func (w *consumerSim) setPolicy(policy string) {
	w.settings["group.consumer.migration.policy"] = policy
	w.configure(w.settings)
}

func (w *consumerSim) start() {
	c := &modelConsumer{w: w, classic: w.IntN(10) < w.classics, eager: w.IntN(2) == 0, version: int16(w.IntN(10)), timeoutMs: 5000 + w.Int32N(60_000), sessionMs: 6000 + w.Int32N(50_000)}
	c.protocols = strings.Fields(w.oneOf("turns other", "turns other", "other turns"))
	if !c.classic {
		c.id = "m" + w.nextID()
	}
	if w.IntN(3) == 0 {
		c.assignor = new(w.oneOf("range", "uniform"))
	}
	instance := w.oneOf("i", "j", "", "")
	if instance != "" && !slices.ContainsFunc(w.consumers, func(c *modelConsumer) bool { return c.instance != nil && *c.instance == instance }) {
		c.instance, c.version = &instance, max(c.version, 5)
		w.leaderBehind = w.leaderBehind || c.classic // A classic group ignores the subscription of a returning static member.
	}
	w.subscribe(c)
	w.consumers = append(w.consumers, c)
}

func (w *consumerSim) subscribe(c *modelConsumer) {
	if c.topics, c.needsResync = strings.Fields(w.oneOf("t0", "t0", "t0 t1", "t1 t2 u0", "")), true; !c.classic {
		c.regex = w.oneOf("", "", "", "t.", ".0", "none")
	}
}

func (w *consumerSim) changeTopic() {
	name := w.oneOf("t0", "t1", "t2", "u0")
	switch t := w.image.Topic(name); {
	case w.deleted[name] > 0 && w.classics > 0: // Do not re-create the topic, because the simulated classic members derive topic IDs from names.
	case t == nil:
		id := idOfName(name)
		id[len(id)-1] = w.deleted[name]
		w.topic(name, id, 1+w.IntN(5))
	case w.IntN(5) == 0:
		w.topic(name, t.ID, 0)
		w.deleted[name]++
	default:
		w.topic(name, t.ID, t.NumPartitions()+1)
	}
	w.leaderBehind = true
}

// checkOwners verifies that no two clients believe they own the same partition. It ignores removed members, which
// cannot commit offsets.
func (w *consumerSim) checkOwners() {
	owners := map[common.Partition]string{}
	for _, c := range w.consumers {
		if !w.isMember(c) {
			c.needsResync = c.needsResync || len(c.owned) > 0
			c.abandon()
		}
		for _, p := range c.owned {
			if other, twice := owners[p]; twice && w.image.TopicByID(p.TopicID) != nil {
				w.fail("%s and %s both own %s", other, c.id, showPartitions(common.Assignment{p}))
			}
			owners[p] = c.id
			w.checkCommit(c, p)
		}
	}
}

// checkCommit verifies that a member can commit an owned partition with the last epoch that it received (KIP-1251).
func (w *consumerSim) checkCommit(c *modelConsumer, p common.Partition) {
	record := OffsetCommit{Key: offset.Key{Partition: p.Index}, Value: &offset.Committed{TopicID: p.TopicID}}
	if err := w.validateCommit("g", common.Commit{MemberID: c.id, MemberEpoch: c.epoch, Version: 9}, []Record{record}); err != nil && !c.classic {
		w.fail("%s may not commit %s: %v", c.id, showPartitions(common.Assignment{p}), err)
	}
}

func (w *consumerSim) isMember(c *modelConsumer) bool {
	if g, ok := w.groups["g"].(classicGroup); ok {
		roster := g.Roster()
		missed := c.instance != nil && c.epoch < roster.Generation && g.State() != classic.PreparingRebalance // A static member that missed a rebalance stays in the group but has lost its partitions.
		return !missed && slices.ContainsFunc(roster.Members, func(m classic.RosterMember) bool { return m.ID == c.id })
	}
	g := w.Shard.consumerGroup("g")
	return g != nil && g.Members[c.id] != nil
}

// checkLog compares the committed state with the state replayed from both the full and the compacted log.
func (w *consumerSim) checkLog() {
	view := func(s *Shard) string {
		g := s.consumerGroup("g")
		if g == nil {
			return ""
		}
		text := fmt.Sprintln(g.State(), g.Epoch, g.TargetMetadata, g.MetadataHash, g.Hash(), g.Topics(), g.Describe().AssignorName, len(g.Targets), len(g.Current))
		for _, id := range g.MemberIDs() {
			text += fmt.Sprintln(id, g.Members[id].Topics, g.Members[id].Regex, g.Targets[id], g.Current[id])
		}
		return text
	}
	var live string
	w.journal.Read(func() { live = view(w.Shard) })
	for _, log := range [][]Record{w.stored, w.compacted(func() bool { return true })} {
		if read := view(w.replayed(log)); read != live {
			w.fail("the coordinator has\n%sand its log\n%s", live, read)
		}
	}
}

// stopFaults runs the group without faults for longer than any session timeout, and checks that it becomes stable.
func (w *consumerSim) stopFaults() {
	w.faultsStopped = true
	w.setPolicy(w.oneOf("bidirectional", "upgrade"))
	for second := range 300 {
		_, isClassic := w.groups["g"].(classicGroup)
		again := isClassic && w.leaderBehind && second >= 200 && second%20 == 0
		w.leaderBehind = w.leaderBehind && !again
		for _, c := range w.consumers {
			c.needsResync = c.needsResync || again
			c.applyAssignment()
			c.step()
		}
		w.resolve()
		w.storeAll()
		w.checkOwners()
		w.advance(time.Second)
	}
	if w.storeAll(); len(w.consumers) > 0 && w.unsettled() != "" {
		w.fail("no progress: %s", w.unsettled())
	}
}

// unsettled returns the reason why the group is not yet stable, or "" if it is.
func (w *consumerSim) unsettled() string {
	if g := w.groups["g"]; g.state() != "Stable" || g.size() != len(w.consumers) {
		return fmt.Sprintf("the %s group is %s with %d members", g.groupType(), g.state(), g.size())
	}
	for t := range w.image.Topics() {
		subscribers := slices.DeleteFunc(slices.Clone(w.consumers), func(c *modelConsumer) bool {
			return !slices.Contains(c.topics, t.Name) && !regexp.MustCompile("^"+c.regex+"$").MatchString(t.Name)
		})
		for index := range t.Partitions() {
			owns := func(c *modelConsumer) bool { return c.owned.Has(common.Partition{TopicID: t.ID, Index: index}) }
			if len(subscribers) > 0 && !slices.ContainsFunc(subscribers, owns) {
				return fmt.Sprintf("no subscriber owns %s-%d", t.Name, index)
			}
		}
	}
	return ""
}

func (w *consumerSim) checkNothingIsLeft() {
	w.advance(time.Hour)
	w.storeAll()
	for _, r := range w.compacted(func() bool { return true }) {
		if _, value := (codec{}).Encode(r); value != nil {
			w.fail("record %s remains in the compacted log", new(consumerScript).show(r))
		}
	}
	if w.timers.Len() != 1 {
		w.fail("%d timers remain besides the cleanup timer", w.timers.Len()-1)
	}
}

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

	"moldau.dev/moldau/broker/internal/coordinator/group/classic"
	"moldau.dev/moldau/broker/internal/coordinator/group/common"
	"moldau.dev/moldau/broker/internal/coordinator/group/offset"
	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/internal/base/testtier"
)

var consumerSeeds = flag.Uint64("consumer-seeds", 0,
	"number of seeds for the consumer group simulation; 0 selects the default of the test tier")

// consumerSim simulates one group with clients of both protocols. Clients join, leave, crash and lose responses, while
// topics change, writes fail, and the coordinator fails over with a compacted log.
type consumerSim struct {
	*consumerHarness
	*rand.Rand
	t         *testing.T
	consumers []*modelConsumer
	// classics is the probability, in tenths, that a new consumer uses the classic protocol.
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
func TestConsumerGroupKeepsInvariantsUnderRandomFaults(t *testing.T) {
	for seed := range cmp.Or(*consumerSeeds, testtier.Pick[uint64](20, 100)) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			sim := &consumerSim{t: t, Rand: rand.New(rand.NewPCG(seed, 0)), deleted: map[string]byte{}}
			sim.settings = map[string]string{
				"group.consumer.migration.policy":       sim.oneOf("bidirectional", "bidirectional", "upgrade"),
				"group.consumer.assignors":              sim.oneOf("uniform,range", "range,uniform"),
				"group.initial.rebalance.delay.ms":      sim.oneOf("0", "3000"),
				"group.consumer.session.timeout.ms":     sim.oneOf("6000", "45000"),
				"group.consumer.min.session.timeout.ms": "6000",
			}
			sim.consumerHarness = newConsumerHarness(sim.settings)
			sim.classics, sim.maxConsumers = 4*sim.IntN(3), 2+sim.IntN(8)
			sim.topic("t0", idOfName("t0"), 6)
			for range 100 + sim.IntN(900) {
				sim.randomStep()
				sim.checkOwners()
			}
			sim.stopFaults()
			sim.checkLog()
			sim.checkNothingIsLeft()
			if sim.errors.Len() > 0 {
				sim.fail("the coordinator has logged %s", &sim.errors)
			}
		})
	}
}

// A group that 500 members join at once must become stable within two seconds, which is less than one default heartbeat
// interval.
func TestConsumerGroupStabilizesQuicklyAfterMassJoin(t *testing.T) {
	sim := &consumerSim{t: t, consumerHarness: newConsumerHarness(nil), faultsStopped: true}
	sim.topic("t0", idOfName("t0"), 1000)
	for start := sim.now; len(sim.consumers) < 500 || sim.unstableReason() != ""; sim.advance(50 * time.Millisecond) {
		for range min(50, 500-len(sim.consumers)) {
			sim.consumers = append(sim.consumers, &modelConsumer{
				sim:         sim,
				id:          sim.nextID(),
				topics:      []string{"t0"},
				timeoutMs:   60_000,
				needsResync: true,
			})
		}
		for _, c := range sim.consumers {
			c.applyAssignment()
			if c.ownedChanged || !c.due.After(sim.now) {
				c.step()
			}
		}
		sim.storeAll()
		sim.checkOwners()
		if sim.now.Sub(start) > 2*time.Second {
			sim.fail("%s", sim.unstableReason())
		}
	}
	for _, c := range sim.consumers {
		if len(c.owned) != 2 {
			t.Fatalf("%s has %s", c.id, showPartitions(c.owned))
		}
	}
}

func (sim *consumerSim) fail(format string, args ...any) {
	var b strings.Builder
	for _, r := range sim.stored[max(len(sim.stored)-40, 0):] {
		fmt.Fprintln(&b, new(consumerScript).show(r))
	}
	for _, c := range sim.consumers {
		fmt.Fprintf(&b, "%q, classic %t, static %t, of %v %q has %s in epoch %d\n",
			c.id, c.classic, c.instance != nil, c.topics, c.regex, showPartitions(c.owned), c.epoch)
	}
	sim.t.Fatalf("violation: %s, after\n%s", fmt.Sprintf(format, args...), &b)
}

func (sim *consumerSim) oneOf(words ...string) string { return words[sim.IntN(len(words))] }

func (sim *consumerSim) dropsMessage() bool { return !sim.faultsStopped && sim.IntN(20) == 0 }

func (sim *consumerSim) randomStep() {
	if len(sim.consumers) == 0 {
		sim.start()
	}
	i, some := sim.IntN(len(sim.consumers)), sim.IntN(len(sim.pending)+1)
	switch c, n := sim.consumers[i], sim.IntN(200); {
	case n < 87:
		c.step()
	case n < 88: // An operator removes the member.
		out := kmsg.LeaveGroupRequestMember{MemberID: c.id}
		if c.instance != nil {
			out = kmsg.LeaveGroupRequestMember{InstanceID: c.instance}
		}
		sim.request("operator", &kmsg.LeaveGroupRequest{Group: "g", Members: []kmsg.LeaveGroupRequestMember{out}}, nil)
	case n < 89:
		sim.request("operator", &kmsg.DeleteGroupsRequest{Groups: []string{"g"}}, nil)
	case n < 90:
		sim.advance(time.Duration(sim.IntN(40)) * time.Second)
	case n < 110:
		c.applyAssignment()
	case n < 150:
		sim.storeAll()
	case n < 155:
		sim.store(some)
	case n < 159:
		sim.rollBack(some)
	case n < 174:
		sim.advance(time.Duration(sim.IntN(3000)) * time.Millisecond)
	case n < 180:
		sim.resolve()
	case n < 186 && len(sim.consumers) < sim.maxConsumers:
		sim.start()
	case n < 192:
		sim.consumers = slices.Delete(sim.consumers, i, i+1)
		if n < 191 {
			c.leave()
		}
	case n < 195:
		sim.subscribe(c)
	case n < 197:
		sim.changeTopic()
	case n < 198:
		sim.follow(&metadata.ConfigRecord{
			ResourceType: metadata.ResourceGroup,
			ResourceName: "g",
			Name:         "consumer.session.timeout.ms",
			Value:        new(sim.oneOf("6000", "20000", "60000")),
		})
		sim.follow(&metadata.ConfigRecord{
			ResourceType: metadata.ResourceGroup,
			ResourceName: "g",
			Name:         "consumer.assignment.interval.ms",
			Value:        new(sim.oneOf("0", "1000", "9000")),
		})
	default:
		sim.checkLog()
		sim.setPolicy(sim.oneOf("bidirectional", "bidirectional", "upgrade", "downgrade"))
		sim.stored = sim.compacted(func() bool { return sim.IntN(3) == 0 })
		sim.failover(some)
		for _, c := range sim.consumers {
			// Make consumers that were between JoinGroup and SyncGroup rejoin, because the failover would fail their
			// SyncGroup.
			c.joined, c.needsResync = nil, c.needsResync || c.joined != nil
		}
	}
}

func (sim *consumerSim) setPolicy(policy string) {
	sim.settings["group.consumer.migration.policy"] = policy
	sim.configure(sim.settings)
}

func (sim *consumerSim) start() {
	c := &modelConsumer{
		sim:       sim,
		classic:   sim.IntN(10) < sim.classics,
		eager:     sim.IntN(2) == 0,
		version:   int16(sim.IntN(10)),
		timeoutMs: 5000 + sim.Int32N(60_000),
		sessionMs: 6000 + sim.Int32N(50_000),
	}
	c.protocols = strings.Fields(sim.oneOf("turns other", "turns other", "other turns"))
	if !c.classic {
		c.id = "m" + sim.nextID()
	}
	if sim.IntN(3) == 0 {
		c.assignor = new(sim.oneOf("range", "uniform"))
	}
	instance := sim.oneOf("i", "j", "", "")
	if instance != "" && !slices.ContainsFunc(sim.consumers, func(c *modelConsumer) bool {
		return c.instance != nil && *c.instance == instance
	}) {
		c.instance, c.version = &instance, max(c.version, 5)
		// Make the group leader recompute the assignment, because a classic group does not rebalance when a static
		// member returns with a new subscription.
		sim.leaderBehind = sim.leaderBehind || c.classic
	}
	sim.subscribe(c)
	sim.consumers = append(sim.consumers, c)
}

func (sim *consumerSim) subscribe(c *modelConsumer) {
	c.topics = strings.Fields(sim.oneOf("t0", "t0", "t0 t1", "t1 t2 u0", ""))
	c.needsResync = true
	if !c.classic {
		c.regex = sim.oneOf("", "", "", "t.", ".0", "none")
	}
}

func (sim *consumerSim) changeTopic() {
	name := sim.oneOf("t0", "t1", "t2", "u0")
	switch t := sim.image.Topic(name); {
	case sim.deleted[name] > 0 && sim.classics > 0:
		// Do not re-create the topic, because the simulated classic members derive topic IDs from names.
	case t == nil:
		id := idOfName(name)
		id[len(id)-1] = sim.deleted[name]
		sim.topic(name, id, 1+sim.IntN(5))
	case sim.IntN(5) == 0:
		sim.topic(name, t.ID, 0)
		sim.deleted[name]++
	default:
		sim.topic(name, t.ID, t.NumPartitions()+1)
	}
	sim.leaderBehind = true
}

// checkOwners verifies that no two clients believe they own the same partition. It ignores removed members, which
// cannot commit offsets.
func (sim *consumerSim) checkOwners() {
	owners := map[common.Partition]string{}
	for _, c := range sim.consumers {
		if !sim.isMember(c) {
			c.needsResync = c.needsResync || len(c.owned) > 0
			c.abandon()
		}
		for _, p := range c.owned {
			if other, twice := owners[p]; twice && sim.image.TopicByID(p.TopicID) != nil {
				sim.fail("%s and %s both own %s", other, c.id, showPartitions(common.Assignment{p}))
			}
			owners[p] = c.id
			sim.checkCommit(c, p)
		}
	}
}

// checkCommit verifies that a member can commit an owned partition with the last epoch that it received (KIP-1251).
func (sim *consumerSim) checkCommit(c *modelConsumer, p common.Partition) {
	record := OffsetCommit{Key: offset.Key{Partition: p.Index}, Value: &offset.Committed{TopicID: p.TopicID}}
	err := sim.validateCommit("g", common.Commit{MemberID: c.id, MemberEpoch: c.epoch, Version: 9}, []Record{record})
	if err != nil && !c.classic {
		sim.fail("%s may not commit %s: %v", c.id, showPartitions(common.Assignment{p}), err)
	}
}

func (sim *consumerSim) isMember(c *modelConsumer) bool {
	if g, ok := sim.groups["g"].(classicGroup); ok {
		roster := g.Roster()
		// A static member that missed a rebalance stays in the group but has lost its partitions.
		missed := c.instance != nil && c.epoch < roster.Generation && g.State() != classic.PreparingRebalance
		return !missed && slices.ContainsFunc(roster.Members, func(m classic.RosterMember) bool { return m.ID == c.id })
	}
	g := consumerGroup(sim.Shard, "g")
	return g != nil && g.Members[c.id] != nil
}

// checkLog compares the committed state with the state replayed from both the full and the compacted log.
func (sim *consumerSim) checkLog() {
	view := func(s *Shard) string {
		g := consumerGroup(s, "g")
		if g == nil {
			return ""
		}
		text := fmt.Sprintln(g.State(), g.Epoch, g.TargetMetadata, g.MetadataHash, g.Hash(), g.Topics(),
			g.Describe().AssignorName, len(g.Targets), len(g.Current))
		for _, id := range g.MemberIDs() {
			text += fmt.Sprintln(id, g.Members[id].Topics, g.Members[id].Regex, g.Targets[id], g.Current[id])
		}
		return text
	}
	var live string
	sim.journal.Read(func() { live = view(sim.Shard) })
	for _, log := range [][]Record{sim.stored, sim.compacted(func() bool { return true })} {
		if read := view(sim.replayIntoNewShard(log)); read != live {
			sim.fail("the coordinator has\n%sand its log\n%s", live, read)
		}
	}
}

// stopFaults runs the group without faults for longer than any session timeout, and checks that it becomes stable.
func (sim *consumerSim) stopFaults() {
	sim.faultsStopped = true
	sim.setPolicy(sim.oneOf("bidirectional", "upgrade"))
	for second := range 300 {
		_, isClassic := sim.groups["g"].(classicGroup)
		again := isClassic && sim.leaderBehind && second >= 200 && second%20 == 0
		sim.leaderBehind = sim.leaderBehind && !again
		for _, c := range sim.consumers {
			c.needsResync = c.needsResync || again
			c.applyAssignment()
			c.step()
		}
		sim.resolve()
		sim.storeAll()
		sim.checkOwners()
		sim.advance(time.Second)
	}
	sim.storeAll()
	if len(sim.consumers) > 0 && sim.unstableReason() != "" {
		sim.fail("no progress: %s", sim.unstableReason())
	}
}

// unstableReason returns the reason why the group is not yet stable, or "" if it is.
func (sim *consumerSim) unstableReason() string {
	if g := sim.groups["g"]; g.state() != "Stable" || g.size() != len(sim.consumers) {
		return fmt.Sprintf("the %s group is %s with %d members", g.groupType(), g.state(), g.size())
	}
	for t := range sim.image.Topics() {
		subscribers := slices.DeleteFunc(slices.Clone(sim.consumers), func(c *modelConsumer) bool {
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

func (sim *consumerSim) checkNothingIsLeft() {
	sim.advance(time.Hour)
	sim.storeAll()
	for _, r := range sim.compacted(func() bool { return true }) {
		if _, value := (codec{}).Encode(r); value != nil {
			sim.fail("record %s remains in the compacted log", new(consumerScript).show(r))
		}
	}
	if sim.timers.Len() != 1 {
		sim.fail("%d timers remain besides the cleanup timer", sim.timers.Len()-1)
	}
}

package group

import (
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
)

var consumerSeeds = flag.Uint64("consumer-seeds", 100, "the number of histories of TestConsumerSimulation")

// consumerWorld is one group whose clients, of both protocols, come, go, die and lose answers, while
// topics change, writes fail, and coordinators hand over a compacted log.
type consumerWorld struct {
	*consumerRig
	*rand.Rand
	t         *testing.T
	consumers []*modelConsumer
	// classics is how many of ten new consumers speak that protocol.
	classics int
	// most is how many consumers there may be.
	most     int
	settings map[string]string
	healed   bool
	deleted  map[string]byte
	// leaderBehind says that the leader of a classic group has reason to assign again.
	leaderBehind bool
}

// No partition is ever consumed by two members; the log says what the coordinator knows; and after
// the trouble the group gets stable, with an owner for every partition, and can be deleted without a trace.
func TestConsumerSimulation(t *testing.T) {
	for seed := range *consumerSeeds {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			w := &consumerWorld{t: t, Rand: rand.New(rand.NewPCG(seed, 0)), deleted: map[string]byte{}}
			w.settings = map[string]string{
				"group.consumer.migration.policy": w.oneOf("bidirectional", "bidirectional", "upgrade"),
				"group.consumer.assignors":        w.oneOf("uniform,range", "range,uniform"), "group.initial.rebalance.delay.ms": w.oneOf("0", "3000"),
				"group.consumer.session.timeout.ms": w.oneOf("6000", "45000"), "group.consumer.min.session.timeout.ms": "6000",
			}
			w.consumerRig = newConsumerRig(w.settings)
			w.classics, w.most = 4*w.IntN(3), 2+w.IntN(8)
			w.topic("t0", idOfName("t0"), 6)
			for range 100 + w.IntN(900) {
				w.trouble()
				w.checkOwners()
			}
			w.heal()
			w.checkLog()
			w.checkNothingIsLeft()
			if w.errors.Len() > 0 {
				w.fail("the coordinator has logged %s", &w.errors)
			}
		})
	}
}

// A storm of members is through in the time in which Kafka's first one learns of the second.
func TestConsumerStorm(t *testing.T) {
	w := &consumerWorld{t: t, consumerRig: newConsumerRig(nil), healed: true}
	w.topic("t0", idOfName("t0"), 1000)
	for began := w.now; len(w.consumers) < 500 || w.unsettled() != ""; w.advance(50 * time.Millisecond) {
		for range min(50, 500-len(w.consumers)) {
			w.consumers = append(w.consumers, &modelConsumer{w: w, id: w.nextID(), topics: []string{"t0"}, timeoutMs: 60_000, unsure: true})
		}
		for _, c := range w.consumers {
			if c.follow(); c.moved || !c.due.After(w.now) {
				c.step()
			}
		}
		w.storeAll()
		if w.checkOwners(); w.now.Sub(began) > 2*time.Second {
			w.fail("%s", w.unsettled())
		}
	}
	for _, c := range w.consumers {
		if len(c.owned) != 2 {
			t.Fatalf("%s has %s", c.id, showPartitions(c.owned))
		}
	}
}

func (w *consumerWorld) fail(format string, args ...any) {
	var b strings.Builder
	for _, r := range w.stored[max(len(w.stored)-40, 0):] {
		fmt.Fprintln(&b, new(consumerScript).show(r))
	}
	for _, c := range w.consumers {
		fmt.Fprintf(&b, "%q, classic %t, static %t, of %v %q has %s in epoch %d\n", c.id, c.classic, c.instance != nil, c.topics, c.regex, showPartitions(c.owned), c.epoch)
	}
	w.t.Fatalf("violation: %s, after\n%s", fmt.Sprintf(format, args...), &b)
}

func (w *consumerWorld) oneOf(words ...string) string { return words[w.IntN(len(words))] }

func (w *consumerWorld) loses() bool { return !w.healed && w.IntN(20) == 0 }

func (w *consumerWorld) trouble() {
	if len(w.consumers) == 0 {
		w.start()
	}
	i, some := w.IntN(len(w.consumers)), w.IntN(len(w.pending)+1)
	switch c, n := w.consumers[i], w.IntN(200); {
	case n < 87:
		c.step()
	case n < 88: // An operator puts it out.
		out := kmsg.LeaveGroupRequestMember{MemberID: c.id}
		if c.instance != nil {
			out = kmsg.LeaveGroupRequestMember{InstanceID: c.instance}
		}
		w.ask("operator", &kmsg.LeaveGroupRequest{Group: "g", Members: []kmsg.LeaveGroupRequestMember{out}}, nil)
	case n < 89:
		w.ask("operator", &kmsg.DeleteGroupsRequest{Groups: []string{"g"}}, nil)
	case n < 90:
		w.advance(time.Duration(w.IntN(40)) * time.Second)
	case n < 110:
		c.follow()
	case n < 150:
		w.storeAll()
	case n < 155:
		w.store(some)
	case n < 159:
		w.takeBack(some)
	case n < 174:
		w.advance(time.Duration(w.IntN(3000)) * time.Millisecond)
	case n < 180:
		w.resolve()
	case n < 186 && len(w.consumers) < w.most:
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
		for _, c := range w.consumers { // Its sync finds no coordinator.
			c.joined, c.unsure = nil, c.unsure || c.joined != nil
		}
	}
}

func (w *consumerWorld) setPolicy(policy string) {
	w.settings["group.consumer.migration.policy"] = policy
	w.configure(w.settings)
}

func (w *consumerWorld) start() {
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
		w.leaderBehind = w.leaderBehind || c.classic // A classic group does not look at what it subscribes to.
	}
	w.subscribe(c)
	w.consumers = append(w.consumers, c)
}

func (w *consumerWorld) subscribe(c *modelConsumer) {
	if c.topics, c.unsure = strings.Fields(w.oneOf("t0", "t0", "t0 t1", "t1 t2 u0", "")), true; !c.classic {
		c.regex = w.oneOf("", "", "", "t.", ".0", "none")
	}
}

func (w *consumerWorld) changeTopic() {
	name := w.oneOf("t0", "t1", "t2", "u0")
	switch t := w.image.Topic(name); {
	case w.deleted[name] > 0 && w.classics > 0: // The model's classic members take a name for an id.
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

// checkOwners looks at what clients believe. One that was put out can commit nothing, and does not count.
func (w *consumerWorld) checkOwners() {
	owners := map[common.Partition]string{}
	for _, c := range w.consumers {
		if !w.isMember(c) {
			c.unsure = c.unsure || len(c.owned) > 0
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

// checkCommit sees that a member may commit what it owns, in the epoch it knows (KIP-1251).
func (w *consumerWorld) checkCommit(c *modelConsumer, p common.Partition) {
	record := OffsetCommit{Key: offset.Key{Partition: p.Index}, Value: &offset.Committed{TopicID: p.TopicID}}
	if err := w.validateCommit("g", common.Commit{MemberID: c.id, MemberEpoch: c.epoch, Version: 9}, []Record{record}); err != nil && !c.classic {
		w.fail("%s may not commit %s: %v", c.id, showPartitions(common.Assignment{p}), err)
	}
}

func (w *consumerWorld) isMember(c *modelConsumer) bool {
	if g, ok := w.groups["g"].(classicGroup); ok {
		roster := g.Roster()
		missed := c.instance != nil && c.epoch < roster.Generation && g.State() != classic.PreparingRebalance // It stays, and the others go on.
		return !missed && slices.ContainsFunc(roster.Members, func(m classic.RosterMember) bool { return m.ID == c.id })
	}
	g := w.Shard.consumers("g")
	return g != nil && g.Members[c.id] != nil
}

// checkLog compares what readers see with what the log says, whole and compacted.
func (w *consumerWorld) checkLog() {
	view := func(s *Shard) string {
		g := s.consumers("g")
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

// heal lets all go well for longer than the dead are waited for.
func (w *consumerWorld) heal() {
	w.healed = true
	w.setPolicy(w.oneOf("bidirectional", "upgrade"))
	for second := range 300 {
		_, isClassic := w.groups["g"].(classicGroup)
		again := isClassic && w.leaderBehind && second >= 200 && second%20 == 0
		w.leaderBehind = w.leaderBehind && !again
		for _, c := range w.consumers {
			c.unsure = c.unsure || again
			c.follow()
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

// unsettled says what keeps the group from being at rest, if anything.
func (w *consumerWorld) unsettled() string {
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

func (w *consumerWorld) checkNothingIsLeft() {
	w.advance(time.Hour)
	w.storeAll()
	for _, r := range w.compacted(func() bool { return true }) {
		if _, value := (codec{}).Encode(r); value != nil {
			w.fail("%s is left", new(consumerScript).show(r))
		}
	}
	if w.timers.Len() != 1 {
		w.fail("%d timers are left beside the one that cleans up", w.timers.Len()-1)
	}
}

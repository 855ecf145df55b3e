package consumer

import (
	"maps"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker/internal/coordinator"
	"moldau.dev/moldau/broker/internal/group/common"
	"moldau.dev/moldau/internal/kafka/extension/observed"
)

// Group is one consumer group, as its coordinator sees it. Not safe for concurrent use.
type Group struct {
	common.Base[*Member, *common.Target, *Current]
	resolved map[string]*Resolved

	// The rest follows from the records. Counting makes it the same in whatever order
	// compaction has left them: for a while a partition may have two owners (KAFKA-19857).

	// instances has the member ids of static members.
	instances map[string]string
	owners    map[common.Partition]int
	// stable counts the members in that state, by their epoch.
	stable map[int32]int
	// regexes, assignors and protocols count the members that name each.
	regexes, assignors, protocols map[string]int
	classicMembers                int
}

func newGroup(kind *common.Kind, id string, env *common.Env) common.Group {
	return &Group{
		Base:     common.NewBase[*Member, *common.Target, *Current](kind, id, env),
		resolved: map[string]*Resolved{}, instances: map[string]string{}, owners: map[common.Partition]int{}, stable: map[int32]int{},
		regexes: map[string]int{}, assignors: map[string]int{}, protocols: map[string]int{},
	}
}

// Replay is common.Group's.
func (g *Group) Replay(r common.Record) {
	switch r.Type {
	case metadataType:
		v := r.Value.(*Metadata)
		g.ReplayEpoch(v.Epoch, v.MetadataHash)
	case memberType:
		v, _ := r.Value.(*Member)
		g.ReplaySubscription(g.countMember(r.Name, g.Members[r.Name], -1), g.countMember(r.Name, v, 1))
	case currentType:
		v, _ := r.Value.(*Current)
		g.countCurrent(g.Current[r.Name], v, -1)
		g.countCurrent(v, g.Current[r.Name], 1)
	case regexType:
		v, _ := r.Value.(*Resolved)
		g.ReplaySubscription(g.resolved[r.Name].topics(), v.topics())
		common.Put(g.Env.Journal, g.resolved, r)
	}
	g.Base.Replay(r)
}

// countMember counts a member in or out, but for its topics, which it gives.
func (g *Group) countMember(id string, m *Member, by int) (topics []string) {
	if m == nil {
		return nil
	}
	j := g.Env.Journal
	switch {
	case m.InstanceID == nil:
	case by > 0:
		coordinator.Set(j, g.instances, *m.InstanceID, id)
	case g.instances[*m.InstanceID] == id:
		coordinator.Delete(j, g.instances, *m.InstanceID)
	}
	if m.Regex != "" {
		common.Count(j, g.regexes, m.Regex, by)
	}
	if m.Assignor != nil {
		common.Count(j, g.assignors, *m.Assignor, by)
	}
	if m.Classic != nil {
		coordinator.Assign(j, &g.classicMembers, g.classicMembers+by)
		for _, p := range m.Classic.Protocols {
			common.Count(j, g.protocols, p.Name, by)
		}
	}
	return m.Topics
}

// countCurrent counts c in or out, but for the partitions that the other has too.
func (g *Group) countCurrent(c, other *Current, by int) {
	if c == nil {
		return
	}
	if c.State == Stable {
		common.Count(g.Env.Journal, g.stable, c.MemberEpoch, by)
	}
	if other == nil {
		other = &Current{}
	}
	for _, h := range slices.Concat(c.Assigned, c.Revoking) {
		if _, both := other.holds(h.Partition); !both {
			common.Count(g.Env.Journal, g.owners, h.Partition, by)
		}
	}
}

// current returns how far a member has got: a new one, nowhere.
func (g *Group) current(id string) Current {
	if c := g.Current[id]; c != nil {
		return *c
	}
	return Current{PreviousMemberEpoch: -1}
}

func (g *Group) target(id string) common.Assignment {
	if t := g.Targets[id]; t != nil {
		return t.Partitions
	}
	return nil
}

// State is common.Group's.
func (g *Group) State() string {
	switch {
	case g.Size() == 0:
		return "Empty"
	case g.Epoch > g.AssignmentEpoch:
		return "Assigning"
	case !g.isStable():
		return "Reconciling"
	default:
		return "Stable"
	}
}

func (g *Group) isStable() bool { return g.stable[g.Epoch] == g.Size() }

// Loaded is common.Group's.
func (g *Group) Loaded(now time.Time) {
	for _, id := range g.MemberIDs() {
		g.heard(now, id)
		if g.current(id).State == Unrevoked {
			g.await(now, id)
		}
	}
}

// heard begins a member's session anew.
func (g *Group) heard(now time.Time, id string) {
	timeout := g.Config().ConsumerSessionTimeout
	if c := g.Members[id].Classic; c != nil {
		timeout = millis(c.SessionTimeoutMs)
	}
	g.SetTimer(common.SessionTimer, id, now, timeout)
}

// await returns a member its rebalance timeout: to revoke, or in the classic protocol to join or sync.
func (g *Group) await(now time.Time, id string) {
	g.SetTimer(common.RebalanceTimer, id, now, millis(g.Members[id].RebalanceTimeoutMs))
}

// Expire is common.Group's.
func (g *Group) Expire(now time.Time, key coordinator.TimerKey) {
	switch m, c := g.Members[key.Member], g.current(key.Member); {
	case m == nil:
	case key.Kind == common.SessionTimer:
		g.remove(now, observed.SessionEnded, key.Member)
	case key.Kind == common.RebalanceTimer && (m.Classic != nil || len(c.Revoking) > 0):
		g.remove(now, observed.TooLate, key.Member)
	}
}

// remove takes distinct members out. Their partitions are assigned with the next heartbeat of another.
func (g *Group) remove(now time.Time, why observed.Kind, ids ...string) {
	for _, id := range ids {
		g.note(now, why, id)
	}
	if g.mayDowngrade(ids) {
		g.downgrade(now, ids)
		return
	}
	for _, id := range ids {
		regex := g.Members[id].Regex
		g.WriteRemoval(id)
		g.dropUnused(regex)
	}
	g.Write(metadataType, "", &Metadata{Epoch: g.Epoch + 1, MetadataHash: g.Hash()})
	g.RestIfEmpty()
	g.NoteState(now, g.State(), "a member "+string(why))
}

func (g *Group) note(now time.Time, what observed.Kind, id string) {
	m := g.Members[id]
	g.History.Note(now, what, observed.NewClient(m.ClientID, m.ClientHost), "")
	g.Env.Logger.Info("The members of a consumer group change", "group", g.ID, "member", id, "client", m.ClientID, "event", string(what))
}

// ValidateCommit is common.Group's. A member whose epoch has risen while its commit was on the way
// may commit what it had then and still has (KIP-1251).
func (g *Group) ValidateCommit(commit common.Commit) error {
	m, err := g.Member(commit.MemberID)
	c := g.current(commit.MemberID)
	switch {
	case err != nil:
		return err
	case m.Classic == nil && !commit.Transactional && commit.Version < 9:
		return kerr.UnsupportedVersion
	case commit.MemberEpoch == c.MemberEpoch:
		return nil
	case commit.MemberEpoch > c.MemberEpoch:
		return m.stale()
	}
	for _, p := range commit.Partitions {
		if since, ok := c.holds(p); !ok || commit.MemberEpoch < since {
			return m.stale()
		}
	}
	return nil
}

// ValidateFetch is common.Group's.
func (g *Group) ValidateFetch(memberID string, memberEpoch int32) error {
	m, err := g.Member(memberID)
	if err == nil && memberEpoch != g.current(memberID).MemberEpoch {
		return m.stale()
	}
	return err
}

// stale is the error for a wrong epoch, in the member's protocol.
func (v *Member) stale() error {
	if v.Classic != nil {
		return kerr.IllegalGeneration
	}
	return kerr.StaleMemberEpoch
}

// Describe returns the group as ConsumerGroupDescribe has it. What a member must give up is still its own.
func (g *Group) Describe() kmsg.ConsumerGroupDescribeResponseGroup {
	d := kmsg.NewConsumerGroupDescribeResponseGroup()
	d.Group, d.State, d.Epoch, d.AssignmentEpoch, d.AssignorName = g.ID, g.State(), g.Epoch, g.AssignmentEpoch, g.assignor()
	for _, id := range g.MemberIDs() {
		m, c := g.Members[id], g.current(id)
		dm := kmsg.ConsumerGroupDescribeResponseGroupMember{
			MemberID: id, InstanceID: m.InstanceID, RackID: m.RackID, MemberEpoch: c.MemberEpoch, ClientID: m.ClientID, ClientHost: m.ClientHost,
			SubscribedTopics: m.Topics, SubscribedTopicRegex: &m.Regex, Assignment: g.named(c.all()), TargetAssignment: g.named(g.target(id)),
		}
		if m.Classic == nil {
			dm.MemberType = 1
		}
		d.Members = append(d.Members, dm)
	}
	return d
}

// named returns the partitions of the topics that still exist.
func (g *Group) named(a common.Assignment) (named kmsg.Assignment) {
	for id, indexes := range a.Topics() {
		if topic := g.Env.Image.TopicByID(id); topic != nil {
			named.TopicPartitions = append(named.TopicPartitions, kmsg.AssignmentTopicPartition{TopicID: id, Topic: topic.Name, Partitions: indexes})
		}
	}
	return named
}

// Tombstones is common.Group's.
func (g *Group) Tombstones() []common.Record {
	records := g.TombstonesWith()
	for _, regex := range slices.Sorted(maps.Keys(g.resolved)) {
		records = append(records, common.Record{Type: regexType, Group: g.ID, Name: regex})
	}
	return append(records, common.Record{Type: partitionMetadataType, Group: g.ID}, common.Record{Type: metadataType, Group: g.ID})
}

func millis(ms int32) time.Duration { return time.Duration(ms) * time.Millisecond }

package consumer

import (
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker/internal/coordinator"
	"moldau.dev/moldau/broker/internal/coordinator/group/common"
	"moldau.dev/moldau/internal/base/sorts"
	"moldau.dev/moldau/internal/kafka/extension/observed"
)

// Group is the coordinator's state for one consumer group. It is not safe for concurrent use.
type Group struct {
	common.Base[*Member, *common.Target, *Current]
	resolved map[string]*ResolvedRegex

	// The remaining fields are derived from the records. They use counters so that the result does not depend on the
	// order of a compacted log, in which a partition may temporarily have two owners (KAFKA-19857).

	// instances maps the instance IDs of static members to member IDs.
	instances map[string]string
	owners    map[common.Partition]int
	// stable counts the members in the Stable state, by member epoch.
	stable map[int32]int
	// regexes, assignors and protocols count the members that use each regular expression, assignor and classic
	// protocol.
	regexes, assignors, protocols map[string]int
	classicMembers                int
}

func newGroup(kind *common.Kind, id string, env *common.Env) common.Group {
	return &Group{
		Base:      common.NewBase[*Member, *common.Target, *Current](kind, id, env),
		resolved:  map[string]*ResolvedRegex{},
		instances: map[string]string{},
		owners:    map[common.Partition]int{},
		stable:    map[int32]int{},
		regexes:   map[string]int{},
		assignors: map[string]int{},
		protocols: map[string]int{},
	}
}

// Replay implements common.Group.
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
		v, _ := r.Value.(*ResolvedRegex)
		g.ReplaySubscription(g.resolved[r.Name].topics(), v.topics())
		common.Put(g.Env.Journal, g.resolved, r)
	}
	g.Base.Replay(r)
}

// countMember adds a member to (by = 1) or removes it from (by = -1) the group's counts of regular expressions,
// assignors and protocols. It returns the member's subscribed topics, whose subscriber counts the caller must update.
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
		common.AddToCounter(j, g.regexes, m.Regex, by)
	}
	if m.Assignor != nil {
		common.AddToCounter(j, g.assignors, *m.Assignor, by)
	}
	if m.Classic != nil {
		coordinator.Assign(j, &g.classicMembers, g.classicMembers+by)
		for _, p := range m.Classic.Protocols {
			common.AddToCounter(j, g.protocols, p.Name, by)
		}
	}
	return m.Topics
}

// countCurrent adds by (1 or -1) to the counters of partition owners and stable members for the assignment c. It is
// called with 1 for a member's new assignment and with -1 for its old one. Partitions that are also in other, the
// opposite assignment, are skipped.
func (g *Group) countCurrent(c, other *Current, by int) {
	if c == nil {
		return
	}
	if c.State == Stable {
		common.AddToCounter(g.Env.Journal, g.stable, c.MemberEpoch, by)
	}
	if other == nil {
		other = &Current{}
	}
	for _, h := range slices.Concat(c.Assigned, c.Revoking) {
		if _, both := other.assignmentEpochOf(h.Partition); !both {
			common.AddToCounter(g.Env.Journal, g.owners, h.Partition, by)
		}
	}
}

// current returns a member's current assignment, which is empty for a new member.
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

// State implements common.Group.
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

// Loaded implements common.Group.
func (g *Group) Loaded(now time.Time) {
	for _, id := range g.MemberIDs() {
		g.resetSession(now, id)
		if g.current(id).State == Unrevoked {
			g.startRebalanceTimer(now, id)
		}
	}
}

// resetSession restarts a member's session timer.
func (g *Group) resetSession(now time.Time, id string) {
	timeout := g.Config().ConsumerSessionTimeout
	if c := g.Members[id].Classic; c != nil {
		timeout = millis(c.SessionTimeoutMs)
	}
	g.SetTimer(common.SessionTimer, id, now, timeout)
}

// startRebalanceTimer starts a member's rebalance timeout. Before it expires, the member must revoke its partitions or,
// in the classic protocol, send JoinGroup or SyncGroup.
func (g *Group) startRebalanceTimer(now time.Time, id string) {
	g.SetTimer(common.RebalanceTimer, id, now, millis(g.Members[id].RebalanceTimeoutMs))
}

// Expire implements common.Group.
func (g *Group) Expire(now time.Time, key coordinator.TimerKey) {
	switch m, c := g.Members[key.Member], g.current(key.Member); {
	case m == nil:
	case key.Kind == common.SessionTimer:
		g.remove(now, observed.SessionExpired, key.Member)
	case key.Kind == common.RebalanceTimer && (m.Classic != nil || len(c.Revoking) > 0):
		g.remove(now, observed.RebalanceTimedOut, key.Member)
	}
}

// remove removes the members, whose IDs must be distinct. Their partitions are reassigned on another member's next
// heartbeat.
func (g *Group) remove(now time.Time, event observed.Kind, ids ...string) {
	for _, id := range ids {
		g.recordEvent(now, event, id)
	}
	if g.mayDowngrade(ids) {
		g.downgrade(now, ids)
		return
	}
	for _, id := range ids {
		regex := g.Members[id].Regex
		g.WriteRemoval(id)
		g.dropUnusedRegex(regex)
	}
	g.Write(metadataType, "", &Metadata{Epoch: g.Epoch + 1, MetadataHash: g.Hash()})
	g.SyncEpochIfEmpty()
	g.RecordStateChange(now, g.State(), "a member "+string(event))
}

func (g *Group) recordEvent(now time.Time, event observed.Kind, id string) {
	m := g.Members[id]
	g.History.Record(now, event, observed.NewClient(m.ClientID, m.ClientHost), "")
	g.Env.Logger.Info("Consumer group membership changed",
		"group", g.ID, "member", id, "client", m.ClientID, "event", string(event))
}

// ValidateCommit implements common.Group. If the member's epoch increased while the commit was in flight, the member
// may still commit partitions that it has owned since the epoch in the request (KIP-1251).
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
		return m.staleEpochError()
	}
	for _, p := range commit.Partitions {
		if since, ok := c.assignmentEpochOf(p); !ok || commit.MemberEpoch < since {
			return m.staleEpochError()
		}
	}
	return nil
}

// ValidateFetch implements common.Group.
func (g *Group) ValidateFetch(memberID string, memberEpoch int32) error {
	m, err := g.Member(memberID)
	if err == nil && memberEpoch != g.current(memberID).MemberEpoch {
		return m.staleEpochError()
	}
	return err
}

// staleEpochError returns ILLEGAL_GENERATION for a classic-protocol member and STALE_MEMBER_EPOCH for any other.
func (v *Member) staleEpochError() error {
	if v.Classic != nil {
		return kerr.IllegalGeneration
	}
	return kerr.StaleMemberEpoch
}

// Describe returns the group's entry for a ConsumerGroupDescribe response. A member's assignment includes the
// partitions that it has yet to revoke.
func (g *Group) Describe() kmsg.ConsumerGroupDescribeResponseGroup {
	d := kmsg.NewConsumerGroupDescribeResponseGroup()
	d.Group = g.ID
	d.State = g.State()
	d.Epoch = g.Epoch
	d.AssignmentEpoch = g.AssignmentEpoch
	d.AssignorName = g.assignor()
	for _, id := range g.MemberIDs() {
		m, c := g.Members[id], g.current(id)
		dm := kmsg.ConsumerGroupDescribeResponseGroupMember{
			MemberID:             id,
			InstanceID:           m.InstanceID,
			RackID:               m.RackID,
			MemberEpoch:          c.MemberEpoch,
			ClientID:             m.ClientID,
			ClientHost:           m.ClientHost,
			SubscribedTopics:     m.Topics,
			SubscribedTopicRegex: &m.Regex,
			Assignment:           g.withTopicNames(c.all()),
			TargetAssignment:     g.withTopicNames(g.target(id)),
		}
		if m.Classic == nil {
			dm.MemberType = 1
		}
		d.Members = append(d.Members, dm)
	}
	return d
}

// withTopicNames adds topic names to an assignment and drops the partitions of deleted topics.
func (g *Group) withTopicNames(a common.Assignment) (named kmsg.Assignment) {
	for id, indexes := range a.Topics() {
		if topic := g.Env.Image.TopicByID(id); topic != nil {
			named.TopicPartitions = append(named.TopicPartitions, kmsg.AssignmentTopicPartition{
				TopicID:    id,
				Topic:      topic.Name,
				Partitions: indexes,
			})
		}
	}
	return named
}

// Tombstones implements common.Group.
func (g *Group) Tombstones() []common.Record {
	records := g.TombstonesWith()
	for _, regex := range sorts.SortedKeys(g.resolved) {
		records = append(records, common.Record{Type: regexType, Group: g.ID, Name: regex})
	}
	return append(records, common.Record{Type: partitionMetadataType, Group: g.ID},
		common.Record{Type: metadataType, Group: g.ID})
}

func millis(ms int32) time.Duration { return time.Duration(ms) * time.Millisecond }

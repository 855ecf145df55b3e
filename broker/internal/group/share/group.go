package share

import (
	"cmp"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker/internal/coordinator"
	"moldau.dev/moldau/broker/internal/group/common"
	"moldau.dev/moldau/internal/kafka/extension/observed"
)

// Group is a share group. It belongs to its shard.
type Group struct {
	common.Base[*member, *common.Target, *current]
	state *state

	// job is the latest; no other begins before busyUntil.
	job       *Job
	busyUntil time.Time
	// stateEpoch is the latest in which state may have been made.
	stateEpoch int32
	// settled is when all subscribed partitions were last found initialized and assigned.
	settled moment
}

type moment struct {
	state           *state
	hash            int64
	assignmentEpoch int32
}

// Replay is common.Group's.
func (g *Group) Replay(r common.Record) {
	switch r.Type {
	case metadataType:
		v := r.Value.(*groupMetadata)
		g.ReplayEpoch(v.Epoch, v.MetadataHash)
	case memberType:
		v, _ := r.Value.(*member)
		g.ReplaySubscription(cmp.Or(g.Members[r.Name], &member{}).Topics, cmp.Or(v, &member{}).Topics)
	case stateType:
		v, _ := r.Value.(*state)
		coordinator.Assign(g.Env.Journal, &g.state, cmp.Or(v, &state{}))
	}
	g.Base.Replay(r)
}

// Loaded is common.Group's.
func (g *Group) Loaded(now time.Time) {
	for _, id := range g.MemberIDs() {
		g.SetTimer(common.SessionTimer, id, now, g.Config().ShareSessionTimeout)
	}
	g.stateEpoch = g.Epoch
	if len(g.state.Deleting) > 0 { // The coordinator before may still be at it, and no epoch fences a deletion.
		g.busyUntil = now.Add(g.jobTimeout())
	}
	g.NoteState(now, g.State(), "")
}

// maxTopics bounds a subscription, which the coordinator walks while other groups wait. The state of more does not fit into a batch.
const maxTopics = 50_000

// Validate refuses, with INVALID_REQUEST, a heartbeat that no group would take.
func Validate(req *kmsg.ShareGroupHeartbeatRequest) error {
	const uuidLength = 36
	switch {
	case len(req.MemberID) > uuidLength:
		return common.Invalid("A member id has at most %d characters.", uuidLength)
	case req.MemberEpoch == common.JoinEpoch && len(req.SubscribedTopicNames) == 0:
		return common.Invalid("A member that joins must subscribe to a topic.")
	case len(req.SubscribedTopicNames) > maxTopics:
		return common.Invalid("A member may subscribe to %d topics; spread them over several groups.", maxTopics)
	case req.MemberEpoch < common.LeaveEpoch:
		return common.Invalid("The member epoch is %d; share groups have none below -1.", req.MemberEpoch)
	}
	return common.ValidateIDs(req.GroupID, req.MemberID, nil, req.RackID)
}

// soon is the heartbeat interval of a member whose partitions are about to come.
//
// Differs from Kafka: there a member of a new share group waits a whole interval, 5 seconds, for its first partitions.
const soon = 500 * time.Millisecond

// Heartbeat decides on a valid request and fills in resp. If it gives a Job, that is to be done
// once the decision is committed.
func (g *Group) Heartbeat(now time.Time, clientID, clientHost string, req *kmsg.ShareGroupHeartbeatRequest, resp *kmsg.ShareGroupHeartbeatResponse) (*Job, error) {
	id := req.MemberID
	if err := g.admit(req); err != nil {
		return nil, err
	}
	if resp.MemberID = &id; req.MemberEpoch == common.LeaveEpoch {
		g.remove(now, id, observed.Left)
		resp.MemberEpoch = common.LeaveEpoch
		return nil, nil
	}
	if err := g.AdmitTopics(req.SubscribedTopicNames); err != nil {
		return nil, err
	}
	subscribed := g.update(now, clientID, clientHost, req)
	uninitialized, unassigned := g.pending()
	if subscribed || g.Hash() != g.MetadataHash || unassigned && g.Epoch == g.AssignmentEpoch {
		g.bump()
	}
	config, before := g.Config(), g.current(id)
	if g.AssignmentDue(now, config.ShareAssignmentInterval) {
		g.assign(now)
	}
	if subscribed || before.MemberEpoch != g.AssignmentEpoch {
		g.reconcile(id)
	}
	job := g.initialize(now, uninitialized)
	g.SetTimer(common.SessionTimer, id, now, config.ShareSessionTimeout)

	after, interval := g.current(id), config.ShareHeartbeatInterval
	if len(after.Partitions) == 0 && (len(uninitialized) > 0 || g.Epoch > g.AssignmentEpoch) {
		interval = min(interval, soon)
	}
	resp.MemberEpoch, resp.HeartbeatIntervalMillis = after.MemberEpoch, int32(interval.Milliseconds())
	// Differs from Kafka: a member of a share group that comes with its previous epoch is told its partitions again.
	// Kafka tells them once; if that answer is lost and the request repeated, nobody may read them until they move.
	if req.SubscribedTopicNames != nil || req.MemberEpoch != before.MemberEpoch || !slices.Equal(before.Partitions, after.Partitions) {
		resp.Assignment = &kmsg.ShareGroupHeartbeatResponseAssignment{}
		for topicID, indexes := range after.Partitions.Topics() {
			resp.Assignment.TopicPartitions = append(resp.Assignment.TopicPartitions,
				kmsg.ShareGroupHeartbeatResponseAssignmentTopicPartition{TopicID: topicID, Partitions: indexes})
		}
	}
	return job, nil
}

// admit lets the previous member epoch pass: the answer with the present one may be lost.
func (g *Group) admit(req *kmsg.ShareGroupHeartbeatRequest) error {
	_, unknown := g.Member(req.MemberID)
	switch c := g.current(req.MemberID); {
	case unknown != nil && req.MemberEpoch == common.JoinEpoch:
		return g.Admit(g.Env.Broker().GroupShareMaxSize)
	case unknown == nil && req.MemberEpoch > 0 && req.MemberEpoch != c.MemberEpoch && req.MemberEpoch != c.PreviousMemberEpoch:
		return g.Fenced(req.MemberEpoch, c.MemberEpoch)
	}
	return unknown
}

// update stores what a member says of itself, and reports whether its subscription is new.
func (g *Group) update(now time.Time, clientID, clientHost string, req *kmsg.ShareGroupHeartbeatRequest) bool {
	old, event := g.Members[req.MemberID], observed.Rejoined
	if old == nil {
		old, event = &member{}, observed.Joined
	}
	m := &member{RackID: cmp.Or(req.RackID, old.RackID), ClientID: clientID, ClientHost: clientHost, Topics: old.Topics}
	if req.SubscribedTopicNames != nil {
		m.Topics = slices.Compact(slices.Sorted(slices.Values(req.SubscribedTopicNames)))
	}
	if !common.Same(old, m) {
		g.Write(memberType, req.MemberID, m)
	}
	if slices.Equal(old.Topics, m.Topics) {
		return false
	}
	g.note(now, event, m)
	return true
}

func (g *Group) note(now time.Time, event observed.Kind, m *member) {
	g.History.Note(now, event, observed.NewClient(m.ClientID, m.ClientHost), "")
	g.NoteState(now, g.State(), "")
}

func (g *Group) bump() {
	g.Write(metadataType, "", &groupMetadata{Epoch: g.Epoch + 1, MetadataHash: g.Hash()})
}

// pending returns the subscribed partitions without state, and reports whether one with state is in nobody's target.
func (g *Group) pending() (uninitialized common.Assignment, unassigned bool) {
	at := moment{g.state, g.Hash(), g.AssignmentEpoch}
	if at == g.settled {
		return nil, false
	}
	var subscribed, targeted []common.Partition
	for _, name := range g.Topics() {
		subscribed = append(subscribed, partitionsOf(g.Env.Image.Topic(name))...)
	}
	for _, target := range g.Targets {
		targeted = append(targeted, target.Partitions...)
	}
	uninitialized = without(common.NewAssignment(subscribed), g.Initialized())
	unassigned = len(without(subscribed, union(targeted, uninitialized))) > 0
	if len(uninitialized) == 0 && !unassigned {
		g.settled = at
	}
	return uninitialized, unassigned
}

func (g *Group) assign(now time.Time) {
	var members []*subscriber
	byID := map[string]*subscriber{}
	for _, id := range g.MemberIDs() {
		s := &subscriber{had: g.target(id)}
		for _, name := range g.Members[id].Topics {
			if topic := g.Env.Image.Topic(name); topic != nil {
				s.topics = append(s.topics, topic.ID)
			}
		}
		members, byID[id] = append(members, s), s
	}
	assign(members, g.Initialized())
	g.WriteTarget(now, func(id string) *common.Target { return &common.Target{Partitions: byID[id].gets} }, common.Same)
}

// reconcile returns a member its target, which may be older than its subscription.
func (g *Group) reconcile(id string) {
	before := g.current(id)
	after := &current{MemberEpoch: g.AssignmentEpoch, PreviousMemberEpoch: before.MemberEpoch}
	for _, p := range g.target(id) {
		if topic := g.Env.Image.TopicByID(p.TopicID); topic != nil {
			if _, subscribed := slices.BinarySearch(g.Members[id].Topics, topic.Name); subscribed {
				after.Partitions = append(after.Partitions, p)
			}
		}
	}
	if after.MemberEpoch != before.MemberEpoch || !slices.Equal(after.Partitions, before.Partitions) {
		g.Write(currentType, id, after)
	}
}

func (g *Group) target(id string) common.Assignment {
	return cmp.Or(g.Targets[id], &common.Target{}).Partitions
}

func (g *Group) current(id string) current { return *cmp.Or(g.Current[id], &current{}) }

// Expire is common.Group's.
func (g *Group) Expire(now time.Time, key coordinator.TimerKey) {
	if key.Kind == common.SessionTimer && g.Members[key.Member] != nil {
		g.Env.Logger.Info("Removed a member whose session has expired", "group", g.ID, "member", key.Member)
		g.remove(now, key.Member, observed.SessionEnded)
	}
}

func (g *Group) remove(now time.Time, id string, why observed.Kind) {
	m := g.Members[id]
	g.WriteRemoval(id)
	g.bump()
	g.RestIfEmpty()
	g.note(now, why, m)
}

// State is common.Group's.
func (g *Group) State() string {
	if g.Size() == 0 {
		return "Empty"
	}
	return "Stable"
}

// Describe is the answer to ShareGroupDescribe.
func (g *Group) Describe() kmsg.ShareGroupDescribeResponseGroup {
	d := kmsg.NewShareGroupDescribeResponseGroup()
	d.GroupID, d.GroupState, d.GroupEpoch, d.AssignmentEpoch, d.Assignor = g.ID, g.State(), g.Epoch, g.AssignmentEpoch, "simple"
	for _, id := range g.MemberIDs() {
		m, c := g.Members[id], g.current(id)
		described := kmsg.ShareGroupDescribeResponseGroupMember{
			MemberID: id, RackID: m.RackID, MemberEpoch: c.MemberEpoch, ClientID: m.ClientID, ClientHost: m.ClientHost, SubscribedTopicNames: m.Topics,
		}
		for _, t := range g.named(c.Partitions) {
			described.Assignment.TopicPartitions = append(described.Assignment.TopicPartitions,
				kmsg.ShareGroupDescribeResponseGroupMemberAssignmentTopicPartition{TopicID: t.ID, Topic: t.Name, Partitions: t.Partitions})
		}
		d.Members = append(d.Members, described)
	}
	return d
}

// ValidateCommit is common.Group's: a share group commits no offsets.
func (g *Group) ValidateCommit(common.Commit) error { return kerr.GroupIDNotFound }

// ValidateFetch is common.Group's.
func (g *Group) ValidateFetch(string, int32) error { return kerr.GroupIDNotFound }

// Tombstones is common.Group's.
func (g *Group) Tombstones() []common.Record { return g.TombstonesWith(stateType, metadataType) }

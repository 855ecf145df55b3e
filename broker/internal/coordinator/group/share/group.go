package share

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker/internal/coordinator"
	"moldau.dev/moldau/broker/internal/coordinator/group/common"
	"moldau.dev/moldau/internal/base/sorts"
	"moldau.dev/moldau/internal/kafka/extension/observed"
)

// Group is the coordinator's state for one share group. It is not safe for concurrent use.
type Group struct {
	common.Base[*member, *common.Target, *current]
	state *state

	// job is the most recent request to the share coordinator to initialize or delete the group's state. No other such
	// request may start before busyUntil.
	job       *Job
	busyUntil time.Time
	// stateEpoch is the latest group epoch in which share state may have been initialized.
	stateEpoch int32
	// settled caches the result of the check that all subscribed partitions are initialized and assigned. It identifies
	// the group state for which the check last passed. Heartbeats skip the check while that state is unchanged.
	settled settledKey
}

type settledKey struct {
	state           *state
	hash            int64
	assignmentEpoch int32
}

// Replay implements common.Group.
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

// Loaded implements common.Group.
func (g *Group) Loaded(now time.Time) {
	for _, id := range g.MemberIDs() {
		g.SetTimer(common.SessionTimer, id, now, g.Config().ShareSessionTimeout)
	}
	g.stateEpoch = g.Epoch
	if len(g.state.Deleting) > 0 {
		// Delay share state initializations until any DeleteShareGroupState request of the previous group coordinator
		// has timed out. Those requests are not fenced by an epoch, so a late one could delete the new state.
		g.busyUntil = now.Add(g.jobTimeout())
	}
	g.RecordStateChange(now, g.State(), "")
}

// maxTopics limits the number of topics in a subscription. Processing a subscription blocks other groups, and the
// group's state for more topics would not fit in one record batch.
const maxTopics = 50_000

// Validate returns INVALID_REQUEST if a heartbeat is invalid regardless of the group's state.
func Validate(req *kmsg.ShareGroupHeartbeatRequest) error {
	const uuidLength = 36
	switch {
	case len(req.MemberID) > uuidLength:
		return common.InvalidRequestf("The member ID must have at most %d characters.", uuidLength)
	case req.MemberEpoch == common.JoinEpoch && len(req.SubscribedTopicNames) == 0:
		return common.InvalidRequestf("A member that joins must subscribe to a topic.")
	case len(req.SubscribedTopicNames) > maxTopics:
		return common.InvalidRequestf("A member may subscribe to at most %d topics; spread them over several groups.",
			maxTopics)
	case req.MemberEpoch < common.LeaveEpoch:
		return common.InvalidRequestf("The member epoch is %d, but must be at least -1.", req.MemberEpoch)
	}
	return common.ValidateIDs(req.GroupID, req.MemberID, nil, req.RackID)
}

// shortHeartbeatInterval is the heartbeat interval for a member that is about to receive its first partitions.
//
// Differs from Kafka: a member of a new share group gets a shorter heartbeat interval until it receives its first
// partitions. In Kafka it waits a full heartbeat interval (5 seconds) for them.
const shortHeartbeatInterval = 500 * time.Millisecond

// Heartbeat handles a validated request and fills in resp. If it returns a Job, the caller must execute the job after
// the records are committed.
func (g *Group) Heartbeat(
	now time.Time,
	clientID, clientHost string,
	req *kmsg.ShareGroupHeartbeatRequest,
	resp *kmsg.ShareGroupHeartbeatResponse,
) (*Job, error) {
	id := req.MemberID
	if err := g.admit(req); err != nil {
		return nil, err
	}
	resp.MemberID = &id
	if req.MemberEpoch == common.LeaveEpoch {
		g.remove(now, id, observed.Left)
		resp.MemberEpoch = common.LeaveEpoch
		return nil, nil
	}
	if err := g.CheckTopicLimit(req.SubscribedTopicNames); err != nil {
		return nil, err
	}
	subscribed := g.update(now, clientID, clientHost, req)
	uninitialized, unassigned := g.pendingPartitions()
	needsNewAssignment := unassigned && g.Epoch == g.AssignmentEpoch
	changed := subscribed || g.Hash() != g.MetadataHash || needsNewAssignment
	if changed {
		g.bumpEpoch()
	}
	config, before := g.Config(), g.current(id)
	if g.IsAssignmentDue(now, config.ShareAssignmentInterval) {
		g.assign(now)
	}
	if changed || before.MemberEpoch != g.AssignmentEpoch {
		g.reconcile(id)
	}
	job := g.initialize(now, uninitialized)
	if subscribed {
		g.markSubscribed(now, g.Members[id].Topics)
	}
	g.SetTimer(common.SessionTimer, id, now, config.ShareSessionTimeout)

	after, interval := g.current(id), config.ShareHeartbeatInterval
	if len(after.Partitions) == 0 && (len(uninitialized) > 0 || g.Epoch > g.AssignmentEpoch) {
		interval = min(interval, shortHeartbeatInterval)
	}
	resp.MemberEpoch = after.MemberEpoch
	resp.HeartbeatIntervalMillis = int32(interval.Milliseconds())
	// Differs from Kafka: a share group member that sends its previous epoch receives its assignment again. Kafka sends
	// the assignment only once, so if that response is lost, the partitions may go unread until they are reassigned.
	if req.SubscribedTopicNames != nil || req.MemberEpoch != before.MemberEpoch ||
		!slices.Equal(before.Partitions, after.Partitions) {
		resp.Assignment = &kmsg.ShareGroupHeartbeatResponseAssignment{}
		for topicID, indexes := range after.Partitions.Topics() {
			resp.Assignment.TopicPartitions = append(resp.Assignment.TopicPartitions,
				kmsg.ShareGroupHeartbeatResponseAssignmentTopicPartition{TopicID: topicID, Partitions: indexes})
		}
	}
	return job, nil
}

// admit checks the member's ID and epoch. It accepts the previous epoch, because the response with the current epoch
// may have been lost.
func (g *Group) admit(req *kmsg.ShareGroupHeartbeatRequest) error {
	_, unknown := g.Member(req.MemberID)
	switch c := g.current(req.MemberID); {
	case unknown != nil && req.MemberEpoch == common.JoinEpoch:
		return g.CheckGroupSize(g.Env.Broker().GroupShareMaxSize)
	case unknown == nil && req.MemberEpoch > 0 && req.MemberEpoch != c.MemberEpoch &&
		req.MemberEpoch != c.PreviousMemberEpoch:
		return g.FencedEpochError(req.MemberEpoch, c.MemberEpoch,
			fmt.Sprintf(", and it does not match the previous member epoch (%d)", c.PreviousMemberEpoch))
	}
	return unknown
}

// update stores a member's metadata and reports whether its subscription changed.
func (g *Group) update(now time.Time, clientID, clientHost string, req *kmsg.ShareGroupHeartbeatRequest) bool {
	old, event := g.Members[req.MemberID], observed.Rejoined
	if old == nil {
		old = &member{}
		event = observed.Joined
	}
	m := &member{RackID: cmp.Or(req.RackID, old.RackID), ClientID: clientID, ClientHost: clientHost, Topics: old.Topics}
	if req.SubscribedTopicNames != nil {
		m.Topics = slices.Compact(sorts.Sorted(slices.Values(req.SubscribedTopicNames)))
	}
	if !common.EqualValues(old, m) {
		g.Write(memberType, req.MemberID, m)
	}
	if slices.Equal(old.Topics, m.Topics) {
		return false
	}
	g.recordEvent(now, event, m)
	return true
}

func (g *Group) recordEvent(now time.Time, event observed.Kind, m *member) {
	g.History.Record(now, event, observed.NewClient(m.ClientID, m.ClientHost), "")
	g.RecordStateChange(now, g.State(), "")
}

func (g *Group) bumpEpoch() {
	g.Write(metadataType, "", &groupMetadata{Epoch: g.Epoch + 1, MetadataHash: g.Hash()})
}

// pendingPartitions returns the subscribed partitions whose share state is not initialized yet. It also reports whether
// any initialized, subscribed partition is missing from the target assignment.
func (g *Group) pendingPartitions() (uninitialized common.Assignment, unassigned bool) {
	at := settledKey{g.state, g.Hash(), g.AssignmentEpoch}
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
		s := &subscriber{previous: g.target(id)}
		for _, name := range g.Members[id].Topics {
			if topic := g.Env.Image.Topic(name); topic != nil {
				s.topics = append(s.topics, topic.ID)
			}
		}
		members = append(members, s)
		byID[id] = s
	}
	assign(members, g.Initialized())
	g.WriteTarget(now, func(id string) *common.Target { return &common.Target{Partitions: byID[id].assigned} },
		common.EqualValues)
}

// reconcile moves a member to its target assignment, without deleted topics and those it has unsubscribed from.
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

// Expire implements common.Group.
func (g *Group) Expire(now time.Time, key coordinator.TimerKey) {
	if key.Kind == common.SessionTimer && g.Members[key.Member] != nil {
		g.Env.Logger.Info("Removed a member whose session has expired", "group", g.ID, "member", key.Member)
		g.remove(now, key.Member, observed.SessionExpired)
	}
}

func (g *Group) remove(now time.Time, id string, event observed.Kind) {
	m := g.Members[id]
	g.markSubscribed(now, m.Topics)
	g.WriteRemoval(id)
	g.bumpEpoch()
	g.SyncEpochIfEmpty()
	g.recordEvent(now, event, m)
}

// State implements common.Group.
func (g *Group) State() string {
	if g.Size() == 0 {
		return "Empty"
	}
	return "Stable"
}

// Describe returns the group's entry for a ShareGroupDescribe response.
func (g *Group) Describe() kmsg.ShareGroupDescribeResponseGroup {
	d := kmsg.NewShareGroupDescribeResponseGroup()
	d.GroupID = g.ID
	d.GroupState = g.State()
	d.GroupEpoch = g.Epoch
	d.AssignmentEpoch = g.AssignmentEpoch
	d.Assignor = "simple"
	for _, id := range g.MemberIDs() {
		m, c := g.Members[id], g.current(id)
		described := kmsg.ShareGroupDescribeResponseGroupMember{
			MemberID:             id,
			RackID:               m.RackID,
			MemberEpoch:          c.MemberEpoch,
			ClientID:             m.ClientID,
			ClientHost:           m.ClientHost,
			SubscribedTopicNames: m.Topics,
		}
		for _, t := range g.withTopicNames(c.Partitions) {
			described.Assignment.TopicPartitions = append(described.Assignment.TopicPartitions,
				kmsg.ShareGroupDescribeResponseGroupMemberAssignmentTopicPartition{
					TopicID:    t.ID,
					Topic:      t.Name,
					Partitions: t.Partitions,
				})
		}
		d.Members = append(d.Members, described)
	}
	return d
}

// ValidateCommit implements common.Group. It always fails, because share groups do not commit offsets.
func (g *Group) ValidateCommit(common.Commit) error { return kerr.GroupIDNotFound }

// ValidateFetch implements common.Group.
func (g *Group) ValidateFetch(string, int32) error { return kerr.GroupIDNotFound }

// Tombstones implements common.Group.
func (g *Group) Tombstones() []common.Record { return g.TombstonesWith(stateType, metadataType) }

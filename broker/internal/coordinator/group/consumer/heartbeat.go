package consumer

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker/internal/coordinator/group/classic"
	"moldau.dev/moldau/broker/internal/coordinator/group/common"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/extension/observed"
)

// Heartbeat is a validated ConsumerGroupHeartbeat request. A null field means that the value has not changed.
type Heartbeat struct {
	*kmsg.ConsumerGroupHeartbeatRequest
	client classic.Client
	owned  ownedReport
}

// maxRequestEntries limits the topics and partitions in one request. More would not fit in a record of the default
// maximum size, and would block other groups.
const maxRequestEntries = 1 << 18

// NewHeartbeat performs the validation that needs no group state, and takes ownership of req. assignors is the value of
// group.consumer.assignors. The possible errors are INVALID_REQUEST, UNSUPPORTED_ASSIGNOR and
// INVALID_REGULAR_EXPRESSION.
func NewHeartbeat(
	client classic.Client, req *kmsg.ConsumerGroupHeartbeatRequest, assignors []string,
) (Heartbeat, error) {
	if err := common.ValidateIDs(req.Group, req.MemberID, req.InstanceID, req.RackID); err != nil {
		return Heartbeat{}, err
	}
	if problem := malformedReason(req); problem != "" {
		return Heartbeat{}, common.InvalidRequestf("%s", problem)
	}
	if a := req.ServerAssignor; a != nil && !slices.Contains(assignors, *a) {
		return Heartbeat{}, kafka.Errorf(kerr.UnsupportedAssignor,
			"ServerAssignor %s is not supported. Supported assignors: %s.",
			observed.Truncate(*a), strings.Join(assignors, ", "))
	}
	if err := checkRegex(text(req.SubscribedTopicRegex)); err != nil {
		return Heartbeat{}, err
	}
	req.SubscribedTopicNames = sortAndDedup(req.SubscribedTopicNames)
	var owned []common.Partition
	for _, t := range req.Topics {
		owned = appendPartitions(owned, t.TopicID, t.Partitions)
	}
	return Heartbeat{req, client, ownedReport{req.Topics != nil, common.NewAssignment(owned)}}, nil
}

func malformedReason(req *kmsg.ConsumerGroupHeartbeatRequest) string {
	named := len(req.SubscribedTopicNames)
	for _, t := range req.Topics {
		named += len(t.Partitions)
	}
	switch joins := req.MemberEpoch == common.JoinEpoch; {
	case joins && req.RebalanceTimeoutMillis == -1:
		return "RebalanceTimeoutMs must be provided in first request."
	case joins && (req.Topics == nil || len(req.Topics) > 0):
		return "TopicPartitions must be empty when (re-)joining."
	case joins && req.SubscribedTopicNames == nil && req.SubscribedTopicRegex == nil:
		return "Either SubscribedTopicNames or SubscribedTopicRegex must be non-null when (re-)joining."
	case req.MemberEpoch == common.StaticLeaveEpoch && req.InstanceID == nil:
		return "InstanceId can't be null."
	case req.MemberEpoch < common.StaticLeaveEpoch:
		return "MemberEpoch is invalid."
	case named > maxRequestEntries:
		return "The request names too many topics and partitions. Spread them over several groups."
	}
	return ""
}

func appendPartitions(to []common.Partition, topicID kafka.UUID, indexes []int32) []common.Partition {
	for _, index := range indexes {
		to = append(to, common.Partition{TopicID: topicID, Index: index})
	}
	return to
}

// Heartbeat handles a heartbeat and fills in resp.
func (g *Group) Heartbeat(now time.Time, h Heartbeat, resp *kmsg.ConsumerGroupHeartbeatResponse) error {
	id, joins := h.MemberID, h.MemberEpoch == common.JoinEpoch
	resp.MemberID = &h.MemberID
	resp.MemberEpoch = h.MemberEpoch
	if h.MemberEpoch < 0 {
		return g.leave(now, h)
	}
	if err := g.admit(now, h); err != nil {
		return err
	}
	m := g.mergedMember(id, h.client, h.InstanceID, h.RackID)
	m.Assignor = cmp.Or(h.ServerAssignor, m.Assignor)
	m.Classic = nil
	if h.RebalanceTimeoutMillis != -1 {
		m.RebalanceTimeoutMs = h.RebalanceTimeoutMillis
	}
	if h.SubscribedTopicNames != nil {
		m.Topics = h.SubscribedTopicNames
	}
	if h.SubscribedTopicRegex != nil {
		m.Regex = *h.SubscribedTopicRegex
	}
	before := g.Current[id]
	g.applyHeartbeat(now, id, m, h.owned)

	c := g.Current[id]
	resp.MemberEpoch = c.MemberEpoch
	resp.HeartbeatIntervalMillis = int32(g.heartbeatInterval(now, c).Milliseconds())
	// A member sends a full heartbeat after an error. It may have missed a response, so resend its assignment.
	full := h.RebalanceTimeoutMillis != -1 && (h.SubscribedTopicNames != nil || h.SubscribedTopicRegex != nil) &&
		h.owned.present
	switch {
	case joins, full, before == nil, c != before && !slices.Equal(c.Assigned, before.Assigned):
		resp.Assignment = new(kmsg.ConsumerGroupHeartbeatResponseAssignment)
		for topicID, indexes := range c.Assigned.Partitions().Topics() {
			resp.Assignment.Topics = append(resp.Assignment.Topics, kmsg.ConsumerGroupHeartbeatResponseAssignmentTopic{
				TopicID:    topicID,
				Partitions: indexes,
			})
		}
	}
	return nil
}

// admit admits a joining member, or validates the ID and epoch of an existing member.
//
// Differs from Kafka: a static member may rejoin with its current member ID, as it does after being fenced or losing a
// response. Kafka returns UNRELEASED_INSTANCE_ID, which is fatal for a consumer.
func (g *Group) admit(now time.Time, h Heartbeat) error {
	if err := cmp.Or(g.checkCapacity(h.MemberID, h.InstanceID), g.CheckTopicLimit(h.SubscribedTopicNames)); err != nil {
		return err
	}
	if h.MemberEpoch != common.JoinEpoch {
		if err := g.validateMember(h.MemberID, h.InstanceID); err != nil {
			return err
		}
		return g.checkEpoch(h)
	}
	switch holder, taken := g.memberWithInstanceID(h.InstanceID); {
	case !taken:
	case (holder == h.MemberID || g.Members[h.MemberID] == nil) &&
		(g.current(holder).MemberEpoch == common.StaticLeaveEpoch || g.Members[holder].Classic != nil):
		g.replaceStaticMember(now, holder, h.MemberID)
	case holder != h.MemberID:
		return kafka.Errorf(kerr.UnreleasedInstanceID, "Static member %s with instance id %s cannot join the group "+
			"because the instance id is owned by %s member.",
			h.MemberID, *h.InstanceID, holder)
	}
	return nil
}

// memberWithInstanceID returns the ID of the member that has the instance ID.
func (g *Group) memberWithInstanceID(instanceID *string) (id string, ok bool) {
	if instanceID != nil {
		id, ok = g.instances[*instanceID]
	}
	return id, ok
}

func (g *Group) checkCapacity(id string, instanceID *string) error {
	if _, static := g.memberWithInstanceID(instanceID); static || g.Members[id] != nil {
		return nil
	}
	return g.CheckGroupSize(g.Env.Broker().GroupConsumerMaxSize)
}

// validateMember checks that the member exists and, if an instance ID is given, that the member holds it.
func (g *Group) validateMember(id string, instanceID *string) error {
	switch holder, taken := g.memberWithInstanceID(instanceID); {
	case instanceID == nil:
		_, err := g.Member(id)
		return err
	case !taken:
		return kafka.Errorf(kerr.UnknownMemberID, "Instance id %s is unknown.", *instanceID)
	case holder != id:
		return kafka.Errorf(kerr.FencedInstanceID, "Static member %s with instance id %s was fenced by member %s.",
			id, *instanceID, holder)
	}
	return nil
}

// checkEpoch returns FENCED_MEMBER_EPOCH unless the heartbeat has the member's current epoch. The previous epoch is
// also accepted if the member owns only partitions that are assigned to it, because it may have missed the last
// response.
func (g *Group) checkEpoch(h Heartbeat) error {
	c := g.current(h.MemberID)
	switch {
	case h.MemberEpoch == c.MemberEpoch,
		h.MemberEpoch < c.MemberEpoch && h.MemberEpoch == c.PreviousMemberEpoch && h.owned.isSubsetOf(c.Assigned):
		return nil
	}
	return g.FencedEpochError(h.MemberEpoch, c.MemberEpoch, "")
}

// replaceStaticMember transfers a static member's metadata and assignment to its new member ID.
func (g *Group) replaceStaticMember(now time.Time, old, id string) {
	g.recordEvent(now, observed.Restarted, old)
	m := g.Members[old]
	target := g.target(old)
	c := g.current(old)
	c.MemberEpoch = 0
	c.PreviousMemberEpoch = 0
	g.WriteRemoval(old)
	g.Write(memberType, id, m)
	g.Write(targetType, id, &common.Target{Partitions: target})
	g.Write(currentType, id, &c)
}

func (g *Group) leave(now time.Time, h Heartbeat) error {
	if err := g.validateMember(h.MemberID, h.InstanceID); err != nil {
		return err
	}
	if h.MemberEpoch == common.LeaveEpoch {
		g.remove(now, observed.Left, h.MemberID)
		return nil
	}
	// A static member that leaves temporarily keeps its partitions until its session expires.
	c := g.current(h.MemberID)
	c.MemberEpoch = common.StaticLeaveEpoch
	c.Assigned = newOwnedPartitions(c.Assigned.Partitions(), 0)
	c.Revoking = nil
	g.Write(currentType, h.MemberID, &c)
	g.RecordStateChange(now, g.State(), "a static member is away")
	return nil
}

// mergedMember returns a copy of the member's metadata, updated with the request fields that both protocols share.
func (g *Group) mergedMember(id string, client classic.Client, instanceID, rackID *string) (m Member) {
	if known := g.Members[id]; known != nil {
		m = *known
	}
	m.ClientID = client.ID
	m.ClientHost = client.Host
	m.InstanceID = cmp.Or(instanceID, m.InstanceID)
	m.RackID = cmp.Or(rackID, m.RackID)
	return m
}

// applyHeartbeat applies an accepted heartbeat. It updates the member and the group's epochs, reconciles the member,
// and restarts its session.
func (g *Group) applyHeartbeat(now time.Time, id string, m Member, owned ownedReport) {
	resubscribed := false
	if old := g.Members[id]; old == nil || !old.equal(&m) {
		resubscribed = g.update(now, id, new(m))
	}
	g.updateTargetAssignment(now)
	g.reconcile(now, id, owned, resubscribed)
	g.resetSession(now, id)
}

// update stores a member's metadata and reports whether its subscription changed.
func (g *Group) update(now time.Time, id string, m *Member) (resubscribed bool) {
	old := g.Members[id]
	assignor := g.assignor()
	event := observed.Rejoined
	if old == nil {
		old = &Member{}
		event = observed.Joined
	}
	g.Write(memberType, id, m)
	g.dropUnusedRegex(old.Regex)
	topics, regex := !slices.Equal(old.Topics, m.Topics), old.Regex != m.Regex
	if topics || regex || event == observed.Joined {
		g.recordEvent(now, event, id)
	}
	// A new regular expression bumps the group epoch only after its matching topics have been computed.
	isNewRegexReady := regex && (m.Regex == "" || g.resolved[m.Regex] != nil)
	if topics || isNewRegexReady || assignor != g.assignor() {
		g.bumpEpoch(now, "a member "+string(event))
	}
	return topics || regex
}

// bumpEpoch increments the group epoch.
func (g *Group) bumpEpoch(now time.Time, reason string) {
	g.Write(metadataType, "", &Metadata{Epoch: g.Epoch + 1, MetadataHash: g.Hash()})
	g.RecordStateChange(now, g.State(), reason)
}

// updateTargetAssignment bumps the group epoch if the topic metadata has changed. It computes a new target assignment
// if the current one is outdated and the assignment interval has passed.
func (g *Group) updateTargetAssignment(now time.Time) {
	if g.Hash() != g.MetadataHash {
		g.bumpEpoch(now, "its topics have changed")
	}
	if g.IsAssignmentDue(now, g.Config().ConsumerAssignmentInterval) {
		g.assign(now)
	}
}

// heartbeatInterval returns the time until a member's next heartbeat. It is shorter after a change, because moving a
// partition takes two heartbeats from the old owner and one from the new owner, and changes come in bursts. The
// shortened interval never makes a group send more than 1,000 heartbeats per second. It does not apply while the group
// has classic members, because they choose their own interval and so set the pace of a rebalance.
//
// Differs from Kafka: after a new assignment, the heartbeat interval of a consumer group drops to a tenth of
// group.consumer.heartbeat.interval.ms and then grows back to the full value. Partitions therefore move, and a topic
// that is created just after a member has joined is assigned, without a wait of 5 seconds for each step. A group that
// sets consumer.heartbeat.interval.ms, or that still has classic members, always uses the full value.
func (g *Group) heartbeatInterval(now time.Time, c *Current) time.Duration {
	configured := g.Config().ConsumerHeartbeatInterval
	sinceChange := now.Sub(time.UnixMilli(g.AssignmentTimestamp))
	switch {
	case g.Env.Image.GroupConfig(g.ID)["consumer.heartbeat.interval.ms"] != "", g.classicMembers > 0:
		return configured
	case g.Epoch > g.AssignmentEpoch || len(g.resolved) < len(g.regexes):
		sinceChange = 0
	case c.State == Unreleased:
		sinceChange /= 10
	}
	return min(configured, max(sinceChange, configured/10, time.Duration(g.Size())*time.Millisecond))
}

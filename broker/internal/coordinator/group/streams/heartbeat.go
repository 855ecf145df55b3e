package streams

import (
	"cmp"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker/internal/coordinator/group/common"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/extension"
	"moldau.dev/moldau/internal/kafka/extension/observed"
)

type (
	request  = kmsg.StreamsGroupHeartbeatRequest
	response = kmsg.StreamsGroupHeartbeatResponse
)

// These constants limit the size of a heartbeat request, because other groups are blocked while it is processed.
const (
	// maxHeartbeatEntries limits the tasks and offsets in one heartbeat.
	maxHeartbeatEntries = 200_000
	// maxTags limits a member's client tags, which are compared on every heartbeat. Kafka Streams allows 5.
	maxTags = 100
	// maxIDSize is the maximum length in bytes of a subtopology ID or process ID, because these IDs are hashed once per
	// task. Kafka Streams uses short IDs (numbers and UUIDs).
	maxIDSize = 255
)

// Validate returns INVALID_REQUEST or STREAMS_INVALID_TOPOLOGY if a heartbeat is invalid regardless of the group's
// state.
func Validate(req *request) error {
	if err := common.ValidateIDs(req.Group, req.MemberID, req.InstanceID, req.RackID); err != nil {
		return err
	}
	lists := slices.Concat(req.ActiveTasks, req.StandbyTasks, req.WarmupTasks)
	listed := len(req.TaskOffsets) + len(req.TaskEndOffsets)
	idSize := len(*cmp.Or(req.ProcessID, new("")))
	for _, ids := range lists {
		listed = listed + 1 + len(ids.Partitions)
		idSize = max(idSize, len(ids.SubtopologyID))
	}
	switch joins, tasksOmitted := req.MemberEpoch == common.JoinEpoch, req.ActiveTasks == nil; {
	case req.MemberEpoch < common.StaticLeaveEpoch:
		return common.InvalidRequestf("The member epoch is %d, but must be at least -2.", req.MemberEpoch)
	case req.MemberEpoch == common.StaticLeaveEpoch && req.InstanceID == nil:
		return common.InvalidRequestf("Only a member with an instance id can leave temporarily.")
	case tasksOmitted != (req.StandbyTasks == nil) || tasksOmitted != (req.WarmupTasks == nil):
		return common.InvalidRequestf("Active, standby and warm-up tasks must be either all null or all non-null.")
	case listed > maxHeartbeatEntries:
		return common.InvalidRequestf("A heartbeat may list at most %d tasks and offsets; start more instances.",
			maxHeartbeatEntries)
	case len(req.ClientTags) > maxTags || idSize > maxIDSize:
		return common.InvalidRequestf(
			"A member may have at most %d tags, and its process and subtopology ids may have at most %d bytes each.",
			maxTags, maxIDSize)
	case joins != (req.Topology != nil):
		return common.InvalidRequestf(
			"A member must send its topology when it joins, and must not send it at any other time.")
	case !joins:
		return nil
	case req.RebalanceTimeoutMillis == -1 || tasksOmitted || len(lists) > 0:
		return common.InvalidRequestf("A member that joins must send its rebalance timeout, and empty lists of tasks.")
	}
	return validateTopology(req.Topology)
}

// Heartbeat handles a validated request and fills in resp. It returns the internal topics that must be created. The
// caller must not modify the slice.
func (g *Group) Heartbeat(
	now time.Time, clientID, clientHost string, req *request, resp *response,
) (missing []kmsg.CreateTopicsRequestTopic, err error) {
	id := req.MemberID
	has := reportedTasks(req)
	wasEmpty := g.Size() == 0
	isNew := !g.topology.stored
	if err := g.admit(now, req, has); err != nil {
		return nil, err
	}
	if wasEmpty {
		g.shutdownBy = ""
		g.nextDescriptionRequest = time.Time{}
	}
	if req.ShutdownApplication && g.shutdownBy == "" {
		g.shutdownBy = id
		g.Env.Logger.Warn("A member requested a shutdown of its streams application",
			"group", g.ID, "member", id, "hint", "see the log of that member")
	}
	resp.MemberID = id
	resp.MemberEpoch = req.MemberEpoch
	resp.Status = []Status{}
	if req.MemberEpoch < 0 {
		g.leave(now, req)
		return nil, nil
	}

	reason := g.update(now, clientID, clientHost, req)
	if req.Topology != nil {
		g.adoptTopology(req.Topology)
	}
	config, before := g.Config(), g.current(id)
	if g.reports[id] == nil {
		g.pruneSoftState()
		g.reports[id] = &offsetReport{warming: map[task]time.Time{}}
	}
	g.reports[id].update(now, req, g.layout(), before.Assigned)
	if g.Epoch == g.AssignmentEpoch && g.hasFinishedWarmup(now, id) {
		reason = "a warm-up task has caught up"
	}
	g.maybeBumpEpoch(now, reason)
	if delay := config.StreamsInitialRebalanceDelay; wasEmpty && delay > 0 {
		g.inInitialDelay = true
		g.SetTimer(delayTimer, "", now, delay)
	}
	resp.Status = g.statuses(req, g.assign(now))
	g.reconcile(now, id, has)
	g.SetTimer(common.SessionTimer, id, now, g.sessionTimeout(id))

	after := g.current(id)
	changed := before != after && !maps.Equal(before.Assigned, after.Assigned)
	resp.MemberEpoch = after.MemberEpoch
	resp.HeartbeatIntervalMillis = int32(config.StreamsHeartbeatInterval.Milliseconds())
	resp.TaskOffsetIntervalMillis = int32(config.StreamsTaskOffsetInterval.Milliseconds())
	resp.AcceptableRecoveryLag = config.StreamsAcceptableRecoveryLag
	resp.TopologyDescriptionRequired = g.maybeRequestDescription(now, req)
	if changed || g.needsAssignment(req, has) {
		g.reports[id].receiptEpoch = 0
		if after.MemberEpoch != req.MemberEpoch {
			g.reports[id].receiptEpoch = after.MemberEpoch
		}
		resp.ActiveTasks = after.Assigned.ids(active)
		resp.StandbyTasks = after.Assigned.ids(standby)
		resp.WarmupTasks = after.Assigned.ids(warmup)
	}
	switch {
	case isNew:
	case g.endpointsMoved, changed && g.Members[id].UserEndpoint != nil:
		g.endpointEpoch++
	}
	g.endpointsMoved = false
	resp.EndpointInformationEpoch = g.endpointEpoch
	if req.EndpointInformationEpoch != g.endpointEpoch {
		resp.PartitionsByUserEndpoint = g.endpoints(id)
	}
	return g.layout().missing, nil
}

// needsAssignment reports whether a member must be sent its assignment although this heartbeat has not changed it. has
// holds the tasks that the member reports.
//
// Differs from Kafka: a streams group member whose reported tasks differ from its assignment receives the assignment
// again, unless its member epoch shows that the assignment has arrived. Kafka sends it only once, so if that response
// is lost, the tasks do not run until the next rebalance.
func (g *Group) needsAssignment(req *request, has tasks) bool {
	receiptEpoch := g.reports[req.MemberID].receiptEpoch
	arrived := receiptEpoch > 0 && req.MemberEpoch >= receiptEpoch
	if req.MemberEpoch == common.JoinEpoch {
		return true
	}
	return !arrived && has != nil && !maps.Equal(has, g.current(req.MemberID).Assigned)
}

// minTaggedSessionTimeout is the default of group.min.session.timeout.ms, the lower limit in classic groups.
const minTaggedSessionTimeout = 6 * time.Second

// sessionTimeout returns the session timeout of a member.
//
// Differs from Kafka: a member of a streams group can shorten its own session timeout to as little as 6 seconds with
// the client tag moldau.session.timeout.ms, unless the group sets streams.session.timeout.ms. SQL queries use this for
// a fast failover. In Kafka, the timeout is at least group.streams.min.session.timeout.ms, by default 45 seconds.
func (g *Group) sessionTimeout(id string) time.Duration {
	configured := g.Config().StreamsSessionTimeout
	ms, err := strconv.ParseInt(g.Members[id].ClientTags[extension.SessionTimeoutClientTag], 10, 32)
	if _, set := g.Env.Image.GroupConfig(g.ID)["streams.session.timeout.ms"]; set || err != nil {
		return configured
	}
	return min(max(time.Duration(ms)*time.Millisecond, minTaggedSessionTimeout), configured)
}

// admit performs all checks that can reject a heartbeat. It also restores the assignment of a returning static member.
func (g *Group) admit(now time.Time, req *request, has tasks) error {
	holder := g.memberWithInstanceID(req)
	if req.MemberEpoch == common.JoinEpoch {
		return g.admitJoin(now, req, holder)
	}
	_, unknown := g.Member(req.MemberID)
	switch c := g.current(req.MemberID); {
	case req.InstanceID != nil && holder == "":
		return kafka.Errorf(kerr.UnknownMemberID, "No member of group %s has instance id %s.", g.ID, *req.InstanceID)
	case req.InstanceID != nil && holder != req.MemberID:
		return kafka.Errorf(kerr.FencedInstanceID,
			"Member %s has taken over instance id %s; give each instance its own group.instance.id.",
			holder, *req.InstanceID)
	case unknown != nil || req.MemberEpoch < 0:
		return unknown
	case req.MemberEpoch == c.MemberEpoch:
	case req.MemberEpoch == c.PreviousMemberEpoch && req.MemberEpoch < c.MemberEpoch && has != nil &&
		has.isSubsetOf(c.Assigned):
		// Accept the previous member epoch, because the member may have missed the response with its current epoch.
	default:
		return g.FencedEpochError(req.MemberEpoch, c.MemberEpoch, "")
	}
	if g.isStale(req.MemberID) {
		return nil // The tasks of a stale member need not exist in the group's topology.
	}
	c, l := g.current(req.MemberID), g.layout()
	for t := range has {
		// Accept a task that no longer exists if it is still assigned to the member. That happens when its topic is
		// re-created with fewer partitions.
		if l.notReady == nil && !l.has(t) && c.Assigned[t] == "" && c.PendingRevocation[t] == "" {
			return common.InvalidRequestf("The topology has no task %s.", t)
		}
	}
	return nil
}

// admitJoin checks a join. If the joining member has a predecessor with its member ID or instance ID, it either takes
// over the assignment of the predecessor, or the predecessor is removed.
func (g *Group) admitJoin(now time.Time, req *request, holder string) error {
	predecessor := cmp.Or(holder, req.MemberID)
	returns := g.Members[predecessor] != nil
	isSecondMember := g.Size() == 1 && !returns
	if g.Size() > 1 || isSecondMember {
		if err := g.checkTopology(req.Topology); err != nil {
			return err
		}
	}
	switch replaces := predecessor != req.MemberID; {
	case !returns:
		return g.CheckGroupSize(g.Env.Broker().GroupStreamsMaxSize)
	case replaces && (g.current(holder).MemberEpoch != common.StaticLeaveEpoch || g.Members[req.MemberID] != nil):
		return kafka.Errorf(kerr.UnreleasedInstanceID,
			"Member %s still has instance id %s; it must leave, or its session expire.", holder, *req.InstanceID)
	case g.isStale(predecessor) || !g.hasTopology(req.Topology):
		g.remove(now, predecessor, observed.Restarted)
		g.skipAssignmentInterval()
	case replaces:
		g.replaceStaticMember(now, req, holder)
	}
	return nil
}

// replaceStaticMember moves the records of holder, a static member that has left temporarily, to the joining member.
func (g *Group) replaceStaticMember(now time.Time, req *request, holder string) {
	m := g.Members[holder]
	target := g.Targets[holder]
	c := *g.current(holder)
	g.recordEvent(now, observed.Restarted, holder)
	g.WriteRemoval(holder)
	// A returning static member may now run in a different Kafka Streams process. Unassign a task if another member in
	// that process already uses the task's state directory.
	c.MemberEpoch = common.JoinEpoch
	c.PreviousMemberEpoch = common.JoinEpoch
	c.Assigned = maps.Clone(c.Assigned)
	maps.DeleteFunc(c.Assigned, func(t task, _ role) bool {
		return g.claims[claim{task: t, processID: *cmp.Or(req.ProcessID, &m.ProcessID)}] > 0
	})
	g.Write(memberType, req.MemberID, m)
	g.Write(targetType, req.MemberID, target)
	g.Write(currentType, req.MemberID, &c)
}

// memberWithInstanceID returns the ID of the member that has the request's instance ID, or "" if there is none.
func (g *Group) memberWithInstanceID(req *request) string {
	if req.InstanceID == nil {
		return ""
	}
	if m := g.Members[req.MemberID]; m != nil && equal(m.InstanceID, req.InstanceID) {
		return req.MemberID
	}
	for id, m := range g.Members {
		if equal(m.InstanceID, req.InstanceID) {
			return id
		}
	}
	return ""
}

func equal[T comparable](a, b *T) bool {
	if a == nil || b == nil {
		return a == b
	}
	return *a == *b
}

func (g *Group) leave(now time.Time, req *request) {
	if req.MemberEpoch == common.LeaveEpoch {
		g.remove(now, req.MemberID, observed.Left)
		return
	}
	c := *g.current(req.MemberID)
	c.MemberEpoch = common.StaticLeaveEpoch
	c.PendingRevocation = nil
	c.AssignmentEpochs = map[task]int32{}
	for t, r := range c.Assigned {
		if r == active {
			c.AssignmentEpochs[t] = 0
		}
	}
	g.Write(currentType, req.MemberID, &c)
}

// update stores a member's metadata. It returns the reason for bumping the group epoch, or "" if no bump is needed.
func (g *Group) update(now time.Time, clientID, clientHost string, req *request) (reason string) {
	known := g.Members[req.MemberID]
	old := cmp.Or(known, &member{})
	m := *old
	m.ClientID = clientID
	m.ClientHost = clientHost
	m.InstanceID = cmp.Or(req.InstanceID, m.InstanceID)
	m.RackID = cmp.Or(req.RackID, m.RackID)
	m.ProcessID = *cmp.Or(req.ProcessID, &m.ProcessID)
	if req.RebalanceTimeoutMillis != -1 {
		m.RebalanceTimeoutMs = req.RebalanceTimeoutMillis
	}
	if req.MemberEpoch == common.JoinEpoch {
		m.TopologyEpoch = req.Topology.Epoch
		m.UserEndpoint = nil
	}
	if e := req.UserEndpoint; e != nil {
		m.UserEndpoint = &endpoint{e.Host, e.Port}
	}
	if req.ClientTags != nil {
		m.ClientTags = map[string]string{}
		for _, tag := range req.ClientTags {
			m.ClientTags[tag.Key] = tag.Value
		}
	}
	if known != nil && common.EqualValues(old, &m) {
		return ""
	}
	g.Write(memberType, req.MemberID, &m)
	g.endpointsMoved = g.endpointsMoved || !equal(old.UserEndpoint, m.UserEndpoint)
	event := observed.Rejoined
	switch {
	case known == nil:
		event = observed.Joined
	case req.InstanceID != nil && m.ProcessID == old.ProcessID && m.TopologyEpoch == old.TopologyEpoch &&
		equal(m.RackID, old.RackID) && maps.Equal(m.ClientTags, old.ClientTags):
		return "" // A static member may return from a different address without causing a rebalance.
	}
	g.recordEvent(now, event, req.MemberID)
	return "a member " + string(event)
}

// statuses returns the statuses for a response. The result is never nil, because nil would mean that they are
// unchanged.
func (g *Group) statuses(req *request, delayed *Status) []Status {
	list, m := []Status{}, g.Members[req.MemberID]
	add := func(s *Status) {
		if s != nil {
			list = append(list, *s)
		}
	}
	if g.isStale(req.MemberID) {
		add(status(StaleTopology, "This instance has topology epoch %d and the group %d; upgrade it.",
			m.TopologyEpoch, g.topology.Epoch))
	}
	add(delayed)
	add(g.layout().notReady)
	if g.shutdownBy != "" {
		add(status(ShutdownApplication,
			"Member %s requested a shutdown of the application; see its log for the reason.", g.shutdownBy))
	}
	missingTags := slices.DeleteFunc(slices.Clone(g.Config().StreamsRackAwareAssignmentTags), func(tag string) bool {
		_, has := m.ClientTags[tag]
		return has
	})
	if len(missingTags) > 0 && req.Version >= 1 {
		add(status(MissingClientTags,
			"The group spreads standby tasks by tags that this instance does not have; set client.tag.%s.",
			strings.Join(missingTags, ", client.tag.")))
	}
	return list
}

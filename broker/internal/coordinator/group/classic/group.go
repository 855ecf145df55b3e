package classic

import (
	"log/slog"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker/internal/coordinator"
	"moldau.dev/moldau/internal/base/invariant"
	"moldau.dev/moldau/internal/kafka/extension/observed"
)

// ConsumerProtocolType is the protocol type of consumers, whose subscriptions the broker can parse.
const ConsumerProtocolType = "consumer"

// newMemberJoinTimeout is how long a new member may wait in JoinGroup before it is removed. Such a member cannot send
// heartbeats, because it does not know its ID yet.
const newMemberJoinTimeout = 5 * time.Minute

// Env holds the settings and facilities that all classic groups of a shard share.
type Env struct {
	// InitialRebalanceDelay is how long the first rebalance of an empty group
	// waits for more members (group.initial.rebalance.delay.ms).
	InitialRebalanceDelay time.Duration
	// MaxSize is the maximum number of members in a group (group.max.size).
	MaxSize int
	// Timers holds the timers of all groups in the shard.
	Timers *coordinator.Timers
	// UniqueSuffix returns a string, normally a random UUID, that makes a member ID unique.
	UniqueSuffix func() string
	Logger       *slog.Logger
}

// These are the kinds of timers that a classic group sets.
const (
	// HeartbeatTimer fires when a member's session times out.
	HeartbeatTimer coordinator.TimerKind = iota
	// JoinTimer ends the join phase.
	JoinTimer
	// SyncTimer ends the sync phase.
	SyncTimer
)

// Store asks the caller to write the group's metadata record to the log.
type Store struct {
	Value *kmsg.GroupMetadataValue
	// Done, if not nil, must be called with nil when the record is committed, or with the error if the write fails.
	Done func(now time.Time, err error)
}

// Group is the coordinator's state for one classic group. It is not safe for concurrent use.
type Group struct {
	id  string
	env *Env

	state, previousState State
	// stateTime is when the group entered its current state. It is zero if the group was loaded from a record version
	// without that timestamp.
	stateTime time.Time
	// generation is the generation ID, which every rebalance increments.
	generation int32
	// downgradedIn is the generation in which the group was converted from a consumer group, or 0.
	downgradedIn int32
	// protocolType is empty before the first member joins, and for simple groups, which only store offsets. protocol is
	// set once the join phase has ended.
	protocolType, protocol string
	// leader is the leader's member ID, or empty if the group has no members.
	leader string

	members map[string]*member
	// order lists the members in the order in which they joined.
	order []*member
	// static maps the instance IDs of static members to their member IDs.
	static map[string]string
	// pendingJoin holds the IDs that were returned with MEMBER_ID_REQUIRED and have not rejoined yet.
	pendingJoin map[string]struct{}
	// awaitingJoin counts the members that are waiting for a JoinGroup response.
	awaitingJoin int
	// supported counts the members that support each protocol.
	supported map[string]int
	// pendingSync holds the members of this generation that have not sent SyncGroup yet.
	pendingSync map[string]struct{}
	// subscribed is the set of topics that the members subscribe to, or nil if it is unknown.
	subscribed map[string]struct{}

	// initialDelayDeadline is when an initial rebalance ends even if members keep joining. It is zero outside an
	// initial rebalance.
	initialDelayDeadline time.Time

	// history and lastSubscribed are used only by Observe. lastSubscribed holds the topics of the last non-empty
	// generation.
	history        observed.History
	lastSubscribed map[string]struct{}
}

// NewGroup returns an empty group.
func NewGroup(now time.Time, id string, env *Env) *Group {
	return &Group{
		id: id, env: env, state: Empty, previousState: Dead, stateTime: now,
		members:     make(map[string]*member),
		static:      make(map[string]string),
		pendingJoin: make(map[string]struct{}),
		supported:   make(map[string]int),
		pendingSync: make(map[string]struct{}),
	}
}

// ID returns the group ID.
func (g *Group) ID() string { return g.id }

// State returns the group's state.
func (g *Group) State() State { return g.state }

// ProtocolType returns the members' protocol type. It is empty if the group never had members.
func (g *Group) ProtocolType() string { return g.protocolType }

// Size returns the number of members.
func (g *Group) Size() int { return len(g.order) }

// IsEmpty reports whether the group has no members and may be deleted.
func (g *Group) IsEmpty() bool { return g.state == Empty }

// IsSimple reports whether the group exists only because offsets were committed for it. Such a group has no metadata
// record.
func (g *Group) IsSimple() bool {
	return g.protocolType == "" && g.state == Empty && len(g.pendingJoin) == 0
}

// EmptySince returns the time at which an empty group became empty, and false if that time is unknown.
func (g *Group) EmptySince() (time.Time, bool) { return g.stateTime, !g.stateTime.IsZero() }

// IsConsumer reports whether the members are consumers.
func (g *Group) IsConsumer() bool { return g.protocolType == ConsumerProtocolType }

// SubscriptionsKnown reports whether the members' subscriptions could be parsed, so that Subscribed is exact.
func (g *Group) SubscriptionsKnown() bool { return g.subscribed != nil }

// Subscribed reports whether any member subscribes to the topic. It returns true for a consumer group whose
// subscriptions are unknown.
func (g *Group) Subscribed(topic string) bool {
	if g.subscribed == nil {
		return g.IsConsumer()
	}
	_, ok := g.subscribed[topic]
	return ok
}

// MarkDead marks the group as dead after it was deleted or its coordinator moved. Pending requests fail with err.
func (g *Group) MarkDead(now time.Time, err error) {
	g.transitionTo(now, Dead)
	g.shutDown(responseCode(err))
}

// Reset removes all members regardless of the group's state. They receive UNKNOWN_MEMBER_ID and rejoin.
func (g *Group) Reset(now time.Time) {
	g.shutDown(kerr.UnknownMemberID)
	empty := NewGroup(now, g.id, g.env)
	empty.generation = g.generation
	empty.protocolType = g.protocolType
	*g = *empty
}

// shutDown cancels the group's timers and fails its pending requests with err.
func (g *Group) shutDown(err *kerr.Error) {
	g.cancelTimer(JoinTimer)
	g.cancelTimer(SyncTimer)
	for id := range g.pendingJoin {
		g.cancelHeartbeat(id)
	}
	for _, m := range g.order {
		g.cancelHeartbeat(m.id)
	}
	g.Release(err)
}

func (g *Group) transitionTo(now time.Time, s State) {
	invariant.Assert(s.canFollow(g.state), "group %q goes from %v to %v", g.id, g.state, s)
	g.previousState = g.state
	g.state = s
	g.stateTime = now
}

// add adds m to the group. m may already have a pending join request.
func (g *Group) add(m *member, protocolType string) {
	invariant.Assert(g.members[m.id] == nil, "member %q is added twice to group %q", m.id, g.id)
	if m.instanceID != nil {
		g.static[*m.instanceID] = m.id
	}
	if len(g.members) == 0 {
		g.protocolType = protocolType
	}
	if g.leader == "" {
		g.leader = m.id
	}
	g.members[m.id] = m
	g.order = append(g.order, m)
	g.countProtocols(m, 1)
	if m.join != nil {
		g.awaitingJoin++
	}
	delete(g.pendingJoin, m.id)
}

// remove removes a member or a pending member. Its pending requests fail with UNKNOWN_MEMBER_ID, which makes a live
// client rejoin.
func (g *Group) remove(id string) {
	g.cancelHeartbeat(id)
	if m, ok := g.members[id]; ok {
		g.completeJoin(m, joinError("", kerr.UnknownMemberID))
		completeSync(m, syncError(kerr.UnknownMemberID))
		delete(g.members, id)
		g.order = slices.DeleteFunc(g.order, func(other *member) bool { return other == m })
		g.countProtocols(m, -1)
		if m.instanceID != nil {
			delete(g.static, *m.instanceID)
		}
	}
	if g.leader == id {
		g.leader = ""
		if len(g.order) > 0 {
			g.leader = g.order[0].id
		}
	}
	delete(g.pendingJoin, id)
	delete(g.pendingSync, id)
}

// update stores the protocols and timeouts of a rejoining member. It keeps reply, to respond to the JoinGroup request
// later.
func (g *Group) update(
	m *member, protocols []Protocol, rebalanceTimeout, sessionTimeout time.Duration, reply JoinReply,
) {
	g.countProtocols(m, -1)
	m.protocols = protocols
	g.countProtocols(m, 1)
	m.rebalanceTimeout = rebalanceTimeout
	m.sessionTimeout = sessionTimeout
	if m.join == nil {
		g.awaitingJoin++
	} else {
		// The member repeated its request, most likely after losing its connection.
		//
		// Differs from Kafka: when a member repeats a JoinGroup request, the first request receives an error. Kafka
		// never responds to it.
		m.join(joinError(m.id, kerr.RebalanceInProgress))
	}
	m.join = reply
}

// replaceStatic assigns a new member ID to a static member and fences the old ID.
func (g *Group) replaceStatic(instanceID, newID string) *member {
	old := g.members[g.static[instanceID]]
	g.completeJoin(old, joinError(old.id, kerr.FencedInstanceID))
	completeSync(old, syncError(kerr.FencedInstanceID))
	m := &member{
		id: newID, instanceID: old.instanceID, clientID: old.clientID, clientHost: old.clientHost,
		rebalanceTimeout: old.rebalanceTimeout, sessionTimeout: old.sessionTimeout,
		protocols: old.protocols, assignment: old.assignment,
	}
	g.cancelHeartbeat(old.id)
	delete(g.members, old.id)
	g.members[newID] = m
	g.order[slices.Index(g.order, old)] = m
	if g.leader == old.id {
		g.leader = newID
	}
	g.static[instanceID] = newID
	if _, ok := g.pendingSync[old.id]; ok {
		delete(g.pendingSync, old.id)
		g.pendingSync[newID] = struct{}{}
	}
	return m
}

// countProtocols adds by (1 or -1) to the count of supporting members for each of m's protocols. Before adding a
// member, the caller must check with supportsProtocols that it has a protocol in common with all other members.
func (g *Group) countProtocols(m *member, by int) {
	for _, p := range m.protocols {
		g.supported[p.Name] += by
		if g.supported[p.Name] == 0 {
			delete(g.supported, p.Name)
		}
	}
	if by > 0 {
		g.assertCommonProtocol()
	}
}

func (g *Group) assertCommonProtocol() {
	for _, n := range g.supported {
		if n == len(g.order) {
			return
		}
	}
	invariant.Assert(false, "group %q has no protocol in common: %v", g.id, g.supported)
}

// allJoined reports whether every member has joined in the current join phase.
func (g *Group) allJoined() bool {
	return len(g.order) == g.awaitingJoin && len(g.pendingJoin) == 0
}

// rebalanceTimeout returns the longest rebalance timeout of any member.
func (g *Group) rebalanceTimeout() time.Duration {
	var longest time.Duration
	for _, m := range g.order {
		longest = max(longest, m.rebalanceTimeout)
	}
	return longest
}

// supportsProtocols reports whether a member with these protocols may join. Unless the group is empty, the member must
// have the group's protocol type and a protocol that all other members support.
func (g *Group) supportsProtocols(protocolType string, protocols []Protocol) bool {
	if g.state == Empty {
		return protocolType != "" && len(protocols) > 0
	}
	return g.protocolType == protocolType && slices.ContainsFunc(protocols, func(p Protocol) bool {
		return g.supported[p.Name] == len(g.order)
	})
}

// selectProtocol returns the protocol with the most votes among those that all members support. The first member's
// preference order breaks ties.
func (g *Group) selectProtocol() string {
	candidates := make(map[string]bool)
	for name, n := range g.supported {
		if n == len(g.order) {
			candidates[name] = true
		}
	}
	votes := make(map[string]int)
	for _, m := range g.order {
		if p, ok := m.vote(candidates); ok {
			votes[p]++
		}
	}
	winner, maxVotes := "", 0
	for _, p := range g.order[0].protocols {
		if votes[p.Name] > maxVotes {
			winner = p.Name
			maxVotes = votes[p.Name]
		}
	}
	return winner
}

// validate checks that a request comes from a current member.
func (g *Group) validate(memberID string, instanceID *string) *kerr.Error {
	if instanceID != nil {
		known, ok := g.static[*instanceID]
		if !ok {
			return kerr.UnknownMemberID
		}
		if known != memberID {
			g.env.Logger.Info("Fenced an older instance of a static member", "group", g.id,
				"member", memberID, "instance", *instanceID, "current", known)
			return kerr.FencedInstanceID
		}
	}
	if g.members[memberID] == nil {
		return kerr.UnknownMemberID
	}
	return nil
}

func (g *Group) resetHeartbeat(now time.Time, m *member, timeout time.Duration) {
	g.env.Timers.Set(g.heartbeatKey(m.id), now, timeout)
}

func (g *Group) cancelHeartbeat(memberID string) { g.env.Timers.Cancel(g.heartbeatKey(memberID)) }

func (g *Group) heartbeatKey(memberID string) coordinator.TimerKey {
	return coordinator.TimerKey{ID: g.id, Kind: HeartbeatTimer, Member: memberID}
}

func (g *Group) cancelTimer(kind coordinator.TimerKind) {
	g.env.Timers.Cancel(coordinator.TimerKey{ID: g.id, Kind: kind})
}

// completeJoin responds to the member's pending join request, if any.
func (g *Group) completeJoin(m *member, resp *kmsg.JoinGroupResponse) {
	if m.join != nil {
		reply := m.join
		m.join = nil
		g.awaitingJoin--
		reply(resp)
	}
}

// completeSync responds to the member's pending sync request, and reports whether there was one.
func completeSync(m *member, resp *kmsg.SyncGroupResponse) bool {
	if m.sync == nil {
		return false
	}
	reply := m.sync
	m.sync = nil
	reply(resp)
	return true
}

func joinError(memberID string, err *kerr.Error) *kmsg.JoinGroupResponse {
	resp := kmsg.NewPtrJoinGroupResponse()
	resp.MemberID = memberID
	resp.ErrorCode = err.Code
	return resp
}

func syncError(err *kerr.Error) *kmsg.SyncGroupResponse {
	resp := kmsg.NewPtrSyncGroupResponse()
	resp.ErrorCode = err.Code
	resp.MemberAssignment = []byte{}
	return resp
}

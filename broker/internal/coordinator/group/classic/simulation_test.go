package classic_test

import (
	"errors"
	"fmt"
	"math"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
	"pgregory.net/rapid"

	"moldau.dev/moldau/broker/internal/coordinator/group/classic"
	"moldau.dev/moldau/internal/base/proptest"
	"moldau.dev/moldau/internal/base/testtier"
)

// simMember is a client of the simulated group.
type simMember struct {
	name       string
	instance   *string
	id         string
	generation int32
	// leads lists the members that need an assignment. It is set only if this member is the group leader.
	leads      []string
	waiting    bool
	synced     int32 // synced is the last generation that the member has synced.
	assignment string
	params     request
	// incarnation counts the restarts of the simulated client. Responses to requests from before the last restart are
	// dropped.
	incarnation int
}

func (m *simMember) restart() {
	m.incarnation++
	m.id = ""
	m.leads = nil
	m.waiting = false
}

// simulation runs random members against one group, with delayed writes, failed writes and coordinator failovers.
type simulation struct {
	*script
	t       *rapid.T
	members []*simMember
	open    int
	// assigned maps a generation ID and a member ID to the assignment that was written to the log.
	assigned map[int32]map[string]string
	highest  int32
}

// request holds the parameters that a member sends in JoinGroup.
type request struct {
	version            int16
	protocols          []string
	metadata           string
	session, rebalance int32
}

// wellBehaved is the request of a correctly configured client.
var wellBehaved = request{version: 9, protocols: []string{"range"}, session: 10000, rebalance: 20000}

// requests generates random JoinGroup parameters, including invalid ones. The session timeout is always valid, because
// the coordinator checks it before a request reaches the group.
var requests = rapid.Custom(func(t *rapid.T) request {
	r := request{
		version:   rapid.SampledFrom([]int16{9, 5, 3, 0}).Draw(t, "version"),
		protocols: rapid.SampledFrom([][]string{{"range", "sticky"}, {"range"}, {"sticky"}}).Draw(t, "protocols"),
		session:   60000, rebalance: 20000,
	}
	if rapid.Bool().Draw(t, "odd") {
		r.protocols = r.protocols[rapid.IntRange(0, len(r.protocols)).Draw(t, "protocols left out"):]
		r.metadata = rapid.SampledFrom([]string{"", "x"}).Draw(t, "metadata")
		r.session = rapid.SampledFrom([]int32{6000, 300000}).Draw(t, "session")
		r.rebalance = rapid.SampledFrom([]int32{1000, 1, 0, -1, math.MinInt32, math.MaxInt32}).Draw(t, "rebalance")
	}
	return r
})

// TestClassicGroupKeepsInvariantsUnderRandomRequests checks these properties for arbitrary requests:
//
//   - Every request receives exactly one response.
//   - The generation never decreases.
//   - Members receive only the assignment that was stored for their generation.
//   - Timers do not keep the coordinator busy.
//   - Once faults stop, a group with members becomes stable.
func TestClassicGroupKeepsInvariantsUnderRandomRequests(t *testing.T) {
	for range testtier.Pick(5, 30) {
		// Each iteration runs 100 random cases, so the 30 iterations of a full test run are likely to find a
		// one-in-a-thousand failure.
		proptest.Check(t, simulate)
	}
}

func simulate(t *rapid.T) {
	s := &simulation{script: newScript(), t: t, assigned: make(map[int32]map[string]string)}
	s.env.MaxSize = rapid.IntRange(1, 6).Draw(t, "max size")
	s.env.InitialRebalanceDelay = rapid.SampledFrom([]time.Duration{0, 3 * time.Second}).Draw(t, "initial delay")
	s.holding = true
	for i := range rapid.IntRange(1, 5).Draw(t, "members") {
		m := &simMember{name: fmt.Sprint("m", i), params: requests.Draw(t, "request")}
		if rapid.Bool().Draw(t, "static") {
			m.instance = kmsg.StringPtr(fmt.Sprint("i", i))
		}
		s.members = append(s.members, m)
	}
	s.runWellBehaved(10, true)
	t.Repeat(map[string]func(*rapid.T){
		"rejoin": func(t *rapid.T) {
			m := s.pick(t)
			if rapid.IntRange(0, 3).Draw(t, "goes on") < 3 {
				m.restart()
			}
			m.params = requests.Draw(t, "request")
			s.join(m)
		},
		"restart together": func(t *rapid.T) {
			// Several members restart and join with new parameters before the group's metadata record is written.
			for range rapid.IntRange(2, 3).Draw(t, "restarts") {
				m := s.pick(t)
				m.restart()
				m.params = requests.Draw(t, "request")
				s.join(m)
			}
			s.write(rapid.Bool().Draw(t, "written"))
		},
		"request": func(t *rapid.T) {
			send := rapid.SampledFrom([]func(*simMember){s.join, s.sync, s.leave}).Draw(t, "request")
			send(s.pick(t))
		},
		"write":       func(*rapid.T) { s.write(true) },
		"fail writes": func(*rapid.T) { s.write(false) },
		"time": func(t *rapid.T) {
			seconds := rapid.IntRange(1, 30).Draw(t, "seconds")
			if rapid.Bool().Draw(t, "clients behave") {
				s.runWellBehaved(seconds, rapid.Bool().Draw(t, "writes succeed"))
			} else {
				s.advanceClock(time.Duration(seconds) * time.Second)
			}
		},
		"failover": func(*rapid.T) { s.failover() },
		"":         func(*rapid.T) { s.check() },
	})
	s.stopFaults()
}

func (s *simulation) pick(t *rapid.T) *simMember {
	return rapid.SampledFrom(s.members).Draw(t, "member")
}

func (s *simulation) check() {
	if g := s.group.Generation(); g < s.highest {
		s.t.Fatalf("generation went from %d to %d", s.highest, g)
	}
	s.highest = s.group.Generation()
}

// failover restores the group from its last stored record, as a new coordinator would.
func (s *simulation) failover() {
	if s.last == nil {
		return
	}
	s.group.MarkDead(s.now, kerr.NotCoordinator)
	s.stores = nil
	if n := s.env.Timers.Len(); n != 0 {
		s.t.Fatalf("%d timers survive their group", n)
	}
	s.group = classic.FromRecord("g", s.last, s.env)
	s.highest = s.group.Generation()
	s.group.StartSessions(s.now)
	s.queueWrite(s.group.RebalanceIfOverCapacity(s.now))
}

// once checks that a request receives exactly one response. It counts the request as outstanding and returns the
// function to call when the response arrives.
func (s *simulation) once(label string) func() {
	responded := false
	s.open++
	return func() {
		if responded {
			s.t.Fatalf("%s received two responses", label)
		}
		responded = true
		s.open--
	}
}

func (s *simulation) join(m *simMember) {
	if m.waiting {
		return
	}
	r := m.params
	req := kmsg.NewPtrJoinGroupRequest()
	req.Version = r.version
	req.Group = "g"
	req.MemberID = m.id
	req.ProtocolType = "consumer"
	if r.version >= 5 {
		req.InstanceID = m.instance
	}
	req.SessionTimeoutMillis, req.RebalanceTimeoutMillis = r.session, r.rebalance
	for _, name := range r.protocols {
		p := kmsg.NewJoinGroupRequestProtocol()
		p.Name, p.Metadata = name, []byte(r.metadata)
		req.Protocols = append(req.Protocols, p)
	}
	m.waiting = true
	incarnation, done := m.incarnation, s.once("a join of "+m.name)
	s.queueWrite(s.group.Join(s.now, classic.Client{ID: m.name}, req, func(resp *kmsg.JoinGroupResponse) {
		done()
		if m.incarnation != incarnation {
			return
		}
		m.waiting = false
		switch err := kerr.ErrorForCode(resp.ErrorCode); {
		case err == nil:
			m.id = resp.MemberID
			m.generation = resp.Generation
			m.leads = nil
			if resp.LeaderID == m.id && !resp.SkipAssignment {
				for _, other := range resp.Members {
					m.leads = append(m.leads, other.MemberID)
				}
			}
		case errors.Is(err, kerr.MemberIDRequired):
			m.id, m.generation = resp.MemberID, -1
		case errors.Is(err, kerr.RebalanceInProgress):
		default:
			m.id = ""
		}
	}))
}

func (s *simulation) sync(m *simMember) {
	if m.waiting || m.id == "" {
		return
	}
	req := kmsg.NewPtrSyncGroupRequest()
	req.Group = "g"
	req.MemberID = m.id
	req.InstanceID = m.instance
	req.Generation = m.generation
	for _, id := range m.leads {
		a := kmsg.NewSyncGroupRequestGroupAssignment()
		a.MemberID = id
		a.MemberAssignment = fmt.Appendf(nil, "%s@%d", id, m.generation)
		req.GroupAssignment = append(req.GroupAssignment, a)
	}
	m.waiting = true
	incarnation, done := m.incarnation, s.once("a sync of "+m.name)
	s.queueWrite(s.group.Sync(s.now, req, func(resp *kmsg.SyncGroupResponse) {
		done()
		if m.incarnation != incarnation {
			return
		}
		m.waiting = false
		if resp.ErrorCode != 0 {
			if !errors.Is(kerr.ErrorForCode(resp.ErrorCode), kerr.RebalanceInProgress) {
				m.id = ""
			}
			return
		}
		m.assignment, m.synced = string(resp.MemberAssignment), req.Generation
		stored, ok := s.assigned[req.Generation]
		if !ok {
			s.t.Fatalf("the assignment of generation %d was sent before it was stored", req.Generation)
		}
		// Compare the assignment only if the stored generation lists this member ID, because a static member may have
		// received a new ID.
		if want, ok := stored[m.id]; ok && want != m.assignment {
			s.t.Fatalf("%s got %q, stored was %q", m.id, m.assignment, want)
		}
	}))
}

func (s *simulation) heartbeat(m *simMember) {
	if m.id == "" || m.waiting {
		return
	}
	req := kmsg.NewPtrHeartbeatRequest()
	req.MemberID = m.id
	req.InstanceID = m.instance
	req.Generation = m.generation
	if err := s.group.Heartbeat(s.now, req); err != nil && !errors.Is(err, kerr.RebalanceInProgress) {
		m.id = ""
	}
}

func (s *simulation) leave(m *simMember) {
	if m.id == "" || m.waiting {
		return
	}
	l := kmsg.NewLeaveGroupRequestMember()
	l.MemberID, l.InstanceID = m.id, m.instance
	_, store := s.group.Leave(s.now, []kmsg.LeaveGroupRequestMember{l})
	m.id = ""
	s.queueWrite(store)
}

func (s *simulation) queueWrite(store *classic.Store) {
	if store != nil {
		s.stores = append(s.stores, store)
	}
}

// write completes the oldest pending write of the group's metadata record. The write fails unless ok is set.
func (s *simulation) write(ok bool) {
	if len(s.stores) == 0 {
		return
	}
	store := s.stores[0]
	s.stores = s.stores[1:]
	var err error
	if ok {
		s.last = store.Value
		stored := make(map[string]string)
		for _, m := range store.Value.Members {
			stored[m.MemberID] = string(m.Assignment)
		}
		s.assigned[store.Value.Generation] = stored
	} else {
		err = kerr.NotEnoughReplicas
	}
	if store.Done != nil {
		store.Done(s.now, err)
	}
}

// advanceClock advances the clock, fires timers and queues their writes.
func (s *simulation) advanceClock(by time.Duration) {
	end := s.now.Add(by)
	for fired := 0; ; fired++ {
		at, ok := s.env.Timers.Next()
		if !ok || at.After(end) {
			break
		}
		if fired > 100 {
			s.t.Fatalf("timers keep the coordinator busy: %v", s.group.State())
		}
		if at.After(s.now) {
			s.now = at
		}
		key, _ := s.env.Timers.Pop(s.now)
		s.queueWrite(s.group.Expire(s.now, key))
		s.check()
	}
	s.now = end
}

// runWellBehaved simulates the given number of seconds in which all members join, sync and send heartbeats correctly.
func (s *simulation) runWellBehaved(seconds int, writesSucceed bool) {
	for range seconds {
		for writesSucceed && len(s.stores) > 0 {
			s.write(true)
		}
		for _, m := range s.members {
			switch {
			case m.waiting:
			case m.id == "" || m.generation != s.group.Generation() || s.group.State() == classic.PreparingRebalance:
				s.join(m)
			case m.synced != m.generation:
				s.sync(m)
			default:
				s.heartbeat(m)
			}
		}
		s.advanceClock(time.Second)
	}
}

// stopFaults stops the faults and restarts all members as well-behaved clients. The group must become stable with all
// members, and every request must receive a response.
func (s *simulation) stopFaults() {
	s.env.MaxSize = 100 // Raise group.max.size, because crashed members count against it until their sessions expire.
	for _, m := range s.members {
		m.restart()
		m.params = wellBehaved
	}
	settled := func() bool {
		return s.group.State() == classic.Stable && s.group.Size() == len(s.members) && s.open == 0
	}
	for range 700 { // Allow more time than any session timeout, so that crashed members are removed.
		s.runWellBehaved(1, true)
		if settled() {
			break
		}
	}
	if !settled() {
		s.t.Fatalf("the group did not stabilize: state %v with %d of %d members and %d pending requests",
			s.group.State(), s.group.Size(), len(s.members), s.open)
	}
	s.group.MarkDead(s.now, kerr.NotCoordinator)
	if n := s.env.Timers.Len(); n != 0 {
		s.t.Fatalf("%d timers survive their group", n)
	}
}

package main

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
	"golang.org/x/sync/errgroup"

	"moldau.dev/moldau/internal/base/pause"
	"moldau.dev/moldau/internal/client/loadgen"
)

// These constants configure the group restart benchmark. The session and rebalance timeouts are the Java consumer's
// defaults.
const (
	classicGroups     = 100
	membersEach       = 5
	sessionTimeout    = 45 * time.Second
	rebalanceTimeout  = 5 * time.Minute
	heartbeatInterval = time.Second
	memberRetryDelay  = 50 * time.Millisecond
	stableTimeout     = 3 * time.Minute
)

// measureGroupRestart measures how long classic groups take to become stable after a broker restart. The time runs from
// exec until every member has had a successful heartbeat and DescribeGroups reports every group as stable and complete.
func (s *suite) measureGroupRestart(ctx context.Context) error {
	const maxRounds = 3
	for round := range min(s.options.rounds, maxRounds) {
		for _, kind := range roundOrder(round, s.kinds()) {
			s.logf("groups, round %d: %s", round+1, kind)
			if err := s.measureGroupRestartOf(ctx, kind, round); err != nil {
				return fmt.Errorf("%s: %w", kind, err)
			}
		}
	}
	return nil
}

func (s *suite) measureGroupRestartOf(ctx context.Context, kind string, round int) (err error) {
	b, err := s.installation.newBroker(ctx, kind, nil)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, b.remove()) }()
	if err := prepareMachine(); err != nil {
		return err
	}
	if err := b.startAndAwait(ctx, anyCPU); err != nil {
		return err
	}
	tracker := &memberTracker{addr: b.addr}
	running, stop := context.WithCancel(ctx)
	defer stop()
	group, running := errgroup.WithContext(running)
	for i := range classicGroups * membersEach {
		m := &member{memberTracker: tracker, topic: "orders", group: fmt.Sprintf("bench-%03d", i/membersEach)}
		group.Go(func() error { return m.run(running) })
	}
	defer func() {
		stop()
		if ended := group.Wait(); ended != nil && !errors.Is(ended, context.Canceled) {
			err = errors.Join(err, ended)
		}
	}()
	tracker.incarnation.Store(1)
	if err := tracker.awaitStable(running, 1); err != nil {
		return err
	}
	tracker.incarnation.Store(0)
	if err := s.stopWithin(ctx, b); err != nil {
		return err
	}
	begin := time.Now()
	if err := b.start(anyCPU); err != nil {
		return err
	}
	if err := awaitListening(running, b); err != nil {
		return err
	}
	tracker.incarnation.Store(2)
	if err := tracker.awaitStable(running, 2); err != nil {
		return fmt.Errorf("%w\n%s", err, b.logTail())
	}
	s.record(measurement{Metric: "groups-restart", Broker: kind, Round: round, Value: time.Since(begin).Seconds()})
	return nil
}

// awaitListening waits until the broker accepts connections. The members stay idle until then, because 500 reconnecting
// members would take CPU time from the starting broker.
func awaitListening(ctx context.Context, b *broker) error {
	return b.retry(ctx, retryDelay, "a connection", func(ctx context.Context) error {
		ctx, cancel := context.WithCancel(ctx)
		defer cancel()
		_, err := loadgen.Dial(ctx, b.addr)
		return err
	})
}

// memberTracker holds the state that all group members share in the group restart benchmark.
type memberTracker struct {
	addr string
	// incarnation is 1 before the broker's restart, 2 after it, and 0 while the broker is down.
	incarnation atomic.Int64
	// alive counts the members whose last heartbeat succeeded. alive[1] counts them before the broker's restart, and
	// alive[2] after it.
	alive [3]atomic.Int64
}

// awaitStable waits until every member has had a successful heartbeat and the broker reports all groups as stable.
// incarnation is 1 before the broker's restart and 2 after it.
func (c *memberTracker) awaitStable(ctx context.Context, incarnation int64) error {
	ctx, cancel := context.WithTimeout(ctx, stableTimeout)
	defer cancel()
	for {
		var last error
		if alive := c.alive[incarnation].Load(); alive < classicGroups*membersEach {
			last = fmt.Errorf("%d of %d members are alive", alive, classicGroups*membersEach)
		} else {
			last = c.checkStable(ctx)
		}
		if last == nil {
			return nil
		}
		if err := pause.For(ctx, manyRetryDelay); err != nil {
			return fmt.Errorf("the groups did not become stable: %w", last)
		}
	}
}

// checkStable returns an error unless DescribeGroups reports every group as stable with all its members.
func (c *memberTracker) checkStable(ctx context.Context) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	conn, err := loadgen.Dial(ctx, c.addr)
	if err != nil {
		return err
	}
	req := kmsg.NewPtrDescribeGroupsRequest()
	resp := kmsg.NewPtrDescribeGroupsResponse()
	req.SetVersion(conn.Version(req))
	for i := range classicGroups {
		req.Groups = append(req.Groups, fmt.Sprintf("bench-%03d", i))
	}
	if err := conn.Do(req, resp); err != nil {
		return err
	}
	for _, g := range resp.Groups {
		if err := kerr.ErrorForCode(g.ErrorCode); err != nil {
			return fmt.Errorf("describe %s: %w", g.Group, err)
		}
		if g.State != "Stable" || len(g.Members) != membersEach {
			return fmt.Errorf("%s is %s with %d members", g.Group, g.State, len(g.Members))
		}
	}
	return nil
}

// member is a minimal consumer that implements only the classic group protocol.
type member struct {
	*memberTracker
	group      string
	topic      string // topic is the topic that the member subscribes to.
	conn       *loadgen.Conn
	closeConn  context.CancelFunc
	id         string
	generation int32
	joined     bool
	// groupMembers lists the members of the group if this member is the leader. assigned holds this member's
	// partitions.
	groupMembers []kmsg.JoinGroupResponseMember
	assigned     []int32
	// counted is 1 if the member is counted as alive before the broker's restart, 2 if after it, and 0 if it is not
	// counted. It is an index into memberTracker.alive.
	counted int64
}

// run joins the group and sends heartbeats until ctx is done. It reconnects and rejoins when an error requires it.
func (m *member) run(ctx context.Context) error {
	defer func() { m.disconnect() }()
	for ctx.Err() == nil {
		delay := memberRetryDelay
		if m.incarnation.Load() > 0 {
			err := m.step(ctx)
			switch {
			case err == nil:
				delay = heartbeatInterval
			case m.handleError(err):
				continue
			}
		}
		if err := pause.For(ctx, delay); err != nil {
			return err
		}
	}
	return ctx.Err()
}

func (m *member) disconnect() {
	if m.closeConn != nil {
		m.closeConn()
	}
	m.conn, m.closeConn = nil, nil
}

// step connects and joins the group if necessary, and then sends one heartbeat.
func (m *member) step(ctx context.Context) error {
	incarnation := m.incarnation.Load()
	if m.conn == nil {
		ctx, closeConn := context.WithCancel(ctx)
		conn, err := loadgen.Dial(ctx, m.addr)
		if err != nil {
			closeConn()
			return err
		}
		m.conn, m.closeConn = conn, closeConn
		if err := m.findCoordinator(); err != nil {
			return err
		}
	}
	if !m.joined {
		if err := m.join(); err != nil {
			return err
		}
		if err := m.sync(); err != nil {
			return err
		}
		m.joined = true
	}
	if err := m.heartbeat(); err != nil {
		return err
	}
	if m.counted != incarnation && incarnation > 0 {
		m.counted = incarnation
		m.alive[incarnation].Add(1)
	}
	return nil
}

// handleError resets the member state that err invalidates, and reports whether to retry immediately.
func (m *member) handleError(err error) bool {
	if m.counted > 0 && !errors.Is(err, kerr.CoordinatorLoadInProgress) {
		// After an error, stop counting the member as an active group member until its next successful heartbeat.
		m.alive[m.counted].Add(-1)
		m.counted = 0
	}
	code := (*kerr.Error)(nil)
	switch {
	case !errors.As(err, &code):
		m.disconnect()
		return false
	case errors.Is(err, kerr.MemberIDRequired), errors.Is(err, kerr.RebalanceInProgress):
		m.joined = false
		return true
	case errors.Is(err, kerr.IllegalGeneration):
		m.joined = false
		return true
	case errors.Is(err, kerr.UnknownMemberID):
		m.id, m.joined = "", false
		return true
	default: // The coordinator is loading or unavailable, so retry after a delay.
		return false
	}
}

func (m *member) findCoordinator() error {
	req := kmsg.NewPtrFindCoordinatorRequest()
	resp := kmsg.NewPtrFindCoordinatorResponse()
	const single = 3 // Version 3 is the last version of FindCoordinator that takes a single key.
	req.SetVersion(min(m.conn.Version(req), single))
	req.CoordinatorKey = m.group
	if err := m.conn.Do(req, resp); err != nil {
		return err
	}
	return kerr.ErrorForCode(resp.ErrorCode)
}

func (m *member) join() error {
	req, resp := kmsg.NewPtrJoinGroupRequest(), kmsg.NewPtrJoinGroupResponse()
	req.SetVersion(m.conn.Version(req))
	req.Group = m.group
	req.MemberID = m.id
	req.ProtocolType = "consumer"
	req.SessionTimeoutMillis = int32(sessionTimeout.Milliseconds())
	req.RebalanceTimeoutMillis = int32(rebalanceTimeout.Milliseconds())
	subscription := kmsg.NewConsumerMemberMetadata()
	subscription.Topics = []string{m.topic}
	p := kmsg.NewJoinGroupRequestProtocol()
	p.Name, p.Metadata = "range", subscription.AppendTo(nil)
	req.Protocols = append(req.Protocols, p)
	if err := m.conn.Do(req, resp); err != nil {
		return err
	}
	if resp.MemberID != "" {
		m.id = resp.MemberID
	}
	m.generation, m.groupMembers = resp.Generation, resp.Members
	return kerr.ErrorForCode(resp.ErrorCode)
}

// sync sends SyncGroup and stores the member's assignment. The group leader assigns one partition to each member.
func (m *member) sync() error {
	req, resp := kmsg.NewPtrSyncGroupRequest(), kmsg.NewPtrSyncGroupResponse()
	req.SetVersion(m.conn.Version(req))
	req.Group = m.group
	req.MemberID = m.id
	req.Generation = m.generation
	protocolType, protocol := "consumer", "range"
	req.ProtocolType, req.Protocol = &protocolType, &protocol
	for i, other := range m.groupMembers {
		a := kmsg.ConsumerMemberAssignment{
			Topics: []kmsg.ConsumerMemberAssignmentTopic{{Topic: m.topic, Partitions: []int32{int32(i)}}},
		}
		req.GroupAssignment = append(req.GroupAssignment, kmsg.SyncGroupRequestGroupAssignment{
			MemberID:         other.MemberID,
			MemberAssignment: a.AppendTo(nil),
		})
	}
	if err := m.conn.Do(req, resp); err != nil {
		return err
	}
	if a := new(kmsg.ConsumerMemberAssignment); a.ReadFrom(resp.MemberAssignment) == nil && len(a.Topics) > 0 {
		m.assigned = a.Topics[0].Partitions
	}
	return kerr.ErrorForCode(resp.ErrorCode)
}

func (m *member) heartbeat() error {
	req, resp := kmsg.NewPtrHeartbeatRequest(), kmsg.NewPtrHeartbeatResponse()
	req.SetVersion(m.conn.Version(req))
	req.Group = m.group
	req.MemberID = m.id
	req.Generation = m.generation
	if err := m.conn.Do(req, resp); err != nil {
		return err
	}
	return kerr.ErrorForCode(resp.ErrorCode)
}

package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
	"golang.org/x/sync/errgroup"

	"moldau.dev/moldau/internal/base/pause"
	"moldau.dev/moldau/internal/client"
	"moldau.dev/moldau/internal/client/loadgen"
	ids "moldau.dev/moldau/internal/kafka"
)

// groupSpec describes a group that has one member for each partition of its topic.
type groupSpec struct {
	protocol, topic string
	size            int
	// heartbeat is the members' heartbeat interval, or 0 for the protocol's default.
	heartbeat time.Duration
	// name is the group ID, and coordinator the address of its coordinator. They are needed only in a cluster.
	name, coordinator string
	// configs holds further settings of the group.
	configs []kmsg.AlterConfigsRequestResourceConfig
}

// groupSet is a set of running groups. The members implement only the group protocol, so that the load generator can
// run thousands of them.
type groupSet struct {
	groups [][]*groupMember
	// timeToStable is the time from the first join until all groups were stable.
	timeToStable time.Duration
}

// withStableGroups starts new groups, waits until they are stable, and calls fn. The members then leave their groups.
func withStableGroups(
	ctx context.Context, b *broker, specs []groupSpec, fn func(context.Context, *groupSet) error,
) error {
	connected, closeConn := context.WithCancel(ctx)
	defer closeConn()
	timeout := time.AfterFunc(stableTimeout, closeConn)
	defer timeout.Stop()
	g := new(groupSet)
	for _, t := range specs {
		members, err := t.connect(connected, b)
		if err != nil {
			return err
		}
		g.groups = append(g.groups, members)
	}
	running, stop := context.WithCancel(connected)
	defer stop()
	all, running := errgroup.WithContext(running)
	began := time.Now()
	for i, members := range g.groups {
		// Stagger the groups, because independent groups do not send their heartbeats at the same time.
		after := classicHeartbeat * time.Duration(i) / time.Duration(len(specs))
		for _, a := range members {
			all.Go(func() error { return a.run(running, after) })
		}
	}
	var err error
	for err == nil && slices.ContainsFunc(g.groups, isUnstable) {
		// Check many groups less often, so that the check leaves CPU time for their members.
		err = pause.For(running, time.Millisecond*time.Duration(1+len(specs)/20))
	}
	if !timeout.Stop() {
		err = fmt.Errorf("the groups are not stable after %v", stableTimeout)
	}
	g.timeToStable = time.Since(began)
	if err == nil {
		err = fn(running, g)
	}
	stop()
	if err != nil {
		closeConn()
	}
	if err = errors.Join(err, all.Wait()); err != nil {
		return err
	}
	var leaving errgroup.Group
	for _, a := range slices.Concat(g.groups...) {
		leaving.Go(a.leave)
	}
	return leaving.Wait()
}

// isUnstable reports whether the members have different epochs, or any member does not own exactly one distinct
// partition.
func isUnstable(members []*groupMember) bool {
	first, taken := members[0].current.Load(), make([]bool, len(members))
	for _, a := range members {
		current := a.current.Load()
		if current.epoch != first.epoch || len(current.partitions) != 1 || taken[current.partitions[0]] {
			return true
		}
		taken[current.partitions[0]] = true
	}
	return false
}

func (t groupSpec) connect(ctx context.Context, b *broker) (members []*groupMember, err error) {
	group := cmp.Or(t.name, t.protocol+"-"+ids.NewUUID().String())
	for range t.size {
		a := &groupMember{spec: t, member: member{group: group, topic: t.topic}}
		a.current.Store(new(assignment))
		if t.protocol != client.ClassicGroup {
			a.id = ids.NewUUID().String()
		}
		if a.conn, err = loadgen.Dial(ctx, cmp.Or(t.coordinator, b.addr)); err != nil {
			return nil, err
		}
		members = append(members, a)
	}
	first := members[0]
	for err == nil && first.findCoordinator() != nil {
		err = pause.For(ctx, memberRetryDelay)
	}
	// group.initial.rebalance.delay.ms cannot be set per group, but it applies only to empty groups. Join one member in
	// advance to avoid the delay.
	for err == nil && t.protocol == client.ClassicGroup && t.heartbeat > 0 && !first.joined {
		if _, err = first.beatClassic(); kerr.IsRetriable(err) {
			err = pause.For(ctx, memberRetryDelay)
		}
	}
	return members, errors.Join(err, t.configure(ctx, b, group))
}

// groupMember is a member of a classic, consumer or share group. For consumer and share groups, the field generation
// holds the member epoch.
type groupMember struct {
	member
	spec    groupSpec
	current atomic.Pointer[assignment]
	// owned holds newly assigned partitions that the next heartbeat must report as owned, or nil.
	owned []kmsg.ConsumerGroupHeartbeatRequestTopic
}

// assignment is the epoch and the partitions that a member last received from the coordinator.
type assignment struct {
	epoch      int32
	topicID    [16]byte
	partitions []int32
}

func (a *groupMember) run(ctx context.Context, after time.Duration) error {
	for pause.For(ctx, after) == nil {
		var err error
		if after, err = a.beat(); kerr.IsRetriable(err) {
			after = memberRetryDelay
		} else if err != nil {
			return fmt.Errorf("a member of %s: %w", a.group, err)
		}
	}
	return nil
}

// beat sends the member's next group protocol request, usually a heartbeat. It returns the time to wait before the
// following request.
func (a *groupMember) beat() (time.Duration, error) {
	switch a.spec.protocol {
	case client.ClassicGroup:
		return a.beatClassic()
	case client.ConsumerGroup:
		return a.beatConsumer()
	default:
		return a.beatShare()
	}
}

func (a *groupMember) beatClassic() (_ time.Duration, err error) {
	if a.joined {
		err = a.heartbeat()
	} else if err = a.join(); err == nil {
		if err = a.sync(); err == nil {
			a.joined = true
			a.current.Store(&assignment{epoch: a.generation, partitions: a.assigned})
		}
	}
	if errors.Is(err, kerr.MemberIDRequired) || errors.Is(err, kerr.RebalanceInProgress) {
		a.joined = false
		return 0, nil
	}
	return cmp.Or(a.spec.heartbeat, classicHeartbeat), err
}

// beatConsumer sends a ConsumerGroupHeartbeat. Like the Java client, it sends only changed fields and acknowledges a
// new assignment immediately.
func (a *groupMember) beatConsumer() (time.Duration, error) {
	req := kmsg.NewPtrConsumerGroupHeartbeatRequest()
	resp := kmsg.NewPtrConsumerGroupHeartbeatResponse()
	req.Version = 1
	req.Group = a.group
	req.MemberID = a.id
	req.MemberEpoch = a.generation
	req.Topics = a.owned
	if a.generation == 0 {
		req.SubscribedTopicNames = []string{a.topic}
		req.RebalanceTimeoutMillis = int32(rebalanceTimeout.Milliseconds())
		req.Topics = []kmsg.ConsumerGroupHeartbeatRequestTopic{}
	}
	if err := a.conn.Do(req, resp); err != nil || resp.ErrorCode != 0 {
		return 0, cmp.Or(err, kerr.ErrorForCode(resp.ErrorCode))
	}
	current := *a.current.Load()
	next := time.Duration(resp.HeartbeatIntervalMillis) * time.Millisecond
	a.generation = resp.MemberEpoch
	current.epoch = resp.MemberEpoch
	a.owned = nil
	if resp.Assignment != nil {
		next = 0
		current.partitions = nil
		a.owned = []kmsg.ConsumerGroupHeartbeatRequestTopic{}
		for _, t := range resp.Assignment.Topics {
			current.partitions = t.Partitions
			a.owned = append(a.owned, kmsg.ConsumerGroupHeartbeatRequestTopic(t))
		}
	}
	a.current.Store(&current)
	return next, nil
}

func (a *groupMember) beatShare() (time.Duration, error) {
	req := &kmsg.ShareGroupHeartbeatRequest{Version: 1, GroupID: a.group, MemberID: a.id, MemberEpoch: a.generation}
	resp := kmsg.NewPtrShareGroupHeartbeatResponse()
	if a.generation == 0 {
		req.SubscribedTopicNames = []string{a.topic}
	}
	if err := a.conn.Do(req, resp); err != nil || resp.ErrorCode != 0 {
		return 0, cmp.Or(err, kerr.ErrorForCode(resp.ErrorCode))
	}
	current := *a.current.Load()
	a.generation, current.epoch = resp.MemberEpoch, resp.MemberEpoch
	if resp.Assignment != nil {
		current.partitions = nil
		for _, t := range resp.Assignment.TopicPartitions {
			current.topicID, current.partitions = t.TopicID, t.Partitions
		}
	}
	a.current.Store(&current)
	return time.Duration(resp.HeartbeatIntervalMillis) * time.Millisecond, nil
}

// leave removes the member from its group, so that its session does not expire during the next measurement.
func (a *groupMember) leave() error {
	if a.spec.protocol == client.ClassicGroup {
		return a.conn.Do(&kmsg.LeaveGroupRequest{Version: 2, Group: a.group, MemberID: a.id},
			kmsg.NewPtrLeaveGroupResponse())
	}
	a.generation = -1
	_, err := a.beat()
	return err
}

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

	"moldau.dev/moldau/internal/client"
	"moldau.dev/moldau/internal/client/loadgen"
	ids "moldau.dev/moldau/internal/kafka"
)

// team describes a group that has as many members as its topic has partitions.
type team struct {
	protocol, topic string
	size            int
	// heartbeat is 0 for the default timers.
	heartbeat time.Duration
}

// gathering is groups whose members are reduced to their protocols, so that the load keeps up.
type gathering struct {
	groups [][]*attendee
	// took is how long it was from the first join until all were stable.
	took time.Duration
}

// gather has new groups become stable, calls meanwhile, and has their members leave.
func gather(ctx context.Context, b *broker, teams []team, meanwhile func(context.Context, *gathering) error) error {
	connected, hangUp := context.WithTimeout(ctx, stableTimeout)
	defer hangUp()
	g := new(gathering)
	for _, t := range teams {
		members, err := t.connect(connected, b)
		if err != nil {
			return err
		}
		g.groups = append(g.groups, members)
	}
	living, end := context.WithCancel(connected)
	defer end()
	all, living := errgroup.WithContext(living)
	began := time.Now()
	for i, members := range g.groups {
		// Groups that have nothing to do with each other do not beat in step.
		after := classicHeartbeat * time.Duration(i) / time.Duration(len(teams))
		for _, a := range members {
			all.Go(func() error { return a.attend(living, after) })
		}
	}
	var err error
	for err == nil && slices.ContainsFunc(g.groups, unstable) {
		err = wait(living, time.Millisecond)
	}
	if g.took = time.Since(began); err == nil {
		err = meanwhile(living, g)
	}
	if end(); err != nil {
		hangUp()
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

// unstable reports whether not yet all members are in one epoch, each with a partition of its own.
func unstable(members []*attendee) bool {
	first, taken := members[0].has.Load(), make([]bool, len(members))
	for _, a := range members {
		has := a.has.Load()
		if has.epoch != first.epoch || len(has.partitions) != 1 || taken[has.partitions[0]] {
			return true
		}
		taken[has.partitions[0]] = true
	}
	return false
}

func (t team) connect(ctx context.Context, b *broker) (members []*attendee, err error) {
	group := t.protocol + "-" + ids.NewUUID().String()
	for range t.size {
		a := &attendee{team: t, member: member{group: group, reads: t.topic}}
		if a.has.Store(new(holding)); t.protocol != client.ClassicGroup {
			a.id = ids.NewUUID().String()
		}
		if a.conn, err = loadgen.Dial(ctx, b.addr); err != nil {
			return nil, err
		}
		members = append(members, a)
	}
	first := members[0]
	for err == nil && first.findCoordinator() != nil {
		err = wait(ctx, memberRetryPause)
	}
	// group.initial.rebalance.delay.ms is not a group's to set, but holds only for one that is empty.
	for err == nil && t.protocol == client.ClassicGroup && t.heartbeat > 0 && !first.joined {
		if _, err = first.beatClassic(); kerr.IsRetriable(err) {
			err = wait(ctx, memberRetryPause)
		}
	}
	return members, errors.Join(err, t.configure(ctx, b, group))
}

// attendee is a member of any protocol. Its generation is its member epoch.
type attendee struct {
	member
	team team
	has  atomic.Pointer[holding]
	// owned is what the next heartbeat has to confirm, or nil.
	owned []kmsg.ConsumerGroupHeartbeatRequestTopic
}

// holding is what a member has been told last.
type holding struct {
	epoch      int32
	topicID    [16]byte
	partitions []int32
}

func (a *attendee) attend(ctx context.Context, after time.Duration) error {
	for wait(ctx, after) == nil {
		var err error
		if after, err = a.beat(); kerr.IsRetriable(err) {
			after = memberRetryPause
		} else if err != nil {
			return fmt.Errorf("a member of %s: %w", a.group, err)
		}
	}
	return nil
}

// beat does what comes next, and gives the time until the next again.
func (a *attendee) beat() (time.Duration, error) {
	switch a.team.protocol {
	case client.ClassicGroup:
		return a.beatClassic()
	case client.ConsumerGroup:
		return a.beatConsumer()
	default:
		return a.beatShare()
	}
}

func (a *attendee) beatClassic() (_ time.Duration, err error) {
	if a.joined {
		err = a.heartbeat()
	} else if err = a.join(); err == nil {
		if err = a.sync(); err == nil {
			a.joined = true
			a.has.Store(&holding{epoch: a.generation, partitions: a.assigned})
		}
	}
	if errors.Is(err, kerr.MemberIDRequired) || errors.Is(err, kerr.RebalanceInProgress) {
		a.joined = false
		return 0, nil
	}
	return cmp.Or(a.team.heartbeat, classicHeartbeat), err
}

// beatConsumer sends only what has changed, and confirms an assignment at once, as Java's client does.
func (a *attendee) beatConsumer() (time.Duration, error) {
	req, resp := kmsg.NewPtrConsumerGroupHeartbeatRequest(), kmsg.NewPtrConsumerGroupHeartbeatResponse()
	req.Version, req.Group, req.MemberID, req.MemberEpoch, req.Topics = 1, a.group, a.id, a.generation, a.owned
	if a.generation == 0 {
		req.SubscribedTopicNames, req.RebalanceTimeoutMillis, req.Topics = []string{a.reads}, int32(rebalanceTimeout.Milliseconds()), []kmsg.ConsumerGroupHeartbeatRequestTopic{}
	}
	if err := a.conn.Do(req, resp); err != nil || resp.ErrorCode != 0 {
		return 0, cmp.Or(err, kerr.ErrorForCode(resp.ErrorCode))
	}
	has, next := *a.has.Load(), time.Duration(resp.HeartbeatIntervalMillis)*time.Millisecond
	a.generation, has.epoch, a.owned = resp.MemberEpoch, resp.MemberEpoch, nil
	if resp.Assignment != nil {
		next, has.partitions, a.owned = 0, nil, []kmsg.ConsumerGroupHeartbeatRequestTopic{}
		for _, t := range resp.Assignment.Topics {
			has.partitions, a.owned = t.Partitions, append(a.owned, kmsg.ConsumerGroupHeartbeatRequestTopic(t))
		}
	}
	a.has.Store(&has)
	return next, nil
}

func (a *attendee) beatShare() (time.Duration, error) {
	req, resp := &kmsg.ShareGroupHeartbeatRequest{Version: 1, GroupID: a.group, MemberID: a.id, MemberEpoch: a.generation}, kmsg.NewPtrShareGroupHeartbeatResponse()
	if a.generation == 0 {
		req.SubscribedTopicNames = []string{a.reads}
	}
	if err := a.conn.Do(req, resp); err != nil || resp.ErrorCode != 0 {
		return 0, cmp.Or(err, kerr.ErrorForCode(resp.ErrorCode))
	}
	has := *a.has.Load()
	a.generation, has.epoch = resp.MemberEpoch, resp.MemberEpoch
	if resp.Assignment != nil {
		has.partitions = nil
		for _, t := range resp.Assignment.TopicPartitions {
			has.topicID, has.partitions = t.TopicID, t.Partitions
		}
	}
	a.has.Store(&has)
	return time.Duration(resp.HeartbeatIntervalMillis) * time.Millisecond, nil
}

// leave keeps sessions from ending in the next measurement.
func (a *attendee) leave() error {
	if a.team.protocol == client.ClassicGroup {
		return a.conn.Do(&kmsg.LeaveGroupRequest{Version: 2, Group: a.group, MemberID: a.id}, kmsg.NewPtrLeaveGroupResponse())
	}
	a.generation = -1
	_, err := a.beat()
	return err
}

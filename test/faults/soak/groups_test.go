//go:build e2e

package soak

import (
	"context"
	"fmt"
	"math/rand/v2"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/test/harness/history"
)

// groupSpec describes a consumer group that the soak test runs.
type groupSpec struct {
	name      string
	topics    []string
	steady    int // steady is the number of long-lived members.
	transient int // transient is the number of members that repeatedly join and leave.
	static    bool
	balancer  kgo.GroupBalancer
}

var groups = []groupSpec{
	{name: "steady", topics: []string{keptTopic, timedTopic}, steady: 2, balancer: kgo.CooperativeStickyBalancer()},
	{
		name:      "transient",
		topics:    []string{keptTopic},
		steady:    1,
		transient: 3,
		balancer:  kgo.CooperativeStickyBalancer(),
	},
	{name: "eager", topics: []string{keptTopic, timedTopic}, transient: 2, balancer: kgo.RangeBalancer()},
	{name: "static", topics: []string{keptTopic}, transient: 3, static: true, balancer: kgo.StickyBalancer()},
}

// runGroup runs the members of a group until ctx is done.
func (s *soak) runGroup(ctx context.Context, g groupSpec) {
	var members sync.WaitGroup
	for i := range g.steady + g.transient {
		members.Go(func() {
			for ctx.Err() == nil {
				lifetime := time.Hour
				if i >= g.steady {
					lifetime = 5*time.Second + rand.N(25*time.Second)
				}
				s.runMember(ctx, g, i, lifetime)
				// Pause before the member rejoins. The random pause sometimes exceeds a static member's session
				// timeout, so that the session expires.
				sleepWithJitter(ctx, 4*time.Second)
			}
		})
	}
	members.Wait()
}

// runMember consumes and commits as one group member for the given lifetime. A dynamic member then leaves the group. A
// static member just disconnects, so either its session expires or it rejoins in time.
func (s *soak) runMember(ctx context.Context, g groupSpec, index int, lifetime time.Duration) {
	ctx, cancel := context.WithTimeout(ctx, lifetime)
	defer cancel()
	opts := []kgo.Opt{
		kgo.ConsumerGroup(g.name), kgo.ConsumeTopics(g.topics...), kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()),
		kgo.DisableAutoCommit(),
		kgo.Balancers(g.balancer), kgo.BlockRebalanceOnPoll(), kgo.SessionTimeout(4 * time.Second),
		kgo.HeartbeatInterval(time.Second), kgo.RebalanceTimeout(10 * time.Second),
		kgo.FetchMinBytes(16 << 10), kgo.FetchMaxWait(500 * time.Millisecond),
		kgo.OnPartitionsAssigned(func(context.Context, *kgo.Client, map[string][]int32) { s.stats.assignments.Add(1) }),
	}
	if g.static {
		opts = append(opts, kgo.InstanceID(fmt.Sprintf("%s-%d", g.name, index)))
	}
	cl := s.client(opts...)
	defer cl.CloseAllowingRebalance()
	s.stats.members.Add(1)
	for ctx.Err() == nil {
		poll, cancel := context.WithTimeout(ctx, 2*time.Second)
		cl.PollFetches(poll).EachRecord(func(r *kgo.Record) {
			p := history.Partition{Topic: r.Topic, Partition: r.Partition}
			err := s.deliveries.Delivered(history.GroupPartition{Group: g.name, Partition: p}, r.Offset,
				s.deletions.deletableBelow(p))
			if err != nil {
				s.reportViolation(err)
			}
		})
		cancel()
		s.commit(g.name, cl)
		cl.AllowRebalance()
	}
}

// commit commits the polled offsets. Failures are expected while the group rebalances or the broker is down.
func (s *soak) commit(group string, cl *kgo.Client) {
	offsets := cl.UncommittedOffsets()
	if len(offsets) == 0 {
		return
	}
	ctx, cancel := context.WithTimeout(context.Background(), 5*time.Second)
	defer cancel()
	for topic, partitions := range offsets {
		for partition, o := range partitions {
			s.commits.Attempt(
				history.GroupPartition{Group: group, Partition: history.Partition{Topic: topic, Partition: partition}},
				o.Offset)
		}
	}
	cl.CommitOffsetsSync(ctx, offsets,
		func(_ *kgo.Client, _ *kmsg.OffsetCommitRequest, resp *kmsg.OffsetCommitResponse, err error) {
			if err != nil {
				return
			}
			for _, t := range resp.Topics {
				for _, p := range t.Partitions {
					if kerr.ErrorForCode(p.ErrorCode) == nil {
						s.stats.commits.Add(1)
						s.commits.Acked(history.GroupPartition{
							Group:     group,
							Partition: history.Partition{Topic: t.Topic, Partition: p.Partition},
						}, offsets[t.Topic][p.Partition].Offset)
					}
				}
			}
		})
}

// watchGroups periodically fetches the committed offsets and checks that they never decrease.
func (s *soak) watchGroups(ctx context.Context) {
	cl := s.client()
	defer cl.Close()
	adm := kadm.NewClient(cl)
	for sleepWithJitter(ctx, 3*time.Second) {
		for _, g := range groups {
			before := s.commits.Snapshot()
			reqCtx, cancel := context.WithTimeout(ctx, 10*time.Second)
			responses, err := adm.FetchOffsets(reqCtx, g.name)
			cancel()
			if err != nil {
				// Skip this check of the committed offsets, because the broker is down or is still loading the group.
				continue
			}
			s.checkCommitted(g.name, responses, before)
		}
	}
}

func (s *soak) checkCommitted(group string, responses kadm.OffsetResponses, before map[history.GroupPartition]int64) {
	for gp := range before {
		if gp.Group != group {
			continue
		}
		o, ok := responses.Lookup(gp.Topic, gp.Partition.Partition)
		switch {
		case !ok:
			o.At = -1
		case o.Err != nil:
			continue
		}
		if err := s.commits.Check(gp, o.At, before); err != nil {
			s.reportViolation(err)
		}
	}
}

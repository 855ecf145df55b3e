//go:build synctests

package nodes

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker/internal/sim"
	"moldau.dev/moldau/test/harness/history"
)

// committedOffsets starts a workload that checks that no committed offset is lost.
//
// Each client repeatedly commits an offset for one partition. It then fetches all of the group's offsets from the same
// coordinator. A successful commit proves that this broker is the current coordinator. The broker must therefore return
// every offset that earlier coordinators acknowledged.
func committedOffsets(l *load) func() error {
	commits := history.NewCommits()
	for host := range l.clientHosts {
		name, cl := fmt.Sprint("committer", host), l.client(host)
		group, offset := name, int64(0)
		l.repeat(name, time.Second, func(ctx context.Context, rng sim.RNG) {
			id, err := findCoordinator(ctx, cl, group)
			if err != nil {
				return
			}
			offset++
			g := groupPartition(group, int32(offset%partitions))
			coordinator := cl.Broker(int(id))
			commits.Attempt(g, offset)
			err = l.commit(ctx, coordinator, g, offset, "", -1)
			if err != nil {
				_, responded := errors.AsType[*kerr.Error](err)
				if !responded {
					// A commit that got no response may still be applied later and overwrite newer offsets, so continue
					// with a new group ID.
					group = fmt.Sprint(name, "-", rng.Uint32())
				}
				return
			}
			commits.Acked(g, offset)
			if l.checkOffsets(ctx, coordinator, commits, group) == nil {
				l.recordSuccess(name)
			}
		})
	}
	return func() error {
		for g := range commits.Snapshot() {
			l.await(func(*cluster) error { return l.checkOffsets(l.ctx, l.operator, commits, g.Group) })
		}
		return nil
	}
}

// groupMembers checks that the members of a classic group together consume every record of a topic.
func groupMembers(l *load) func() error { return l.runMembers("members") }

// consumerGroupMembers is like groupMembers, but uses the consumer group protocol of KIP-848.
func consumerGroupMembers(l *load) func() error {
	return l.runMembers("consumers", kgo.ServerSideBalancer())
}

func (l *load) runMembers(group string, protocol ...kgo.Opt) func() error {
	deliveries := history.NewDeliveries()
	for host := range l.clientHosts {
		name := fmt.Sprint(group, host)
		cl := l.client(host, append(protocol, kgo.ConsumerGroup(group), kgo.ConsumeTopics(keptTopic),
			kgo.DisableAutoCommit(), kgo.Balancers(kgo.RangeBalancer()),
			kgo.SessionTimeout(6*time.Second), kgo.RebalanceTimeout(6*time.Second),
			kgo.HeartbeatInterval(time.Second))...)
		var last *kgo.Record
		l.consume(name, cl, func(r *kgo.Record) error {
			last = r
			return deliveries.Delivered(groupPartition(group, r.Partition), r.Offset, 0)
		}, func(ctx context.Context) {
			// Send the OffsetCommit request directly, because franz-go's commit methods block on a mutex while the
			// client rejoins the group.
			member, generation := cl.GroupMetadata()
			if l.commit(ctx, cl, groupPartition(group, last.Partition), last.Offset+1, member, generation) == nil {
				l.recordSuccess(name)
			}
		})
	}
	return func() error { return nil }
}

func groupPartition(group string, partition int32) history.GroupPartition {
	return history.GroupPartition{Group: group, Partition: history.Partition{Topic: keptTopic, Partition: partition}}
}

func findCoordinator(ctx context.Context, to kmsg.Requestor, group string) (int32, error) {
	req := kmsg.NewPtrFindCoordinatorRequest()
	req.CoordinatorKeys = []string{group}
	resp, err := req.RequestWith(ctx, to)
	if err != nil {
		return -1, err
	}
	return resp.Coordinators[0].NodeID, kerr.ErrorForCode(resp.Coordinators[0].ErrorCode)
}

func (c *cluster) commit(
	ctx context.Context, to kmsg.Requestor, g history.GroupPartition, offset int64, member string, generation int32,
) error {
	topic := c.image().Topic(g.Topic)
	if topic == nil {
		return kerr.UnknownTopicOrPartition
	}
	req := kmsg.NewPtrOffsetCommitRequest()
	req.Group = g.Group
	req.MemberID = member
	req.Generation = generation
	req.Topics = []kmsg.OffsetCommitRequestTopic{{
		Topic:   topic.Name,
		TopicID: topic.ID,
		Partitions: []kmsg.OffsetCommitRequestTopicPartition{{
			Partition:   g.Partition.Partition,
			Offset:      offset,
			LeaderEpoch: -1,
		}},
	}}
	resp, err := req.RequestWith(ctx, to)
	if err != nil {
		return err
	}
	return kerr.ErrorForCode(resp.Topics[0].Partitions[0].ErrorCode)
}

// checkOffsets fetches a group's offsets and returns an error if the request fails. It reports a wrong offset as a
// violation.
func (c *cluster) checkOffsets(ctx context.Context, to kmsg.Requestor, commits *history.Commits, group string) error {
	before := commits.Snapshot()
	req := kmsg.NewPtrOffsetFetchRequest()
	req.Groups = []kmsg.OffsetFetchRequestGroup{{Group: group, MemberEpoch: -1}}
	resp, err := req.RequestWith(ctx, to)
	if err != nil {
		return err
	}
	if err := kerr.ErrorForCode(resp.Groups[0].ErrorCode); err != nil {
		return err
	}
	offsets := [partitions]int64{-1, -1}
	for _, t := range resp.Groups[0].Topics {
		for _, p := range t.Partitions {
			offsets[p.Partition] = p.Offset
		}
	}
	for p, offset := range offsets {
		c.check(commits.Check(groupPartition(group, int32(p)), offset, before))
	}
	return nil
}

//go:build e2e

package compat

import (
	"context"
	"fmt"
	"reflect"
	"strings"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/internal/kafka"
)

// shareDeliveryScenarios returns the ShareFetch scenarios. They create __share_group_state, so they cannot share
// brokers with scenarios that assume that this topic does not exist.
func shareDeliveryScenarios() []scenario {
	return []scenario{
		{name: "ShareFetch: sessions, acknowledgements, delivery counts", run: shareDelivery},
		{name: "ShareFetch: requests from brokers to the share coordinator", run: shareStates},
		{name: "ShareFetch: extreme limits and acquire modes", run: shareLimits},
		{name: "ShareFetch: renewals and extreme acknowledgements", run: shareRenewals},
	}
}

// shareMember is a member of a share group. By default the group has the same name as its topic.
type shareMember struct {
	*client
	group, member string
	topicID       kafka.UUID
	version       int16
	epoch         int32
}

// newShareMember creates a topic with six batches of four records, waits for the share coordinator, and returns a
// member of the topic's share group.
func (c *client) newShareMember(name string, version int16) *shareMember {
	s := &shareMember{client: c, group: name, member: "a", topicID: c.createTopic(name, 1), version: version}
	for range 6 {
		req := produce(name, s.topicID, -1, encodeBatch(newBatch(value("a"), value("b"), value("c"), value("d"))))
		req.Version = 12
		c.callUnrecorded(req)
	}
	find := &kmsg.FindCoordinatorRequest{
		Version:         6,
		CoordinatorType: 2,
		CoordinatorKeys: []string{fmt.Sprintf("%s:%v:0", name, s.topicID)},
	}
	c.retryUntil("there is a share coordinator", find, func(resp kmsg.Response) bool {
		return resp.(*kmsg.FindCoordinatorResponse).Coordinators[0].ErrorCode == 0
	})
	c.retryUntil("the share coordinator has the topic's metadata", s.summary(0), func(resp kmsg.Response) bool {
		return resp.(*kmsg.ReadShareGroupStateSummaryResponse).Topics[0].Partitions[0].ErrorCode == 0
	})
	return s
}

// do sends a request, records and returns the response, and advances the session epoch if the request succeeded. It
// aborts the scenario if there is no valid response, because the session epoch is then unknown.
func (s *shareMember) do(name string, req kmsg.Request) kmsg.Response {
	if s.node.name == kafkaName {
		defer s.startBackgroundRequests()()
	}
	name = fmt.Sprintf("%s: %s, v%d", s.group, name, req.GetVersion())
	resp := s.call(name, req)
	if resp == nil {
		s.fail("step %q: %s", name, s.script.steps[len(s.script.steps)-1].fields["outcome"])
	}
	if code := reflect.ValueOf(resp).Elem().FieldByName("ErrorCode"); code.IsValid() && code.IsZero() {
		s.epoch++
	}
	return resp
}

// startBackgroundRequests sends an ApiVersions request on another connection every 100 ms until stop is called.
//
// Apache Kafka needs this traffic to wake a ShareFetch request that found its partition locked by the previous one.
// When Kafka releases the lock, it only adds the wake-up to its action queue (DelayedShareFetch), and it runs that
// queue after it has handled a request (KafkaApis). An idle broker therefore lets the request wait for its whole
// MaxWaitMs. The traffic does not complete a request that waits for any other reason. Moldau must not need it.
func (c *client) startBackgroundRequests() (stop func()) {
	ctx, cancel := context.WithCancel(c.ctx)
	requests := scenario{run: func(other *client) {
		for {
			select {
			case <-ctx.Done():
				return
			case <-time.After(100 * time.Millisecond):
				other.callUnrecorded(&kmsg.ApiVersionsRequest{})
			}
		}
	}}
	var wg sync.WaitGroup
	wg.Go(func() { _, _ = runOn(ctx, requests, c.node) }) // If the broker is down, the caller's request fails too.
	return func() {
		cancel()
		wg.Wait()
	}
}

type shareAck = kmsg.ShareFetchRequestTopicPartitionAcknowledgementBatch

func acked(first, last int64, types ...int8) shareAck {
	return shareAck{FirstOffset: first, LastOffset: last, AcknowledgeTypes: types}
}

func (s *shareMember) fetch(records int32, acks ...shareAck) *kmsg.ShareFetchRequest {
	return &kmsg.ShareFetchRequest{
		Version: s.version, GroupID: &s.group, MemberID: &s.member, ShareSessionEpoch: s.epoch,
		MaxWaitMillis: 12_000, MinBytes: 1, MaxBytes: 1 << 20, MaxRecords: records, BatchSize: 4,
		Topics: []kmsg.ShareFetchRequestTopic{{
			TopicID:    s.topicID,
			Partitions: []kmsg.ShareFetchRequestTopicPartition{{AcknowledgementBatches: acks}},
		}},
	}
}

func (s *shareMember) acknowledge(acks ...shareAck) *kmsg.ShareAcknowledgeRequest {
	var p kmsg.ShareAcknowledgeRequestTopicPartition
	for _, a := range acks {
		p.AcknowledgementBatches = append(p.AcknowledgementBatches,
			kmsg.ShareAcknowledgeRequestTopicPartitionAcknowledgementBatch(a))
	}
	return &kmsg.ShareAcknowledgeRequest{
		Version: s.version, GroupID: &s.group, MemberID: &s.member, ShareSessionEpoch: s.epoch,
		Topics: []kmsg.ShareAcknowledgeRequestTopic{{
			TopicID:    s.topicID,
			Partitions: []kmsg.ShareAcknowledgeRequestTopicPartition{p},
		}},
	}
}

func (s *shareMember) initialize(stateEpoch int32, start int64) kmsg.Request {
	return &kmsg.InitializeShareGroupStateRequest{
		GroupID: s.group,
		Topics: []kmsg.InitializeShareGroupStateRequestTopic{{
			TopicID: s.topicID,
			Partitions: []kmsg.InitializeShareGroupStateRequestTopicPartition{{
				StateEpoch:  stateEpoch,
				StartOffset: start,
			}},
		}},
	}
}

func (s *shareMember) summary(partition int32) kmsg.Request {
	return &kmsg.ReadShareGroupStateSummaryRequest{
		Version: s.version - 1,
		GroupID: s.group,
		Topics: []kmsg.ReadShareGroupStateSummaryRequestTopic{{
			TopicID:    s.topicID,
			Partitions: []kmsg.ReadShareGroupStateSummaryRequestTopicPartition{{Partition: partition}},
		}},
	}
}

func shareDelivery(c *client) {
	const gap, accept, release, reject, renew = 0, 1, 2, 3, 4
	for version := int16(1); version <= 2; version++ {
		a := c.newShareMember(fmt.Sprint("delivery", version), version)
		a.do("initialize", a.initialize(2, 0))
		b := *a
		b.client, b.member = c.newConnection("b"), "b"
		defer b.close()
		a.do("opened by ShareAcknowledge", a.acknowledge(acked(0, 0, accept)))
		a.do("opened with acknowledgements", a.fetch(1, acked(0, 0, accept)))
		a.do("whole batches", a.fetch(5))
		b.do("another member", b.fetch(4))
		for _, wrong := range []shareMember{
			{member: "a", epoch: 7},
			{member: "x", epoch: 1},
			{member: "x", epoch: -1},
			{},
			{member: strings.Repeat("x", 37)},
		} {
			x := *a
			x.member, x.epoch = wrong.member, wrong.epoch
			x.do(fmt.Sprintf("%q fetches in epoch %d", x.member, x.epoch), x.fetch(1))
			x.do(fmt.Sprintf("%q acknowledges in epoch %d", x.member, x.epoch), x.acknowledge(acked(0, 0, accept)))
		}
		for i, acks := range [][]shareAck{
			{acked(8, 11, accept)},
			{acked(4000, 4000, accept)},
			{acked(1, 3, accept, accept)},
			{acked(1, 1, 9)},
			{acked(1, 1)},
			{acked(1, 1, renew)},
			{acked(2, 1, accept)},
			{acked(3, 3, accept), acked(1, 1, accept)},
			nil,
		} {
			a.do(fmt.Sprint("invalid acknowledgement ", i), a.acknowledge(acks...))
		}
		renewal := a.acknowledge(acked(0, 3, renew))
		renewal.IsRenewAck = true
		a.do("renew", renewal)
		a.do("every type", a.acknowledge(acked(0, 3, accept, reject, gap, accept), acked(4, 7, release)))
		a.do("below the start offset", a.acknowledge(acked(0, 0, accept)))
		for count := 2; count <= 3; count++ {
			a.do(fmt.Sprint("delivery ", count), a.fetch(4))
			a.do(fmt.Sprint("release ", count), a.acknowledge(acked(4, 7, release)))
		}
		a.do("redelivery of half of the records", a.fetch(4))
		a.do("release the half", a.acknowledge(acked(4, 5, release)))
		a.do("redelivery of a single record", a.fetch(4))
		a.do("release at the delivery limit", a.acknowledge(acked(4, 4, release)))
		a.do("redelivery of the next single record", a.fetch(4))
		a.do("the other half", a.fetch(4))
		exactly := b.fetch(3, acked(8, 11, accept))
		exactly.ShareAcquireMode = 1
		b.do("acknowledge and fetch with a strict record limit", exactly)
		b.do("already acknowledged", b.acknowledge(acked(8, 11, accept)))
		b.topicID = kafka.UUID{1}
		b.do("acknowledge an unknown topic", b.acknowledge(acked(0, 0, accept)))
		b.member, b.epoch = "c", 0
		b.do("fetch an unknown topic", b.fetch(1))
		a.epoch = -1
		a.do("close", a.fetch(0, acked(5, 5, accept)))
		a.epoch = 99
		a.retryUntil("the session is gone", a.acknowledge(), func(resp kmsg.Response) bool {
			return resp.(*kmsg.ShareAcknowledgeResponse).ErrorCode == kerr.ShareSessionNotFound.Code
		})
	}
}

func shareStates(c *client) {
	type batch = kmsg.WriteShareGroupStateRequestTopicPartitionStateBatch
	for version := int16(1); version <= 2; version++ {
		s := c.newShareMember(fmt.Sprint("states", version), version)
		read := func(leaderEpoch int32) kmsg.Request {
			return &kmsg.ReadShareGroupStateRequest{GroupID: s.group, Topics: []kmsg.ReadShareGroupStateRequestTopic{{
				TopicID:    s.topicID,
				Partitions: []kmsg.ReadShareGroupStateRequestTopicPartition{{LeaderEpoch: leaderEpoch}},
			}}}
		}
		write := func(stateEpoch, leaderEpoch int32, start int64, batches ...batch) kmsg.Request {
			return &kmsg.WriteShareGroupStateRequest{
				Version: version - 1,
				GroupID: s.group,
				Topics: []kmsg.WriteShareGroupStateRequestTopic{{
					TopicID: s.topicID, Partitions: []kmsg.WriteShareGroupStateRequestTopicPartition{{
						StateEpoch:            stateEpoch,
						LeaderEpoch:           leaderEpoch,
						StartOffset:           start,
						DeliveryCompleteCount: int32(start),
						StateBatches:          batches,
					}},
				}},
			}
		}
		remove := func(partition int32) kmsg.Request {
			return &kmsg.DeleteShareGroupStateRequest{
				GroupID: s.group,
				Topics: []kmsg.DeleteShareGroupStateRequestTopic{{
					TopicID:    s.topicID,
					Partitions: []kmsg.DeleteShareGroupStateRequestTopicPartition{{Partition: partition}},
				}},
			}
		}
		for i, req := range []kmsg.Request{
			s.summary(0), read(0), write(2, 0, 0), remove(0), s.initialize(-1, 0), s.initialize(2, -1),
			s.initialize(1, 0), s.summary(0),
			read(-1), read(3), read(2), write(2, 2, 0), write(1, 3, 0),
			write(2, 3, 2, batch{LastOffset: 9, DeliveryCount: 2}, batch{
				FirstOffset:   4,
				LastOffset:    5,
				DeliveryState: 2,
				DeliveryCount: 2,
			}),
			write(2, 3, 1, batch{FirstOffset: 8, LastOffset: 12, DeliveryState: 4, DeliveryCount: 1}),
			read(3), s.summary(0), s.initialize(5, 1), s.summary(0), read(2), read(4), remove(0), s.summary(0),
		} {
			s.do(fmt.Sprint(i, " ", kmsg.NameForKey(req.Key())), req)
		}
		for _, partition := range []int32{-1, 7} {
			c.retryUntil("the partition's share coordinator is loaded",
				s.summary(partition), func(resp kmsg.Response) bool {
					code := resp.(*kmsg.ReadShareGroupStateSummaryResponse).Topics[0].Partitions[0].ErrorCode
					return code != kerr.CoordinatorLoadInProgress.Code && code != kerr.NotCoordinator.Code
				})
			s.do(fmt.Sprint("summary of partition ", partition), s.summary(partition))
			s.do(fmt.Sprint("delete partition ", partition), remove(partition))
		}
	}
}

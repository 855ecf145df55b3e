//go:build e2e

package exchange

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/internal/base/must"
	mkafka "moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/test/harness/apachekafka"
)

// Switching between Apache Kafka and Moldau must be invisible to the members of a consumer group, a share group and a
// streams group. Epochs and assignments stay the same until another member joins, and the share group redelivers only
// released records.
func TestGroupStateSurvivesBrokerSwitch(t *testing.T) {
	if kafkaError != nil {
		t.Skip(kafkaError)
	}
	properties := map[string]string{
		// The rack is part of the metadata hash of a group's topics, so Apache Kafka and Moldau must hash it
		// identically.
		"broker.rack": "süd", "group.share.delivery.count.limit": "10",
		"group.streams.initial.rebalance.delay.ms": "0", "group.streams.num.standby.replicas": "1",
	}
	for _, kind := range []string{"group.consumer.", "group.share.", "group.streams."} {
		properties[kind+"session.timeout.ms"] = "600000"
		properties[kind+"max.session.timeout.ms"] = "600000"
		properties[kind+"assignment.interval.ms"] = "0"
	}
	ch := newChain(t, scenario{static: true, properties: properties})
	check(t, ch.node.Format(t.Context(), mkafka.NewUUID().String(), ""), "format")
	g, left := &groups{}, ""
	for i, kind := range []string{"kafka", "moldau", "kafka"} {
		ch.runBroker(kind, func(ctx context.Context, w *writer) {
			g.writer = w
			if i == 0 {
				g.begin(ctx)
			} else if diff := cmp.Diff(left, g.awaitStable(ctx)); diff != "" {
				t.Errorf("group state differs (-before the restart, +on %s):\n%s", kind, diff)
			}
			g.join(fmt.Sprint("member-", i))
			left = g.awaitStable(ctx)
			g.processShareRecords(ctx, int64(i))
		})
	}
}

// groups runs the members of a consumer group, a share group and a streams group, each named after its type. All three
// groups consume the topic "jobs".
type groups struct {
	*writer
	topicID [16]byte
	members []*heartbeats
}

// heartbeats holds a test client's next heartbeat request for each group type: consumer, share and streams.
type heartbeats struct {
	consumer kmsg.ConsumerGroupHeartbeatRequest
	share    kmsg.ShareGroupHeartbeatRequest
	streams  kmsg.StreamsGroupHeartbeatRequest
}

// send sends a request and retries while code returns a retriable error code for the response. Any other error fails
// the test.
func send[R kmsg.Response](ctx context.Context, g *groups, req kmsg.Request, code func(R) int16) (resp R) {
	g.t.Helper()
	var err error
	name := kmsg.NameForKey(req.Key())
	must.Eventually(g.t, name, func() bool {
		raw, sendErr := g.cl.Broker(apachekafka.NodeID).Request(ctx, req)
		check(g.t, sendErr, name)
		resp = raw.(R)
		err = kerr.ErrorForCode(code(resp))
		return !kerr.IsRetriable(err)
	})
	check(g.t, err, name)
	return resp
}

func (g *groups) begin(ctx context.Context) {
	created, err := g.adm.CreateTopic(ctx, 3, 1, nil, "jobs")
	check(g.t, err, "create the topic")
	g.topicID = created.ID
	for kind, key := range map[int8]string{0: "share", 2: fmt.Sprintf("share:%v:0", mkafka.UUID(created.ID))} {
		// FindCoordinator creates the internal topic of each coordinator type.
		send(ctx, g, &kmsg.FindCoordinatorRequest{CoordinatorType: kind, CoordinatorKeys: []string{key}},
			func(r *kmsg.FindCoordinatorResponse) int16 { return r.Coordinators[0].ErrorCode })
	}
	send(ctx, g,
		&kmsg.AlterShareGroupOffsetsRequest{GroupID: "share", Topics: []kmsg.AlterShareGroupOffsetsRequestTopic{
			{
				Topic: "jobs",
				Partitions: []kmsg.AlterShareGroupOffsetsRequestTopicPartition{
					{Partition: 0},
					{Partition: 1},
					{Partition: 2},
				},
			},
		}}, func(r *kmsg.AlterShareGroupOffsetsResponse) int16 {
			if r.ErrorCode != 0 {
				return r.ErrorCode
			}
			return r.Topics[0].Partitions[0].ErrorCode
		})
}

func (g *groups) join(id string) {
	topics, none := []string{"jobs"}, []kmsg.TaskIDs{}
	g.members = append(g.members, &heartbeats{
		kmsg.ConsumerGroupHeartbeatRequest{
			Group:                  "consumer",
			MemberID:               id,
			InstanceID:             &id,
			RackID:                 &id,
			RebalanceTimeoutMillis: 600_000,
			SubscribedTopicNames:   topics,
			Topics:                 []kmsg.ConsumerGroupHeartbeatRequestTopic{},
		},
		kmsg.ShareGroupHeartbeatRequest{GroupID: "share", MemberID: id, RackID: &id, SubscribedTopicNames: topics},
		kmsg.StreamsGroupHeartbeatRequest{
			Group:                  "streams",
			MemberID:               id,
			ProcessID:              &id,
			RebalanceTimeoutMillis: 600_000,
			ActiveTasks:            none,
			StandbyTasks:           none,
			WarmupTasks:            none,
			UserEndpoint:           &kmsg.StreamsGroupHeartbeatRequestUserEndpoint{Host: id, Port: 40_000},
			ClientTags:             []kmsg.StreamsGroupHeartbeatRequestClientTag{{Key: "zone", Value: id}},
			Topology: &kmsg.StreamsGroupHeartbeatRequestTopology{
				Subtopologies: []kmsg.StreamsGroupHeartbeatRequestTopologySubtopology{
					{SubtopologyID: "0", SourceTopics: topics, RepartitionSinkTopics: []string{"repartition"}},
					{
						SubtopologyID:           "1",
						RepartitionSourceTopics: []kmsg.TopicInfo{{Topic: "repartition"}},
						StateChangelogTopics: []kmsg.TopicInfo{
							{
								Topic:   "changelog",
								Configs: []kmsg.TopicInfoConfig{{Key: "cleanup.policy", Value: "compact"}},
							},
						},
					},
				},
			},
		},
	})
}

// awaitStable sends heartbeats that acknowledge each member's assignment until all groups are stable. It returns a
// description of the groups.
func (g *groups) awaitStable(ctx context.Context) (described string) {
	must.Eventually(g.t, "stable groups", func() bool {
		for _, m := range g.members {
			g.sendHeartbeats(ctx, m)
		}
		consumer := send(ctx, g, &kmsg.ConsumerGroupDescribeRequest{Groups: []string{"consumer"}},
			func(r *kmsg.ConsumerGroupDescribeResponse) int16 { return r.Groups[0].ErrorCode })
		share := send(ctx, g, &kmsg.ShareGroupDescribeRequest{GroupIDs: []string{"share"}},
			func(r *kmsg.ShareGroupDescribeResponse) int16 { return r.Groups[0].ErrorCode })
		streams := send(ctx, g, &kmsg.StreamsGroupDescribeRequest{Groups: []string{"streams"}},
			func(r *kmsg.StreamsGroupDescribeResponse) int16 { return r.Groups[0].ErrorCode })
		text, err := json.Marshal([]any{consumer, share, streams})
		check(g.t, err, "print the groups")
		var tree any
		check(g.t, json.Unmarshal(text, &tree), "read the groups")
		before := described
		described = formatSorted(tree)
		return described == before && strings.Count(described, "State Stable") == 3
	})
	return described
}

func (g *groups) sendHeartbeats(ctx context.Context, m *heartbeats) {
	consumer := send(ctx, g, &m.consumer, func(r *kmsg.ConsumerGroupHeartbeatResponse) int16 { return r.ErrorCode })
	m.consumer.MemberEpoch = consumer.MemberEpoch
	m.consumer.Topics = m.consumer.Topics[:0]
	for _, t := range consumer.Assignment.Topics {
		m.consumer.Topics = append(m.consumer.Topics, kmsg.ConsumerGroupHeartbeatRequestTopic(t))
	}
	m.share.MemberEpoch = send(ctx, g, &m.share,
		func(r *kmsg.ShareGroupHeartbeatResponse) int16 { return r.ErrorCode }).MemberEpoch
	streams := send(ctx, g, &m.streams, func(r *kmsg.StreamsGroupHeartbeatResponse) int16 { return r.ErrorCode })
	m.streams.MemberEpoch, m.streams.Topology = streams.MemberEpoch, nil
	if streams.ActiveTasks != nil {
		m.streams.ActiveTasks = streams.ActiveTasks
		m.streams.StandbyTasks = streams.StandbyTasks
	}
	// Commit an offset to make the coordinator write a record for the group. Until that write, Apache Kafka does not
	// describe the partition counts that it computed for the group's internal topics.
	send(ctx, g, &kmsg.OffsetCommitRequest{
		Group:      "streams",
		MemberID:   streams.MemberID,
		Generation: streams.MemberEpoch,
		Topics: []kmsg.OffsetCommitRequestTopic{
			{Topic: "jobs", TopicID: g.topicID, Partitions: []kmsg.OffsetCommitRequestTopicPartition{{}}},
		},
	}, func(r *kmsg.OffsetCommitResponse) int16 { return r.Topics[0].Partitions[0].ErrorCode })
}

// formatSorted formats a JSON value with all lists sorted, because Kafka returns lists in hash map order.
func formatSorted(tree any) string {
	var parts []string
	switch tree := tree.(type) {
	case []any:
		for _, element := range tree {
			parts = append(parts, formatSorted(element))
		}
	case map[string]any:
		for name, field := range tree {
			parts = append(parts, name+" "+formatSorted(field))
		}
	default:
		return fmt.Sprint(tree)
	}
	slices.Sort(parts)
	return "(" + strings.Join(parts, "\n") + ")"
}

// processShareRecords produces two records, acquires all available records in the share group, and accepts all of them
// except offset 0, which it releases.
func (g *groups) processShareRecords(ctx context.Context, round int64) {
	const accept, release = 1, 2
	check(g.t, g.cl.ProduceSync(ctx, &kgo.Record{Topic: "jobs"}, &kgo.Record{Topic: "jobs"}).FirstErr(), "produce")
	deliveries, last := map[int64]int16{}, 2*round+1
	fetch := &kmsg.ShareFetchRequest{
		GroupID:       new("share"),
		MemberID:      &g.members[0].share.MemberID,
		MaxWaitMillis: 500,
		MinBytes:      1,
		MaxBytes:      1 << 20,
		MaxRecords:    100,
		BatchSize:     100,
		Topics: []kmsg.ShareFetchRequestTopic{{
			TopicID:    g.topicID,
			Partitions: []kmsg.ShareFetchRequestTopicPartition{{}},
		}},
	}
	must.Eventually(g.t, "the records", func() bool {
		for _, t := range send(ctx, g, fetch, func(r *kmsg.ShareFetchResponse) int16 { return r.ErrorCode }).Topics {
			for _, acquired := range t.Partitions[0].AcquiredRecords {
				for offset := acquired.FirstOffset; offset <= acquired.LastOffset; offset++ {
					deliveries[offset] = acquired.DeliveryCount
				}
			}
		}
		fetch.ShareSessionEpoch++
		return deliveries[last] > 0
	})
	if want := map[int64]int16{0: int16(round + 1), last - 1: 1, last: 1}; !maps.Equal(deliveries, want) {
		g.t.Errorf("got delivery counts by offset %v, want %v", deliveries, want)
	}
	send(ctx, g, &kmsg.ShareAcknowledgeRequest{
		GroupID: fetch.GroupID, MemberID: fetch.MemberID, ShareSessionEpoch: fetch.ShareSessionEpoch,
		Topics: []kmsg.ShareAcknowledgeRequestTopic{{
			TopicID: g.topicID,
			Partitions: []kmsg.ShareAcknowledgeRequestTopicPartition{{
				AcknowledgementBatches: []kmsg.ShareAcknowledgeRequestTopicPartitionAcknowledgementBatch{
					{AcknowledgeTypes: []int8{release}},
					{FirstOffset: max(last-1, 1), LastOffset: last, AcknowledgeTypes: []int8{accept}},
				},
			}},
		}},
	}, func(r *kmsg.ShareAcknowledgeResponse) int16 {
		check(g.t, kerr.ErrorForCode(r.ErrorCode), "the share session")
		return r.Topics[0].Partitions[0].ErrorCode
	})
}

package moldautest_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/internal/base/bubble"
	"moldau.dev/moldau/moldautest"
)

// groupCluster is a cluster in a synctest bubble. It has a topic t with three partitions, and one group coordinator.
type groupCluster struct {
	*moldautest.Cluster
	t  *testing.T
	cl *kgo.Client
}

func withGroupCluster(t *testing.T, test func(c groupCluster)) {
	bubble.Test(t, func(t *testing.T) {
		c := moldautest.StartCluster(t, 3, moldautest.WithVirtualNetwork(), moldautest.WithTopic("t", 3),
			moldautest.WithConfig("share.coordinator.state.topic.num.partitions=3"))
		test(groupCluster{c, t, c.Client(kgo.RecordPartitioner(kgo.ManualPartitioner()))})
	})
}

// retryUntil sends req to the brokers in round-robin order until format(response) contains text. It fails the test
// after 200 attempts.
func retryUntil[Resp kmsg.Response](c groupCluster, req kmsg.Request, format func(Resp) string, text string) {
	c.t.Helper()
	var got string
	for i := range 200 {
		resp, err := c.cl.SeedBrokers()[i%3].Request(c.t.Context(), req)
		got = fmt.Sprint(err)
		if err == nil {
			got = format(resp.(Resp))
		}
		if strings.Contains(got, text) {
			return
		}
		time.Sleep(500 * time.Millisecond)
	}
	c.t.Fatalf("%T: got %s, want %s", req, got, text)
}

func TestShareGroupLagIsCollectedFromAllBrokers(t *testing.T) {
	t.Parallel()
	withGroupCluster(t, func(c groupCluster) {
		for _, partition := range []int32{0, 1, 1, 2, 2, 2} {
			err := c.cl.ProduceSync(c.t.Context(), &kgo.Record{Topic: "t", Partition: partition}).FirstErr()
			if err != nil {
				c.t.Fatal(err)
			}
		}
		for partition := range int32(3) {
			retryUntil(c,
				&kmsg.AlterShareGroupOffsetsRequest{GroupID: "g", Topics: []kmsg.AlterShareGroupOffsetsRequestTopic{
					{
						Topic: "t",
						Partitions: []kmsg.AlterShareGroupOffsetsRequestTopicPartition{{
							Partition:   partition,
							StartOffset: 1,
						}},
					},
				}}, func(r *kmsg.AlterShareGroupOffsetsResponse) string { return fmt.Sprintf("%+v", r.Topics) },
				"ErrorCode:0")
		}
		wantLag := func(want string) {
			retryUntil(c, &kmsg.DescribeShareGroupOffsetsRequest{Groups: []kmsg.DescribeShareGroupOffsetsRequestGroup{
				{
					GroupID: "g",
					Topics: []kmsg.DescribeShareGroupOffsetsRequestGroupTopic{{
						Topic:      "t",
						Partitions: []int32{0, 1, 2},
					}},
				},
			}}, func(r *kmsg.DescribeShareGroupOffsetsResponse) string {
				var lags []int64
				for _, topic := range r.Groups[0].Topics {
					for _, p := range topic.Partitions {
						if p.ErrorCode == 0 {
							lags = append(lags, p.Lag)
						}
					}
				}
				return fmt.Sprint(lags)
			}, want)
		}
		wantLag("[0 1 2]")
		c.Leader("__consumer_offsets", 0).Kill()
		wantLag("[0 1 2]")
		retryUntil(c, &kmsg.DeleteGroupsRequest{Groups: []string{"g"}},
			func(r *kmsg.DeleteGroupsResponse) string { return fmt.Sprintf("%+v", r) }, "ErrorCode:69")
		wantLag("[-1 -1 -1]")
	})
}

func TestStreamsGroupCreatesTopicsAndSurvivesCoordinatorFailure(t *testing.T) {
	t.Parallel()
	withGroupCluster(t, func(c groupCluster) {
		join := func(group string, replicas int16) kmsg.Request {
			none := []kmsg.TaskIDs{}
			return &kmsg.StreamsGroupHeartbeatRequest{
				Group: group, MemberID: "m", ActiveTasks: none, StandbyTasks: none, WarmupTasks: none,
				Topology: &kmsg.StreamsGroupHeartbeatRequestTopology{
					Subtopologies: []kmsg.StreamsGroupHeartbeatRequestTopologySubtopology{
						{
							SourceTopics: []string{"t"},
							StateChangelogTopics: []kmsg.TopicInfo{{
								Topic:             group + "-changelog",
								ReplicationFactor: replicas,
							}},
						},
					},
				},
			}
		}
		var epoch int32
		format := func(r *kmsg.StreamsGroupHeartbeatResponse) string {
			epoch = r.MemberEpoch
			return fmt.Sprintf("%+v", r)
		}
		retryUntil(c, join("greedy", 4), format, "INVALID_REPLICATION_FACTOR")
		retryUntil(c, join("g", 3), format, "Partitions:[0 1 2]")
		c.Leader("__consumer_offsets", 0).Kill()
		retryUntil(c, &kmsg.StreamsGroupHeartbeatRequest{Group: "g", MemberID: "m", MemberEpoch: epoch}, format,
			fmt.Sprintf("MemberEpoch:%d ", epoch))
	})
}

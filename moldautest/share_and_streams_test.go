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

// coordinated is a cluster in a bubble, with the topic t of three partitions and one coordinator of groups.
type coordinated struct {
	*moldautest.Cluster
	t  *testing.T
	cl *kgo.Client
}

func coordinate(t *testing.T, test func(c coordinated)) {
	bubble.Test(t, func(t *testing.T) {
		c := moldautest.StartCluster(t, 3, moldautest.WithVirtualNetwork(), moldautest.WithTopic("t", 3),
			moldautest.WithConfig("share.coordinator.state.topic.num.partitions=3"))
		test(coordinated{c, t, c.Client(kgo.RecordPartitioner(kgo.ManualPartitioner()))})
	})
}

// untilAnswered asks the brokers in turn until what tell makes of the answer has the text.
func untilAnswered[Resp kmsg.Response](c coordinated, req kmsg.Request, tell func(Resp) string, text string) {
	c.t.Helper()
	var told string
	for i := range 200 {
		resp, err := c.cl.SeedBrokers()[i%3].Request(c.t.Context(), req)
		if told = fmt.Sprint(err); err == nil {
			told = tell(resp.(Resp))
		}
		if strings.Contains(told, text) {
			return
		}
		time.Sleep(500 * time.Millisecond)
	}
	c.t.Fatalf("%T: got %s, want %s", req, told, text)
}

func TestTheLagOfAShareGroupComesFromAllBrokers(t *testing.T) {
	t.Parallel()
	coordinate(t, func(c coordinated) {
		for _, partition := range []int32{0, 1, 1, 2, 2, 2} {
			if err := c.cl.ProduceSync(c.t.Context(), &kgo.Record{Topic: "t", Partition: partition}).FirstErr(); err != nil {
				c.t.Fatal(err)
			}
		}
		for partition := range int32(3) {
			untilAnswered(c, &kmsg.AlterShareGroupOffsetsRequest{GroupID: "g", Topics: []kmsg.AlterShareGroupOffsetsRequestTopic{
				{Topic: "t", Partitions: []kmsg.AlterShareGroupOffsetsRequestTopicPartition{{Partition: partition, StartOffset: 1}}},
			}}, func(r *kmsg.AlterShareGroupOffsetsResponse) string { return fmt.Sprintf("%+v", r.Topics) }, "ErrorCode:0")
		}
		wantLag := func(want string) {
			untilAnswered(c, &kmsg.DescribeShareGroupOffsetsRequest{Groups: []kmsg.DescribeShareGroupOffsetsRequestGroup{
				{GroupID: "g", Topics: []kmsg.DescribeShareGroupOffsetsRequestGroupTopic{{Topic: "t", Partitions: []int32{0, 1, 2}}}},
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
		untilAnswered(c, &kmsg.DeleteGroupsRequest{Groups: []string{"g"}}, func(r *kmsg.DeleteGroupsResponse) string { return fmt.Sprintf("%+v", r) }, "ErrorCode:69")
		wantLag("[-1 -1 -1]")
	})
}

func TestAStreamsGroupGetsItsTopicsAndOutlivesItsCoordinator(t *testing.T) {
	t.Parallel()
	coordinate(t, func(c coordinated) {
		join := func(group string, replicas int16) kmsg.Request {
			none := []kmsg.TaskIDs{}
			return &kmsg.StreamsGroupHeartbeatRequest{
				Group: group, MemberID: "m", ActiveTasks: none, StandbyTasks: none, WarmupTasks: none,
				Topology: &kmsg.StreamsGroupHeartbeatRequestTopology{Subtopologies: []kmsg.StreamsGroupHeartbeatRequestTopologySubtopology{
					{SourceTopics: []string{"t"}, StateChangelogTopics: []kmsg.TopicInfo{{Topic: group + "-changelog", ReplicationFactor: replicas}}},
				}},
			}
		}
		var epoch int32
		tell := func(r *kmsg.StreamsGroupHeartbeatResponse) string {
			epoch = r.MemberEpoch
			return fmt.Sprintf("%+v", r)
		}
		untilAnswered(c, join("greedy", 4), tell, "INVALID_REPLICATION_FACTOR")
		untilAnswered(c, join("g", 3), tell, "Partitions:[0 1 2]")
		c.Leader("__consumer_offsets", 0).Kill()
		untilAnswered(c, &kmsg.StreamsGroupHeartbeatRequest{Group: "g", MemberID: "m", MemberEpoch: epoch}, tell, fmt.Sprintf("MemberEpoch:%d ", epoch))
	})
}

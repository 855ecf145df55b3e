package cluster

import (
	"context"

	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker/internal/api/request"
	"moldau.dev/moldau/internal/base/sorts"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/extension/scrubtag"
	"moldau.dev/moldau/internal/kafka/protocol"
)

// AlterReplicaLogDirs starts moving replicas of this broker to other log directories (KIP-113). DescribeLogDirs reports
// the progress. If the request lists a partition twice, the last entry takes effect. The request can also start a
// scrub (see package scrubtag).
func (h *Handlers) AlterReplicaLogDirs(
	_ context.Context, _ *request.Context, req *kmsg.AlterReplicaLogDirsRequest,
) (*kmsg.AlterReplicaLogDirsResponse, error) {
	dirs := map[kafka.TopicPartition]string{}
	for _, d := range req.Dirs {
		for _, t := range d.Topics {
			for _, partition := range t.Partitions {
				dirs[kafka.TopicPartition{Topic: t.Topic, Partition: partition}] = d.Dir
			}
		}
	}
	resp := req.ResponseKind().(*kmsg.AlterReplicaLogDirsResponse)
	if start, ok := scrubtag.Get[scrubtag.Start](&req.UnknownTags); ok {
		scrubtag.Put(&resp.UnknownTags, h.Scrubber.Start(start.Topics))
	}
	for _, tp := range sorts.SortedKeysFunc(dirs, kafka.TopicPartition.Compare) {
		if n := len(resp.Topics); n == 0 || resp.Topics[n-1].Topic != tp.Topic {
			t := kmsg.NewAlterReplicaLogDirsResponseTopic()
			t.Topic = tp.Topic
			resp.Topics = append(resp.Topics, t)
		}
		p := kmsg.NewAlterReplicaLogDirsResponseTopicPartition()
		p.Partition = tp.Partition
		p.ErrorCode = protocol.Code(h.AlterLogDir(tp, dirs[tp]))
		last := &resp.Topics[len(resp.Topics)-1]
		last.Partitions = append(last.Partitions, p)
	}
	return resp, nil
}

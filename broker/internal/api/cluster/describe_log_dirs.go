package cluster

import (
	"cmp"
	"context"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker/internal/api/request"
	"moldau.dev/moldau/broker/internal/storage"
	"moldau.dev/moldau/internal/base/sorts"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/extension/cleanertag"
	"moldau.dev/moldau/internal/kafka/extension/scrubtag"
	"moldau.dev/moldau/internal/kafka/extension/storetag"
)

// DescribeLogDirs returns the log directories of this node, their disk usage, and the size of each replica in them
// (KIP-113, KIP-827).
func (h *Handlers) DescribeLogDirs(
	_ context.Context, rc *request.Context, req *kmsg.DescribeLogDirsRequest,
) (*kmsg.DescribeLogDirsResponse, error) {
	resp := req.ResponseKind().(*kmsg.DescribeLogDirsResponse)
	if h.Logs == nil {
		return resp, nil
	}
	if _, ok := scrubtag.Get[scrubtag.Query](&req.UnknownTags); ok {
		scrubtag.Put(&resp.UnknownTags, h.Scrubber.Status())
	}
	wanted := requestedLogs(req)
	byDir := map[string][]*storage.Log{}
	logs, futures := h.Logs.AllLogs()
	current := make(map[kafka.TopicPartition]*storage.Log, len(logs))
	for _, log := range logs {
		current[log.TopicPartition()] = log
	}
	for _, log := range slices.Concat(logs, futures) {
		if wanted == nil || wanted[log.TopicPartition()] {
			byDir[log.LogDir()] = append(byDir[log.LogDir()], log)
		}
	}
	for _, info := range h.Logs.Dirs() {
		d := kmsg.NewDescribeLogDirsResponseDir()
		d.Dir = info.AbsolutePath()
		if info.Err != nil {
			d.ErrorCode = kerr.KafkaStorageError.Code
			resp.Dirs = append(resp.Dirs, d)
			continue
		}
		d.TotalBytes = info.TotalBytes
		d.UsableBytes = info.UsableBytes
		d.IsCordoned = info.Cordoned && h.Image().MetadataVersion().CordoningSupported()
		d.Topics = topicsOf(byDir[info.Path], current)
		if cleanertag.IsRequested(req) {
			h.addCleanerStatus(d.Topics, current)
		}
		if h.TierStatus != nil && storetag.WantsPartitionStatus(req) {
			h.addTierStatus(d.Topics)
		}
		resp.Dirs = append(resp.Dirs, d)
	}
	return resp, nil
}

// addTierStatus adds the status of the tier to each partition in the response that has one.
func (h *Handlers) addTierStatus(topics []kmsg.DescribeLogDirsResponseDirTopic) {
	for _, t := range topics {
		for i, p := range t.Partitions {
			status, ok := h.TierStatus(kafka.TopicPartition{Topic: t.Topic, Partition: p.Partition})
			if ok && !p.IsFuture {
				storetag.SetPartitionStatus(&t.Partitions[i], status)
			}
		}
	}
}

// addCleanerStatus adds the log cleaner's status to each partition in the response.
func (h *Handlers) addCleanerStatus(
	topics []kmsg.DescribeLogDirsResponseDirTopic, current map[kafka.TopicPartition]*storage.Log,
) {
	for _, t := range topics {
		for i, p := range t.Partitions {
			if p.IsFuture {
				continue
			}
			status, ok := h.Cleaner.Status(current[kafka.TopicPartition{Topic: t.Topic, Partition: p.Partition}])
			if ok {
				cleanertag.SetStatus(&t.Partitions[i], status)
			}
		}
	}
}

// requestedLogs returns the requested partitions, or nil if the request is for all partitions.
func requestedLogs(req *kmsg.DescribeLogDirsRequest) map[kafka.TopicPartition]bool {
	if req.Topics == nil {
		return nil
	}
	wanted := map[kafka.TopicPartition]bool{}
	for _, t := range req.Topics {
		for _, partition := range t.Partitions {
			wanted[kafka.TopicPartition{Topic: t.Topic, Partition: partition}] = true
		}
	}
	return wanted
}

// topicsOf converts logs to DescribeLogDirs response entries, sorted by topic and partition. current maps each
// partition to its active log. Any other log is reported as a future replica.
func topicsOf(
	logs []*storage.Log, current map[kafka.TopicPartition]*storage.Log,
) []kmsg.DescribeLogDirsResponseDirTopic {
	sorts.SortFunc(logs, func(a, b *storage.Log) int {
		return cmp.Or(cmp.Compare(a.TopicPartition().Topic, b.TopicPartition().Topic),
			cmp.Compare(a.TopicPartition().Partition, b.TopicPartition().Partition))
	})
	var topics []kmsg.DescribeLogDirsResponseDirTopic
	for _, log := range logs {
		tp := log.TopicPartition()
		if len(topics) == 0 || topics[len(topics)-1].Topic != tp.Topic {
			t := kmsg.NewDescribeLogDirsResponseDirTopic()
			t.Topic = tp.Topic
			topics = append(topics, t)
		}
		p := kmsg.NewDescribeLogDirsResponseDirTopicPartition()
		p.Partition = tp.Partition
		p.Size = log.Size()
		p.IsFuture = current[tp] != log
		switch {
		case current[tp] == nil || current[tp].Offline() != nil:
			p.OffsetLag = -1 // Apache Kafka also reports a lag of -1 for an offline replica.
		case p.IsFuture:
			p.OffsetLag = int64(max(current[tp].LogEndOffset()-log.LogEndOffset(), 0))
		}
		last := &topics[len(topics)-1]
		last.Partitions = append(last.Partitions, p)
	}
	return topics
}

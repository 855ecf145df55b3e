package group

import (
	"context"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker/internal/coordinator/group/common"
	"moldau.dev/moldau/broker/internal/coordinator/group/share"
	"moldau.dev/moldau/internal/kafka"
)

// SharePersister is a client for the share coordinators. Its methods block, retry for a limited time or until ctx is
// done, and return a result for each requested partition.
type SharePersister interface {
	Initialize(context.Context, *kmsg.InitializeShareGroupStateRequest) *kmsg.InitializeShareGroupStateResponse
	Delete(context.Context, *kmsg.DeleteShareGroupStateRequest) *kmsg.DeleteShareGroupStateResponse
	ReadSummary(context.Context, *kmsg.ReadShareGroupStateSummaryRequest) *kmsg.ReadShareGroupStateSummaryResponse
}

// ShareSummary is a share group's progress in a partition, or the error that prevented reading it.
type ShareSummary = kmsg.ReadShareGroupStateSummaryResponseTopicPartition

// ShareSummaries fetches a group's progress in the given partitions from the share coordinators.
func (s *Service) ShareSummaries(
	ctx context.Context, id string, partitions common.Assignment,
) map[common.Partition]ShareSummary {
	if len(partitions) == 0 {
		return nil
	}
	req := &kmsg.ReadShareGroupStateSummaryRequest{Version: 1, GroupID: id}
	for topicID, indexes := range partitions.Topics() {
		t := kmsg.ReadShareGroupStateSummaryRequestTopic{TopicID: topicID}
		for _, index := range indexes {
			t.Partitions = append(t.Partitions, kmsg.ReadShareGroupStateSummaryRequestTopicPartition{Partition: index})
		}
		req.Topics = append(req.Topics, t)
	}
	summaries := map[common.Partition]ShareSummary{}
	for _, t := range s.opts.SharePersister.ReadSummary(ctx, req).Topics {
		for _, p := range t.Partitions {
			summaries[common.Partition{TopicID: t.TopicID, Index: p.Partition}] = p
		}
	}
	return summaries
}

func (s *Service) persist(ctx context.Context, job *share.Job) share.Outcome {
	ctx, cancel := context.WithDeadline(ctx, job.Deadline)
	defer cancel()
	outcome := share.Outcome{}
	for _, p := range job.Partitions {
		outcome[p] = kerr.CoordinatorNotAvailable
	}
	switch {
	case ctx.Err() != nil:
	case job.StartOffsets != nil:
		s.initializeState(ctx, job, outcome)
	default:
		s.deleteState(ctx, job, outcome)
	}
	return outcome
}

func (s *Service) initializeState(ctx context.Context, job *share.Job, outcome share.Outcome) {
	req := &kmsg.InitializeShareGroupStateRequest{GroupID: job.Group}
	for topicID, indexes := range job.Partitions.Topics() {
		t := kmsg.InitializeShareGroupStateRequestTopic{TopicID: topicID}
		for _, index := range indexes {
			t.Partitions = append(t.Partitions, kmsg.InitializeShareGroupStateRequestTopicPartition{
				Partition:   index,
				StateEpoch:  job.StateEpoch,
				StartOffset: job.StartOffsets[common.Partition{TopicID: topicID, Index: index}],
				UnknownTags: job.Tags[common.Partition{TopicID: topicID, Index: index}],
			})
		}
		req.Topics = append(req.Topics, t)
	}
	for _, t := range s.opts.SharePersister.Initialize(ctx, req).Topics {
		for _, p := range t.Partitions {
			partition := common.Partition{TopicID: t.TopicID, Index: p.Partition}
			outcome[partition] = kafka.ResponseError(p.ErrorCode, p.ErrorMessage)
		}
	}
}

func (s *Service) deleteState(ctx context.Context, job *share.Job, outcome share.Outcome) {
	req := &kmsg.DeleteShareGroupStateRequest{GroupID: job.Group}
	for topicID, indexes := range job.Partitions.Topics() {
		t := kmsg.DeleteShareGroupStateRequestTopic{TopicID: topicID}
		for _, index := range indexes {
			t.Partitions = append(t.Partitions, kmsg.DeleteShareGroupStateRequestTopicPartition{Partition: index})
		}
		req.Topics = append(req.Topics, t)
	}
	for _, t := range s.opts.SharePersister.Delete(ctx, req).Topics {
		for _, p := range t.Partitions {
			partition := common.Partition{TopicID: t.TopicID, Index: p.Partition}
			outcome[partition] = kafka.ResponseError(p.ErrorCode, p.ErrorMessage)
		}
	}
}

package group

import (
	"cmp"
	"context"
	"errors"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
	"golang.org/x/sync/errgroup"

	"moldau.dev/moldau/broker/internal/coordinator/group/common"
	"moldau.dev/moldau/broker/internal/coordinator/group/share"
	"moldau.dev/moldau/internal/kafka"
)

// These constants limit the number of queued and running share state initializations. Heartbeats trigger these
// initializations. If the queue is full, an initialization is dropped and a later heartbeat triggers it again.
const (
	maxWaitingShareJobs = 1024
	maxRunningShareJobs = 32
)

// ShareGroupHeartbeat handles a ShareGroupHeartbeat request. State for new partitions is initialized in the background.
func (s *Service) ShareGroupHeartbeat(
	ctx context.Context, c Client, req *kmsg.ShareGroupHeartbeatRequest,
) *kmsg.ShareGroupHeartbeatResponse {
	resp := req.ResponseKind().(*kmsg.ShareGroupHeartbeatResponse)
	err := share.Validate(req)
	if err == nil {
		err = s.decide(ctx, req.GroupID, func(shard *Shard, at now) error {
			g, err := findOrCreate[*share.Group](shard, share.Kind, req.GroupID, req.MemberEpoch)
			if err != nil {
				return err
			}
			job, err := g.Heartbeat(at, c.ID, c.Host, req, resp)
			if job != nil {
				shard.onComplete(func(_ now, err error) {
					if err != nil || !trySend(s.shareJobs, job) {
						g.Abandon(job)
					}
				})
			}
			return err
		})
	}
	if err != nil {
		return errorResponseWithMessage[*kmsg.ShareGroupHeartbeatResponse](s, req, err)
	}
	return resp
}

func (s *Service) runShareJobs(ctx context.Context) {
	var running errgroup.Group
	running.SetLimit(maxRunningShareJobs)
	for {
		select {
		case <-ctx.Done():
			_ = running.Wait() // Ignore the result, because each share state initialization logs its own error.
			return
		case job := <-s.shareJobs:
			running.Go(func() error {
				if outcome, err := s.executeShareJob(ctx, job); err == nil && outcome.Err() != nil {
					s.opts.Logger.Warn("Could not initialize the state of a share group",
						"group", job.Group, "error", outcome.Err(),
						"hint", "the broker will retry; make sure that "+kafka.ShareGroupStateTopic+
							" can be created and has enough in-sync replicas")
				}
				return nil
			})
		}
	}
}

func (s *Service) executeShareJob(ctx context.Context, job *share.Job) (share.Outcome, error) {
	outcome := s.persist(ctx, job)
	return outcome, s.decide(ctx, job.Group, func(shard *Shard, now now) error {
		g, err := find[*share.Group](shard, share.Kind, job.Group)
		if err != nil {
			return err
		}
		return g.Finish(now, job, outcome)
	})
}

// ShareGroupDescribe describes share groups.
func (s *Service) ShareGroupDescribe(ctx context.Context, ids []string) []kmsg.ShareGroupDescribeResponseGroup {
	return describe(ctx, s, share.Kind, ids, (*share.Group).Describe,
		func(id string, err error) kmsg.ShareGroupDescribeResponseGroup {
			d := kmsg.NewShareGroupDescribeResponseGroup()
			d.GroupID = id
			d.ErrorCode, d.ErrorMessage = s.codeAndMessage(kmsg.ShareGroupDescribe, err)
			return d
		})
}

// SharePartitions returns the partitions for which a share group has state, and the origins of that state. Both are
// empty if the ID is not that of a share group.
func (s *Service) SharePartitions(
	ctx context.Context, id string,
) (partitions common.Assignment, origins map[common.Partition]share.Origin, _ error) {
	errs := s.read(ctx, []kafka.TopicPartition{s.runtime.PartitionOf(id)}, func(_ int, shard *Shard) {
		if g, err := find[*share.Group](shard, share.Kind, id); err == nil {
			partitions = g.Initialized()
			origins = g.Origins()
		}
	})
	if errs[0] != nil {
		return nil, nil, s.clientError(kmsg.DescribeShareGroupOffsets, errs[0])
	}
	return partitions, origins, nil
}

// AlterShareOffsets resets an empty share group to the given start offsets. It creates the group if it does not exist.
func (s *Service) AlterShareOffsets(
	ctx context.Context, id string, offsets map[common.Partition]int64,
) (share.Outcome, error) {
	return changeShareState(ctx, s, kmsg.AlterShareGroupOffsets, id, func(g *share.Group, now now) (*share.Job, error) {
		return g.ResetOffsets(now, offsets)
	})
}

// DeleteShareOffsets deletes an empty share group's state for the chosen topics. The outcome omits topics for which the
// group has no state.
func (s *Service) DeleteShareOffsets(
	ctx context.Context, id string, chosen func(topicID kafka.UUID) bool,
) (share.Outcome, error) {
	begin := func(g *share.Group, now now) (*share.Job, error) { return g.DeleteOffsets(now, chosen) }
	return changeShareState(ctx, s, kmsg.DeleteShareGroupOffsets, id, begin)
}

func changeShareState(
	ctx context.Context, s *Service, api kmsg.Key, id string, begin func(*share.Group, now) (*share.Job, error),
) (outcome share.Outcome, err error) {
	if id == "" {
		return nil, kafka.Errorf(kerr.InvalidGroupID, "The group id is empty.")
	}
	var job *share.Job
	err = s.decide(ctx, id, func(shard *Shard, at now) error {
		g, err := find[*share.Group](shard, share.Kind, id)
		if api == kmsg.AlterShareGroupOffsets {
			g, err = findOrCreate[*share.Group](shard, share.Kind, id, common.JoinEpoch)
		}
		if err != nil {
			return err
		}
		job, err = begin(g, at)
		shard.onComplete(func(_ now, err error) {
			if err != nil && job != nil {
				g.Abandon(job)
			}
		})
		return err
	})
	if err == nil && job != nil {
		outcome, err = s.executeShareJob(ctx, job)
	}
	if err != nil {
		return nil, kafka.ResponseError(s.codeAndMessage(api, err))
	}
	return outcome, nil
}

// deleteShareGroup retries a deletion that failed with NON_EMPTY_GROUP. If the group is a share group without members,
// it deletes the share state and then the group.
func (s *Service) deleteShareGroup(ctx context.Context, resp *kmsg.DeleteGroupsResponseGroup) {
	outcome, err := s.DeleteShareOffsets(ctx, resp.Group, func(kafka.UUID) bool { return true })
	switch err = cmp.Or(err, outcome.Err()); {
	case err == nil:
		*resp = s.deleteGroups(ctx, []string{resp.Group})[0]
	case !errors.Is(err, kerr.GroupIDNotFound):
		resp.ErrorCode = s.clientError(kmsg.DeleteGroups, err).Code
	}
}

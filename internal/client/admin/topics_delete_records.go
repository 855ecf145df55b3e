package admin

import (
	"context"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"

	"moldau.dev/moldau/internal/client"
)

// EndOffset is the value of DeleteRecordsRequest.BeforeOffset that deletes all records.
const EndOffset = -1

// DeleteRecordsRequest selects the oldest records of topics for deletion.
type DeleteRecordsRequest struct {
	Selection
	// Partitions, if not empty, restricts the deletion to these partitions of each topic.
	Partitions []int32
	// BeforeOffset is the first offset to keep, or EndOffset. It is ignored if BeforeTime is set.
	BeforeOffset int64
	// BeforeTime, if not zero, deletes all records that precede the first record whose timestamp is at or after this
	// time.
	BeforeTime time.Time
}

// DeletedRecords is the planned or actual outcome of deleting records from one partition. Before and After are its
// start offsets.
type DeletedRecords struct {
	Topic       string  `json:"topic"`
	Partition   int32   `json:"partition"`
	Before      int64   `json:"startOffsetBefore"`
	After       int64   `json:"startOffset"`
	OffsetCount int64   `json:"offsetsDeleted"`
	Status      string  `json:"status"`
	Error       *string `json:"error,omitempty"`
}

// fail marks the record deletion for this partition as failed, and appends err to the list of failures.
func (r *DeletedRecords) fail(err error, failed *failures) {
	r.Status = StatusFailed
	r.Error = errorText(err)
	r.After = r.Before
	r.OffsetCount = 0
	failed.add(err, "delete records of %s-%d", r.Topic, r.Partition)
}

// PlanDeleteRecords returns the new start offset and the number of deleted records for each selected partition. An
// offline partition gets StatusFailed.
func (cl *Client) PlanDeleteRecords(
	ctx context.Context, req DeleteRecordsRequest,
) (_ *Plan[DeletedRecords], err error) {
	defer convertError(&err)
	if req.BeforeOffset < EndOffset {
		return nil, invalidf("invalid offset %d", req.BeforeOffset)
	}
	names, failed, details, err := cl.selectTopics(ctx, req.Selection)
	if err != nil {
		return nil, err
	}
	plan := &Plan[DeletedRecords]{Items: []DeletedRecords{}, failed: failed}
	if len(names) > 0 {
		if plan.Items, err = cl.planStartOffsets(ctx, &req, filterTopics(details, names), &plan.failed); err != nil {
			return nil, err
		}
	}
	return plan, nil
}

// planStartOffsets computes the new start offset of each partition.
func (cl *Client) planStartOffsets(
	ctx context.Context, req *DeleteRecordsRequest, details kadm.TopicDetails, failed *failures,
) ([]DeletedRecords, error) {
	logs, err := cl.readOffsets(ctx, details.Names())
	if err != nil {
		return nil, err
	}
	targets := logs.ends
	if !req.BeforeTime.IsZero() {
		targets, err = cl.kadm.ListOffsetsAfterMilli(ctx, req.BeforeTime.UnixMilli(), details.Names()...)
		if ignorePartial(err) != nil {
			return nil, err
		}
	}
	rows := []DeletedRecords{}
	for _, topic := range details.Sorted() {
		for _, p := range req.Partitions {
			if _, ok := topic.Partitions[p]; !ok {
				failed.add(notFoundf("it has no partition %d", p), "topic %q", topic.Topic)
			}
		}
		for _, p := range topic.Partitions.Sorted() {
			if len(req.Partitions) > 0 && !slices.Contains(req.Partitions, p.Partition) {
				continue
			}
			start := listedOffset(logs.starts, topic.Topic, p.Partition)
			end := listedOffset(logs.ends, topic.Topic, p.Partition)
			target := listedOffset(targets, topic.Topic, p.Partition)
			if req.BeforeTime.IsZero() && req.BeforeOffset != EndOffset {
				target = req.BeforeOffset
			}
			row := DeletedRecords{
				Topic:     topic.Topic,
				Partition: p.Partition,
				Before:    start,
				After:     max(target, start),
				Status:    "would be deleted",
			}
			row.OffsetCount = min(row.After, end) - start
			if start < 0 || end < 0 || target < 0 {
				row.fail(errNoLeader(), failed)
			}
			rows = append(rows, row)
		}
	}
	return rows, nil
}

// DeleteRecords advances the log start offsets to those in the plan. It skips partitions that already start there. If
// only some partitions fail, it returns their errors as plan.Err().
func (cl *Client) DeleteRecords(ctx context.Context, plan *Plan[DeletedRecords]) (err error) {
	defer convertError(&err)
	rows := plan.Items
	offsets := kadm.Offsets{}
	for _, r := range rows {
		if r.After > r.Before {
			offsets.AddOffset(r.Topic, r.Partition, r.After, -1)
		}
	}
	responses := kadm.DeleteRecordsResponses{}
	if len(offsets) > 0 {
		if responses, err = cl.kadm.DeleteRecords(ctx, offsets); ignorePartial(err) != nil {
			return err
		}
	}
	for i := range rows {
		r := &rows[i]
		response, responded := responses.Lookup(r.Topic, r.Partition)
		switch {
		case r.Status == StatusFailed:
		case r.After <= r.Before:
			r.Status = "nothing to delete"
		case !responded:
			r.fail(errNoLeader(), &plan.failed)
		case response.Err != nil:
			r.fail(client.ExplainError(response.Err, ""), &plan.failed)
		default:
			r.Status = "deleted"
			r.After = response.LowWatermark
			r.OffsetCount = response.LowWatermark - r.Before
		}
	}
	return plan.Err()
}

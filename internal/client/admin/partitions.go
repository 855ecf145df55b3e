package admin

import (
	"cmp"
	"context"
	"errors"
	"slices"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/internal/base/sorts"
	"moldau.dev/moldau/internal/client"
)

// PartitionSelection selects partitions by topic and number. Every named topic must exist. The zero value selects all
// partitions of all topics.
type PartitionSelection struct {
	Selection
	// Partitions, if not empty, restricts the selection to these partitions of each topic.
	Partitions []int32
}

// selectPartitions returns the metadata of all topics, and a function that reports whether sel includes a partition. It
// fails if any topic named in sel does not exist, so that a reassignment or election does not silently omit a topic.
func (cl *Client) selectPartitions(
	ctx context.Context, sel PartitionSelection,
) (kadm.TopicDetails, func(topic string, partition int32) bool, error) {
	names, failed, details, err := cl.selectTopics(ctx, sel.Selection)
	if err != nil {
		return nil, nil, err
	}
	if len(failed) > 0 {
		return nil, nil, failed.fatalError()
	}
	if len(sel.Names) == 0 {
		names = details.Names()
	}
	return details, func(topic string, partition int32) bool {
		return slices.Contains(names, topic) && !excludes(sel.Partitions, partition)
	}, nil
}

// Reassignment is a partition move in progress.
type Reassignment struct {
	Topic     string  `json:"topic"`
	Partition int32   `json:"partition"`
	Replicas  []int32 `json:"replicas"`
	Adding    []int32 `json:"adding"`
	Removing  []int32 `json:"removing"`
	// LogDir is set only if this reassignment moves one replica between two log directories of the same broker.
	LogDir *LogDirMove `json:"logDir,omitempty"`
	// CopiedBytes is the number of bytes copied to the new replicas so far, and SizeBytes is the total to copy. Both
	// are nil if unknown.
	CopiedBytes *int64 `json:"copiedBytes"`
	SizeBytes   *int64 `json:"sizeBytes"`
}

// ListMoves returns the partition reassignments and log directory moves in progress, with their sizes.
func (cl *Client) ListMoves(ctx context.Context) (_ []Reassignment, err error) {
	defer convertError(&err)
	all, err := cl.readMoves(ctx)
	if err != nil {
		return nil, err
	}
	cl.addSizes(ctx, all)
	return all, nil
}

// CancelMoves cancels the reassignments and log directory moves of the selected partitions, and removes their
// replication throttles. It returns the moves that were in progress. A move that cannot be cancelled is a partial
// failure.
func (cl *Client) CancelMoves(ctx context.Context, sel PartitionSelection) (_ []Reassignment, err error) {
	defer convertError(&err)
	_, selected, err := cl.selectPartitions(ctx, sel)
	if err != nil {
		return nil, err
	}
	all, err := cl.readMoves(ctx)
	if err != nil {
		return nil, err
	}
	all = slices.DeleteFunc(all, func(r Reassignment) bool { return !selected(r.Topic, r.Partition) })
	var logDirFailures failures
	var req kadm.AlterPartitionAssignmentsReq
	for _, r := range all {
		if r.LogDir == nil {
			req.CancelAssign(r.Topic, r.Partition)
		} else {
			logDirFailures.add(cl.alterLogDir(ctx, &r, r.LogDir.From), "%s-%d on broker %d",
				r.Topic, r.Partition, r.LogDir.Broker)
		}
	}
	failed, err := cl.reassign(ctx, req)
	if err != nil {
		return nil, err
	}
	// A reassignment that completed before it could be cancelled is not a failure.
	failed = slices.DeleteFunc(failed, func(err error) bool { return errors.Is(err, kerr.NoReassignmentInProgress) })
	failed = append(failed, logDirFailures...)
	failed.add(cl.removeThrottles(ctx, all), "remove the throttles")
	return all, failed.partialError()
}

// readReassignments returns the reassignments between brokers that are in progress, for all topics.
func (cl *Client) readReassignments(ctx context.Context) ([]Reassignment, error) {
	return ReadReassignments(ctx, cl.kgo)
}

// ReadReassignments returns the reassignments between brokers that are in progress, sorted and without their sizes.
// Unlike Client.ListMoves, it also works on a connection to the active controller.
func ReadReassignments(ctx context.Context, from kmsg.Requestor) ([]Reassignment, error) {
	resp, err := kmsg.NewPtrListPartitionReassignmentsRequest().RequestWith(ctx, from)
	if err != nil {
		return nil, err
	}
	if err := kerr.ErrorForCode(resp.ErrorCode); err != nil {
		return nil, client.ExplainError(err, orEmpty(resp.ErrorMessage))
	}
	all := []Reassignment{}
	for _, t := range resp.Topics {
		for _, p := range t.Partitions {
			all = append(all, Reassignment{
				Topic:     t.Topic,
				Partition: p.Partition,
				Replicas:  nonNil(p.Replicas),
				Adding:    nonNil(p.AddingReplicas),
				Removing:  nonNil(p.RemovingReplicas),
			})
		}
	}
	sorts.SortFunc(all, func(a, b Reassignment) int {
		return comparePartitions(a.Topic, b.Topic, a.Partition, b.Partition)
	})
	return all, nil
}

// addSizes fills in the progress of the reassignments. Sizes that brokers do not report stay nil.
func (cl *Client) addSizes(ctx context.Context, all []Reassignment) {
	if len(all) == 0 {
		return
	}
	logs := cl.readReplicaLogs(ctx)
	for i := range all {
		r := &all[i]
		total, copied := int64(-1), int64(0)
		for _, broker := range r.Replicas {
			log, known := logs.current[replicaKey{r.Topic, r.Partition, broker}]
			switch {
			case !known:
			case slices.Contains(r.Adding, broker):
				copied += log.Size
			default:
				total = max(total, log.Size)
			}
		}
		if total >= 0 && r.LogDir == nil {
			total *= int64(len(r.Adding))
			// Cap the progress at 100%. A new replica can be larger than the existing ones if retention has deleted
			// segments from those after they were copied.
			copied = min(copied, total)
			r.SizeBytes, r.CopiedBytes = &total, &copied
		}
	}
}

// readMoves returns the partition reassignments and log directory moves in progress.
func (cl *Client) readMoves(ctx context.Context) ([]Reassignment, error) {
	all, err := cl.readReassignments(ctx)
	if err != nil {
		return nil, err
	}
	all = append(all, cl.readReplicaLogs(ctx).moves()...)
	sorts.SortFunc(all, func(a, b Reassignment) int {
		return cmp.Or(comparePartitions(a.Topic, b.Topic, a.Partition, b.Partition),
			slices.Compare(a.Replicas, b.Replicas))
	})
	return all, nil
}

// reassign requests new replica lists for partitions. A nil list cancels the reassignment in progress.
func (cl *Client) reassign(ctx context.Context, want map[string]map[int32][]int32) (failures, error) {
	var failed failures
	responses, err := cl.kadm.AlterPartitionAssignments(ctx, want)
	if err != nil {
		return nil, err
	}
	for _, r := range responses.Sorted() {
		failed.add(client.ExplainError(r.Err, r.ErrMessage), "%s-%d", r.Topic, r.Partition)
	}
	return failed, nil
}

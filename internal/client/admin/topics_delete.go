package admin

import (
	"cmp"
	"context"

	"moldau.dev/moldau/internal/client"
)

// DeleteTopicsRequest selects the topics to delete.
type DeleteTopicsRequest struct {
	Selection
	// IfExists ignores names that match no topic.
	IfExists bool
}

// DeletedTopic is the planned or actual outcome of deleting a topic. OffsetCount and SizeBytes are nil if unknown.
type DeletedTopic struct {
	Topic       string  `json:"topic"`
	Partitions  int     `json:"partitions"`
	OffsetCount *int64  `json:"offsetCount"`
	SizeBytes   *int64  `json:"sizeBytes"`
	Status      string  `json:"status"`
	Error       *string `json:"error,omitempty"`
}

// PlanDeleteTopics returns the selected topics with the amount of data that deleting them would destroy.
func (cl *Client) PlanDeleteTopics(ctx context.Context, req DeleteTopicsRequest) (_ *Plan[DeletedTopic], err error) {
	defer convertError(&err)
	names, failed, details, err := cl.selectTopics(ctx, req.Selection)
	if err != nil {
		return nil, err
	}
	if req.IfExists {
		failed = nil
	}
	details = filterTopics(details, names)
	logs, err := cl.readLogs(ctx, details)
	if err != nil {
		return nil, err
	}
	topics := []DeletedTopic{}
	for _, name := range names {
		topics = append(topics, DeletedTopic{
			Topic:       name,
			Partitions:  len(details[name].Partitions),
			Status:      "would be deleted",
			OffsetCount: knownOrNil(sumPartitions(details[name], logs.offsetCount)),
			SizeBytes:   knownOrNil(sumPartitions(details[name], logs.size)),
		})
	}
	return &Plan[DeletedTopic]{Items: topics, failed: failed}, nil
}

// DeleteTopics deletes the topics in the plan and waits until the metadata no longer lists them. It needs only the
// topic name of each plan item. If only some deletions fail, it returns their errors as plan.Err().
func (cl *Client) DeleteTopics(ctx context.Context, plan *Plan[DeletedTopic]) (err error) {
	defer convertError(&err)
	topics := plan.Items
	if len(topics) == 0 {
		return plan.Err()
	}
	var names []string
	for _, t := range topics {
		names = append(names, t.Topic)
	}
	responses, err := cl.kadm.DeleteTopics(ctx, names...)
	if err != nil {
		return err
	}
	var gone []string
	for i := range topics {
		topics[i].Status = "deleted"
		if r := responses[topics[i].Topic]; r.Err != nil {
			err := client.ExplainError(r.Err, r.ErrMessage)
			topics[i].Status, topics[i].Error = StatusFailed, errorText(err)
			plan.failed.add(err, "delete topic %q", topics[i].Topic)
		} else {
			gone = append(gone, topics[i].Topic)
		}
	}
	return cmp.Or(cl.awaitDeleted(ctx, gone), plan.Err())
}

package admin

import (
	"cmp"
	"context"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/internal/client"
)

// AddPartitionsRequest raises the partition count of topics. Either Add or Total must be positive.
type AddPartitionsRequest struct {
	Selection
	// Add is the number of partitions to add to each topic. If it is zero, Total is the new number of partitions.
	Add, Total int
	// DryRun makes the cluster validate the request without adding anything.
	DryRun bool
}

// AddPartitions adds partitions to the selected topics and waits until they have leaders. Unknown names and topics
// that the cluster rejects are partial failures.
func (cl *Client) AddPartitions(ctx context.Context, req AddPartitionsRequest) (_ []ChangedTopic, err error) {
	defer convertError(&err)
	if req.Add < 0 || req.Total < 0 || req.Add == 0 && req.Total == 0 {
		return nil, invalidf("the number of partitions must be positive")
	}
	names, failed, details, err := cl.selectTopics(ctx, req.Selection)
	if err != nil {
		return nil, err
	}
	counts := map[string]int{}
	for _, name := range names {
		counts[name] = req.Total
		if req.Add > 0 {
			counts[name] = len(details[name].Partitions) + req.Add
		}
	}
	rejected, err := cl.createPartitions(ctx, req.DryRun, names, counts)
	if err != nil {
		return nil, err
	}
	status := "extended"
	if req.DryRun {
		status = "would be extended"
	}
	topics := []ChangedTopic{}
	grown := map[string]int{}
	for _, name := range names {
		total := int32(counts[name])
		topic := ChangedTopic{Topic: name, Partitions: &total, Status: status}
		if err := rejected[name]; err != nil {
			topic.Status = StatusFailed
			topic.Error = errorText(err)
			topic.Partitions = nil
			failed.add(err, "add partitions to topic %q", name)
		} else {
			grown[name] = counts[name]
		}
		topics = append(topics, topic)
	}
	if !req.DryRun {
		if err := cl.awaitLeaders(ctx, grown); err != nil {
			return nil, err
		}
	}
	return topics, failed.partialError()
}

// SetPartitionCount raises the number of partitions of one topic to count. Unlike AddPartitions, it leaves all
// validation to the cluster and does not wait for leaders.
func (cl *Client) SetPartitionCount(ctx context.Context, topic string, count int32) (err error) {
	defer convertError(&err)
	rejected, err := cl.createPartitions(ctx, false, []string{topic}, map[string]int{topic: int(count)})
	return cmp.Or(err, rejected[topic])
}

// createPartitions raises the partition counts of topics, and returns the errors by topic.
func (cl *Client) createPartitions(
	ctx context.Context, dryRun bool, names []string, counts map[string]int,
) (map[string]error, error) {
	rejected := map[string]error{}
	if len(names) == 0 {
		return rejected, nil
	}
	req := kmsg.NewPtrCreatePartitionsRequest()
	req.ValidateOnly, req.TimeoutMillis = dryRun, cl.timeoutMillis()
	for _, name := range names {
		topic := kmsg.NewCreatePartitionsRequestTopic()
		topic.Topic, topic.Count = name, int32(counts[name])
		req.Topics = append(req.Topics, topic)
	}
	resp, err := req.RequestWith(ctx, cl.kgo)
	if err != nil {
		return nil, err
	}
	for _, topic := range resp.Topics {
		if err := kerr.ErrorForCode(topic.ErrorCode); err != nil {
			rejected[topic.Topic] = client.ExplainError(err, orEmpty(topic.ErrorMessage))
		}
	}
	return rejected, nil
}

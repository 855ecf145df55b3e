package admin

import (
	"context"
	"maps"

	"github.com/twmb/franz-go/pkg/kadm"
)

// ListTopicsRequest selects the topics to list. The zero value selects all topics that are not internal.
type ListTopicsRequest struct {
	// Patterns, if not empty, holds regular expressions, of which one must match the whole name.
	Patterns []string
	// Internal includes internal topics, such as __consumer_offsets.
	Internal bool
	// UnhealthyOnly selects only topics that have an offline or under-replicated partition.
	UnhealthyOnly bool
	// MetadataOnly skips the requests for record counts and sizes.
	MetadataOnly bool
}

// TopicSummary is one entry in a list of topics. OffsetCount is the sum over all partitions of the end offset minus the
// start offset. SizeBytes is the topic's size without replication, including the records in tiered storage.
// Both are nil if unknown.
type TopicSummary struct {
	Topic       string      `json:"topic"`
	TopicID     string      `json:"topicId"`
	Internal    bool        `json:"internal"`
	Partitions  int         `json:"partitions"`
	Replicas    int         `json:"replicas"`
	OffsetCount *int64      `json:"offsetCount"`
	SizeBytes   *int64      `json:"sizeBytes"`
	Health      TopicHealth `json:"health"`
}

// ListTopics returns the topics that the user may describe, sorted by name.
func (cl *Client) ListTopics(ctx context.Context, req ListTopicsRequest) (_ []TopicSummary, err error) {
	defer convertError(&err)
	details, err := cl.kadm.ListTopicsWithInternal(ctx)
	if err != nil {
		return nil, err
	}
	names, err := filterNames(topicNames(details, req.Internal), req.Patterns)
	if err != nil {
		return nil, err
	}
	details = filterTopics(details, names)
	if req.UnhealthyOnly {
		maps.DeleteFunc(details, func(_ string, d kadm.TopicDetail) bool { return healthOf(d).OK() })
	}
	logs := &partitionLogs{}
	if !req.MetadataOnly {
		if logs, err = cl.readLogs(ctx, details); err != nil {
			return nil, err
		}
	}
	topics := []TopicSummary{}
	for _, d := range details.Sorted() {
		topics = append(topics, logs.summary(d))
	}
	return topics, nil
}

func (l *partitionLogs) summary(d kadm.TopicDetail) TopicSummary {
	return TopicSummary{
		Topic:       d.Topic,
		TopicID:     uuid(d.ID),
		Internal:    d.IsInternal,
		Partitions:  len(d.Partitions),
		Replicas:    d.Partitions.NumReplicas(),
		OffsetCount: knownOrNil(sumPartitions(d, l.offsetCount)),
		SizeBytes:   knownOrNil(sumPartitions(d, l.size)),
		Health:      healthOf(d),
	}
}

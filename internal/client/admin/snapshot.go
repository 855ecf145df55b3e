package admin

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"

	"moldau.dev/moldau/internal/base/human"
	"moldau.dev/moldau/internal/base/sorts"
	"moldau.dev/moldau/internal/client"
)

// Snapshot combines the results of ClusterStatus, ListTopics and ListGroups, read at about the same time.
type Snapshot struct {
	Status ClusterStatus
	// Topics includes the internal topics. Topics and Groups are sorted by name.
	Topics []TopicSnapshot
	Groups []GroupSnapshot
	// GroupsErr is the error that prevented reading the groups or their offsets.
	GroupsErr error
	// TopicsErr is set if the offsets or the size of a topic are unknown, unless the topic has an offline partition or
	// the user may not read sizes.
	TopicsErr error
}

// TopicSnapshot is a topic in a Snapshot.
type TopicSnapshot struct {
	TopicSummary
	// Written is the sum of the end offsets of the topic's partitions, or -1 if any of them is unknown.
	Written int64 `json:"-"`
}

// GroupSnapshot is a group in a Snapshot.
type GroupSnapshot struct {
	GroupSummary
	// Topics holds the group's progress in each topic that it reads.
	Topics map[string]TopicProgress `json:"-"`
}

// TopicProgress holds the position and the lag of a group, each summed over the partitions of one topic.
type TopicProgress struct {
	Position, Lag int64
	// IsPartial is true if the sums lack a partition whose lag is unknown.
	IsPartial bool
}

// Snapshot reads the status, topics and groups that the user may see. It fails only if the cluster's metadata cannot
// be read, so it also works for an unhealthy cluster.
func (cl *Client) Snapshot(ctx context.Context) (_ *Snapshot, err error) {
	defer convertError(&err)
	snapshot := new(Snapshot)
	var wg sync.WaitGroup
	defer wg.Wait()
	wg.Go(func() { snapshot.GroupsErr = toError(cl.snapshotGroups(ctx, snapshot)) })
	o, err := cl.readOverview(ctx)
	if err != nil {
		return nil, err
	}
	snapshot.Status = cl.readStatus(ctx, o)
	logs, err := cl.readLogs(ctx, o.Topics)
	if err != nil {
		logs = &partitionLogs{} // If the partition offsets cannot be read, list the topics without offsets and sizes.
	}
	end := func(topic string, partition int32) int64 { return listedOffset(logs.ends, topic, partition) }
	mayReadSizes, incomplete := cl.mayDescribeCluster(ctx), 0
	for _, d := range o.Topics.Sorted() {
		t := TopicSnapshot{logs.summary(d), sumPartitions(d, end)}
		snapshot.Topics = append(snapshot.Topics, t)
		if t.Health.Offline == 0 && (t.OffsetCount == nil || t.SizeBytes == nil && mayReadSizes) {
			incomplete++
		}
	}
	if incomplete > 0 {
		snapshot.TopicsErr = incompleteTopicsError(incomplete, cmp.Or(ctx.Err(), err))
	}
	return snapshot, nil
}

// incompleteTopicsError returns the value of Snapshot.TopicsErr. cause is nil if only some leaders have failed.
func incompleteTopicsError(topics int, cause error) error {
	reason := "a leader has not returned them"
	if errors.Is(cause, context.DeadlineExceeded) {
		reason = "reading them has timed out"
	} else if cause != nil {
		reason = toError(cause).Error()
	}
	return withHint(fmt.Errorf("the sizes or offsets of %s are missing: %s", human.Count(topics, "topic"), reason),
		"'moldau topics list' reads them again")
}

func (cl *Client) snapshotGroups(ctx context.Context, snapshot *Snapshot) error {
	listed, err := cl.listGroups(ctx)
	if err != nil {
		return err
	}
	var groups []*client.Group
	for _, name := range sorts.SortedKeys(listed) {
		groups = append(groups, listed[name])
	}
	visible, err := cl.readListedMembers(ctx, groups)
	if err != nil {
		return err
	}
	partitions, _, err := cl.groupPartitions(ctx, visible)
	for _, g := range groups {
		topics := map[string]TopicProgress{}
		for _, r := range partitions[g.Group] {
			if p := topics[r.Topic]; r.Lag != nil {
				topics[r.Topic] = TopicProgress{p.Position + *r.EndOffset - *r.Lag, p.Lag + *r.Lag, p.IsPartial}
			} else if r.Error != nil {
				topics[r.Topic] = TopicProgress{p.Position, p.Lag, true}
			}
		}
		snapshot.Groups = append(snapshot.Groups, GroupSnapshot{summarizeGroup(g, partitions[g.Group]), topics})
	}
	return err
}

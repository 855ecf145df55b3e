package mirror

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/connect"
	"moldau.dev/moldau/internal/base/human"
	"moldau.dev/moldau/internal/base/pause"
	"moldau.dev/moldau/internal/client"
	"moldau.dev/moldau/internal/kafka/fetch"
)

// checkpointer is a task of MirrorCheckpointConnector. It handles the groups that it owns.
type checkpointer struct {
	flow
	isSelectedGroup func(group string) bool
	emit, sync      schedule
	// consumer reads the offset syncs. It is nil until all earlier syncs are in histories.
	consumer  *kgo.Client
	histories map[connect.TopicPartition]history
	groups    []string
	// latest holds the newest checkpoint of each group and remote partition.
	latest map[checkpointKey]checkpoint
}

func newCheckpointer(config *connect.Config) (connect.Source, error) {
	f, flowErr := newFlow(config)
	isSelected, filterErr := newFilter(config, "groups")
	var syncsErr error
	if !config.Bool("emit.offset-syncs.enabled") {
		syncsErr = connect.Invalidf("emit.offset-syncs.enabled", "offsets cannot be translated without offset syncs")
	}
	return &checkpointer{
		flow: f, isSelectedGroup: isSelected,
		emit: newSchedule(config, "emit.checkpoints"), sync: newSchedule(config, "sync.group.offsets"),
		histories: map[connect.TopicPartition]history{}, latest: map[checkpointKey]checkpoint{},
	}, errors.Join(flowErr, filterErr, syncsErr)
}

// Open reads the earlier checkpoints, so that the task can set the offsets of groups even if the source is down.
func (c *checkpointer) Open(ctx context.Context, task *connect.SourceTask) error {
	if err := c.open(task); err != nil || task.IsDryRun || c.emit.interval == 0 {
		return err
	}
	topic := c.checkpointsTopic()
	if err := c.to.authorizeTopic(ctx, kmsg.ACLOperationRead, topic); err != nil {
		return err
	}
	if err := c.to.ensureInternalTopic(ctx, topic, "checkpoints.topic.replication.factor"); err != nil {
		return err
	}
	err := client.ScanTopic(ctx, c.to.client, topic, func(r *kgo.Record) error {
		if key, stored, ok := decodeCheckpoint(r.Key, r.Value); ok && c.handles(key.group) {
			c.latest[key] = stored
		}
		return nil
	})
	if fetch.IsLoss(err) {
		clear(c.latest)
		return connect.Retriable(err) // The next scan finds the checkpoints that have survived.
	}
	return err
}

func (c *checkpointer) handles(group string) bool {
	return c.isSelectedGroup(group) && c.task.Owns(group)
}

func (c *checkpointer) Poll(ctx context.Context) (batch connect.Batch, _ error) {
	for {
		c.periodically(ctx, &c.emit, "offsets_not_translated", func(ctx context.Context) error {
			return c.translateGroups(ctx, &batch)
		})
		if !c.task.IsDryRun {
			c.periodically(ctx, &c.sync, "group_offsets_not_set", c.syncGroups)
		}
		if batch.Records != nil {
			return batch, nil
		}
		if err := c.followSyncs(ctx, c.emit.wait(time.Now())); err != nil {
			return batch, err
		}
	}
}

func (c *checkpointer) addSync(r *kgo.Record) {
	if partition, sync, ok := decodeOffsetSync(r.Key, r.Value); ok {
		c.histories[partition] = c.histories[partition].add(sync)
	}
}

// loadSyncs reads the existing offset syncs, and starts a consumer for the later ones.
func (c *checkpointer) loadSyncs(ctx context.Context) error {
	cluster, topic := c.offsetSyncs()
	if err := cluster.authorizeTopic(ctx, kmsg.ACLOperationRead, topic); err != nil {
		return err
	}
	if _, err := client.DescribeTopic(ctx, cluster.client, topic, false); errors.Is(err, kerr.UnknownTopicOrPartition) {
		return fmt.Errorf("the %s cluster has no topic %s. Start a MirrorSourceConnector with the same aliases and "+
			"offset-syncs.topic.location", cluster.side, topic)
	}
	clear(c.histories)
	next := kgo.NewOffset().AtStart()
	err := client.ScanTopic(ctx, cluster.client, topic, func(r *kgo.Record) error {
		c.addSync(r)
		next = kgo.NewOffset().At(r.Offset + 1)
		return nil
	})
	if err != nil {
		return cluster.failed(err, "read the offset syncs")
	}
	c.consumer, err = cluster.newClient("consumer", kgo.FetchMaxWait(time.Second),
		kgo.ConsumePartitions(map[string]map[int32]kgo.Offset{topic: {0: next}}))
	return err
}

// followSyncs reads new offset syncs for the given time.
func (c *checkpointer) followSyncs(ctx context.Context, duration time.Duration) error {
	if c.consumer == nil {
		return pause.For(ctx, duration)
	}
	limited, cancel := context.WithTimeout(ctx, max(duration, 10*time.Millisecond))
	defer cancel()
	for limited.Err() == nil {
		fetches := c.consumer.PollFetches(limited)
		fetches.EachRecord(c.addSync)
		if err := fetches.Err(); err != nil && limited.Err() == nil {
			cluster, _ := c.offsetSyncs()
			return cluster.failed(err, "read the offset syncs")
		}
	}
	return ctx.Err()
}

// translateGroups adds the checkpoints that have changed to the batch.
func (c *checkpointer) translateGroups(ctx context.Context, batch *connect.Batch) (failure error) {
	if c.consumer == nil {
		if err := c.loadSyncs(ctx); err != nil {
			return err
		}
	}
	if c.groups == nil || c.config.Bool("refresh.groups.enabled") {
		listed, err := c.from.admin.ListGroups(ctx)
		if err != nil {
			return c.from.failed(err, "list the groups")
		}
		c.groups = slices.DeleteFunc(listed.Groups(), func(group string) bool {
			protocol := listed[group].ProtocolType
			return !c.handles(group) || protocol == "share" || protocol == "connect"
		})
	}
	c.task.Monitor.SetActivity("Translating the offsets of " + human.Count(len(c.groups), "group"))
	for _, group := range c.groups {
		committed, err := c.from.admin.FetchOffsets(ctx, group)
		failure = cmp.Or(failure, c.from.failed(err, "read the offsets of the group %s", group))
		for _, offset := range committed.Sorted() {
			if key, changed, ok := c.translate(group, offset); ok {
				c.latest[key] = changed
				k, v := changed.encode(key)
				batch.Records = append(batch.Records, internalRecord(c.checkpointsTopic(), k, v))
			}
		}
	}
	return failure
}

// translate returns the checkpoint of a committed offset, and reports whether it replaces the latest one. Old syncs are
// dropped over time, so a later translation can be less precise. A checkpoint therefore goes back only if the group
// has.
func (c *checkpointer) translate(group string, offset kadm.OffsetResponse) (checkpointKey, checkpoint, bool) {
	key := checkpointKey{group, connect.TopicPartition{Topic: c.remote(offset.Topic), Partition: offset.Partition}}
	downstream, ok := c.histories[connect.TopicPartition{Topic: offset.Topic, Partition: offset.Partition}].
		translate(offset.At)
	translated := checkpoint{upstream: offset.At, downstream: downstream, metadata: offset.Metadata}
	previous, exists := c.latest[key]
	isNewer := !exists || translated.upstream < previous.upstream || translated.downstream > previous.downstream
	return key, translated, ok && isNewer && offset.Err == nil && c.isSelected(offset.Topic)
}

// syncGroups commits the checkpoints in the target.
func (c *checkpointer) syncGroups(ctx context.Context) (failure error) {
	byGroup := map[string][]checkpointKey{}
	for key := range c.latest {
		byGroup[key.group] = append(byGroup[key.group], key)
	}
	for group, keys := range byGroup {
		failure = cmp.Or(failure, c.to.failed(c.syncGroup(ctx, group, keys), "set the offsets of the group %s", group))
	}
	return failure
}

// syncGroup commits the checkpoints that are ahead of a group's offsets in the target. The coordinator rejects the
// commit if the group has members there.
func (c *checkpointer) syncGroup(ctx context.Context, group string, keys []checkpointKey) error {
	if err := c.to.authorize(ctx, kmsg.ACLOperationRead, kmsg.ACLResourceTypeGroup, group); err != nil {
		return err
	}
	current, err := c.to.admin.FetchOffsets(ctx, group)
	if err != nil && !errors.Is(err, kerr.GroupIDNotFound) {
		return err
	}
	var changes kadm.Offsets
	for _, key := range keys {
		latest := c.latest[key]
		if committed, ok := current.Lookup(key.Topic, key.Partition); ok && committed.At >= latest.downstream {
			continue
		}
		if err := c.to.authorizeTopic(ctx, kmsg.ACLOperationRead, key.Topic); err != nil {
			return err
		}
		changes.Add(kadm.Offset{
			Topic: key.Topic, Partition: key.Partition, At: latest.downstream, LeaderEpoch: -1,
			Metadata: latest.metadata,
		})
	}
	if len(changes) == 0 {
		return nil
	}
	err = c.to.admin.CommitAllOffsets(ctx, group, changes)
	if errors.Is(err, kerr.UnknownMemberID) || errors.Is(err, kerr.UnknownTopicOrPartition) {
		return nil
	}
	return err
}

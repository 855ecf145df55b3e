package mirror

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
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
	// unwritten holds the keys of latest that have changed since Poll last returned them.
	unwritten map[checkpointKey]bool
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
		unwritten: map[checkpointKey]bool{},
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
		if key, stored, ok := decodeCheckpoint(r); ok && c.handles(key.group) {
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
		c.periodically(ctx, &c.emit, "offsets_not_translated", c.translateGroups)
		if !c.task.IsDryRun {
			c.periodically(ctx, &c.sync, "group_offsets_not_set", c.syncGroups)
		}
		for key := range c.unwritten {
			batch.Records = append(batch.Records, c.latest[key].record(c.checkpointsTopic(), key))
		}
		clear(c.unwritten)
		if batch.Records != nil {
			return batch, nil
		}
		if err := c.followSyncs(ctx, c.emit.wait(time.Now())); err != nil {
			return batch, err
		}
	}
}

func (c *checkpointer) addSync(r *kgo.Record) {
	if partition, sync, ok := decodeOffsetSync(r); ok {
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

// translateGroups brings the checkpoints up to date. A group that fails does not hold up the others.
func (c *checkpointer) translateGroups(ctx context.Context) (failure error) {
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
	var offsets []groupOffset
	for _, group := range c.groups {
		committed, err := c.from.admin.FetchOffsets(ctx, group)
		failure = cmp.Or(failure, c.from.failed(err, "read the offsets of the group %s", group))
		for _, o := range committed.Sorted() {
			if o.Err != nil || o.At < 0 || !c.copies(o.Topic, false) {
				continue
			}
			if err := checkLengths(group, o.Metadata); err != nil {
				failure = cmp.Or(failure, fmt.Errorf("cannot write a checkpoint for the group %.100s: %w", group, err))
				continue
			}
			partition := connect.TopicPartition{Topic: o.Topic, Partition: o.Partition}
			offsets = append(offsets,
				groupOffset{checkpointKey{group, c.remotePartition(partition)}, partition, o.At, o.Metadata})
		}
	}
	return cmp.Or(c.translateOffsets(ctx, offsets), failure)
}

// groupOffset is an offset that a group has committed in the source.
type groupOffset struct {
	key       checkpointKey
	partition connect.TopicPartition
	at        int64
	metadata  string
}

// translateOffsets drops the syncs and checkpoints that belong to a lost history, and then translates the offsets.
func (c *checkpointer) translateOffsets(ctx context.Context, offsets []groupOffset) error {
	inSource, inTarget := inquiry{}, inquiry{}
	for _, o := range offsets {
		if _, isAsked := inSource[o.partition]; !isAsked {
			for _, s := range c.histories[o.partition] {
				inSource.add(o.partition, s.basis().Source)
			}
		}
		inSource.add(o.partition, c.latest[o.key].Source)
		inTarget.add(o.key.TopicPartition, c.latest[o.key].Copy)
	}
	sources, sourceErr := c.from.trace(ctx, inSource)
	targets, targetErr := c.to.trace(ctx, inTarget)
	for partition, source := range sources {
		if target, ok := targets[c.remotePartition(partition)]; ok {
			c.histories[partition] = c.histories[partition].prune(source, target)
		}
	}
	imprecise := map[string]bool{}
	for _, o := range offsets {
		source, hasSource := sources[o.partition]
		target, hasTarget := targets[o.key.TopicPartition]
		if !hasSource || !hasTarget {
			continue
		}
		previous, exists := c.latest[o.key]
		next, isPrecise := c.histories[o.partition].checkpoint(o, previous, source, target)
		if next != previous || !exists && len(c.histories[o.partition]) > 0 {
			c.latest[o.key], c.unwritten[o.key] = next, true
		}
		if !isPrecise {
			imprecise[o.key.group] = true
		}
	}
	if len(imprecise) > 0 {
		return fmt.Errorf("there is no offset sync for the position of these groups: %s. After a failover, they may "+
			"read a whole partition again. This ends when they have caught up with the mirror",
			abbreviate(slices.Collect(maps.Keys(imprecise))))
	}
	return cmp.Or(sourceErr, targetErr)
}

// checkpoint returns the successor of a group's checkpoint, and reports whether it is based on a sync. previous is the
// zero value if there is none. The history must have been pruned.
//
// Old syncs are dropped over time, so a later translation can be less precise. A checkpoint therefore goes back only if
// the group has, or if one of the logs has lost the records that it refers to. An offset that is older than all syncs
// is translated to the start of the copy, because a group without an offset might start at the end.
func (h history) checkpoint(o groupOffset, previous checkpoint, source, target lineage) (_ checkpoint, isPrecise bool) {
	if len(h) == 0 {
		// The mirror may be stopped, so the copy may have other records. The offsets in the target stay as they are.
		return previous, target.start == target.end || previous.Source.End > 0 && previous.upstream == o.at
	}
	downstream, relied, isSynced := h.translate(o.at)
	next := checkpoint{o.at, max(downstream, target.start), o.metadata, basis{Source: relied}}
	next.Copy = mark{target.topicID, epochEnd{target.leaderEpoch, next.downstream}}
	isValid := previous != checkpoint{} && previous.upstream <= o.at &&
		source.has(previous.Source) && target.reaches(previous.Copy)
	isPrecise = isSynced || h[0].downstream <= target.start ||
		isValid && previous.upstream == o.at && previous.downstream > target.start
	if isValid && next.downstream <= previous.downstream {
		return previous, isPrecise
	}
	highest := max(previous.downstream, previous.RewindFrom)
	if highest > next.downstream && !isOtherTopic(previous.Copy.TopicID, target.topicID) {
		next.RewindFrom = highest
	}
	return next, isPrecise
}

// syncGroups commits the checkpoints in the target. It needs no connection to the source.
func (c *checkpointer) syncGroups(ctx context.Context) error {
	q := inquiry{}
	for key, latest := range c.latest {
		q.add(key.TopicPartition, latest.Copy)
	}
	targets, failure := c.to.trace(ctx, q)
	byGroup := map[string][]checkpointKey{}
	for key, latest := range c.latest {
		if target, ok := targets[key.TopicPartition]; ok && target.reaches(latest.Copy) {
			byGroup[key.group] = append(byGroup[key.group], key)
		}
	}
	for group, keys := range byGroup {
		failure = cmp.Or(failure, c.to.failed(c.syncGroup(ctx, group, keys), "set the offsets of the group %s", group))
	}
	return failure
}

// syncGroup commits the checkpoints that are ahead of a group's offsets in the target. It also commits a checkpoint
// that has gone back, but only once, and not if the group has read further in the target than the mirror has ever put
// it. The coordinator rejects the commit if the group has members there.
//
// Differs from Kafka: if a group is reset to an earlier offset in the source, the mirror also moves it back in the
// target. MirrorMaker 2 leaves it there, so that the group skips records after a failover.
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
		committed, ok := current.Lookup(key.Topic, key.Partition)
		if ok && (committed.At == latest.downstream || committed.At > max(latest.downstream, latest.RewindFrom)) {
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
	if len(changes) > 0 {
		switch err := c.to.admin.CommitAllOffsets(ctx, group, changes); {
		case errors.Is(err, kerr.UnknownTopicOrPartition):
			return nil
		case err != nil && !errors.Is(err, kerr.UnknownMemberID):
			return err
		}
	}
	for _, key := range keys {
		if latest := c.latest[key]; latest.RewindFrom > 0 {
			latest.RewindFrom = 0
			c.latest[key], c.unwritten[key] = latest, true
		}
	}
	return nil
}

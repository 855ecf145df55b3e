package task

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"golang.org/x/sync/errgroup"

	"moldau.dev/moldau/connect"
	"moldau.dev/moldau/internal/base/human"
	"moldau.dev/moldau/internal/base/sorts"
	"moldau.dev/moldau/internal/client"
	"moldau.dev/moldau/internal/connect/catalog"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/history"
)

const (
	// When the task ends, the worker keeps these alerts as incidents.
	divergedAlert, rewoundAlert = "topic_diverged", "target_rewound"
	// concurrentLookups is the number of partitions that a task compares with their logs at the same time.
	concurrentLookups = 16
)

// startOffsets holds the offsets at which a consumer starts, by topic and partition.
type startOffsets = map[string]map[int32]kgo.Offset

// noteCommits receives the committed offsets of new partitions, directly before chooseStarts.
func (s *sink) noteCommits(_ context.Context, _ *kgo.Client, resp *kmsg.OffsetFetchResponse) error {
	s.fetched = map[connect.TopicPartition]commit{}
	for _, topic := range resp.Topics {
		for _, p := range topic.Partitions {
			partition := connect.TopicPartition{Topic: topic.Topic, Partition: p.Partition}
			s.fetched[partition] = parseCommit(p.Offset, p.LeaderEpoch, *cmp.Or(p.Metadata, new("")))
		}
	}
	return nil
}

// chooseStarts takes over the new partitions of the consumer, and returns the offsets at which it must read them. If
// the context session ends first, the consumer calls it again for the partitions that it keeps.
func (s *sink) chooseStarts(ctx, session context.Context, starts startOffsets) (startOffsets, error) {
	defer s.lock()()
	if s.failure != nil || s.stopping.Err() != nil {
		return startOffsets{}, nil
	}
	var added []connect.TopicPartition
	for topic, partitions := range starts {
		for number := range partitions {
			added = append(added, connect.TopicPartition{Topic: topic, Partition: number})
		}
	}
	s.release(added)
	for _, partition := range added {
		s.partitions[partition] = &sinkPartition{committed: s.fetched[partition]}
	}
	waiting, cancel := context.WithCancel(session)
	defer cancel()
	defer context.AfterFunc(s.stopping, cancel)()
	if err := s.takeOver(ctx, waiting, added); err != nil {
		s.release(added)
		if waiting.Err() == nil {
			s.failure = err
		}
		return startOffsets{}, session.Err()
	}
	for _, partition := range added {
		if p := s.partitions[partition]; !p.handled.IsZero() {
			at := p.handled.Last()
			starts[partition.Topic][partition.Partition] = kgo.NewOffset().At(at.Offset).WithEpoch(at.Epoch)
		}
	}
	return s.commitStartOffsets(session, starts)
}

// takeOver assigns partitions to the connector, and decides where they start. It leaves out those without a leader, so
// that they do not hold up the others. It retries until the context waiting ends. The caller must hold the lock.
func (s *sink) takeOver(ctx, waiting context.Context, partitions []connect.TopicPartition) error {
	for _, topic := range topicsOf(partitions) {
		if err := s.authorizeRead(ctx, topic); err != nil {
			return err
		}
	}
	var logs map[connect.TopicPartition]*partitionLog
	err := s.retry(waiting, func() (err error) { logs, err = s.describeLogs(waiting, partitions); return err })
	if err != nil || len(logs) == 0 {
		return err
	}
	partitions = sorts.SortedKeysFunc(logs, func(a, b connect.TopicPartition) int {
		return cmp.Or(cmp.Compare(a.Topic, b.Topic), cmp.Compare(a.Partition, b.Partition))
	})
	known, err := s.assign(ctx, waiting, partitions, logs)
	if err == nil {
		err = s.retry(waiting, func() error { return s.loadOrigins(waiting, known) })
	}
	if err != nil {
		return err
	}
	var starts []start
	err = s.retry(waiting, func() (err error) { starts, err = s.decideAll(waiting, partitions, known); return err })
	if err != nil {
		return err
	}
	if err := s.stopIfNeeded(ctx, partitions, starts); err != nil {
		return err
	}
	for i, partition := range partitions {
		p := s.partitions[partition]
		p.handled, p.isConfirmed = starts[i].handled, known[partition].checkpoint != nil && !known[partition].isBuffered
		p.reported, p.startEpoch = starts[i].loss, starts[i].handled.Last().Epoch
		if p.handled.IsZero() && known[partition].isEdited {
			p.startEpoch = logs[partition].leaderEpoch // After a reset, the operator expects repeated records.
		}
		if p.isConfirmed {
			p.stored = starts[i].stored
		}
		s.reportStart(partition, &starts[i])
	}
	// This comes last, because the next task must raise the alert for a missing origin if this one has not.
	return s.retry(waiting, func() error { return s.storeOrigins(waiting, known, logs) })
}

func topicsOf(partitions []connect.TopicPartition) (topics []string) {
	for _, partition := range partitions {
		topics = append(topics, partition.Topic)
	}
	sorts.Sort(topics)
	return slices.Compact(topics)
}

// describeLogs returns the logs of those partitions that have a leader. It does not use the client's cached metadata.
func (s *sink) describeLogs(
	ctx context.Context, partitions []connect.TopicPartition,
) (map[connect.TopicPartition]*partitionLog, error) {
	if len(partitions) == 0 {
		return nil, nil
	}
	req := kmsg.NewPtrMetadataRequest()
	for _, topic := range topicsOf(partitions) {
		req.Topics = append(req.Topics, kmsg.MetadataRequestTopic{Topic: &topic})
	}
	resp, err := req.RequestWith(ctx, s.consumer)
	if err != nil {
		return nil, explainKafka(err, "cannot look up the leaders of the partitions")
	}
	logs := map[connect.TopicPartition]*partitionLog{}
	for _, partition := range partitions {
		logs[partition] = nil
	}
	for _, topic := range resp.Topics {
		id := logID{*cmp.Or(resp.ClusterID, new("")), kadm.TopicID(topic.TopicID).String()}
		for _, p := range topic.Partitions {
			partition := connect.TopicPartition{Topic: *topic.Topic, Partition: p.Partition}
			if _, isWanted := logs[partition]; isWanted && p.Leader >= 0 {
				logs[partition] = &partitionLog{id, partition, p.LeaderEpoch, s.epochEnds(ctx, partition.Topic, p)}
			}
		}
	}
	maps.DeleteFunc(logs, func(_ connect.TopicPartition, log *partitionLog) bool { return log == nil })
	return logs, nil
}

// epochEnds returns partitionLog.endOf for a partition. All its errors are retriable, because the leader may change.
func (s *sink) epochEnds(
	ctx context.Context, topic string, p kmsg.MetadataResponseTopicPartition,
) func(int32) (history.Position, error) {
	return func(epoch int32) (history.Position, error) {
		req := kmsg.NewPtrOffsetForLeaderEpochRequest()
		req.ReplicaID = -1
		req.Topics = []kmsg.OffsetForLeaderEpochRequestTopic{{
			Topic: topic,
			Partitions: []kmsg.OffsetForLeaderEpochRequestTopicPartition{
				{Partition: p.Partition, CurrentLeaderEpoch: p.LeaderEpoch, LeaderEpoch: epoch},
			},
		}}
		resp, err := req.RequestWith(ctx, s.consumer.Broker(int(p.Leader)))
		if err == nil && len(resp.Topics) == 1 && len(resp.Topics[0].Partitions) == 1 {
			end := resp.Topics[0].Partitions[0]
			if err = kerr.ErrorForCode(end.ErrorCode); err == nil {
				return history.Position{Epoch: end.LeaderEpoch, Offset: end.EndOffset}, nil
			}
		}
		return history.Position{}, connect.Retriable(fmt.Errorf("cannot check the position in %s-%d: %w",
			topic, p.Partition, cmp.Or(err, error(kerr.LeaderNotAvailable))))
	}
}

// assign passes partitions to the connector, and returns their positions without the origins.
func (s *sink) assign(
	ctx, waiting context.Context, partitions []connect.TopicPartition, logs map[connect.TopicPartition]*partitionLog,
) (map[connect.TopicPartition]*positions, error) {
	var checkpoints map[connect.TopicPartition]connect.Checkpoint
	if sink, ok := s.Sink.(connect.PartitionedSink); ok {
		s.topicIDs = map[string]string{}
		for partition, log := range logs {
			s.topicIDs[partition.Topic] = log.TopicID
		}
		assign := func() (err error) { checkpoints, err = sink.Assign(ctx, partitions); return err }
		if err := s.retry(waiting, func() error { return s.call("take over partitions", assign) }); err != nil {
			return nil, err
		}
	}
	_, isBuffered := s.Sink.(connect.BufferedSink)
	known := map[connect.TopicPartition]*positions{}
	for _, partition := range partitions {
		p := s.partitions[partition]
		p.isAssigned, p.log = true, logs[partition].logID
		known[partition] = &positions{committed: p.committed, isKeyed: s.isKeyedByOffset(), isBuffered: isBuffered}
		if checkpoint, ok := checkpoints[partition]; ok {
			known[partition].checkpoint = &checkpoint
		}
	}
	return known, nil
}

func (j *job) isKeyedByOffset() bool {
	sink, ok := j.Sink.(connect.OffsetKeyedSink)
	return ok && sink.IsKeyedByOffset() || j.insertsOffsets()
}

// insertsOffsets reports whether a transform such as InsertField puts the offset into the records. Any field can become
// a key, in a later transform or in the target.
func (j *job) insertsOffsets() bool {
	return slices.ContainsFunc(j.Steps, func(step catalog.Step) bool {
		return j.spec.Config["transforms."+step.Name+".offset.field"] != ""
	})
}

// needsOrigin reports whether nothing in the target would show that the offsets of a partition have been reused.
func (s *sink) needsOrigin(p *positions) bool {
	return p.isKeyed && p.checkpoint == nil || s.insertsOffsets()
}

// loadOrigins sets the origins of the partitions that need one.
func (s *sink) loadOrigins(ctx context.Context, known map[connect.TopicPartition]*positions) error {
	if !slices.ContainsFunc(slices.Collect(maps.Values(known)), s.needsOrigin) {
		return nil
	}
	store, err := s.newWorkerOffsetStore()
	if err != nil {
		return err
	}
	defer store.close()
	stored, err := store.load(ctx)
	if err != nil {
		return err
	}
	// The sink's own topic shows no restore if it was created afterwards.
	topic, err := client.DescribeTopic(ctx, store.worker, store.primary.name, false)
	if err != nil {
		return explainKafka(err, "cannot look up the offsets topic %s", store.primary.name)
	}
	wasRestored := len(topic.Partitions) > 0 && topic.Partitions[0].LeaderEpoch >= kafka.RestoreEpochGap
	origins := map[string]map[string]any{}
	for _, offset := range stored {
		origins[offset.Key()] = offset.Offset
	}
	for partition, p := range known {
		if offset := sinkOffset(partition.Topic, partition.Partition); s.needsOrigin(p) {
			fields := origins[offset.Key()]
			p.origin.ClusterID, _ = fields["cluster_id"].(string)
			p.origin.TopicID, _ = fields["topic_id"].(string)
			p.isEdited, _ = fields["edited"].(bool)
			p.lacksOrigin, p.wasRestored = fields == nil, wasRestored
		}
	}
	return nil
}

// storeOrigins stores the current log as the origin of the partitions that need one and have none.
func (s *sink) storeOrigins(
	ctx context.Context, known map[connect.TopicPartition]*positions, logs map[connect.TopicPartition]*partitionLog,
) error {
	var origins []connect.Offset
	for partition, p := range known {
		if s.needsOrigin(p) && p.origin == (logID{}) {
			offset := sinkOffset(partition.Topic, partition.Partition)
			offset.Offset = map[string]any{"cluster_id": logs[partition].ClusterID, "topic_id": logs[partition].TopicID}
			origins = append(origins, offset)
		}
	}
	return s.writeOrigins(ctx, origins)
}

// forgetOrigins empties the origins of the partitions whose offsets an operator changes.
func (j *job) forgetOrigins(ctx context.Context, edited []connect.Offset) error {
	if !j.isKeyedByOffset() {
		return nil
	}
	origins := slices.Clone(edited)
	for i := range origins {
		origins[i].Offset = map[string]any{"edited": true}
	}
	return j.writeOrigins(ctx, origins)
}

func (j *job) writeOrigins(ctx context.Context, origins []connect.Offset) error {
	if len(origins) == 0 {
		return nil
	}
	store, err := j.newWorkerOffsetStore()
	if err != nil {
		return err
	}
	defer store.close()
	if _, err := store.load(ctx); err != nil { // This finds the stored keys.
		return err
	}
	return store.store(ctx, [][]connect.Offset{origins}, func() error { return nil })
}

// decideAll returns the start of each partition. It looks up the leaders itself, so that it can be repeated.
func (s *sink) decideAll(
	ctx context.Context, partitions []connect.TopicPartition, known map[connect.TopicPartition]*positions,
) ([]start, error) {
	logs, err := s.describeLogs(ctx, partitions)
	if err != nil {
		return nil, err
	}
	starts := make([]start, len(partitions))
	var lookups errgroup.Group
	lookups.SetLimit(concurrentLookups)
	for i, partition := range partitions {
		lookups.Go(func() (err error) {
			if err = s.checkSameLog(partition, logs[partition]); err == nil {
				starts[i], err = known[partition].decide(logs[partition])
			}
			return err
		})
	}
	err = lookups.Wait()
	return starts, err
}

// checkSameLog returns an error unless log has the same ID as when the task took over the partition. log may be nil.
func (s *sink) checkSameLog(partition connect.TopicPartition, log *partitionLog) error {
	switch {
	case log == nil:
		return fmt.Errorf("%s has lost its leader, or its topic has been deleted. The task must restart", partition)
	case log.logID != s.partitions[partition].log:
		return errReplaced(partition.Topic)
	}
	return nil
}

func errReplaced(topic string) error {
	return fmt.Errorf("the topic %s has been created again or restored. The task must restart", topic)
}

// stopIfNeeded returns an error if any partition needs the decision of an operator. It first commits the proposed
// offsets of all such partitions with the reason, so that they stay stopped whatever happens to their logs.
func (s *sink) stopIfNeeded(ctx context.Context, partitions []connect.TopicPartition, starts []start) error {
	commits, reason := map[connect.TopicPartition]commit{}, ""
	for i, partition := range partitions {
		if start := &starts[i]; start.mustStop {
			commits[partition] = commit{
				logID: s.partitions[partition].log, History: start.handled, Stopped: start.divergence,
			}
			reason = cmp.Or(reason, fmt.Sprintf("in %s, %s", partition, start.divergence))
		}
	}
	if len(commits) == 0 {
		return nil
	}
	command := "moldau connectors offsets " + human.ShellQuote(s.spec.Connector)
	return errors.Join(fmt.Errorf("the task cannot continue safely in %s: %s. Stop the connector, and save what its "+
		"target must keep. Then run '%s --accept' to continue at the marked offsets, or empty the target and run "+
		"'%[3]s --reset'", human.Count(len(commits), "partition"), reason, command), s.commitOffsets(ctx, commits))
}

// reportStart tells the operator if the task continues although the topic and the target have differed.
func (s *sink) reportStart(partition connect.TopicPartition, start *start) {
	const hint = "Compare the target with the topic, and then restart the connector."
	reasons := slices.DeleteFunc([]string{start.divergence, start.doubt}, func(text string) bool { return text == "" })
	if reason := strings.Join(reasons, ". Also, "); reason != "" {
		s.logger.Warn("The target of a sink differs from its topic", "partition", partition.String(),
			"reason", reason, "lostOffsets", start.lost)
		s.monitor.addSkips(SkipDiverged, start.lost)
		s.monitor.SetAlert(divergedAlert, fmt.Sprintf("In %s, %s. The task writes all new records, and removes no "+
			"old ones. If a source connector or a producer sends lost records again, the target can get them twice. %s",
			partition, reason, hint))
	}
	if start.rewound > 0 {
		offset := start.handled.Last().Offset
		s.logger.Warn("The target of a sink has lost records, which are written again", "partition", partition.String(),
			"offset", offset, "offsets", start.rewound)
		s.monitor.SetAlert(rewoundAlert, fmt.Sprintf("The target has lost the records of %s from offset %d on. The "+
			"task writes those again that the topic still has. %s", partition, offset, hint))
	}
}

// checkContinuity returns an error unless the first record that a fetch has returned for a partition follows those that
// the task has handled. The consumer's own check misses a log that has returned to a longer, earlier branch.
func (s *sink) checkContinuity(ctx context.Context, topicID kadm.TopicID, first *kgo.Record) error {
	partition := positionOf(first).TopicPartition
	partitions, p := []connect.TopicPartition{partition}, s.partitions[partition]
	if p == nil {
		return fmt.Errorf("the consumer has returned records of %s, which the task does not own", partition)
	}
	if !p.isAssigned {
		if err := s.takeOver(ctx, s.stopping, partitions); err != nil {
			return err
		}
		// The consumer has started at the committed offset, or else at this record.
		from := first.Offset
		if !p.committed.History.IsZero() {
			from = p.committed.History.Last().Offset
		}
		if !p.isAssigned || !p.handled.IsZero() && p.next() < from {
			return fmt.Errorf("%s was offline when the task got it. The task must restart", partition)
		}
	}
	if topicID != (kadm.TopicID{}) && topicID.String() != p.log.TopicID {
		return errReplaced(partition.Topic)
	}
	if p.handled.IsZero() || first.LeaderEpoch == p.handled.Last().Epoch {
		return nil
	}
	return s.retry(s.stopping, func() error {
		logs, err := s.describeLogs(s.stopping, partitions)
		if err == nil {
			err = s.checkSameLog(partition, logs[partition])
		}
		if err != nil {
			return err
		}
		at, lost, err := logs[partition].locate(p.handled)
		if err == nil && lost > 0 {
			return errLost(partition, at.Offset)
		}
		return err
	})
}

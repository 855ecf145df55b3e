package instance

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/internal/base/backoff"
	"moldau.dev/moldau/internal/client"
	"moldau.dev/moldau/internal/kafka/extension/resettag"
	"moldau.dev/moldau/internal/kafka/fetch"
	"moldau.dev/moldau/internal/streams/plan"
	"moldau.dev/moldau/internal/streams/task"
)

// This file keeps a task from using an offset in a log that has changed its history. A restore or an unclean election
// removes the newest records, and later records get the same offsets. Every stored position therefore has the topic's
// ID and a leader epoch, and the leader says where that epoch ends now (KIP-320).
//
// Each committed offset has a task.Mark for its own partition, and one for each log that the task's state depends on:
// the changelogs, and the topics of tables. See outputs.go for the other marks. A task that starts compares the marks
// with the logs:
//
//	Finding                                           Reaction
//	An input stream has lost processed records        The task continues at the first offset that was written again.
//	It lacks the last two epochs that the task read   The task stops, because that offset is unknown.
//	An earlier log of the input has returned          The task stops, because it may have read these records.
//	A log of the state has lost records or is new     The task stops with ErrStateMismatch.
//	A changelog has committed records after its mark  The task stops, because the offsets have gone back.
//	The task has state, but no offsets                The task stops.
//	The task has windows, but no stream time          The task stops.
//
// Lost records can also return before the task has read any that replace them. rejectReturnedRecords detects that.
//
// A restore takes the offsets and all logs back to a restore point, which is one consistent state in a backup. It
// therefore causes none of these findings for the topics in that backup. It only invalidates the local copies of the
// stores, which localStore.staleReason detects.

// ErrStateMismatch means that a task would lose input or process it twice, and that an operator must decide.
//
// Differs from Kafka: an application of package streams stops if a changelog or the topic of a table has lost committed
// records, or if its state has outlived its offsets. Kafka Streams continues, and its results are then wrong.
var ErrStateMismatch = errors.New("the state and the committed offsets do not match")

// defaultMaxMetadataSize is the default of offset.metadata.max.bytes.
const defaultMaxMetadataSize = 4096

// logs describes partitions as their leaders have just reported them.
type logs struct {
	cluster *cluster
	topics  map[string]fetch.Metadata
	ranges  map[topicPartition]offsetRange
	// epochEnds caches the results of epochEnd, because many tasks can write to one partition.
	epochEnds map[partitionEpoch]fetch.Position
}

type partitionEpoch struct {
	topicPartition
	epoch int32
}

func newLogs(f *fetcher, ranges map[topicPartition]offsetRange) logs {
	return logs{f.cluster, f.topics, ranges, map[partitionEpoch]fetch.Position{}}
}

func (l logs) leader(tp topicPartition) fetch.Leader { return l.topics[tp.topic].Leaders[tp.partition] }

// epochEnd returns the partition's highest leader epoch that is not above the given one, and the offset at which it
// ends. The end is -1 if the leader knows only earlier epochs. The unknown epoch -1 ends at the end of the log.
func (l logs) epochEnd(ctx context.Context, tp topicPartition, epoch int32) (found int32, end int64, _ error) {
	leader := l.leader(tp)
	if epoch < 0 || epoch == leader.Epoch {
		return epoch, l.ranges[tp].end, nil
	}
	if cached, ok := l.epochEnds[partitionEpoch{tp, epoch}]; ok {
		return cached.Epoch(), cached.Offset, nil
	}
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	req := kmsg.NewPtrOffsetForLeaderEpochRequest()
	req.ReplicaID = -1
	req.Topics = []kmsg.OffsetForLeaderEpochRequestTopic{{
		Topic: tp.topic,
		Partitions: []kmsg.OffsetForLeaderEpochRequestTopicPartition{
			{Partition: tp.partition, CurrentLeaderEpoch: leader.Epoch, LeaderEpoch: epoch},
		},
	}}
	resp, err := req.RequestWith(ctx, l.cluster.client.Broker(int(leader.Broker)))
	if err == nil && len(resp.Topics) == 1 && len(resp.Topics[0].Partitions) == 1 {
		p := resp.Topics[0].Partitions[0]
		err = client.ExplainCode(p.ErrorCode, nil)
		if err == nil {
			end = min(p.EndOffset, l.ranges[tp].end)
			l.epochEnds[partitionEpoch{tp, epoch}] = fetch.NewPosition(end, p.LeaderEpoch)
			return p.LeaderEpoch, end, nil
		}
	}
	return 0, 0, fmt.Errorf("find the end of leader epoch %d of %s: %w",
		epoch, tp, cmp.Or(err, error(kerr.LeaderNotAvailable)))
}

// savedOffsets summarizes the committed offsets of a task at its start.
type savedOffsets struct {
	// marks holds the marks of all inputs.
	marks []task.Mark
	// exist indicates that an input has a committed offset or a saved copy of one, or is known to be a new topic.
	exist bool
	// haveMetadata indicates that the task continues an offset with metadata. Kafka's tools remove it in a reset.
	haveMetadata bool
	// hasOutdatedMarks indicates that another program has committed an offset. It may have changed the stores too.
	hasOutdatedMarks bool
}

// markOf returns the highest mark in a topic, and reports whether there is one.
func (s *savedOffsets) markOf(topic string) (highest task.Mark, ok bool) {
	for _, m := range s.marks {
		if m.HasName(topic) && (!ok || m.Offset > highest.Offset) {
			highest, ok = m, true
		}
	}
	return highest, ok
}

// resumeInput returns the offset that continues the committed one in the log as it is now. The result has no marks,
// and its Next is negative if there is no such offset. resumeInput also sets t.committed, and updates t.saved. It sets
// t.trails if the log has confirmed an exact position.
func (t *ownedTask) resumeInput(l logs, tp topicPartition, committed task.Offset) (task.Offset, error) {
	s, topicID, saved := t.session, l.topics[tp.topic].ID, committed
	if committed.Next < 0 {
		if start, ok := s.firstOffset(tp, topicID); ok {
			saved = start
		}
	}
	offset, marks := saved.CutMarks()
	t.committed[tp.topic] = task.Offset{Next: -1}
	if offset.Next < 0 {
		return offset, nil
	}
	t.saved.marks = append(t.saved.marks, marks...)
	t.saved.exist = t.saved.exist || committed.Next >= 0 || offset.Metadata != ""
	epoch, isExact := int32(-1), false
	isOwn := func(m task.Mark) bool { return m.HasName(tp.topic) && m.Offset == offset.Next }
	switch i := slices.IndexFunc(marks, isOwn); {
	case i < 0:
		t.saved.hasOutdatedMarks = true
	case !marks[i].HasID(topicID) && marks[i].IsForeignTo(l.topics[tp.topic].Cluster):
		t.saved.hasOutdatedMarks = true // A mirror has translated the offset, and has copied its metadata.
	case !marks[i].HasID(topicID):
		s.logger.Warn("An input topic was re-created, and is read from its beginning", "partition", tp.String())
		t.saved.exist = true
		return task.Offset{}, nil
	default:
		epoch, isExact = marks[i].Epoch, marks[i].IsExact()
		if lost, ok := t.saved.markOf(lostMarkName(tp.topic)); ok {
			t.lostEnds[tp.topic] = fetch.NewPosition(lost.Offset, lost.Epoch)
		}
	}
	t.saved.haveMetadata = t.saved.haveMetadata || saved.Metadata != ""
	found, end, err := l.epochEnd(s.ctx, tp, epoch)
	if err == nil && isExact && found != epoch {
		end, err = l.findFork(s.ctx, tp, fetch.NewPosition(offset.Next, epoch), marks)
	}
	switch {
	case err != nil:
		return offset, err
	case offset.Next <= max(end, 0):
		t.committed[tp.topic] = task.Offset{Next: committed.Next, Metadata: offset.Metadata}
		if isExact && found == epoch {
			t.trails[tp.topic] = trail{fetch.NewPosition(offset.Next, epoch)}
		}
		return offset, nil
	case epoch < 0 || end < 0:
		// Nothing shows at which offset the unprocessed records begin.
		problem := fmt.Sprintf("%s has lost records before the committed offset %d", tp, offset.Next)
		return offset, t.rejectOffset(problem)
	}
	s.logger.Error("An input partition has lost records, and is read again from the first offset that it has reused",
		"partition", tp.String(), "offset", end, "records", offset.Next-end,
		"hint", "the cause is an unclean election or a restore; the results keep the effect of the lost records")
	t.lost = append(t.lost, inputLoss{tp, end, offset.Next})
	if earlier, ok := t.lostEnds[tp.topic]; !ok || earlier.Epoch() < epoch {
		t.lostEnds[tp.topic] = fetch.NewPosition(offset.Next, epoch)
	}
	return offset.MovedTo(end), nil
}

// lostMarkName is the name of the mark for an entry of ownedTask.lostEnds.
func lostMarkName(topic string) string { return topic + "/lost" }

// rejectReturnedRecords returns an error if the input had lost the fetched records, and a later election or restore has
// brought them back. The task's position cannot show that, because it is the offset at which the old and the new log
// diverge, and is valid in both. The leader epoch shows it: records that replace lost ones always have a later epoch.
func (t *ownedTask) rejectReturnedRecords(tp topicPartition, records []*kgo.Record) error {
	lost, ok := t.lostEnds[tp.topic]
	if !ok || len(records) == 0 || records[0].LeaderEpoch > lost.Epoch() {
		return nil
	}
	return t.rejectOffset(fmt.Sprintf("lost records of %s before offset %d have reappeared, "+
		"and the task may have processed them", tp, lost.Offset))
}

// rejectOffset returns the error for an input in which the first unprocessed record is unknown.
func (t *ownedTask) rejectOffset(problem string) error {
	return fatal(client.WithHint(t.mismatch(problem),
		"choose the offset at which to continue with 'moldau groups reset %s'", t.session.application()))
}

// findFork handles a log that lacks the epoch of an exact position. It returns the offset up to which the log has the
// records that the task has read, or -1 if that is unknown. marks may have the end of the previous epoch.
//
// The result is also -1 if the records after the fork are older than the position. They are from a log that has
// returned, and the task may have processed them before it lost that log.
func (l logs) findFork(ctx context.Context, tp topicPartition, p fetch.Position, marks []task.Mark) (int64, error) {
	if lost, err := l.lostBefore(ctx, tp, p); err != nil || lost == 0 {
		return p.Offset, err
	}
	i := slices.IndexFunc(marks, func(m task.Mark) bool { return m.HasName(tp.topic) && m.Offset < p.Offset })
	if i < 0 {
		return -1, nil
	}
	found, end, err := l.epochEnd(ctx, tp, p.Epoch())
	if found != marks[i].Epoch || end > marks[i].Offset {
		return -1, err
	}
	return end, err
}

// stateLogs returns the partitions whose records the stores hold.
func (t *ownedTask) stateLogs() []topicPartition {
	partitions := t.changelogs()
	for _, tp := range t.inputs() {
		isExternal := func(s plan.Topic) bool { return s.Name == tp.topic && !s.Repartition }
		if len(t.stores) > 0 && slices.ContainsFunc(t.sources, isExternal) && !t.subtopology.ReadsAsStream(tp.topic) {
			partitions = append(partitions, tp)
		}
	}
	return partitions
}

// checkStateLogs fails if a log lacks records whose effect the committed offsets include.
func (t *ownedTask) checkStateLogs(l logs) error {
	for _, tp := range t.stateLogs() {
		mark, _ := t.saved.markOf(tp.topic)
		if mark.Offset == 0 {
			continue
		}
		if !mark.HasID(l.topics[tp.topic].ID) {
			return t.rejectState(fmt.Sprintf("topic %s was re-created, or is a copy from another cluster", tp.topic))
		}
		if lost, err := l.lostBefore(t.session.ctx, tp, fetch.NewPosition(mark.Offset, mark.Epoch)); err != nil {
			return err
		} else if lost > 0 {
			return t.rejectState(fmt.Sprintf("%s has lost records before offset %d", tp, mark.Offset))
		}
	}
	return nil
}

// checkRestoredStores fails if a store has the effect of input that the task would process again.
func (t *ownedTask) checkRestoredStores() error {
	if !t.saved.exist && slices.ContainsFunc(t.stores, (*localStore).hasEntries) {
		return t.rejectState("the task has state but no committed offsets, " +
			"because they were deleted or have expired, or because its input topics are new")
	}
	// A store is empty when its last window has closed.
	hadWindows := func(store *localStore) bool {
		return expiresInJava(store.definition.Store) && (store.Checkpoint().RecordsEnd > 0 || store.hasEntries())
	}
	if !t.saved.haveMetadata && slices.ContainsFunc(t.stores, hadWindows) {
		return t.rejectState("the offsets were set without the stream time, or the input topics are new, " +
			"so closed windows would open again, and their final results would be repeated")
	}
	if t.saved.hasOutdatedMarks || t.session.config.AtLeastOnce {
		return nil
	}
	for _, store := range t.stores {
		mark, ok := t.saved.markOf(store.definition.Changelog)
		checkpoint := store.Checkpoint()
		if ok && mark.HasID(checkpoint.TopicID) && checkpoint.RecordsEnd > mark.Offset {
			return t.rejectState(fmt.Sprintf("the offsets are older than the records of %s", store.changelog[0]))
		}
	}
	return nil
}

// reportCopiedOffsets warns if the task continues from offsets that it has committed in another cluster. A mirror
// copies offsets later than records, so a failover can keep the results of input that the task now reads again.
// checkRestoredStores detects that in a changelog. An output does not show it, because other tasks write there too.
func (t *ownedTask) reportCopiedOffsets() {
	s := t.session
	cluster := s.fetcher.topics[t.sources[0].Name].Cluster
	isForeign := func(m task.Mark) bool { return m.IsForeignTo(cluster) }
	hasUnread := func(tp topicPartition) bool { return t.starts[tp.topic].Next < t.inputEnds[tp.topic] }
	if slices.ContainsFunc(t.saved.marks, isForeign) && slices.ContainsFunc(t.inputs(), hasUnread) {
		s.logger.Warn("A task continues from the offsets of another cluster", "task", t.id.String(),
			"hint", "it may repeat results after 'moldau mirrors failover' or a restore of diskless topics, "+
				"but not after a promotion or any other restore")
	}
}

// checkOffsetsAreCurrent returns an error that is not fatal if the committed offsets have changed since the task's
// start. A member that was paused may have lost the task without knowing it, and then restores its successor's state.
func (t *ownedTask) checkOffsetsAreCurrent() error {
	current, err := t.session.cluster.fetchOffsets(t.session.ctx, requireStable, t.inputs())
	if err == nil && !maps.Equal(current, t.startedWith) {
		return fmt.Errorf("task %s: another member has committed offsets while the state was restored", t.id)
	}
	return err
}

func (t *ownedTask) mismatch(problem string) error {
	return fmt.Errorf("task %s: %w: %s", t.id, ErrStateMismatch, problem)
}

// rejectState returns the error for state that does not match the offsets, unless the user has accepted that.
func (t *ownedTask) rejectState(problem string) error {
	s, err := t.session, t.mismatch(problem)
	if s.config.AllowStateLoss {
		s.logger.Error("A task continues with its state as it is, because AllowStateLoss is set", "error", err)
		t.changed = true // The next commit replaces the marks.
		return nil
	}
	return fatal(client.WithHint(err, "to compute the state again from the input, run 'moldau streams reset %[1]s'; "+
		"to keep it as it is, set all offsets with 'moldau groups reset %[1]s', or start once with AllowStateLoss",
		s.application()))
}

// withMarks returns a copy of the offsets that the tasks have prepared for a commit, with their marks.
func (s *session) withMarks(
	tasks []*ownedTask, offsets map[topicPartition]task.Offset,
) (map[topicPartition]task.Offset, error) {
	if err := s.confirmWrites(tasks); err != nil {
		return nil, err
	}
	marked := maps.Clone(offsets)
	for _, t := range tasks {
		marks := map[topicPartition]task.Mark{}
		forks := map[topicPartition][]task.Mark{}
		for _, c := range t.cursors {
			tp := c.topicPartition
			passed := c.trail.cutAt(offsets[tp].Next)
			marks[tp] = s.newMark(tp.topic, tp, passed.last())
			if len(passed) > 1 {
				forks[tp] = []task.Mark{s.newMark(tp.topic, tp, passed[0])}
			}
			if lost, ok := t.lostEnds[tp.topic]; ok && passed.last().Epoch() <= lost.Epoch() {
				forks[tp] = append(forks[tp], s.newMark(lostMarkName(tp.topic), tp, lost))
			}
		}
		for _, store := range t.stores {
			tp := store.changelog[0]
			marks[tp] = s.newMark(tp.topic, tp, t.positionAfterCommit(store))
		}
		var ofState []task.Mark
		for _, tp := range t.stateLogs() {
			ofState = append(ofState, marks[tp])
		}
		for i, in := range t.task.Inputs() {
			tp := topicPartition{in.Topic, t.id.partition}
			marked[tp] = offsets[tp].WithMarks(append(forks[tp], marks[tp])...).WithMarks(ofState...)
			if i == 0 {
				marked[tp] = t.withOutputMarks(in.Topic, marked[tp])
			}
			if size := t.maxMetadataSizes[in.Topic]; size > defaultMaxMetadataSize {
				marked[tp] = marked[tp].PaddedTo(size)
			}
		}
	}
	return marked, nil
}

// measureMetadata sets t.maxMetadataSizes to the largest metadata that the task may ever commit with the offset of each
// input. It reports whether any of these sizes exceeds the default of the broker's offset.metadata.max.bytes.
//
// If so, the caller makes the task commit at once, and every commit pads the metadata to the largest size. A broker
// whose limit is too low thus rejects the first commit, and not one that comes days later when the metadata has grown.
func (t *ownedTask) measureMetadata() (isLarge bool) {
	marks := func(n int) []task.Mark { return slices.Repeat([]task.Mark{task.Mark{}.InCluster("any")}, n) }
	for i, in := range t.task.Inputs() {
		// An input has its position, a fork and the end of lost records.
		sections := [][]task.Mark{marks(3), marks(len(t.stateLogs()))}
		if i == 0 && len(t.sinks) > 0 {
			sections = append(sections, marks(reservedOutputMarks))
		}
		t.maxMetadataSizes[in.Topic] = in.MaxMetadataSize(sections...)
		isLarge = isLarge || t.maxMetadataSizes[in.Topic] > defaultMaxMetadataSize
	}
	return isLarge
}

// metadataLimit returns the size up to which output marks may fill the metadata of an input. A reset adds to it.
func (t *ownedTask) metadataLimit(input string) int {
	if size := t.maxMetadataSizes[input]; size > defaultMaxMetadataSize {
		return size // The hint of explainMetadataSize includes the room for a reset.
	}
	return defaultMaxMetadataSize - resettag.MaxSize
}

// explainMetadataSize says which limit the tasks need, if a commit has failed because of the size of its metadata.
func explainMetadataSize(err error, tasks []*ownedTask) error {
	if !errors.Is(err, kerr.OffsetMetadataTooLarge) {
		return err
	}
	size := 0
	for _, t := range tasks {
		for input := range t.maxMetadataSizes {
			size = max(size, t.metadataLimit(input))
		}
	}
	err = fmt.Errorf("the stores and outputs of a task need offset metadata of up to %d bytes: %w", size, err)
	return client.WithHint(err,
		"raise offset.metadata.max.bytes on the brokers to at least %d, or split the work with a repartition",
		size+resettag.MaxSize)
}

// positionAfterCommit returns the position in its changelog that a store has after the current commit.
// confirmWrites must have succeeded.
func (t *ownedTask) positionAfterCommit(store *localStore) fetch.Position {
	if t.lastChanges[store] != nil {
		return store.confirmed
	}
	return store.position(0)
}

func (s *session) newMark(name string, tp topicPartition, p fetch.Position) task.Mark {
	topic := s.fetcher.topics[tp.topic]
	return task.NewMark(name, topic.ID, p.Offset, p.Epoch()).InCluster(topic.Cluster)
}

// confirmWrites waits until the records of a commit are acknowledged, and finds their exact positions. It also checks
// the positions of the previous commit, because the new marks would hide a loss.
//
// That costs one ListOffsets request to each leader. A Produce response has no leader epoch, and the metadata may be
// older than the last election.
func (s *session) confirmWrites(tasks []*ownedTask) error {
	if err := s.producer.flush(s.ctx); err != nil {
		return err
	}
	written := map[topicPartition]int64{}
	for _, t := range tasks {
		for store, last := range t.lastChanges {
			written[store.changelog[0]] = last.Offset
		}
		for tp, last := range t.lastOutputs {
			written[tp] = max(written[tp], last)
		}
	}
	if len(written) == 0 {
		return nil
	}
	ctx, cancel := context.WithTimeout(s.ctx, s.config.TransactionTimeout)
	defer cancel()
	return commitRetryPolicy.Retry(ctx, func() error {
		err := s.askLeaders(ctx, tasks, written)
		if isTransient(err) {
			return cmp.Or(s.fetcher.loadTopics(ctx, topicsOf(slices.Collect(maps.Keys(written)))...), err)
		}
		return err
	}, backoff.If(isTransient))
}

// listEnds describes the partitions whose leaders respond. The start of each range is 0.
func (s *session) listEnds(ctx context.Context, partitions []topicPartition) (logs, error) {
	ends, err := s.cluster.listOffsets(ctx, s.fetcher.topics, latestOffset, partitions)
	l := newLogs(s.fetcher, map[topicPartition]offsetRange{})
	for tp, end := range ends {
		l.ranges[tp] = offsetRange{end: end}
	}
	return l, err
}

// askLeaders is one attempt of confirmWrites. written has the last offset of the commit in each partition.
func (s *session) askLeaders(ctx context.Context, tasks []*ownedTask, written map[topicPartition]int64) error {
	l, err := s.listEnds(ctx, slices.Collect(maps.Keys(written)))
	if err != nil {
		return err
	}
	for tp, last := range written {
		if l.ranges[tp].end <= last {
			return fmt.Errorf("confirm offset %d of %s: %w", last, tp, kerr.OffsetNotAvailable)
		}
	}
	now := time.Now()
	for _, t := range tasks {
		for store, last := range t.lastChanges {
			tp, before := store.changelog[0], store.position(0)
			if lost, err := l.lostBefore(ctx, tp, before); err != nil {
				return err
			} else if lost > 0 {
				return fmt.Errorf("changelog %s has lost records before offset %d", tp, before.Offset)
			}
			if store.confirmed, err = l.positionAfter(ctx, tp, before, last.Offset); err != nil {
				return err
			}
		}
		for tp, last := range t.lastOutputs {
			if err := t.checkOutput(ctx, l, tp); err != nil {
				return err
			} else if t.outputs[tp].isLost {
				continue
			}
			next, err := l.positionAfter(ctx, tp, t.outputs[tp].next, last)
			if err != nil {
				return err
			}
			t.outputs[tp] = output{next: next, checkedEpoch: l.leader(tp).Epoch, writtenAt: now}
		}
	}
	return nil
}

// positionAfter returns the exact position after a record that was written after the position before.
func (l logs) positionAfter(
	ctx context.Context, tp topicPartition, before fetch.Position, offset int64,
) (fetch.Position, error) {
	if before.Epoch() == l.leader(tp).Epoch {
		return fetch.NewPosition(offset+1, before.Epoch()), nil
	}
	passed, err := l.trailTo(ctx, tp, offset+1, -1)
	if err != nil {
		return fetch.Position{}, err
	}
	return passed.last(), nil
}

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

	"moldau.dev/moldau/internal/kafka/fetch"
	"moldau.dev/moldau/internal/streams/plan"
	"moldau.dev/moldau/internal/streams/task"
)

// A reader cannot miss a record that it has never seen, so only the writer can notice that a topic has lost unread
// records. A task therefore remembers where its committed output ends in each partition, and checks that position
// whenever the partition has a new leader. It cannot write the records again, because its state has moved on.

const (
	// reservedOutputMarks is the number of output marks for which every task has room. A task adds more of them as long
	// as they fit into its metadataLimit and its share of maxOutputMarks.
	reservedOutputMarks = 15
	// maxOutputMarks is shared among the tasks of an application. A reset, or a thread that has all tasks, commits all
	// offsets at once. They must fit into one batch of __consumer_offsets, whose default limit is 1 MiB.
	maxOutputMarks = 30_000
)

// output is the end of the records that a task has written to one partition.
type output struct {
	next fetch.Position
	// checkedEpoch belongs to the last leader that has confirmed next. It is -1 if next comes from a committed mark.
	checkedEpoch int32
	writtenAt    time.Time
	// isLost indicates that the partition has lost next, and that the session ends after it has committed that mark.
	isLost bool
}

// outputMarkName distinguishes the marks of an output from those of an input. A topic's name cannot have a slash.
func outputMarkName(topic string) string { return topic + "/output" }

// sinksOf returns the topics that a subtopology really writes, without those that it chooses for each record.
func (in *Instance) sinksOf(subtopology int) (sinks []string) {
	for _, topic := range topicNames(in.topology.Plan.Subtopologies[subtopology].Topics(plan.Sink)) {
		if replacement, ok := in.config.Redirect[topic]; !ok || replacement != "" {
			sinks = append(sinks, cmp.Or(replacement, topic))
		}
	}
	return sinks
}

// onAcknowledged is the callback for the task's output. franz-go calls the callbacks of one client in turn.
func (t *ownedTask) onAcknowledged(r *kgo.Record, err error) {
	t.session.producer.onAcknowledged(r, err)
	if err == nil && slices.Contains(t.sinks, r.Topic) {
		t.lastOutputs[topicPartition{r.Topic, r.Partition}] = r.Offset
	}
}

// loadOutputs reads the marks that withOutputMarks has added. It fails if a repartition topic was re-created, because
// the old one may have had unread records. It ignores any other topic that was re-created.
func (t *ownedTask) loadOutputs() error {
	clear(t.outputs)
	for _, topic := range t.sinks {
		metadata := t.session.fetcher.topics[topic]
		for _, mark := range t.saved.marks {
			switch {
			case !mark.HasName(outputMarkName(topic)) || int(mark.Partition) >= len(metadata.Leaders):
			case mark.HasID(metadata.ID):
				tp := topicPartition{topic, mark.Partition}
				t.outputs[tp] = output{next: fetch.NewPosition(mark.Offset, mark.Epoch), checkedEpoch: -1}
			case t.session.isInternal(topic) && !mark.IsForeignTo(metadata.Cluster):
				if err := t.rejectState(fmt.Sprintf("topic %s was re-created", topic)); err != nil {
					return err
				}
			}
		}
	}
	return nil
}

func (in *Instance) isInternal(topic string) bool {
	return slices.Contains(in.topology.Plan.InternalTopics(), topic)
}

// withOutputMarks adds the marks of the outputs to the offset of an input. A new session can check only the outputs
// whose marks fit into the offset's metadata. Outputs that have lost records come first, then unchecked outputs, and
// then the most recently written ones. Ties are broken randomly, so that different tasks cover different partitions of
// a topic with very many partitions.
func (t *ownedTask) withOutputMarks(input string, offset task.Offset) task.Offset {
	urgency := func(o output) int {
		switch {
		case o.isLost:
			return 2
		case o.checkedEpoch < 0:
			return 1
		}
		return 0
	}
	type entry struct {
		topicPartition
		output
	}
	entries := make([]entry, 0, len(t.outputs))
	for tp, o := range t.outputs {
		entries = append(entries, entry{tp, o})
	}
	tasks := len(t.session.topology.Subtopologies) * len(t.session.fetcher.topics[input].Leaders)
	marks := make([]task.Mark, min(len(entries), max(reservedOutputMarks, maxOutputMarks/tasks)))
	slices.SortFunc(entries, func(a, b entry) int {
		return cmp.Or(urgency(b.output)-urgency(a.output), b.writtenAt.Compare(a.writtenAt))
	})
	for i, e := range entries[:len(marks)] {
		marks[i] = t.session.newMark(outputMarkName(e.topic), e.topicPartition, e.next)
		marks[i].Partition = e.partition
	}
	offset, added := offset.WithOutputMarks(t.metadataLimit(input), marks...)
	if added < len(entries) && !t.omitsOutputMarks {
		t.omitsOutputMarks = true
		t.session.logger.Warn("A task writes to more partitions than it can check for lost records after a restart",
			"task", t.id.String(), "partitions", len(entries), "checked", added,
			"hint", "keep unclean.leader.election.enable=false for its output and repartition topics")
	}
	return offset
}

// checkOutputs checks the outputs that have a new leader. It tries again later if a leader does not respond.
func (s *session) checkOutputs(now time.Time) error {
	if now.Before(s.checkOutputsAt) {
		return nil
	}
	due := map[topicPartition][]*ownedTask{}
	for _, t := range s.tasks {
		for tp, o := range t.outputs {
			if t.task != nil && o.checkedEpoch != s.fetcher.leaderEpoch(tp) {
				due[tp] = append(due[tp], t)
			}
		}
	}
	if len(due) == 0 {
		return nil
	}
	l, err := s.listEnds(s.ctx, slices.Collect(maps.Keys(due)))
	if err != nil {
		return err
	}
	for tp, tasks := range due {
		for _, t := range tasks {
			if err := t.checkOutput(s.ctx, l, tp); isFatal(err) {
				return err
			} else if err != nil {
				s.checkOutputsAt = time.Now().Add(requestTimeout)
			}
		}
	}
	return nil
}

// checkOutput stops the task if a repartition topic has lost its records, and reports the loss of any other output.
func (t *ownedTask) checkOutput(ctx context.Context, l logs, tp topicPartition) error {
	o, ok := t.outputs[tp]
	if !ok || o.isLost || o.checkedEpoch == l.leader(tp).Epoch {
		return nil
	}
	if _, isListed := l.ranges[tp]; !isListed {
		return kerr.LeaderNotAvailable
	}
	lost, err := l.lostBefore(ctx, tp, o.next)
	if errors.Is(err, kerr.TopicAuthorizationFailed) {
		// The log lacks the epoch. Without Read permission, the task cannot check whether compaction removed it, so it
		// assumes a loss.
		lost = 1
	} else if err != nil {
		return err
	}
	if lost == 0 {
		o.checkedEpoch = l.leader(tp).Epoch
		t.outputs[tp] = o
		return nil
	}
	delete(t.outputs, tp)
	problem := fmt.Sprintf("%s has lost records before offset %d", tp, o.next.Offset)
	if s := t.session; s.isInternal(tp.topic) {
		rejection := t.rejectState(problem)
		if rejection == nil || o.checkedEpoch < 0 {
			return rejection
		}
		// The committed offsets may lack this mark. The next start would then continue as if nothing had happened.
		t.outputs[tp] = output{next: o.next, isLost: true}
		t.changed, s.mustAnnounce, s.outputLoss = true, true, rejection
		t.countLost(lost, errors.New(problem))
		return nil
	}
	t.session.logger.Error("An output partition has lost results, which are not written again", "problem", problem,
		"hint", "the cause is an unclean election, a power failure or a restore; process the input again to get them")
	t.countLost(lost, errors.New(problem))
	return nil
}

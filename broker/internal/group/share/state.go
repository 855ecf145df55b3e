package share

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"moldau.dev/moldau/broker/internal/group/common"
	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/internal/kafka"
)

// Job is what the share coordinator is to do for a group. Nobody changes it.
type Job struct {
	Group      string
	Partitions common.Assignment
	// StartOffsets are where the partitions begin anew, in StateEpoch; -1 leaves that to
	// share.auto.offset.reset. If it is nil their state is deleted.
	StartOffsets map[common.Partition]int64
	StateEpoch   int32
	// Deadline is when it must be given up, since the next may begin.
	Deadline time.Time
}

// Outcome has an entry for each partition of a Job: nil, or why it may not have been done.
type Outcome map[common.Partition]error

// Err returns one of the errors, or nil.
func (o Outcome) Err() error { return cmp.Or(slices.Collect(maps.Values(o))...) }

// retryBackoff is the pause after an initialization that has failed.
const retryBackoff = time.Second

func (g *Group) jobTimeout() time.Duration {
	return max(g.Env.Broker().GroupShareInitializeRetryInterval, g.Env.Broker().OffsetsCommitTimeout)
}

// Initialized returns the partitions that have state.
func (g *Group) Initialized() common.Assignment { return flatten(g.state.Initialized) }

// HasState reports whether the share coordinator may have anything of the group.
func (g *Group) HasState() bool {
	return len(g.state.Initializing)+len(g.state.Initialized)+len(g.state.Deleting) > 0
}

// initialize begins to make state for partitions that members wait for, unless another job runs.
func (g *Group) initialize(now time.Time, partitions common.Assignment) *Job {
	if len(partitions) == 0 || now.Before(g.busyUntil) {
		return nil
	}
	known, offsets := topicsOf(g.Initialized()), map[common.Partition]int64{}
	for _, p := range partitions {
		if offsets[p] = -1; known[p.TopicID] { // The topic has grown, and all of this is new to the group.
			offsets[p] = 0
		}
	}
	return g.beginAt(now, offsets)
}

// AlterOffsets begins to put partitions at these offsets. The errors are NON_EMPTY_GROUP, and
// COORDINATOR_LOAD_IN_PROGRESS while another job runs or if the shard does not know a topic.
func (g *Group) AlterOffsets(now time.Time, offsets map[common.Partition]int64) (*Job, error) {
	if err := g.validateIdle(now); err != nil || len(offsets) == 0 {
		return nil, err
	}
	for p := range offsets {
		if g.Env.Image.TopicByID(p.TopicID) == nil {
			return nil, kafka.Errorf(kerr.CoordinatorLoadInProgress, "Topic %v has just been created or deleted; try again.", p.TopicID)
		}
	}
	return g.beginAt(now, offsets), nil
}

// beginAt returns each job a state epoch of its own. An earlier one that arrives late is then fenced, and
// this one is not taken for its repetition.
func (g *Group) beginAt(now time.Time, offsets map[common.Partition]int64) *Job {
	if g.stateEpoch >= g.Epoch {
		g.bump()
		g.RestIfEmpty()
	}
	g.stateEpoch = g.Epoch
	partitions := common.NewAssignment(slices.Collect(maps.Keys(offsets)))
	revived := topicsOf(partitions)
	deleting := slices.DeleteFunc(g.deleting(), func(p common.Partition) bool { return revived[p.TopicID] })
	remains := without(g.deleting(), deleting) // Of a deletion that has failed: they stay named, for the next.
	g.writeState(union(flatten(g.state.Initializing), partitions, remains), g.Initialized(), deleting)
	return g.begin(now, &Job{Partitions: partitions, StartOffsets: offsets, StateEpoch: g.Epoch})
}

// DeleteOffsets begins to delete the state of the chosen topics; there is no Job if they have none.
// The errors are those of AlterOffsets.
func (g *Group) DeleteOffsets(now time.Time, chosen func(topicID kafka.UUID) bool) (*Job, error) {
	if err := g.validateIdle(now); err != nil {
		return nil, err
	}
	initializing, initialized, deleting := flatten(g.state.Initializing), g.Initialized(), g.deleting()
	doomed := slices.DeleteFunc(union(initializing, initialized, deleting), func(p common.Partition) bool {
		return !chosen(p.TopicID) || g.Env.Image.TopicByID(p.TopicID) == nil
	})
	g.writeState(without(initializing, doomed), without(initialized, doomed), union(deleting, doomed))
	if len(doomed) == 0 {
		return nil, nil
	}
	return g.begin(now, &Job{Partitions: doomed}), nil
}

func (g *Group) validateIdle(now time.Time) error {
	switch {
	case g.Size() > 0:
		return kafka.Errorf(kerr.NonEmptyGroup, "Group %s has members; stop its consumers first.", g.ID)
	case now.Before(g.busyUntil):
		return kafka.Errorf(kerr.CoordinatorLoadInProgress, "An earlier change of the offsets of group %s may still be under way; try again.", g.ID)
	}
	return nil
}

func (g *Group) begin(now time.Time, job *Job) *Job {
	job.Group, job.Deadline = g.ID, now.Add(g.jobTimeout())
	g.job, g.busyUntil = job, job.Deadline
	return job
}

// Abandon makes way for the next job, if nothing of this one was sent. It writes nothing.
func (g *Group) Abandon(job *Job) {
	if g.job == job {
		g.job, g.busyUntil = nil, time.Time{}
	}
}

// Finish records what came of a job. If another job or another coordinator has taken over
// the error is COORDINATOR_NOT_AVAILABLE.
func (g *Group) Finish(now time.Time, job *Job, outcome Outcome) error {
	if g.job != job {
		return kerr.CoordinatorNotAvailable
	}
	done := slices.DeleteFunc(slices.Clone(job.Partitions), func(p common.Partition) bool { return outcome[p] != nil })
	failed, initializing := topicsOf(without(job.Partitions, done)), flatten(g.state.Initializing)
	if job.StartOffsets != nil {
		// A topic is done as a whole, or the rest of it would be taken for partitions that were added.
		done = slices.DeleteFunc(done, func(p common.Partition) bool { return failed[p.TopicID] && job.StartOffsets[p] < 0 })
		g.writeState(without(initializing, done), union(g.Initialized(), done), g.deleting())
		g.busyUntil = now.Add(retryBackoff)
	} else {
		tried := topicsOf(job.Partitions)
		g.writeState(initializing, g.Initialized(), slices.DeleteFunc(g.deleting(), func(p common.Partition) bool { return tried[p.TopicID] && !failed[p.TopicID] }))
	}
	if len(failed) == 0 {
		g.Abandon(job)
	}
	return nil
}

// TopicsDeleted is common.Group's. The share coordinator drops their state by itself.
func (g *Group) TopicsDeleted(time.Time, map[string]kafka.UUID) {
	g.writeState(flatten(g.state.Initializing), g.Initialized(), g.deleting())
}

func (g *Group) writeState(initializing, initialized, deleting common.Assignment) {
	if next := (&state{g.named(initializing), g.named(initialized), g.named(deleting)}); !common.Same(next, g.state) {
		g.Write(stateType, "", next)
	}
}

// named leaves out the topics that are no more.
func (g *Group) named(partitions common.Assignment) (topics []stateTopic) {
	for id, indexes := range partitions.Topics() {
		if topic := g.Env.Image.TopicByID(id); topic != nil {
			topics = append(topics, stateTopic{id, topic.Name, indexes})
		}
	}
	return topics
}

func (g *Group) deleting() (partitions common.Assignment) {
	for _, t := range g.state.Deleting {
		partitions = append(partitions, partitionsOf(g.Env.Image.TopicByID(t.ID))...)
	}
	return common.NewAssignment(partitions)
}

func flatten(topics []stateTopic) (partitions common.Assignment) {
	for _, t := range topics {
		for _, index := range t.Partitions {
			partitions = append(partitions, common.Partition{TopicID: t.ID, Index: index})
		}
	}
	return common.NewAssignment(partitions)
}

func partitionsOf(topic *metadata.Topic) (partitions common.Assignment) {
	if topic == nil {
		return nil
	}
	for index := range topic.Partitions() {
		partitions = append(partitions, common.Partition{TopicID: topic.ID, Index: index})
	}
	return partitions
}

func topicsOf(partitions common.Assignment) map[kafka.UUID]bool {
	topics := map[kafka.UUID]bool{}
	for _, p := range partitions {
		topics[p.TopicID] = true
	}
	return topics
}

func union(sets ...common.Assignment) common.Assignment {
	return common.NewAssignment(slices.Concat(sets...))
}

func without(a, b common.Assignment) common.Assignment {
	return slices.DeleteFunc(slices.Clone(a), b.Has)
}

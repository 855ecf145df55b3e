package share

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker/internal/coordinator/group/common"
	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/internal/kafka"
)

// Job is a request to the share coordinator to initialize or delete a group's state. It is immutable.
type Job struct {
	Group      string
	Partitions common.Assignment
	// StartOffsets holds the initial start offset of each partition, where -1 means that share.auto.offset.reset
	// determines it. If StartOffsets is nil, the job deletes the state instead of initializing it.
	StartOffsets map[common.Partition]int64
	StateEpoch   int32
	// Tags holds the tagged fields with which a restore initializes partitions.
	Tags map[common.Partition]kmsg.Tags
	// Deadline is the time by which the caller must stop sending this job's requests to the share coordinator, because
	// the group's next job may start then.
	Deadline time.Time
}

// Outcome maps each partition of a Job to nil or to an error. After an error, the change may or may not have been
// applied.
type Outcome map[common.Partition]error

// Err returns an arbitrary one of the errors in o, or nil if there are none.
func (o Outcome) Err() error { return cmp.Or(slices.Collect(maps.Values(o))...) }

// retryBackoff is the delay before a failed share state initialization is retried.
const retryBackoff = time.Second

func (g *Group) jobTimeout() time.Duration {
	return max(g.Env.Broker().GroupShareInitializeRetryInterval, g.Env.Broker().OffsetsCommitTimeout)
}

// Initialized returns the partitions whose state the share coordinator has initialized for this group.
func (g *Group) Initialized() common.Assignment { return flatten(g.state.Initialized) }

// HasState reports whether the share coordinator may have any state for the group.
func (g *Group) HasState() bool {
	return len(g.state.Initializing)+len(g.state.Initialized)+len(g.state.Deleting) > 0
}

// initialize returns a request to the share coordinator to initialize the state of newly subscribed partitions, or nil
// if another such request is in progress.
func (g *Group) initialize(now time.Time, partitions common.Assignment) *Job {
	if len(partitions) == 0 || now.Before(g.busyUntil) {
		return nil
	}
	known, offsets := topicsOf(g.Initialized()), map[common.Partition]int64{}
	for _, p := range partitions {
		offsets[p] = -1
		if known[p.TopicID] { // The partition was added to a topic that the group already reads, so start at offset 0.
			offsets[p] = 0
		}
	}
	return g.beginInitialization(now, offsets)
}

// AlterOffsets returns a job that resets partitions to the given offsets. It returns NON_EMPTY_GROUP if the group has
// members, and COORDINATOR_LOAD_IN_PROGRESS if another job is in progress or the shard does not know a topic.
func (g *Group) AlterOffsets(now time.Time, offsets map[common.Partition]int64) (*Job, error) {
	if err := g.validateIdle(now); err != nil || len(offsets) == 0 {
		return nil, err
	}
	for p := range offsets {
		if g.Env.Image.TopicByID(p.TopicID) == nil {
			return nil, kafka.Errorf(kerr.CoordinatorLoadInProgress,
				"Topic %v has just been created or deleted; try again.", p.TopicID)
		}
	}
	return g.beginInitialization(now, offsets), nil
}

// beginInitialization starts an initialization job with a new state epoch. The new epoch fences delayed earlier jobs,
// and prevents this job from being treated as a duplicate of them.
func (g *Group) beginInitialization(now time.Time, offsets map[common.Partition]int64) *Job {
	if g.stateEpoch >= g.Epoch {
		g.bumpEpoch()
		g.SyncEpochIfEmpty()
	}
	g.stateEpoch = g.Epoch
	partitions := common.NewAssignment(slices.Collect(maps.Keys(offsets)))
	reinitialized := topicsOf(partitions)
	deleting := slices.DeleteFunc(g.deleting(), func(p common.Partition) bool { return reinitialized[p.TopicID] })
	// An earlier deletion of these topics' share state may have failed. Mark the partitions that may still have state
	// as initializing, so that the next deletion includes them.
	remains := without(g.deleting(), deleting)
	g.writeState(union(flatten(g.state.Initializing), partitions, remains), g.Initialized(), deleting)
	return g.begin(now, &Job{Partitions: partitions, StartOffsets: offsets, StateEpoch: g.Epoch})
}

// DeleteOffsets returns a job that deletes the state of the chosen topics, or nil if they have no state. It returns the
// same errors as AlterOffsets.
func (g *Group) DeleteOffsets(now time.Time, chosen func(topicID kafka.UUID) bool) (*Job, error) {
	if err := g.validateIdle(now); err != nil {
		return nil, err
	}
	initializing := flatten(g.state.Initializing)
	initialized := g.Initialized()
	deleting := g.deleting()
	toDelete := slices.DeleteFunc(union(initializing, initialized, deleting), func(p common.Partition) bool {
		return !chosen(p.TopicID) || g.Env.Image.TopicByID(p.TopicID) == nil
	})
	g.writeState(without(initializing, toDelete), without(initialized, toDelete), union(deleting, toDelete))
	if len(toDelete) == 0 {
		return nil, nil
	}
	return g.begin(now, &Job{Partitions: toDelete}), nil
}

func (g *Group) validateIdle(now time.Time) error {
	switch {
	case g.Size() > 0:
		return kafka.Errorf(kerr.NonEmptyGroup, "Group %s has members; stop its consumers first.", g.ID)
	case now.Before(g.busyUntil):
		return kafka.Errorf(kerr.CoordinatorLoadInProgress,
			"An earlier change of the offsets of group %s may still be under way; try again.", g.ID)
	}
	return nil
}

func (g *Group) begin(now time.Time, job *Job) *Job {
	job.Group = g.ID
	job.Deadline = now.Add(g.jobTimeout())
	g.job = job
	g.busyUntil = job.Deadline
	return job
}

// Abandon gives up on a share state initialization or deletion, so that the next one may start immediately. Call it
// only if none of job's requests to the share coordinator is in flight. It writes no records.
func (g *Group) Abandon(job *Job) {
	if g.job == job {
		g.job = nil
		g.busyUntil = time.Time{}
	}
}

// Finish records the outcome of a share state initialization or deletion. It returns COORDINATOR_NOT_AVAILABLE if a
// later one has started or the group's coordinator has changed.
func (g *Group) Finish(now time.Time, job *Job, outcome Outcome) error {
	if g.job != job {
		return kerr.CoordinatorNotAvailable
	}
	done := slices.DeleteFunc(slices.Clone(job.Partitions), func(p common.Partition) bool { return outcome[p] != nil })
	failed := topicsOf(without(job.Partitions, done))
	initializing := flatten(g.state.Initializing)
	if job.StartOffsets != nil {
		// Mark a topic as initialized only if the initialization succeeded for all its partitions. Otherwise the failed
		// partitions would later be treated as newly added and start at offset 0.
		done = slices.DeleteFunc(done, func(p common.Partition) bool {
			return failed[p.TopicID] && job.StartOffsets[p] < 0
		})
		g.writeState(without(initializing, done), union(g.Initialized(), done), g.deleting())
		g.busyUntil = now.Add(retryBackoff)
	} else {
		tried := topicsOf(job.Partitions)
		g.writeState(initializing, g.Initialized(), slices.DeleteFunc(g.deleting(), func(p common.Partition) bool {
			return tried[p.TopicID] && !failed[p.TopicID]
		}))
	}
	if len(failed) == 0 {
		g.Abandon(job)
	}
	return nil
}

// TopicsDeleted implements common.Group. It removes the topics from the group's records. The share coordinator deletes
// their state on its own.
func (g *Group) TopicsDeleted(time.Time, map[string]kafka.UUID) {
	g.writeState(flatten(g.state.Initializing), g.Initialized(), g.deleting())
}

func (g *Group) writeState(initializing, initialized, deleting common.Assignment) {
	next := &state{
		Initializing: g.withTopicNames(initializing), Initialized: g.withTopicNames(initialized),
		Deleting: g.withTopicNames(deleting),
	}
	next.setOrigins(g.Origins())
	if !common.EqualValues(next, g.state) {
		g.Write(stateType, "", next)
	}
}

// withTopicNames groups partitions by topic, adds the topic names, and drops deleted topics.
func (g *Group) withTopicNames(partitions common.Assignment) (topics []stateTopic) {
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

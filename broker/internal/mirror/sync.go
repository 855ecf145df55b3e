package mirror

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
	"golang.org/x/sync/semaphore"

	"moldau.dev/moldau/broker/internal/coordinator/group"
	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/internal/base/pause"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/extension/mirrortag"
)

// roundsPerFullRound tells how often a round also copies the settings and ACLs, and repeats unchanged offsets.
const roundsPerFullRound = 5

// syncer copies everything but the records, while this broker is the coordinator.
type syncer struct {
	*link
	selectsTopic, selectsGroup func(string) bool

	// turn is held during a round, and guards the fields below.
	turn *semaphore.Weighted
	// imported holds the offsets that each group has received since the last full round.
	imported map[string][]group.SavedOffset
	// fullProblems holds the problems from the last round that also copied the settings.
	fullProblems []problem
	// copiedScopes and aclProblems describe the last attempt to copy the ACLs.
	copiedScopes map[kmsg.ACLResourceType]*aclScope
	aclProblems  []problem
	// shareGroups holds what the rounds have seen of the source's share groups.
	shareGroups map[string]*shareGroup
}

// syncStatus is what the rounds have found. It also names the topics for which that becomes wrong if they join the
// mirror before the next round.
type syncStatus struct {
	mirrortag.SyncStatus
	// outside holds the topics that were not part of the mirror at SyncedAtMs, and in which a source group had offsets.
	outside map[string]bool
	// conflicts holds the topics that Problems reports because this cluster has another topic with the name.
	conflicts map[string]bool
}

// current returns the part of the status that is still true for a mirror in an image.
func (s *syncStatus) current(image *metadata.Image, mirror string) mirrortag.SyncStatus {
	status := s.SyncStatus
	for topic := range s.outside {
		if t := image.MirroredTopic(topic); t.Mirror == mirror && t.State.IsReadOnly() {
			status.SyncedAtMs = 0
		}
	}
	status.Problems = slices.DeleteFunc(slices.Clone(s.Problems), func(p mirrortag.Problem) bool {
		isReplaced := image.Topic(p.Topic) == nil && image.AwaitsRecopy(mirror, p.Topic)
		return s.conflicts[p.Topic] && (isReplaced || image.MirroredTopic(p.Topic).Mirror == mirror)
	})
	return status
}

// problem is a mirrortag.Problem, and its effect on a promotion.
type problem struct {
	mirrortag.Problem
	effect effect
}

type effect int8

const (
	harmless effect = iota
	delays
	blocks
	// concernsConsumers delays a promotion unless the operator ignores the consumers.
	concernsConsumers
)

// effectOf returns the effect of a failure to copy something.
func effectOf(err error) effect {
	if code, ok := errors.AsType[*kerr.Error](err); ok && !code.Retriable {
		return blocks
	}
	return delays
}

func newSyncer(l *link) *syncer {
	selectsGroup, _ := l.definition.Spec.Groups.Compile() // The Spec was validated before it was stored.
	return &syncer{
		link: l, selectsTopic: l.service.topicSelector(&l.definition.Spec), selectsGroup: selectsGroup,
		turn: semaphore.NewWeighted(1), imported: map[string][]group.SavedOffset{},
	}
}

// needsSync reports whether this broker must periodically copy the mirror's topics and group offsets.
func (m *mirror) needsSync() bool {
	image := m.service.image()
	definition, err := image.Mirror(m.name)
	return err == nil && m.service.isCoordinator() && (!definition.IsStopped || hasWork(image, m.name))
}

// hasWork reports whether a mirror has a topic that is being copied, or that waits to be copied again.
func hasWork(image *metadata.Image, mirror string) bool {
	for name := range image.MirroredTopicNames() {
		t := image.MirroredTopic(name)
		isCopying := t.Mirror == mirror && t.State == mirrortag.Mirroring
		if isCopying || image.AwaitsRecopy(mirror, name) {
			return true
		}
	}
	return false
}

// isStopping reports whether a mirror has a topic in the state Stopping.
func isStopping(image *metadata.Image, mirror string) bool {
	for _, t := range image.TopicsOfMirror(mirror) {
		if t.State == mirrortag.Stopping {
			return true
		}
	}
	return false
}

func (s *syncer) run(ctx context.Context) {
	for count := 0; ctx.Err() == nil; count++ {
		delay := s.definition.Spec.SyncInterval()
		if !s.service.isCoordinator() {
			s.syncStatus.Store(&syncStatus{}) // It would be outdated if this broker coordinated again.
		}
		if !s.needsSync() {
			count = -1
		} else if r, err := s.runRound(ctx, count%roundsPerFullRound == 0, nil); err == nil {
			delay = max(delay, r.readTime) // Do not keep a large source busy all the time.
		} else {
			delay = max(delay, minLinkInterval)
		}
		_ = pause.For(ctx, delay)
	}
}

// round holds what one round has read and found.
type round struct {
	*syncer
	isFull    bool
	isStopped bool
	topology  *topology
	groups    []sourceGroup
	// ends holds the source's high watermarks, which were read after the groups and before endsAt.
	ends     map[kafka.TopicPartition]*probe
	endsAt   time.Time
	readTime time.Duration
	status   *clusterStatus
	problems []problem
	// unselected is complete only after a round without an error.
	unselected mirrortag.Unselected
	// outside and conflicts are as in syncStatus.
	outside, conflicts map[string]bool
}

func (s *syncer) newRound(isFull bool) *round {
	return &round{syncer: s, isFull: isFull, outside: map[string]bool{}, conflicts: map[string]bool{}}
}

// runRound copies the topics, ACLs and group offsets once. If awaited is not nil, the round waits for the records of
// these topics even if there are no groups.
func (s *syncer) runRound(ctx context.Context, isFull bool, awaited func(topic string) bool) (*round, error) {
	if err := s.turn.Acquire(ctx, 1); err != nil {
		return nil, err
	}
	defer s.turn.Release(1)
	r := s.newRound(isFull)
	status := *s.syncStatus.Load()
	err := r.run(ctx, &status, awaited)
	r.problems = slices.Concat(r.problems, s.fullProblems, s.aclProblems)
	if err == nil {
		status.Unselected = &mirrortag.Unselected{
			Topics: limitList(r.unselected.Topics), Groups: limitList(r.unselected.Groups),
		}
	}
	if r.topology != nil { // Otherwise keep the problems, because a failover reports them.
		status.conflicts = r.conflicts
		status.Problems = nil
		for _, p := range limitList(r.problems) {
			status.Problems = append(status.Problems, p.Problem)
		}
	}
	if ctx.Err() == nil {
		s.publish(status, err)
	}
	return r, err
}

// publish stores the status of a round, and logs what is new.
func (m *mirror) publish(status syncStatus, err error) {
	status.Error = ""
	if err != nil {
		status.Error = messageOf(err)
	}
	old := m.syncStatus.Swap(&status)
	if err != nil && old.Error == "" {
		m.logger.Warn("Cannot copy the topics and group offsets of a mirror, retrying", "error", err)
	} else if err == nil && old.Error != "" {
		m.logger.Info("Copying the topics and group offsets of a mirror again")
	}
	for _, p := range status.Problems {
		if p.Hint != "" && !slices.Contains(old.Problems, p) {
			m.logger.Warn("A mirror is incomplete", "error", p.Message, "hint", p.Hint)
		}
	}
}

func (r *round) run(ctx context.Context, status *syncStatus, awaited func(string) bool) error {
	definition, err := r.service.image().Mirror(r.name)
	if err != nil {
		return err
	}
	// Read the groups first. The topology then shows whether their offsets may belong to a recreated topic.
	start := time.Now()
	groups, unselected, groupsErr := r.readGroups(ctx)
	if r.topology, err = r.listTopics(ctx); err != nil {
		return err
	}
	if err := r.topology.checkCluster(definition); err != nil {
		return err
	}
	r.groups = groups
	r.unselected.Groups = unselected
	r.isStopped = definition.IsStopped
	r.readTime = time.Since(start)
	if r.isFull {
		r.fullProblems = nil
		clear(r.imported)
	}
	if err := r.copyTopics(ctx); err != nil {
		return err
	}
	if !isStopping(r.service.image(), r.name) { // Such a topic gets no new partitions, and its report is still open.
		status.ListedAtMs = start.UnixMilli()
	}
	if groupsErr != nil {
		return groupsErr
	}
	r.copyACLs(ctx)
	isComplete := true
	if len(groups) > 0 || awaited != nil {
		r.ends = r.readEnds(ctx)
		r.endsAt = time.Now()
		isComplete = r.awaitEnds(ctx, awaited)
	}
	r.trackShareGroups()
	// A new share group gets its settings before its offsets. Other settings are replaced only after the offsets have
	// shown that the group does not belong to this cluster.
	isNew := r.copyNewShareConfigs(ctx)
	copied, isCurrent := r.copyGroups(ctx)
	r.copyShareConfigs(ctx, func(name string, h *shareGroup) bool {
		needsFirstSettings := h.isCopy && !h.isOwnedHere && !h.hasSettings
		return !isNew[name] && (r.isFull || needsFirstSettings)
	})
	status.OffsetsAhead = !isComplete && (copied > 0 || status.OffsetsAhead)
	if isCurrent {
		status.SyncedAtMs = start.UnixMilli()
		status.Groups = copied
		status.outside = r.outside
	}
	return nil
}

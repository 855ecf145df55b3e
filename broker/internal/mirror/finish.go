package mirror

import (
	"cmp"
	"context"
	"math"
	"slices"
	"time"

	"moldau.dev/moldau/broker/internal/coordinator/group"
	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/broker/internal/storage/producerstate"
	"moldau.dev/moldau/internal/base/backoff"
	"moldau.dev/moldau/internal/base/sorts"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/extension/mirrortag"
)

// pollPolicy delays the next question to the leaders while the coordinator waits for their partitions.
var pollPolicy = backoff.Policy{Min: 10 * time.Millisecond, Max: 250 * time.Millisecond}

const (
	// stopTimeout is how long a failover waits for a slow topic before it completes the others, and for a group
	// coordinator. The report about transactions is complete only if all topics stop together.
	stopTimeout = 5 * time.Second
	// maxCommittedIn limits mirrortag.Transaction.CommittedIn, and maxListed the other lists of a report or a status.
	maxCommittedIn = 10
	maxListed      = 1000
)

// runFinisher ends the states Stopping and Truncating, and restores the offsets of the topics that are copied again,
// while this broker is the coordinator.
func (m *mirror) runFinisher(ctx context.Context) {
	for ; ctx.Err() == nil; m.unfinished.Wait(ctx, time.Hour) {
		deadline := time.Now().Add(stopTimeout)
		for attempt := 0; ctx.Err() == nil && m.service.isCoordinator(); attempt++ {
			isDone, err := m.finish(ctx, time.Now().After(deadline))
			if err == nil {
				m.obstacle.Store(nil)
			} else {
				m.obstacle.Store(new(messageOf(err)))
			}
			if isDone {
				break
			}
			m.unfinished.Wait(ctx, pollPolicy.Delay(attempt))
		}
	}
}

// finish moves the topics whose replicas are ready from Stopping to Stopped, or from Truncating to Mirroring. isOverdue
// is true after stopTimeout. isDone is true if no topic was in these states.
func (m *mirror) finish(ctx context.Context, isOverdue bool) (isDone bool, _ error) {
	restoreErr := m.restoreKeptOffsets(ctx)
	if restoreErr != nil && !isOverdue {
		return false, restoreErr
	}
	s, image := m.service, m.service.image()
	var topics []*metadata.Topic
	for topic, t := range image.TopicsOfMirror(m.name) {
		if t.State == mirrortag.Stopping || t.State == mirrortag.Truncating {
			topics = append(topics, topic)
		}
	}
	if len(topics) == 0 {
		return restoreErr == nil, restoreErr
	}
	status := s.gather(ctx, image, StatusArgs{Mirror: m.name, Transactions: true})
	ready := slices.DeleteFunc(slices.Clone(topics), func(topic *metadata.Topic) bool {
		return slices.ContainsFunc(status.ofTopic(topic), func(p *PartitionStatus) bool { return p.Unreplicated != "" })
	})
	awaitsOthers := len(ready) < len(topics) && !isOverdue
	if len(ready) == 0 || awaitsOthers {
		return false, nil
	}
	changes, ends := planFinish(newReporter(m.name, status), ready)
	if err := cmp.Or(s.limitOffsets(ctx, image, ends), restoreErr); err != nil {
		if !isOverdue {
			return false, err
		}
		// A failover goes on, because offsets are beyond the ends only if this cluster has lost records too.
		changes = slices.DeleteFunc(changes, func(c metadata.MirroredTopicChange) bool {
			return c.State != mirrortag.Stopped
		})
		if len(changes) == 0 {
			return false, err
		}
		m.logger.Warn("Failing over without checking the offsets of all groups", "error", err,
			"hint", "before you start the consumers, check that no group has an offset beyond the end of its partition")
	}
	return false, s.commitAll(ctx, metadata.MirrorChange{Mirror: m.name, Topics: changes})
}

// planFinish returns the changes that advance the topics, and the offsets from which their records will be new.
func planFinish(
	r *reporter, topics []*metadata.Topic,
) (changes []metadata.MirroredTopicChange, ends []group.Limit) {
	for _, topic := range topics {
		change := r.image.NewMirroredTopicChange(topic.Name, mirrortag.Mirroring)
		details := r.image.MirrorDetails(topic.Name)
		offsets := details.OffsetLimits
		if offsets == nil {
			offsets = details.TruncateTo
		}
		if r.image.MirroredTopic(topic.Name).State == mirrortag.Stopping {
			outcome := r.outcome(topic)
			change.State = mirrortag.Stopped
			change.Details = &metadata.MirrorDetails{Outcome: &outcome}
			for _, p := range outcome.Partitions {
				offsets = append(offsets, kafka.Offset(p.End))
			}
		} else {
			change.Details = new(metadata.MirrorDetails)
			for id, p := range r.ofTopic(topic) {
				if p.Start == p.End {
					change.Details.Emptied = append(change.Details.Emptied, int32(id))
				}
			}
		}
		for id, offset := range offsets {
			ends = append(ends, group.Limit{TopicID: topic.ID, Partition: int32(id), Offset: offset})
		}
		changes = append(changes, change)
	}
	return changes, ends
}

// reporter derives the outcome of a failover from a status that includes the transactions.
type reporter struct {
	*clusterStatus
	commits map[kafka.ProducerID][]commitIn
	// stalest holds the two read-only partitions that were complete longest ago.
	stalest [2]struct {
		tp           kafka.TopicPartition
		completeAtMs int64
	}
}

type commitIn struct {
	producerstate.Commit
	tp kafka.TopicPartition
}

func newReporter(mirror string, status *clusterStatus) *reporter {
	r := &reporter{clusterStatus: status, commits: map[kafka.ProducerID][]commitIn{}}
	first, second := &r.stalest[0], &r.stalest[1]
	first.completeAtMs = math.MaxInt64
	second.completeAtMs = math.MaxInt64
	for topic, state := range status.image.TopicsOfMirror(mirror) {
		for id, p := range status.ofTopic(topic) {
			tp := kafka.TopicPartition{Topic: topic.Name, Partition: int32(id)}
			for _, c := range p.Commits {
				r.commits[c.ProducerID] = append(r.commits[c.ProducerID], commitIn{c, tp})
			}
			if state.State.IsReadOnly() && p.CompleteAtMs < second.completeAtMs {
				second.tp = tp
				second.completeAtMs = p.CompleteAtMs
			}
			if second.completeAtMs < first.completeAtMs {
				*first, *second = *second, *first
			}
		}
	}
	return r
}

func (r *reporter) outcome(topic *metadata.Topic) mirrortag.Outcome {
	o := mirrortag.Outcome{
		Topic: topic.Name, ListedAtMs: r.sync.ListedAtMs,
		SyncedAtMs: r.sync.SyncedAtMs, OffsetsAhead: r.sync.OffsetsAhead,
	}
	for id, p := range r.ofTopic(topic) {
		tp := kafka.TopicPartition{Topic: topic.Name, Partition: int32(id)}
		o.Partitions = append(o.Partitions, p.Partition)
		o.ExceedsRetention = o.ExceedsRetention || p.ExceedsRetention
		if p.Halt != "" {
			o.SyncedAtMs = 0 // The offsets have not been copied since the halt.
		}
		for _, open := range p.Open {
			o.Aborted = append(o.Aborted, mirrortag.Transaction{
				Partition: tp.Partition, ProducerID: int64(open.ProducerID),
				FirstOffset: int64(open.CurrentTxnFirstOffset), CommittedIn: r.committedIn(tp, open),
			})
		}
		other := r.stalest[0]
		if other.tp == tp {
			other = r.stalest[1]
		}
		for _, c := range p.Commits {
			if c.AtMs >= other.completeAtMs {
				o.UncertainProducers = append(o.UncertainProducers, int64(c.ProducerID))
			}
		}
	}
	// The outcome is stored in the metadata, so its size is limited. The partial transactions matter most.
	sorts.SortStableFunc(o.Aborted, func(a, b mirrortag.Transaction) int {
		return min(len(b.CommittedIn), 1) - min(len(a.CommittedIn), 1)
	})
	sorts.Sort(o.UncertainProducers)
	o.Aborted = limitList(o.Aborted)
	o.UncertainProducers = limitList(slices.Compact(o.UncertainProducers))
	return o
}

func limitList[T any](list []T) []T { return list[:min(len(list), maxListed)] }

// committedIn returns the other partitions in which the producer of an open transaction has committed since it wrote
// to tp. With transaction version 2, such a marker has a higher epoch. With version 1, only the time can tell.
func (r *reporter) committedIn(tp kafka.TopicPartition, open producerstate.Entry) (partitions []string) {
	for _, c := range r.commits[open.ProducerID] {
		isLaterInEpoch := c.Epoch == open.ProducerEpoch && c.AtMs >= open.LastTimestamp
		isLater := c.Epoch > open.ProducerEpoch || isLaterInEpoch
		if isLater && c.tp != tp && len(partitions) < maxCommittedIn {
			partitions = append(partitions, c.tp.String())
		}
	}
	return partitions
}

package instance

import (
	"context"
	"fmt"
	"log/slog"
	"slices"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/twmb/franz-go/pkg/kgo"

	"moldau.dev/moldau/internal/client"
	"moldau.dev/moldau/internal/kafka/fetch"
	"moldau.dev/moldau/internal/streams/state"
	"moldau.dev/moldau/internal/streams/task"
)

// localStore is the copy of a store on this instance's disk, together with its position in the changelog.
type localStore struct {
	*state.Store
	definition *task.Store
	// changelog holds one partition for the store of a task, and all partitions for a global store. The slices ends and
	// cursors, and the offsets of the checkpoint, have the same indexes.
	changelog []topicPartition
	// ends holds the highest known end offsets.
	ends    []int64
	cursors []*cursor
	// leaders holds the leaders that the partitions had when the store began to follow them.
	leaders []fetch.Leader
	// onNullKey, if not nil, receives the records that are ignored because they have no key.
	onNullKey func(*kgo.Record)
	// confirmed is the position after the records of the current commit.
	confirmed fetch.Position
}

// minCheckedAge is the age below which a checkpoint is trusted without asking for the topic's delete.retention.ms.
const minCheckedAge = 2 * flushInterval

// position returns the position of the checkpoint in changelog[i].
func (s *localStore) position(i int) fetch.Position {
	checkpoint := s.Checkpoint()
	return fetch.NewPosition(checkpoint.Offsets[i], checkpoint.Epochs[i])
}

// staleReason says why the store cannot be continued from its checkpoint. It returns "" if it can.
func (s *localStore) staleReason(ctx context.Context, l logs) (string, error) {
	checkpoint, topic := s.Checkpoint(), l.topics[s.definition.Changelog]
	switch {
	case checkpoint.TopicID != topic.ID || len(checkpoint.Offsets) != len(s.changelog):
		return "its changelog was re-created or has more partitions", nil
	case checkpoint.Epochs != nil && checkpoint.Cluster != topic.Cluster:
		return "it belongs to another cluster, for example the one before a restore", nil
	}
	behind := false
	for i, offset := range checkpoint.Offsets {
		switch r := l.ranges[s.changelog[i]]; {
		case offset > r.end:
			return "it is ahead of its changelog", nil
		case offset < r.start:
			return "retention has deleted changelog records that it lacks", nil
		case offset+1 < r.end: // The last offset may be the marker of the store's own transaction.
			behind = true
		}
	}
	for i, epoch := range checkpoint.Epochs {
		if found, end, err := l.epochEnd(ctx, s.changelog[i], epoch); err != nil {
			return "", err
		} else if found != epoch || end < checkpoint.Offsets[i] {
			return "it has records that its changelog has lost", nil
		}
	}
	age := time.Since(checkpoint.Time)
	if behind && age > minCheckedAge && age > l.cluster.tombstoneRetention(ctx, s.definition.Changelog) {
		return "it is so old that compaction may have removed deletions that it lacks", nil
	}
	return "", nil
}

// prepare writes a checkpoint from which the store can follow its changelog. staleReason is the result of that
// method. If it is not empty, prepare empties the store, so that it is restored from the start of its changelog.
func (s *localStore) prepare(logger *slog.Logger, staleReason string, l logs) error {
	checkpoint, topic := s.Checkpoint(), l.topics[s.definition.Changelog]
	switch {
	case staleReason == "" && checkpoint.Epochs != nil:
		return nil
	case staleReason == "":
		// The checkpoint is from release 0.2. Its epochs stay unknown until the next record, because the log
		// forgets the leader's epoch if that gets no record.
		checkpoint.Cluster, checkpoint.Epochs = topic.Cluster, slices.Repeat([]int32{-1}, len(s.changelog))
		return s.Commit(checkpoint)
	case checkpoint.Offsets != nil:
		logger.Info("Discarding the local copy of a store", "changelog", s.changelog[0].String(), "reason", staleReason)
	}
	checkpoint = state.Checkpoint{TopicID: topic.ID, Cluster: topic.Cluster, Time: time.Now()}
	for _, tp := range s.changelog {
		checkpoint.Offsets = append(checkpoint.Offsets, l.ranges[tp].start)
		checkpoint.Epochs = append(checkpoint.Epochs, -1)
		checkpoint.Skipped += l.ranges[tp].start
	}
	return s.Clear(checkpoint)
}

// follow applies the changelog from the checkpoint on, until stopFollowing is called. restored counts the records.
func (s *localStore) follow(f *fetcher, ranges map[topicPartition]offsetRange, restored prometheus.Counter) {
	s.ends, s.leaders = nil, f.topics[s.definition.Changelog].Leaders
	for i, tp := range s.changelog {
		c := &cursor{topicPartition: tp, next: s.position(i)}
		c.deliver = func(fetched task.Fetched) error {
			restored.Add(float64(len(fetched.Records)))
			f.hasRestored = f.hasRestored || len(fetched.Records) > 0
			s.ends[i] = max(s.ends[i], fetched.End)
			return s.apply(i, fetched.Records, c.next)
		}
		s.ends, s.cursors = append(s.ends, ranges[tp].end), append(s.cursors, c)
		f.add(c)
	}
}

// hasNewLeader reports whether the changelog has had an election since follow. It may then never reach s.ends.
func (s *localStore) hasNewLeader(f *fetcher) bool {
	return slices.ContainsFunc(s.changelog, func(tp topicPartition) bool {
		return f.leaderEpoch(tp) != s.leaders[tp.partition].Epoch
	})
}

func (s *localStore) stopFollowing() {
	for _, c := range s.cursors {
		c.closed = true
	}
	s.cursors = nil
}

func (s *localStore) apply(i int, records []*kgo.Record, next fetch.Position) error {
	if next.Offset == s.Checkpoint().Offsets[i] {
		return nil
	}
	recordsEnd := s.Checkpoint().RecordsEnd
	for _, r := range records {
		recordsEnd = r.Offset + 1
		if r.Key == nil {
			if s.onNullKey != nil {
				s.onNullKey(r)
			}
			continue // Only the topic of a global table can have such a record, and no lookup could find it.
		}
		if err := s.definition.Layout.Restore(s.Store, task.ChangeOf(r)); err != nil {
			return fatal(client.WithHint(fmt.Errorf("restore offset %d of %s: %w", r.Offset, s.changelog[i], err),
				"another kind of store has written this changelog; rename the store, or run 'moldau streams reset'"))
		}
	}
	return s.commitAt(i, next, recordsEnd)
}

// commitAt commits the store's changes, which bring it to the given position in changelog[i].
func (s *localStore) commitAt(i int, next fetch.Position, recordsEnd int64) error {
	checkpoint := s.Checkpoint()
	checkpoint.Offsets, checkpoint.Epochs = slices.Clone(checkpoint.Offsets), slices.Clone(checkpoint.Epochs)
	checkpoint.Offsets[i], checkpoint.Epochs[i] = next.Offset, next.Epoch()
	checkpoint.RecordsEnd, checkpoint.Time = recordsEnd, time.Now()
	if err := s.Commit(checkpoint); err != nil {
		return fatal(fmt.Errorf("write store %s to the state directory: %w", s.definition.Name, err))
	}
	return nil
}

// hasEntries reports whether the store has a committed entry. It ignores keys that start with two bytes 0xff.
func (s *localStore) hasEntries() bool {
	for range s.NewReader().Scan(nil, []byte{0xff, 0xff}) {
		return true
	}
	return false
}

// lag returns the number of changelog offsets that the store is known to lack.
func (s *localStore) lag() (lag int64) {
	for i, end := range s.ends {
		lag += max(0, end-s.Checkpoint().Offsets[i])
	}
	return lag
}

// hasAll reports whether a map has an element for each partition.
func hasAll[V any](m map[topicPartition]V, partitions []topicPartition) bool {
	return !slices.ContainsFunc(partitions, func(tp topicPartition) bool {
		_, ok := m[tp]
		return !ok
	})
}

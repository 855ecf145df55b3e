package instance

import (
	"context"
	"fmt"
	"log/slog"
	"slices"
	"time"

	"github.com/google/uuid"
	"github.com/prometheus/client_golang/prometheus"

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
}

// minCheckedAge is the age below which a checkpoint is trusted without asking for the topic's delete.retention.ms.
const minCheckedAge = 2 * flushInterval

// staleReason says why the store cannot be continued from its checkpoint. It returns "" if it can.
func (s *localStore) staleReason(
	ctx context.Context, c *cluster, topicID uuid.UUID, ranges map[topicPartition]offsetRange,
) string {
	checkpoint := s.Checkpoint()
	if checkpoint.TopicID != topicID || len(checkpoint.Offsets) != len(s.changelog) {
		return "its changelog was re-created or has more partitions"
	}
	behind := false
	for i, offset := range checkpoint.Offsets {
		switch r := ranges[s.changelog[i]]; {
		case offset > r.end:
			return "it is ahead of its changelog"
		case offset < r.start:
			return "retention has deleted changelog records that it lacks"
		case offset+1 < r.end: // The last offset may be the marker of the store's own transaction.
			behind = true
		}
	}
	age := time.Since(checkpoint.Time)
	if behind && age > minCheckedAge && age > c.tombstoneRetention(ctx, s.definition.Changelog) {
		return "it is so old that compaction may have removed deletions that it lacks"
	}
	return ""
}

// clear empties the store, so that it is restored from the start of its changelog.
func (s *localStore) clear(
	logger *slog.Logger, reason string, topicID uuid.UUID, ranges map[topicPartition]offsetRange,
) error {
	if s.Checkpoint().Offsets != nil {
		logger.Info("Discarding the local copy of a store", "changelog", s.changelog[0].String(), "reason", reason)
	}
	checkpoint := state.Checkpoint{TopicID: topicID, Time: time.Now()}
	for _, tp := range s.changelog {
		checkpoint.Offsets = append(checkpoint.Offsets, ranges[tp].start)
	}
	return s.Clear(checkpoint)
}

// follow applies the changelog from the checkpoint on, until stopFollowing is called. restored counts the records.
func (s *localStore) follow(f *fetcher, ranges map[topicPartition]offsetRange, restored prometheus.Counter) {
	s.ends = nil
	for i, tp := range s.changelog {
		c := &cursor{topicPartition: tp, next: fetch.Position{Offset: s.Checkpoint().Offsets[i]}}
		c.deliver = func(fetched task.Fetched) error {
			restored.Add(float64(len(fetched.Records)))
			s.ends[i] = max(s.ends[i], fetched.End)
			return s.apply(i, fetched)
		}
		s.ends, s.cursors = append(s.ends, ranges[tp].end), append(s.cursors, c)
		f.add(c)
	}
}

func (s *localStore) stopFollowing() {
	for _, c := range s.cursors {
		c.closed = true
	}
	s.cursors = nil
}

func (s *localStore) apply(i int, fetched task.Fetched) error {
	if fetched.Next == s.Checkpoint().Offsets[i] {
		return nil
	}
	for _, r := range fetched.Records {
		if r.Key == nil {
			continue // Only the topic of a global table can have such a record, and no lookup could find it.
		}
		if err := s.definition.Layout.Restore(s.Store, task.ChangeOf(r)); err != nil {
			return fatal(client.WithHint(fmt.Errorf("restore offset %d of %s: %w", r.Offset, s.changelog[i], err),
				"another kind of store has written this changelog; rename the store, or run 'moldau streams reset'"))
		}
	}
	return s.commitAt(i, fetched.Next)
}

// commitAt commits the store's changes, which bring it to the given offset of changelog[i].
func (s *localStore) commitAt(i int, offset int64) error {
	checkpoint := s.Checkpoint()
	checkpoint.Offsets, checkpoint.Time = slices.Clone(checkpoint.Offsets), time.Now()
	checkpoint.Offsets[i] = offset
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

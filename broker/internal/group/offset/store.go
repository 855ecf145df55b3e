package offset

import (
	"cmp"
	"maps"
	"slices"

	"moldau.dev/moldau/broker/internal/coordinator"
	"moldau.dev/moldau/internal/kafka"
)

// Key identifies the group and partition of a committed offset.
type Key struct {
	Group     string
	Topic     string
	Partition int32
}

// NoExpiry is the ExpireTimestamp of offsets that were committed without an explicit retention time.
const NoExpiry int64 = -1

// Committed is one committed offset.
type Committed struct {
	Offset kafka.Offset
	// LeaderEpoch is the leader epoch of the last consumed record, or NoLeaderEpoch.
	LeaderEpoch kafka.LeaderEpoch
	// Metadata is an opaque string that the client supplies.
	Metadata string
	// CommitTimestamp is the Unix time of the commit in milliseconds.
	CommitTimestamp int64
	// ExpireTimestamp is the Unix time in milliseconds at which the offset expires, if a client older than KIP-211
	// requested a retention time. Otherwise it is NoExpiry.
	ExpireTimestamp int64
	// TopicID is zero in records of old brokers.
	TopicID kafka.UUID

	// recordOffset is the position of the commit in the log.
	recordOffset kafka.Offset
	progress     progress
}

// Store holds the offsets of the groups of one shard. Not safe for concurrent use.
type Store struct {
	journal   *coordinator.Journal
	committed groups
	// pending are the offsets of open transactions, by producer.
	pending map[kafka.ProducerID]groups
	// open indexes the producers that have a pending offset, by group and partition.
	open map[string]map[topicPartition]map[kafka.ProducerID]struct{}
}

type topicPartition struct {
	topic     string
	partition int32
}

// groups are offsets by group, topic and partition. No inner map is empty.
type groups map[string]map[string]map[int32]Committed

// NewStore returns an empty store that records its changes in the journal.
func NewStore(journal *coordinator.Journal) *Store {
	return &Store{
		journal:   journal,
		committed: make(groups),
		pending:   make(map[kafka.ProducerID]groups),
		open:      make(map[string]map[topicPartition]map[kafka.ProducerID]struct{}),
	}
}

// Replay applies the commit record at log offset at. A nil value is a tombstone, which also drops pending offsets.
func (s *Store) Replay(at kafka.Offset, producer coordinator.Producer, k Key, value *Committed) {
	tp := topicPartition{k.Topic, k.Partition}
	switch {
	case value == nil:
		s.committed.remove(s.journal, k)
		for id := range s.open[k.Group][tp] {
			s.removePending(id, k)
		}
		s.closeAll(k.Group, tp)
	case producer == coordinator.NoProducer:
		v := *value
		v.recordOffset = at
		s.committed.put(s.journal, k, v)
	default:
		v := *value
		v.recordOffset = at
		if s.pending[producer.ID] == nil {
			coordinator.Set(s.journal, s.pending, producer.ID, make(groups))
		}
		s.pending[producer.ID].put(s.journal, k, v)
		s.openFor(k.Group, tp, producer.ID)
	}
}

// EndTransaction applies or discards the pending offsets of the producer's transaction.
func (s *Store) EndTransaction(id kafka.ProducerID, committed bool) {
	pending := s.pending[id]
	coordinator.Delete(s.journal, s.pending, id)
	for group, topics := range pending {
		for topic, partitions := range topics {
			for partition, v := range partitions {
				s.close(group, topicPartition{topic, partition}, id)
				k := Key{group, topic, partition}
				// A newer commit may have been replayed before this transaction's marker, so compare log positions.
				if old, ok := s.Get(k); committed && (!ok || v.recordOffset > old.recordOffset) {
					s.committed.put(s.journal, k, v)
				}
			}
		}
	}
}

// Get returns a committed offset.
func (s *Store) Get(k Key) (Committed, bool) {
	v, ok := s.committed[k.Group][k.Topic][k.Partition]
	return v, ok
}

// OfTopic returns a group's committed offsets for a topic, by partition. The map must not be modified, and is valid
// only until the store changes.
func (s *Store) OfTopic(group, topic string) map[int32]Committed { return s.committed[group][topic] }

// Pending reports whether an open transaction has committed an offset for k, so
// that the committed one is about to change.
func (s *Store) Pending(k Key) bool {
	return len(s.open[k.Group][topicPartition{k.Topic, k.Partition}]) > 0
}

// Empty reports whether the group has neither committed nor pending offsets.
func (s *Store) Empty(group string) bool {
	return len(s.committed[group]) == 0 && len(s.open[group]) == 0
}

// Len returns the number of offsets that the group has committed.
func (s *Store) Len(group string) int {
	n := 0
	for _, partitions := range s.committed[group] {
		n += len(partitions)
	}
	return n
}

// HasPending reports whether an open transaction has offsets for the group.
func (s *Store) HasPending(group string) bool { return len(s.open[group]) > 0 }

// Topics lists the topics the group has committed offsets for, sorted.
func (s *Store) Topics(group string) []string {
	return slices.Sorted(maps.Keys(s.committed[group]))
}

// Partitions lists the partitions of a topic the group has committed offsets
// for, sorted.
func (s *Store) Partitions(group, topic string) []int32 {
	return slices.Sorted(maps.Keys(s.committed[group][topic]))
}

// Keys returns the sorted keys of a group's committed and pending offsets. Deleting the group requires a tombstone for
// each.
func (s *Store) Keys(group string) []Key {
	var keys []Key
	for topic, partitions := range s.committed[group] {
		for partition := range partitions {
			keys = append(keys, Key{group, topic, partition})
		}
	}
	for tp := range s.open[group] {
		k := Key{group, tp.topic, tp.partition}
		if _, ok := s.Get(k); !ok {
			keys = append(keys, k)
		}
	}
	slices.SortFunc(keys, Key.compare)
	return keys
}

// OfTopics returns the keys of all groups' offsets for the deleted topics. It skips offsets with a different topic ID,
// which belong to another topic with the same name.
func (s *Store) OfTopics(deleted map[string]kafka.UUID) []Key {
	seen := make(map[Key]struct{})
	collect := func(gs groups) {
		for group, topics := range gs {
			for topic, id := range deleted {
				for partition, v := range topics[topic] {
					if v.TopicID.IsZero() || v.TopicID == id {
						seen[Key{group, topic, partition}] = struct{}{}
					}
				}
			}
		}
	}
	collect(s.committed)
	for _, pending := range s.pending {
		collect(pending)
	}
	return slices.SortedFunc(maps.Keys(seen), Key.compare)
}

func (k Key) compare(other Key) int {
	return cmp.Or(cmp.Compare(k.Group, other.Group), cmp.Compare(k.Topic, other.Topic), cmp.Compare(k.Partition, other.Partition))
}

func (gs groups) put(j *coordinator.Journal, k Key, v Committed) {
	topics := gs[k.Group]
	if topics == nil {
		topics = make(map[string]map[int32]Committed, 1)
		coordinator.Set(j, gs, k.Group, topics)
	}
	partitions := topics[k.Topic]
	if partitions == nil {
		partitions = make(map[int32]Committed, 1)
		coordinator.Set(j, topics, k.Topic, partitions)
	}
	v.progress = partitions[k.Partition].progress.after(v)
	coordinator.Set(j, partitions, k.Partition, v)
}

func (gs groups) remove(j *coordinator.Journal, k Key) {
	topics := gs[k.Group]
	partitions := topics[k.Topic]
	coordinator.Delete(j, partitions, k.Partition)
	if len(partitions) == 0 {
		coordinator.Delete(j, topics, k.Topic)
	}
	if len(topics) == 0 {
		coordinator.Delete(j, gs, k.Group)
	}
}

func (s *Store) removePending(id kafka.ProducerID, k Key) {
	if s.pending[id].remove(s.journal, k); len(s.pending[id]) == 0 {
		coordinator.Delete(s.journal, s.pending, id)
	}
}

func (s *Store) openFor(group string, tp topicPartition, id kafka.ProducerID) {
	if s.open[group] == nil {
		coordinator.Set(s.journal, s.open, group, make(map[topicPartition]map[kafka.ProducerID]struct{}))
	}
	if s.open[group][tp] == nil {
		coordinator.Set(s.journal, s.open[group], tp, make(map[kafka.ProducerID]struct{}))
	}
	coordinator.Set(s.journal, s.open[group][tp], id, struct{}{})
}

func (s *Store) close(group string, tp topicPartition, id kafka.ProducerID) {
	coordinator.Delete(s.journal, s.open[group][tp], id)
	if len(s.open[group][tp]) == 0 {
		s.closeAll(group, tp)
	}
}

func (s *Store) closeAll(group string, tp topicPartition) {
	coordinator.Delete(s.journal, s.open[group], tp)
	if len(s.open[group]) == 0 {
		coordinator.Delete(s.journal, s.open, group)
	}
}

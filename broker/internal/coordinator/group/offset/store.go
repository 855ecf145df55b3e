package offset

import (
	"cmp"
	"maps"
	"slices"

	"moldau.dev/moldau/broker/internal/coordinator"
	"moldau.dev/moldau/internal/base/sorts"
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
	// TopicID is the ID of the topic. It is zero in records that old brokers wrote.
	TopicID kafka.UUID
	// IsMirrored is true if a mirror has stored the offset, and not a client of this cluster.
	IsMirrored bool

	// recordOffset is the offset of the commit's record in __consumer_offsets.
	recordOffset kafka.Offset
	progress     progress
}

// Store holds the committed offsets of the groups of one shard. It is not safe for concurrent use.
type Store struct {
	journal   *coordinator.Journal
	committed offsetsByGroup
	// pending holds the offsets of open transactions, by producer ID.
	pending map[kafka.ProducerID]offsetsByGroup
	// pendingProducers indexes the producers that have a pending offset, by group and partition.
	pendingProducers map[string]map[topicPartition]map[kafka.ProducerID]struct{}
}

type topicPartition struct {
	topic     string
	partition int32
}

// offsetsByGroup maps a group, topic and partition to a committed offset. No inner map is empty.
type offsetsByGroup map[string]map[string]map[int32]Committed

// NewStore returns an empty store that records its changes in the journal.
func NewStore(journal *coordinator.Journal) *Store {
	return &Store{
		journal:          journal,
		committed:        make(offsetsByGroup),
		pending:          make(map[kafka.ProducerID]offsetsByGroup),
		pendingProducers: make(map[string]map[topicPartition]map[kafka.ProducerID]struct{}),
	}
}

// Replay applies the commit record at log offset at. A nil value is a tombstone, which also drops pending offsets.
func (s *Store) Replay(at kafka.Offset, producer coordinator.Producer, k Key, value *Committed) {
	tp := topicPartition{k.Topic, k.Partition}
	switch {
	case value == nil:
		s.committed.remove(s.journal, k)
		for id := range s.pendingProducers[k.Group][tp] {
			s.removePending(id, k)
		}
		s.unindexAllPending(k.Group, tp)
	case producer == coordinator.NoProducer:
		v := *value
		v.recordOffset = at
		s.committed.put(s.journal, k, v)
	default:
		v := *value
		v.recordOffset = at
		if s.pending[producer.ID] == nil {
			coordinator.Set(s.journal, s.pending, producer.ID, make(offsetsByGroup))
		}
		s.pending[producer.ID].put(s.journal, k, v)
		s.indexPending(k.Group, tp, producer.ID)
	}
}

// EndTransaction applies or discards the pending offsets of the producer's transaction.
func (s *Store) EndTransaction(id kafka.ProducerID, committed bool) {
	pending := s.pending[id]
	coordinator.Delete(s.journal, s.pending, id)
	for group, topics := range pending {
		for topic, partitions := range topics {
			for partition, v := range partitions {
				s.unindexPending(group, topicPartition{topic, partition}, id)
				k := Key{group, topic, partition}
				// A newer commit may have been replayed before this transaction's marker. Keep the commit whose record
				// is later in the log.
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

// IsPending reports whether an open transaction has an offset for k, which may soon replace the committed offset.
func (s *Store) IsPending(k Key) bool {
	return len(s.pendingProducers[k.Group][topicPartition{k.Topic, k.Partition}]) > 0
}

// IsEmpty reports whether the group has neither committed nor pending offsets.
func (s *Store) IsEmpty(group string) bool {
	return len(s.committed[group]) == 0 && len(s.pendingProducers[group]) == 0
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
func (s *Store) HasPending(group string) bool { return len(s.pendingProducers[group]) > 0 }

// Topics returns the sorted topics for which the group has committed offsets.
func (s *Store) Topics(group string) []string {
	return sorts.SortedKeys(s.committed[group])
}

// Partitions returns the sorted partitions of a topic for which the group has committed offsets.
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
	for tp := range s.pendingProducers[group] {
		k := Key{group, tp.topic, tp.partition}
		if _, ok := s.Get(k); !ok {
			keys = append(keys, k)
		}
	}
	slices.SortFunc(keys, Key.compare)
	return keys
}

// KeysOfDeletedTopics returns the keys of all groups' offsets for the deleted topics. It skips offsets with a different
// topic ID, which belong to another topic with the same name.
func (s *Store) KeysOfDeletedTopics(deleted map[string]kafka.UUID) []Key {
	seen := make(map[Key]struct{})
	collect := func(gs offsetsByGroup) {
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
	return cmp.Or(cmp.Compare(k.Group, other.Group), cmp.Compare(k.Topic, other.Topic),
		cmp.Compare(k.Partition, other.Partition))
}

func (gs offsetsByGroup) put(j *coordinator.Journal, k Key, v Committed) {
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

func (gs offsetsByGroup) remove(j *coordinator.Journal, k Key) {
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
	s.pending[id].remove(s.journal, k)
	if len(s.pending[id]) == 0 {
		coordinator.Delete(s.journal, s.pending, id)
	}
}

func (s *Store) indexPending(group string, tp topicPartition, id kafka.ProducerID) {
	if s.pendingProducers[group] == nil {
		coordinator.Set(s.journal, s.pendingProducers, group, make(map[topicPartition]map[kafka.ProducerID]struct{}))
	}
	if s.pendingProducers[group][tp] == nil {
		coordinator.Set(s.journal, s.pendingProducers[group], tp, make(map[kafka.ProducerID]struct{}))
	}
	coordinator.Set(s.journal, s.pendingProducers[group][tp], id, struct{}{})
}

func (s *Store) unindexPending(group string, tp topicPartition, id kafka.ProducerID) {
	coordinator.Delete(s.journal, s.pendingProducers[group][tp], id)
	if len(s.pendingProducers[group][tp]) == 0 {
		s.unindexAllPending(group, tp)
	}
}

func (s *Store) unindexAllPending(group string, tp topicPartition) {
	coordinator.Delete(s.journal, s.pendingProducers[group], tp)
	if len(s.pendingProducers[group]) == 0 {
		coordinator.Delete(s.journal, s.pendingProducers, group)
	}
}

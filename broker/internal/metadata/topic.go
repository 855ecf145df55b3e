package metadata

import (
	"bytes"
	"cmp"
	"fmt"
	"iter"
	"slices"

	"moldau.dev/moldau/internal/kafka"
)

// Topic is a topic and its partitions in an Image. It never changes.
type Topic struct {
	Name string
	ID   kafka.UUID
	// blocks holds the partitions. It is sorted by block number.
	blocks        []numberedBlock
	numPartitions int
}

// numberedBlock is a block and its number, which is the ID of its partitions without the lowest blockBits bits.
type numberedBlock struct {
	number int32
	*block
}

// NumPartitions returns the number of partitions of the topic.
func (t *Topic) NumPartitions() int { return t.numPartitions }

// Partition returns the state of a partition of the topic, or nil if it does not exist. Each call returns a new
// pointer. The method is small enough to be inlined, so it allocates only if the caller keeps the result.
func (t *Topic) Partition(id int32) *Partition { return t.load(id, new(Partition)) }

// load sets p to the state of a partition and returns p. It returns nil if the partition does not exist.
func (t *Topic) load(id int32, p *Partition) *Partition {
	b, i := t.block(id)
	if !b.has(i) {
		return nil
	}
	b.load(i, p)
	return p
}

// block returns the block for a partition ID, or nil, and the index of the partition's slot.
func (t *Topic) block(id int32) (b *block, slot int) {
	if i, ok := t.findBlock(id >> blockBits); ok {
		b = t.blocks[i].block
	}
	return b, int(id & (blockSize - 1))
}

// findBlock returns the index at which a block is or belongs in t.blocks, and reports whether it is there.
func (t *Topic) findBlock(number int32) (int, bool) {
	// Partition IDs have no gaps, except while the records of a snapshot are replayed in another order.
	if i := int(number); i >= 0 && i < len(t.blocks) && t.blocks[i].number == number {
		return i, true
	}
	return slices.BinarySearchFunc(t.blocks, number, func(b numberedBlock, n int32) int {
		return cmp.Compare(b.number, n)
	})
}

// Partitions yields the partitions in order.
func (t *Topic) Partitions() iter.Seq2[int32, *Partition] {
	return func(yield func(int32, *Partition) bool) {
		for _, b := range t.blocks {
			for i := range b.slots {
				if !b.has(i) {
					continue
				}
				var p Partition
				b.load(i, &p)
				if !yield(b.number<<blockBits|int32(i), &p) {
					return
				}
			}
		}
	}
}

// Partition is the state of a partition in an Image. It never changes. Its slices share their memory with neighboring
// partitions, so copy them to keep them for long.
type Partition struct {
	Replicas         []kafka.NodeID // Replicas is ordered by leader preference.
	Directories      []kafka.UUID   // Directories holds the log directory of each replica, in the order of Replicas.
	ISR              []kafka.NodeID
	RemovingReplicas []kafka.NodeID
	AddingReplicas   []kafka.NodeID
	// ELR holds the eligible leader replicas, which have left the ISR but are known to have all committed data
	// (KIP-966).
	ELR []kafka.NodeID
	// LastKnownELR holds the replicas that had all committed data until they crashed, and the last leader of a
	// leaderless partition. They may have lost records that were not synced (KIP-966).
	LastKnownELR []kafka.NodeID
	// FormerISR holds the replicas that have left the ISR, the ELR and the last known ELR since a partition leader last
	// flushed its log to disk. If the other replicas lose unflushed data in a power failure, these replicas may have
	// the only copy of acknowledged records. Apache Kafka has no such list.
	FormerISR           []kafka.NodeID
	Leader              kafka.NodeID // Leader is kafka.NoNode if the partition has no leader.
	LeaderRecoveryState LeaderRecoveryState
	// MoveReason is set while a reassignment that the balancer started is in progress.
	MoveReason     MoveReason
	LeaderEpoch    kafka.LeaderEpoch
	PartitionEpoch kafka.PartitionEpoch
}

// HasReplica reports whether the node is one of the replicas.
func (p *Partition) HasReplica(node kafka.NodeID) bool { return slices.Contains(p.Replicas, node) }

// RecoveryCandidates returns the replicas outside the ISR that may hold the only copy of acknowledged records. These
// are the ELR, the last known ELR and the former ISR, sorted by ID.
func (p *Partition) RecoveryCandidates() []kafka.NodeID {
	return slices.Compact(slices.Sorted(slices.Values(slices.Concat(p.ELR, p.LastKnownELR, p.FormerISR))))
}

// losesReplica reports whether p has a replica that is not among the given ones.
func (p *Partition) losesReplica(replicas []kafka.NodeID) bool {
	return slices.ContainsFunc(p.Replicas, func(id kafka.NodeID) bool { return !slices.Contains(replicas, id) })
}

// HasPreferredLeader reports whether the first replica is the leader.
func (p *Partition) HasPreferredLeader() bool {
	return len(p.Replicas) > 0 && p.Leader == p.Replicas[0]
}

// IsReassigning reports whether a reassignment is under way.
func (p *Partition) IsReassigning() bool {
	return len(p.AddingReplicas) > 0 || len(p.RemovingReplicas) > 0
}

// ReplicationFactor returns the number of replicas that the partition has once its reassignment, if any, is complete.
func (p *Partition) ReplicationFactor() int { return len(p.Replicas) - len(p.RemovingReplicas) }

// Directory returns the log directory of a replica; ok is false for a node that
// is not a replica.
func (p *Partition) Directory(node kafka.NodeID) (dir kafka.UUID, ok bool) {
	i := slices.Index(p.Replicas, node)
	if i < 0 || i >= len(p.Directories) {
		return kafka.UUID{}, false
	}
	return p.Directories[i], true
}

// set replaces p with the state in the record.
func (p *Partition) set(r *PartitionRecord) error {
	dirs, err := replicaDirectories(r.Directories, len(r.Replicas))
	*p = Partition{
		Replicas:            r.Replicas,
		Directories:         dirs,
		ISR:                 r.ISR,
		RemovingReplicas:    r.RemovingReplicas,
		AddingReplicas:      r.AddingReplicas,
		ELR:                 r.ELR,
		LastKnownELR:        r.LastKnownELR,
		FormerISR:           r.FormerISR,
		MoveReason:          r.MoveReason,
		Leader:              r.Leader,
		LeaderRecoveryState: r.LeaderRecoveryState,
		LeaderEpoch:         r.LeaderEpoch,
		PartitionEpoch:      r.PartitionEpoch,
	}
	return err
}

// replicaDirectories validates that there is one log directory per replica. Records from before metadata.version
// 3.7-IV2 have no directories, so every replica gets kafka.MigratingDirectory.
func replicaDirectories(dirs []kafka.UUID, replicas int) ([]kafka.UUID, error) {
	if !slices.ContainsFunc(dirs, func(d kafka.UUID) bool { return d != kafka.MigratingDirectory }) {
		return slices.Repeat([]kafka.UUID{kafka.MigratingDirectory}, replicas), nil
	}
	if len(dirs) != replicas {
		return nil, fmt.Errorf("%d log directories for %d replicas", len(dirs), replicas)
	}
	return dirs, nil
}

// Merge returns the partition with the change applied.
func (p *Partition) Merge(r *PartitionChangeRecord) (*Partition, error) {
	next := *p
	return &next, next.apply(r)
}

// apply changes p as the record says. It replaces the slices of p, and does not modify their elements.
func (p *Partition) apply(r *PartitionChangeRecord) (err error) {
	p.PartitionEpoch++
	lists := p.nodeLists()
	for i, changed := range [numNodeLists][]kafka.NodeID{
		r.Replicas, r.ISR, r.RemovingReplicas, r.AddingReplicas, r.ELR, r.LastKnownELR, r.FormerISR,
	} {
		if changed != nil {
			*lists[i] = changed
		}
	}
	if r.Replicas != nil || r.AddingReplicas != nil || r.RemovingReplicas != nil {
		// A record that completes, cancels or replaces a reassignment clears the reason, even if it was written by a
		// controller that does not know the field.
		p.MoveReason = r.MoveReason
	}
	if r.Leader != LeaderUnchanged {
		p.Leader = r.Leader
		p.LeaderEpoch++
	}
	if r.LeaderRecoveryState != RecoveryUnchanged {
		p.LeaderRecoveryState = r.LeaderRecoveryState
	}
	if r.Directories != nil {
		p.Directories = r.Directories
	}
	if r.Directories != nil || r.Replicas != nil {
		p.Directories, err = replicaDirectories(p.Directories, len(p.Replicas))
	}
	return err
}

// Record returns the metadata record that holds the complete state of the partition.
func (p *Partition) Record(topicID kafka.UUID, id int32, v MetadataVersion) *PartitionRecord {
	r := &PartitionRecord{
		Version:             v.PartitionVersion(),
		PartitionID:         id,
		TopicID:             topicID,
		Replicas:            p.Replicas,
		ISR:                 p.ISR,
		RemovingReplicas:    p.RemovingReplicas,
		AddingReplicas:      p.AddingReplicas,
		Leader:              p.Leader,
		LeaderRecoveryState: p.LeaderRecoveryState,
		MoveReason:          p.MoveReason,
		LeaderEpoch:         p.LeaderEpoch,
		PartitionEpoch:      p.PartitionEpoch,
	}
	if v.DirectoriesSupported() {
		r.Directories = p.Directories
	}
	if v.ELRSupported() && len(p.ELR) > 0 {
		r.ELR = p.ELR
	}
	if v.ELRSupported() && len(p.LastKnownELR) > 0 {
		r.LastKnownELR = p.LastKnownELR
	}
	if len(p.FormerISR) > 0 {
		r.FormerISR = p.FormerISR
	}
	return r
}

// Equal reports whether both partitions have the same state.
func (p *Partition) Equal(q *Partition) bool {
	if p == q {
		return true
	}
	return p != nil && q != nil &&
		p.Leader == q.Leader && p.LeaderEpoch == q.LeaderEpoch && p.PartitionEpoch == q.PartitionEpoch &&
		p.LeaderRecoveryState == q.LeaderRecoveryState && p.MoveReason == q.MoveReason &&
		slices.Equal(p.Replicas, q.Replicas) && slices.Equal(p.Directories, q.Directories) &&
		slices.Equal(p.ISR, q.ISR) && slices.Equal(p.ELR, q.ELR) && slices.Equal(p.LastKnownELR, q.LastKnownELR) &&
		slices.Equal(p.FormerISR, q.FormerISR) &&
		slices.Equal(p.AddingReplicas, q.AddingReplicas) && slices.Equal(p.RemovingReplicas, q.RemovingReplicas)
}

// Equal reports whether both topics have the same name, ID and partitions.
func (t *Topic) Equal(u *Topic) bool {
	if t == u {
		return true
	}
	if t == nil || u == nil || t.Name != u.Name || t.ID != u.ID || t.NumPartitions() != u.NumPartitions() {
		return false
	}
	for id, p := range t.Partitions() {
		if !p.Equal(u.Partition(id)) {
			return false
		}
	}
	return true
}

func compareUUID(a, b kafka.UUID) int { return bytes.Compare(a[:], b[:]) }

package metadata

import (
	"errors"
	"iter"
	"maps"
	"slices"

	"moldau.dev/moldau/internal/base/sorts"
	"moldau.dev/moldau/internal/kafka"
)

// Delta replays records on top of an Image and tracks what they changed. It is not safe for concurrent use, but its
// base Image and the Images from Apply are.
//
// The records of a metadata transaction (KIP-868) take effect when the transaction ends. If a transaction is still open
// when Apply is called, it stays pending in the new Image and continues in the next Delta.
type Delta struct {
	base    *Image
	next    state
	changes changes
	// before is a copy of the next and changes fields, taken when the open metadata transaction began. It is nil if no
	// transaction is open.
	before *openTransaction
	// drafts holds the topics in next that may be changed in place. See freeze.
	drafts map[kafka.UUID]topicDraft
	// topics caches the result of Topics until the next record is replayed.
	topics []TopicChange
}

// freeze must be called before the topics in d.next become visible outside the Delta, or are saved for the abort of a
// transaction. Later records then change new copies.
func (d *Delta) freeze() { d.drafts = nil }

// changes identifies the parts of the metadata that records have modified.
type changes struct {
	// topics holds the IDs of the changed partitions of each changed topic. They are unordered and may be repeated.
	topics  map[kafka.UUID][]int32
	brokers map[kafka.NodeID]struct{}
	configs map[ConfigResource]struct{}
	quotas  bool
	acls    bool
	scram   bool
	tokens  bool
	// removedScram has the SCRAM credentials that were removed, even if they have been set again since.
	removedScram []scramKey
	// removedTopics holds the deleted topics, and former the partitions from which a replica was removed. They let
	// RemovedReplicas find the replicas that a broker no longer hosts.
	removedTopics []*Topic
	former        []formerReplicas
}

// formerReplicas lists the brokers that hosted a partition before one of its replicas was removed.
type formerReplicas struct {
	Replica
	brokers []kafka.NodeID
}

func newChanges() changes {
	return changes{
		topics:  map[kafka.UUID][]int32{},
		brokers: map[kafka.NodeID]struct{}{},
		configs: map[ConfigResource]struct{}{},
	}
}

// addPartitions records that a topic and the given partitions of it have changed.
func (c *changes) addPartitions(topicID kafka.UUID, ids ...int32) {
	list := c.topics[topicID]
	if len(list)+len(ids) > cap(list) {
		// Remove the duplicates before the list grows, so that its size depends on the partitions, not on the records.
		sorts.Sort(list)
		list = slices.Compact(list)
		list = slices.Grow(list, max(len(list)+len(ids), 2*blockSize))
	}
	c.topics[topicID] = append(list, ids...)
}

// addFormerReplicas records the replicas of p, which is about to lose one of them.
func (c *changes) addFormerReplicas(topicID kafka.UUID, id int32, p *Partition) {
	c.former = append(c.former, formerReplicas{Replica{topicID, id}, slices.Clone(p.Replicas)})
}

// merge adds the changes in other to c.
func (c *changes) merge(other *changes) {
	for id, partitions := range other.topics {
		c.addPartitions(id, partitions...)
	}
	maps.Copy(c.brokers, other.brokers)
	maps.Copy(c.configs, other.configs)
	c.quotas = c.quotas || other.quotas
	c.acls = c.acls || other.acls
	c.scram = c.scram || other.scram
	c.tokens = c.tokens || other.tokens
	c.removedScram = append(slices.Clip(c.removedScram), other.removedScram...)
	c.removedTopics = append(slices.Clip(c.removedTopics), other.removedTopics...)
	c.former = append(slices.Clip(c.former), other.former...)
}

// clone returns a deep copy of the changes.
func (c *changes) clone() changes {
	copied := newChanges()
	copied.merge(c)
	return copied
}

// NewDelta starts a Delta on top of base.
func NewDelta(base *Image) *Delta {
	d := &Delta{base: base, next: base.state, changes: newChanges()}
	if base.txn != nil {
		d.before = &openTransaction{state: base.state, changes: d.changes}
		d.next = base.txn.state
		d.changes = base.txn.changes.clone()
	}
	return d
}

// Base returns the Image the Delta started from.
func (d *Delta) Base() *Image { return d.base }

// InTransaction reports whether a metadata transaction is open.
func (d *Delta) InTransaction() bool { return d.before != nil }

// Apply returns the Image that results from the records replayed so far. offset and epoch are those of the last record.
// The Delta remains usable afterward.
func (d *Delta) Apply(offset kafka.Offset, epoch kafka.LeaderEpoch) *Image {
	d.freeze()
	im := &Image{state: d.next, offset: offset, epoch: epoch}
	if d.before != nil {
		im.state = d.before.state
		im.txn = &openTransaction{state: d.next, changes: d.changes.clone()}
	}
	return im
}

// Then returns a Delta that has the changes of d followed by those of next. The base Image of next must be the result
// of applying d. d must not be used afterward.
func (d *Delta) Then(next *Delta) *Delta {
	_, changed := d.visible()
	state, more := next.visible()
	changed.merge(more)
	return &Delta{base: d.base, next: *state, changes: *changed}
}

var (
	errNestedTransaction = errors.New("a metadata transaction began inside another transaction")
	errNoTransaction     = errors.New("cannot end a metadata transaction that has not begun")
)

func (d *Delta) begin() error {
	if d.before != nil {
		return errNestedTransaction
	}
	d.freeze()
	d.before = &openTransaction{state: d.next, changes: d.changes}
	d.changes = newChanges()
	return nil
}

func (d *Delta) end() error {
	if d.before == nil {
		return errNoTransaction
	}
	changed := d.before.changes
	changed.merge(&d.changes)
	d.changes = changed
	d.before = nil
	return nil
}

func (d *Delta) abort() error {
	if d.before == nil {
		return errNoTransaction
	}
	d.freeze()
	d.next = d.before.state
	d.changes = d.before.changes
	d.before = nil
	return nil
}

// visible returns the metadata state and its changes, excluding the records of an open transaction.
func (d *Delta) visible() (*state, *changes) {
	if d.before != nil {
		return &d.before.state, &d.before.changes
	}
	return &d.next, &d.changes
}

// TopicChange describes how one topic changed between two Images.
type TopicChange struct {
	// Old is nil for a new topic, and New is nil for a deleted topic. A topic that is deleted and re-created with the
	// same name results in two changes, because its ID differs.
	Old, New *Topic
	// Partitions lists the partitions that are new, changed or deleted, in order.
	Partitions []int32
}

// Topics returns the topics that changed, ordered by ID. Deleted topics come first, so that a name is released before
// it is reused. The caller must not modify the result.
func (d *Delta) Topics() []TopicChange {
	if d.topics != nil {
		return d.topics
	}
	d.freeze()
	next, changed := d.visible()
	var deleted, others []TopicChange
	for _, id := range sorts.SortedKeysFunc(changed.topics, compareUUID) {
		c := TopicChange{Old: d.base.TopicByID(id)}
		c.New, _ = treeGet(next.topicsByID, id)
		switch {
		case c.New == nil && c.Old == nil:
			// The topic was created and deleted within this Delta.
		case c.New == nil:
			for p := range c.Old.Partitions() {
				c.Partitions = append(c.Partitions, p)
			}
			deleted = append(deleted, c)
		default:
			c.Partitions = slices.Clone(changed.topics[id])
			sorts.Sort(c.Partitions)
			c.Partitions = slices.Compact(c.Partitions)
			others = append(others, c)
		}
	}
	d.topics = append(deleted, others...)
	return d.topics
}

// Replica identifies a broker's replica of a partition.
type Replica struct {
	TopicID   kafka.UUID
	Partition int32
}

// RemovedReplicas yields the replicas that a broker has lost because their topic was deleted or the partition was
// reassigned. It includes replicas that were both added and removed within the Delta.
func (d *Delta) RemovedReplicas(broker kafka.NodeID) iter.Seq[Replica] {
	next, changed := d.visible()
	left := func(r Replica, before []kafka.NodeID) bool {
		now, _ := treeGet(next.topicsByID, r.TopicID)
		return slices.Contains(before, broker) && (now == nil || !now.Partition(r.Partition).HasReplica(broker))
	}
	return func(yield func(Replica) bool) {
		for _, f := range changed.former {
			if left(f.Replica, f.brokers) && !yield(f.Replica) {
				return
			}
		}
		for _, t := range changed.removedTopics {
			for id, p := range t.Partitions() {
				if r := (Replica{t.ID, id}); left(r, p.Replicas) && !yield(r) {
					return
				}
			}
		}
	}
}

// Brokers lists the brokers that were registered, changed or unregistered.
func (d *Delta) Brokers() []kafka.NodeID {
	_, changed := d.visible()
	return sorts.SortedKeys(changed.brokers)
}

// Configs returns the resources whose configs changed, including deleted topics.
func (d *Delta) Configs() []ConfigResource {
	_, changed := d.visible()
	return sorts.SortedKeysFunc(changed.configs, ConfigResource.compare)
}

// ClientQuotasChanged reports whether a client quota changed.
func (d *Delta) ClientQuotasChanged() bool {
	_, c := d.visible()
	return c.quotas
}

// ACLsChanged reports whether an ACL was added or removed.
func (d *Delta) ACLsChanged() bool {
	_, c := d.visible()
	return c.acls
}

// ScramChanged reports whether a SCRAM credential changed.
func (d *Delta) ScramChanged() bool {
	_, c := d.visible()
	return c.scram
}

// ScramRemoved reports whether a record in this Delta removed the user's SCRAM credential for mechanism, even if a
// later record set a new one. It always returns false for a Delta created by Diff, which compares two images and sees
// no records.
func (d *Delta) ScramRemoved(mechanism int8, user string) bool {
	_, c := d.visible()
	return slices.Contains(c.removedScram, scramKey{mechanism, user})
}

// DelegationTokensChanged reports whether a delegation token changed.
func (d *Delta) DelegationTokensChanged() bool {
	_, c := d.visible()
	return c.tokens
}

// Diff returns the Delta from base to next, for an Image next that was loaded from a snapshot. Its cost is proportional
// to the size of both Images.
func Diff(base, next *Image) *Delta {
	d := &Delta{base: base, next: next.state, changes: newChanges()}
	for id := range changedKeys(base.topicsByID, next.topicsByID, (*Topic).Equal) {
		d.diffTopic(id)
	}
	for id := range changedKeys(base.brokers, next.brokers, equalDeep[*Broker]) {
		d.changes.brokers[id] = struct{}{}
	}
	for r := range changedKeys(base.configs, next.configs, maps.Equal[map[string]string, map[string]string]) {
		d.changes.configs[r] = struct{}{}
	}
	d.changes.quotas = !equalTrees(base.quotas, next.quotas, equalDeep[*ClientQuota])
	d.changes.acls = !equalTrees(base.acls, next.acls, equalDeep[*AccessControlEntryRecord])
	d.changes.scram = !equalTrees(base.scram, next.scram, equalDeep[*UserScramCredentialRecord])
	d.changes.tokens = !equalTrees(base.tokens, next.tokens, equalDeep[*DelegationTokenRecord])
	return d
}

func (d *Delta) diffTopic(id kafka.UUID) {
	d.changes.addPartitions(id)
	old := d.base.TopicByID(id)
	topic, ok := treeGet(d.next.topicsByID, id)
	if !ok {
		d.changes.removedTopics = append(d.changes.removedTopics, old)
		return
	}
	for i, p := range topic.Partitions() {
		var was *Partition
		if old != nil {
			was = old.Partition(i)
		}
		if was == nil || !p.Equal(was) {
			d.changes.addPartitions(id, i)
		}
		if was != nil && was.losesReplica(p.Replicas) {
			d.changes.addFormerReplicas(id, i, was)
		}
	}
}

// changedKeys yields the keys whose values differ between a and b, including keys that only one of them has.
func changedKeys[K, V any](a, b tree[K, V], equal func(V, V) bool) iter.Seq[K] {
	return func(yield func(K) bool) {
		for key, value := range treeAll(a) {
			if other, ok := treeGet(b, key); (!ok || !equal(value, other)) && !yield(key) {
				return
			}
		}
		for key := range treeAll(b) {
			if _, ok := treeGet(a, key); !ok && !yield(key) {
				return
			}
		}
	}
}

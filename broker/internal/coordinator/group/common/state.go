package common

import (
	"maps"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"moldau.dev/moldau/broker/internal/coordinator"
	"moldau.dev/moldau/internal/base/sorts"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/config"
	"moldau.dev/moldau/internal/kafka/extension/observed"
)

// FirstEpoch is the initial group epoch and assignment epoch of a new group.
const FirstEpoch = 1

// Base holds the state that consumer, share and streams groups have in common. M, T and C are the value types of a
// member's three records: its metadata, its target assignment, and its current assignment.
type Base[M, T, C Value] struct {
	ID  string
	Env *Env

	// These fields are the persistent state. The maps are keyed by member ID.
	Epoch        int32
	MetadataHash int64
	TargetMetadata
	Members map[string]M
	Targets map[string]T
	Current map[string]C
	// subscribers counts the subscriptions to each topic. topics caches the sorted names and the metadata hash of those
	// topics, and is replaced whenever the set changes.
	subscribers map[string]int
	topics      *topicCache

	// The following fields hold diagnostics, and are used only by Observe.
	History observed.History
	phase   string
	since   time.Time

	kind   *Kind
	config configCache
}

// topicCache caches the sorted names and the metadata hash of one set of subscribed topics.
type topicCache struct {
	names []string
	hash  int64
	// hashed is used to detect that hash is outdated. It is Env.changes + 1 as of the time when hash was computed, or 0
	// if hash has not been computed yet.
	hashed int
}

// configCache caches a group's effective configuration, together with the inputs from which it was resolved.
type configCache struct {
	*config.Group
	broker    *config.Broker
	overrides map[string]string
}

// NewBase returns the Base for a group that has no records yet.
func NewBase[M, T, C Value](kind *Kind, id string, env *Env) Base[M, T, C] {
	return Base[M, T, C]{
		ID:             id,
		Env:            env,
		kind:           kind,
		Epoch:          FirstEpoch,
		TargetMetadata: TargetMetadata{AssignmentEpoch: FirstEpoch},
		Members:        map[string]M{},
		Targets:        map[string]T{},
		Current:        map[string]C{},
		subscribers:    map[string]int{},
		topics:         &topicCache{},
	}
}

// Replay applies member and target assignment records, and ignores other records.
func (b *Base[M, T, C]) Replay(r Record) {
	switch j := b.Env.Journal; r.Type {
	case b.kind.Member:
		Put(j, b.Members, r)
	case b.kind.Target:
		Put(j, b.Targets, r)
	case b.kind.Current:
		Put(j, b.Current, r)
	case b.kind.TargetMetadata:
		v, ok := r.Value.(*TargetMetadata)
		if !ok {
			v = &TargetMetadata{AssignmentEpoch: FirstEpoch}
		}
		coordinator.Assign(j, &b.TargetMetadata, *v)
	}
}

// Put stores a record's value in m under the record's name, or deletes that entry for a tombstone.
func Put[V Value](j *coordinator.Journal, m map[string]V, r Record) {
	if v, ok := r.Value.(V); ok {
		coordinator.Set(j, m, r.Name, v)
	} else {
		coordinator.Delete(j, m, r.Name)
	}
}

// AddToCounter adds n to a counter in a map, and deletes the counter if it reaches zero. The journal records the change
// so that it can be rolled back. Call it only from Replay.
func AddToCounter[K comparable](j *coordinator.Journal, m map[K]int, key K, n int) {
	n += m[key]
	if n == 0 {
		coordinator.Delete(j, m, key)
	} else {
		coordinator.Set(j, m, key, n)
	}
}

// ReplayEpoch sets the group epoch and the metadata hash while a group metadata record is replayed.
func (b *Base[M, T, C]) ReplayEpoch(groupEpoch int32, metadataHash int64) {
	coordinator.Assign(b.Env.Journal, &b.Epoch, groupEpoch)
	coordinator.Assign(b.Env.Journal, &b.MetadataHash, metadataHash)
}

// ReplaySubscription updates the per-topic subscriber counts when the topics of a member, regular expression or
// topology change from before to after.
func (b *Base[M, T, C]) ReplaySubscription(before, after []string) {
	if slices.Equal(before, after) {
		return
	}
	j, had := b.Env.Journal, len(b.subscribers)
	for _, topic := range after {
		AddToCounter(j, b.subscribers, topic, 1)
	}
	peak := len(b.subscribers)
	for _, topic := range before {
		AddToCounter(j, b.subscribers, topic, -1)
	}
	if peak != had || peak != len(b.subscribers) {
		coordinator.Assign(j, &b.topics, &topicCache{})
	}
}

// Kind implements Group.
func (b *Base[M, T, C]) Kind() *Kind { return b.kind }

// Size implements Group.
func (b *Base[M, T, C]) Size() int { return len(b.Members) }

// Subscribed implements Group.
func (b *Base[M, T, C]) Subscribed(topic string) bool { return b.subscribers[topic] > 0 }

// TopicsDeleted implements Group. It does nothing, because the next heartbeat detects the change.
func (b *Base[M, T, C]) TopicsDeleted(time.Time, map[string]kafka.UUID) {}

// RecordStateChange notes, for diagnostics, the time at which the group started or finished rebalancing, and why it
// started. Call it at the end of an operation that wrote records.
func (b *Base[M, T, C]) RecordStateChange(now time.Time, state, reason string) {
	if state != "Stable" && state != "Empty" {
		state = "Rebalancing"
	}
	if state == b.phase {
		return
	}
	b.phase = state
	b.since = now
	if state == "Rebalancing" {
		b.History.Record(now, observed.Rebalance, observed.Client{}, reason)
	}
}

// Observe implements Group.
func (b *Base[M, T, C]) Observe(now time.Time) observed.Group {
	o := observed.Group{Topics: slices.Clone(b.Topics()), Events: b.History.Events(now)}
	if !b.since.IsZero() {
		o.InState = now.Sub(b.since)
	}
	return o
}

// MemberIDs returns the sorted member IDs.
func (b *Base[M, T, C]) MemberIDs() []string { return sorts.SortedKeys(b.Members) }

// Member returns a member's metadata, or UNKNOWN_MEMBER_ID.
func (b *Base[M, T, C]) Member(id string) (M, error) {
	m, ok := b.Members[id]
	if !ok {
		return m, kafka.Errorf(kerr.UnknownMemberID, "Member %s is not a member of group %s.", id, b.ID)
	}
	return m, nil
}

// Topics returns the sorted names of the subscribed topics. The caller must not modify the slice.
func (b *Base[M, T, C]) Topics() []string {
	if b.topics.names == nil && len(b.subscribers) > 0 {
		b.topics.names = sorts.SortedKeys(b.subscribers)
	}
	return b.topics.names
}

// Hash returns the current metadata hash of the subscribed topics. It is cached until the metadata or the subscriptions
// change.
func (b *Base[M, T, C]) Hash() int64 {
	if t := b.topics; t.hashed != b.Env.changes+1 {
		t.hash = b.Env.Hash(b.Topics())
		t.hashed = b.Env.changes + 1
	}
	return b.topics.hash
}

// Config returns the group's current effective configuration.
func (b *Base[M, T, C]) Config() *config.Group {
	broker, overrides := b.Env.Broker(), b.Env.Image.GroupConfig(b.ID)
	if broker != b.config.broker || !maps.Equal(overrides, b.config.overrides) {
		b.config = configCache{broker.ResolveGroup(overrides), broker, overrides}
	}
	return b.config.Group
}

// IsAssignmentDue reports whether the target assignment is outdated and the assignment interval has passed (KIP-1263).
// A timestamp in the future, from another coordinator's clock, counts as passed.
func (b *Base[M, T, C]) IsAssignmentDue(now time.Time, interval time.Duration) bool {
	age := now.UnixMilli() - b.AssignmentTimestamp
	return b.Epoch > b.AssignmentEpoch && (b.AssignmentTimestamp == 0 || age < 0 || age >= interval.Milliseconds())
}

// Write applies a record to the in-memory state and adds it to the batch that the current operation will append to the
// log. A nil value writes a tombstone.
func (b *Base[M, T, C]) Write(t RecordType, name string, v Value) {
	b.Env.Write(Record{Type: t, Group: b.ID, Name: name, Value: v})
}

// WriteTarget stores the target assignment for the group epoch. It writes a record only for members whose target is new
// or has changed.
func (b *Base[M, T, C]) WriteTarget(now time.Time, of func(memberID string) T, equal func(T, T) bool) {
	for _, id := range b.MemberIDs() {
		target := of(id)
		if old, ok := b.Targets[id]; !ok || !equal(old, target) {
			b.Write(b.kind.Target, id, target)
		}
	}
	b.Write(b.kind.TargetMetadata, "", &TargetMetadata{AssignmentEpoch: b.Epoch, AssignmentTimestamp: now.UnixMilli()})
}

// WriteRemoval writes the tombstones of a member.
func (b *Base[M, T, C]) WriteRemoval(memberID string) {
	b.Write(b.kind.Current, memberID, nil)
	b.Write(b.kind.Target, memberID, nil)
	b.Write(b.kind.Member, memberID, nil)
}

// TombstonesWith returns the tombstones of the members and the target assignment, in the order that Kafka requires,
// followed by one tombstone for each of the given types.
func (b *Base[M, T, C]) TombstonesWith(types ...RecordType) []Record {
	var records []Record
	add := func(t RecordType, names ...string) {
		for _, name := range names {
			records = append(records, Record{Type: t, Group: b.ID, Name: name})
		}
	}
	ids := b.MemberIDs()
	add(b.kind.Current, ids...)
	add(b.kind.Target, ids...)
	add(b.kind.TargetMetadata, "")
	add(b.kind.Member, ids...)
	for _, t := range types {
		add(t, "")
	}
	return records
}

// TimerKey returns the key of a member's timer, or of a group timer if memberID is empty.
func (b *Base[M, T, C]) TimerKey(kind coordinator.TimerKind, memberID string) coordinator.TimerKey {
	return coordinator.TimerKey{ID: b.ID, Kind: kind, Member: memberID}
}

// SetTimer arms a timer, replacing any earlier deadline.
func (b *Base[M, T, C]) SetTimer(kind coordinator.TimerKind, memberID string, now time.Time, after time.Duration) {
	b.Env.Timers.Set(b.TimerKey(kind, memberID), now, after)
}

package common

import (
	"maps"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"moldau.dev/moldau/broker/internal/coordinator"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/config"
	"moldau.dev/moldau/internal/kafka/extension/observed"
)

// FirstEpoch is the group epoch and the assignment epoch before the first record.
const FirstEpoch = 1

// Base is the part of a group that all kinds have. M, T and C are the values of a member's
// three records: its metadata, its target, and its current assignment.
type Base[M, T, C Value] struct {
	ID  string
	Env *Env

	// What the log says; the maps are by member id.
	Epoch        int32
	MetadataHash int64
	TargetMetadata
	Members map[string]M
	Targets map[string]T
	Current map[string]C
	// subscribers counts them by topic; topics is replaced whenever its keys change.
	subscribers map[string]int
	topics      *topics

	// Only for Observe.
	History observed.History
	phase   string
	since   time.Time

	kind   *Kind
	config resolved
}

// topics is what was worked out of one set of subscribed topics.
type topics struct {
	names []string
	hash  int64
	// hashed is 1 more than what Env.changes was then.
	hashed int
}

// resolved is a group's configuration, and what it was made of.
type resolved struct {
	*config.Group
	broker *config.Broker
	own    map[string]string
}

// NewBase gives that of a group of which the log says nothing yet.
func NewBase[M, T, C Value](kind *Kind, id string, env *Env) Base[M, T, C] {
	return Base[M, T, C]{
		ID: id, Env: env, kind: kind, Epoch: FirstEpoch, TargetMetadata: TargetMetadata{AssignmentEpoch: FirstEpoch},
		Members: map[string]M{}, Targets: map[string]T{}, Current: map[string]C{}, subscribers: map[string]int{}, topics: &topics{},
	}
}

// Replay applies the records of members and of the target, and passes over the others.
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

// Put replays a record into a map by its name.
func Put[V Value](j *coordinator.Journal, m map[string]V, r Record) {
	if v, ok := r.Value.(V); ok {
		coordinator.Set(j, m, r.Name, v)
	} else {
		coordinator.Delete(j, m, r.Name)
	}
}

// Count adds to a counter in a map, in Replay. Counters of 0 are not kept.
func Count[K comparable](j *coordinator.Journal, m map[K]int, key K, n int) {
	if n += m[key]; n == 0 {
		coordinator.Delete(j, m, key)
	} else {
		coordinator.Set(j, m, key, n)
	}
}

// ReplayEpoch applies what the metadata records of all kinds have.
func (b *Base[M, T, C]) ReplayEpoch(groupEpoch int32, metadataHash int64) {
	coordinator.Assign(b.Env.Journal, &b.Epoch, groupEpoch)
	coordinator.Assign(b.Env.Journal, &b.MetadataHash, metadataHash)
}

// ReplaySubscription notes that somebody (a member, a regular expression, a topology) stands for
// other topics than before.
func (b *Base[M, T, C]) ReplaySubscription(before, after []string) {
	if slices.Equal(before, after) {
		return
	}
	j, had := b.Env.Journal, len(b.subscribers)
	for _, topic := range after {
		Count(j, b.subscribers, topic, 1)
	}
	most := len(b.subscribers)
	for _, topic := range before {
		Count(j, b.subscribers, topic, -1)
	}
	if most != had || most != len(b.subscribers) {
		coordinator.Assign(j, &b.topics, &topics{})
	}
}

// Kind is Group's.
func (b *Base[M, T, C]) Kind() *Kind { return b.kind }

// Size is Group's.
func (b *Base[M, T, C]) Size() int { return len(b.Members) }

// Subscribed is Group's.
func (b *Base[M, T, C]) Subscribed(topic string) bool { return b.subscribers[topic] > 0 }

// TopicsDeleted is Group's: nothing follows before the next heartbeat.
func (b *Base[M, T, C]) TopicsDeleted(time.Time, map[string]kafka.UUID) {}

// NoteState is for the end of a decision that has written: it keeps the time at which the group came
// to rest or ceased to, and the reason for the latter.
func (b *Base[M, T, C]) NoteState(now time.Time, state, reason string) {
	if state != "Stable" && state != "Empty" {
		state = "Rebalancing"
	}
	if state == b.phase {
		return
	}
	if b.phase, b.since = state, now; state == "Rebalancing" {
		b.History.Note(now, observed.Rebalance, observed.Client{}, reason)
	}
}

// Observe is Group's.
func (b *Base[M, T, C]) Observe(now time.Time) observed.Group {
	o := observed.Group{Topics: slices.Clone(b.Topics()), Events: b.History.Events(now)}
	if !b.since.IsZero() {
		o.InState = now.Sub(b.since)
	}
	return o
}

// MemberIDs gives them sorted.
func (b *Base[M, T, C]) MemberIDs() []string { return slices.Sorted(maps.Keys(b.Members)) }

// Member returns a member's metadata, or UNKNOWN_MEMBER_ID.
func (b *Base[M, T, C]) Member(id string) (M, error) {
	m, ok := b.Members[id]
	if !ok {
		return m, kafka.Errorf(kerr.UnknownMemberID, "Member %s is not a member of group %s.", id, b.ID)
	}
	return m, nil
}

// Topics returns the subscribed ones, sorted, in a slice that nobody may change.
func (b *Base[M, T, C]) Topics() []string {
	if b.topics.names == nil && len(b.subscribers) > 0 {
		b.topics.names = slices.Sorted(maps.Keys(b.subscribers))
	}
	return b.topics.names
}

// Hash is what MetadataHash should be now. It costs nothing while nothing changes.
func (b *Base[M, T, C]) Hash() int64 {
	if t := b.topics; t.hashed != b.Env.changes+1 {
		t.hash, t.hashed = b.Env.Hash(b.Topics()), b.Env.changes+1
	}
	return b.topics.hash
}

// Config returns the group's configuration as it is now.
func (b *Base[M, T, C]) Config() *config.Group {
	broker, own := b.Env.Broker(), b.Env.Image.GroupConfig(b.ID)
	if broker != b.config.broker || !maps.Equal(own, b.config.own) {
		b.config = resolved{broker.ResolveGroup(own), broker, own}
	}
	return b.config.Group
}

// AssignmentDue reports whether the target is behind the group, and old enough to be replaced
// (KIP-1263). One from the future, by the clock of another coordinator, is.
func (b *Base[M, T, C]) AssignmentDue(now time.Time, interval time.Duration) bool {
	age := now.UnixMilli() - b.AssignmentTimestamp
	return b.Epoch > b.AssignmentEpoch && (b.AssignmentTimestamp == 0 || age < 0 || age >= interval.Milliseconds())
}

// Write adds a record to the decision, and replays it; a nil value is a tombstone.
func (b *Base[M, T, C]) Write(t RecordType, name string, v Value) {
	b.Env.Write(Record{Type: t, Group: b.ID, Name: name, Value: v})
}

// WriteTarget stores the target for the group epoch: of each member whose part is new or not equal.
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

// TombstonesWith returns those of members and target, in the order that Kafka insists on, and
// then one of each of the types.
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

// Timer names a timer of a member, or with "" of the group.
func (b *Base[M, T, C]) Timer(kind coordinator.TimerKind, memberID string) coordinator.TimerKey {
	return coordinator.TimerKey{ID: b.ID, Kind: kind, Member: memberID}
}

// SetTimer arms a timer, in place of an earlier setting.
func (b *Base[M, T, C]) SetTimer(kind coordinator.TimerKind, memberID string, now time.Time, after time.Duration) {
	b.Env.Timers.Set(b.Timer(kind, memberID), now, after)
}

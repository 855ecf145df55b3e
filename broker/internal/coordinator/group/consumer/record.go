package consumer

import (
	"slices"

	"moldau.dev/moldau/broker/internal/base/flex"
	"moldau.dev/moldau/broker/internal/coordinator/group/classic"
	"moldau.dev/moldau/broker/internal/coordinator/group/common"
	"moldau.dev/moldau/internal/base/sorts"
	"moldau.dev/moldau/internal/kafka"
)

const (
	metadataType          common.RecordType = 3
	partitionMetadataType common.RecordType = 4
	memberType            common.RecordType = 5
	targetMetadataType    common.RecordType = 6
	targetType            common.RecordType = 7
	currentType           common.RecordType = 8
	regexType             common.RecordType = 16
)

// Kind is the common.Kind of consumer groups.
var Kind = &common.Kind{
	Type:           "consumer",
	CommitsOffsets: true,
	New:            newGroup,
	Metadata:       metadataType,
	Member:         memberType,
	TargetMetadata: targetMetadataType,
	Target:         targetType,
	Current:        currentType,
	Formats: map[common.RecordType]common.Format{
		metadataType: {Name: "ConsumerGroupMetadata", New: func() common.Value { return new(Metadata) }},
		partitionMetadataType: {
			Name: "ConsumerGroupPartitionMetadata",
			New:  func() common.Value { return new(partitionMetadata) },
		},
		memberType: {
			Name:       "ConsumerGroupMemberMetadata",
			KeyHasName: true,
			New:        func() common.Value { return new(Member) },
		},
		targetMetadataType: {
			Name: "ConsumerGroupTargetAssignmentMetadata",
			New:  func() common.Value { return new(common.TargetMetadata) },
		},
		targetType: {
			Name:       "ConsumerGroupTargetAssignmentMember",
			KeyHasName: true,
			New:        func() common.Value { return new(common.Target) },
		},
		currentType: {
			Name:       "ConsumerGroupCurrentMemberAssignment",
			KeyHasName: true,
			New:        func() common.Value { return new(Current) },
		},
		regexType: {
			Name:       "ConsumerGroupRegularExpression",
			KeyHasName: true,
			New:        func() common.Value { return new(ResolvedRegex) },
		},
	},
}

// Metadata holds a group epoch and the hash of the subscribed topics in that epoch.
type Metadata struct {
	Epoch        int32
	MetadataHash int64
}

// Code implements common.Value.
func (v *Metadata) Code(c *flex.Codec) {
	c.Int32(&v.Epoch)
	c.Tags(flex.Tagged(0, v.MetadataHash != 0, func() { c.Int64(&v.MetadataHash) }))
}

// partitionMetadata is the record that Kafka 4.0 wrote instead of the metadata hash. Moldau writes only tombstones for
// it.
type partitionMetadata struct{}

func (*partitionMetadata) Code(*flex.Codec) {}

// Member is the metadata that a member has sent in its heartbeats.
type Member struct {
	InstanceID, RackID   *string
	ClientID, ClientHost string
	// Topics holds the sorted names of the subscribed topics. Regex is the subscribed regular expression, or empty.
	Topics             []string
	Regex              string
	RebalanceTimeoutMs int32
	Assignor           *string
	// Classic is nil unless the member uses the classic protocol.
	Classic *Classic
}

// Classic holds the JoinGroup fields of a classic-protocol member.
type Classic struct {
	SessionTimeoutMs int32
	// Protocols lists the protocols that the member supports. It is never empty.
	Protocols []classic.Protocol
}

// Code implements common.Value.
func (v *Member) Code(c *flex.Codec) {
	c.NullableString(&v.InstanceID)
	c.NullableString(&v.RackID)
	c.String(&v.ClientID)
	c.String(&v.ClientHost)
	c.Strings(&v.Topics)
	regex := &v.Regex
	c.NullableString(&regex)
	c.Int32(&v.RebalanceTimeoutMs)
	c.NullableString(&v.Assignor)
	// Always write the tagged field with the classic member metadata, even if it is null. Kafka would read an absent
	// field as a non-null default value.
	c.Tags(flex.Tagged(0, true, func() {
		present := v.Classic != nil
		c.Bool(&present)
		if !present {
			return
		}
		if c.Decoding() {
			v.Classic = new(Classic)
		}
		c.Int32(&v.Classic.SessionTimeoutMs)
		flex.Array(c, &v.Classic.Protocols, 3, func(p *classic.Protocol) {
			c.String(&p.Name)
			c.Bytes(&p.Metadata)
			c.Tags()
		})
		c.Tags()
	}))
	if c.Decoding() {
		v.Topics = sortAndDedup(v.Topics)
		v.Regex = text(regex)
		if v.Classic != nil && len(v.Classic.Protocols) == 0 {
			v.Classic = nil
		}
	}
}

func (v *Member) equal(w *Member) bool {
	return text(v.InstanceID) == text(w.InstanceID) && text(v.RackID) == text(w.RackID) &&
		text(v.Assignor) == text(w.Assignor) &&
		v.ClientID == w.ClientID && v.ClientHost == w.ClientHost && v.RebalanceTimeoutMs == w.RebalanceTimeoutMs &&
		v.Regex == w.Regex && slices.Equal(v.Topics, w.Topics) && v.Classic.equal(w.Classic)
}

func (v *Classic) equal(w *Classic) bool {
	if v == nil || w == nil {
		return v == w
	}
	return v.SessionTimeoutMs == w.SessionTimeoutMs &&
		slices.EqualFunc(v.Protocols, w.Protocols, classic.Protocol.Equal)
}

// MemberState is a member's progress towards its target assignment.
type MemberState int8

// These are the reconciliation states of a member.
const (
	// A Stable member has been assigned all partitions of the target assignment for its member epoch.
	Stable MemberState = iota
	// Unrevoked members must revoke partitions before they move to the next epoch.
	Unrevoked
	// Unreleased members are waiting for partitions that other members still own.
	Unreleased
)

// Current is a member's current assignment and epoch.
type Current struct {
	MemberEpoch, PreviousMemberEpoch int32
	State                            MemberState
	// Assigned holds the member's assigned partitions. Revoking holds the partitions that it must revoke and may still
	// own.
	Assigned, Revoking OwnedPartitions
}

// Code implements common.Value.
func (v *Current) Code(c *flex.Codec) {
	c.Int32(&v.MemberEpoch)
	c.Int32(&v.PreviousMemberEpoch)
	c.Int8((*int8)(&v.State))
	v.Assigned.code(c, v.MemberEpoch)
	v.Revoking.code(c, v.MemberEpoch)
	c.Tags()
}

// assignmentEpochOf returns the epoch in which the member received a partition that is assigned or being revoked.
func (v *Current) assignmentEpochOf(p common.Partition) (since int32, ok bool) {
	if since, ok = v.Assigned.find(p); ok {
		return since, true
	}
	return v.Revoking.find(p)
}

// all returns the member's assigned and revoking partitions.
func (v *Current) all() common.Assignment {
	return common.NewAssignment(append(v.Assigned.Partitions(), v.Revoking.Partitions()...))
}

// OwnedPartition is a partition together with the member epoch in which it was assigned (KIP-1251).
type OwnedPartition struct {
	common.Partition
	Since int32
}

// OwnedPartitions is a list of owned partitions with their assignment epochs, sorted by partition.
type OwnedPartitions []OwnedPartition

func newOwnedPartitions(a common.Assignment, since int32) OwnedPartitions {
	h := make(OwnedPartitions, len(a))
	for i, p := range a {
		h[i] = OwnedPartition{p, since}
	}
	return h
}

// Partitions returns the partitions without their epochs.
func (h OwnedPartitions) Partitions() common.Assignment {
	a := make(common.Assignment, len(h))
	for i := range h {
		a[i] = h[i].Partition
	}
	return a
}

func (h OwnedPartitions) find(p common.Partition) (since int32, ok bool) {
	i, ok := slices.BinarySearchFunc(h, p, OwnedPartition.Compare)
	if !ok {
		return 0, false
	}
	return h[i].Since, true
}

func (h OwnedPartitions) split(keep func(common.Partition) bool) (kept, others OwnedPartitions) {
	for _, holding := range h {
		if keep(holding.Partition) {
			kept = append(kept, holding)
		} else {
			others = append(others, holding)
		}
	}
	return kept, others
}

func (h OwnedPartitions) sort() {
	slices.SortFunc(h, func(a, b OwnedPartition) int { return a.Compare(b.Partition) })
}

// code encodes or decodes an array of topics, each with a topic ID, partition indexes and, in tagged field 0,
// assignment epochs. Records from before KIP-1251 have no assignment epochs, so memberEpoch is used instead.
func (h *OwnedPartitions) code(c *flex.Codec, memberEpoch int32) {
	type topic struct {
		id              kafka.UUID
		indexes, epochs []int32
	}
	var topics []topic
	for i, holding := range *h {
		if i == 0 || holding.TopicID != (*h)[i-1].TopicID {
			topics = append(topics, topic{id: holding.TopicID})
		}
		t := &topics[len(topics)-1]
		t.indexes = append(t.indexes, holding.Index)
		t.epochs = append(t.epochs, holding.Since)
	}
	flex.Array(c, &topics, 18, func(t *topic) {
		c.UUID(&t.id)
		c.Int32s(&t.indexes)
		c.Tags(flex.Tagged(0, true, func() { flex.NullableArray(c, &t.epochs, 4, c.Int32) }))
	})
	if !c.Decoding() {
		return
	}
	for _, t := range topics {
		for i, index := range t.indexes {
			since := max(memberEpoch, 0)
			if len(t.epochs) == len(t.indexes) {
				since = t.epochs[i]
			}
			*h = append(*h, OwnedPartition{common.Partition{TopicID: t.id, Index: index}, since})
		}
	}
	h.sort()
}

// ResolvedRegex is the list of topics that a regular expression matched.
type ResolvedRegex struct {
	// Topics holds the sorted names of the matching topics.
	Topics []string
	// Version is the offset of the cluster metadata against which the regular expression was matched. Timestamp is when
	// it was matched, in Unix milliseconds.
	Version   kafka.Offset
	Timestamp int64
}

// Code implements common.Value.
func (v *ResolvedRegex) Code(c *flex.Codec) {
	c.Strings(&v.Topics)
	c.Int64((*int64)(&v.Version))
	c.Int64(&v.Timestamp)
	c.Tags()
	if c.Decoding() {
		v.Topics = sortAndDedup(v.Topics)
	}
}

func (v *ResolvedRegex) topics() []string {
	if v == nil {
		return nil
	}
	return v.Topics
}

// sortAndDedup sorts and deduplicates names in place. It returns nil for nil.
func sortAndDedup(names []string) []string {
	sorts.Sort(names)
	return slices.Compact(names)
}

func text(s *string) string {
	if s == nil {
		return ""
	}
	return *s
}

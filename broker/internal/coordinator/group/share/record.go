package share

import (
	"moldau.dev/moldau/broker/internal/base/flex"
	"moldau.dev/moldau/broker/internal/coordinator/group/common"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/extension"
)

const (
	memberType common.RecordType = 10 + iota
	metadataType
	targetMetadataType
	targetType
	currentType
	stateType
)

// Kind is the common.Kind of share groups.
var Kind = &common.Kind{
	Type: "share",
	Formats: map[common.RecordType]common.Format{
		memberType: {
			Name:       "ShareGroupMemberMetadata",
			KeyHasName: true,
			New:        func() common.Value { return &member{} },
		},
		metadataType: {Name: "ShareGroupMetadata", New: func() common.Value { return &groupMetadata{} }},
		targetMetadataType: {
			Name: "ShareGroupTargetAssignmentMetadata",
			New:  func() common.Value { return &common.TargetMetadata{} },
		},
		targetType: {
			Name:       "ShareGroupTargetAssignmentMember",
			KeyHasName: true,
			New:        func() common.Value { return &common.Target{} },
		},
		currentType: {
			Name:       "ShareGroupCurrentMemberAssignment",
			KeyHasName: true,
			New:        func() common.Value { return &current{} },
		},
		stateType: {Name: "ShareGroupStatePartitionMetadata", New: func() common.Value { return &state{} }},
	},
	Metadata:       metadataType,
	Member:         memberType,
	TargetMetadata: targetMetadataType,
	Target:         targetType,
	Current:        currentType,
	New: func(k *common.Kind, id string, env *common.Env) common.Group {
		return &Group{Base: common.NewBase[*member, *common.Target, *current](k, id, env), state: &state{}}
	},
}

type groupMetadata struct {
	Epoch        int32
	MetadataHash int64
}

func (v *groupMetadata) Code(c *flex.Codec) {
	c.Int32(&v.Epoch)
	c.Int64(&v.MetadataHash)
	c.Tags()
}

type member struct {
	RackID               *string
	ClientID, ClientHost string
	Topics               []string // Topics holds the sorted names of the subscribed topics.
}

func (v *member) Code(c *flex.Codec) {
	c.NullableString(&v.RackID)
	c.String(&v.ClientID)
	c.String(&v.ClientHost)
	c.Strings(&v.Topics)
	c.Tags()
}

type current struct {
	MemberEpoch, PreviousMemberEpoch int32
	Partitions                       common.Assignment
}

func (v *current) Code(c *flex.Codec) {
	c.Int32(&v.MemberEpoch)
	c.Int32(&v.PreviousMemberEpoch)
	// This field is the member's reconciliation state in Kafka's record format. It is always Stable (0), because a
	// share group member never revokes partitions.
	c.Int8(new(int8))
	v.Partitions.CodeField(c)
	c.Tags()
}

// state lists the partitions for which the share coordinator has, or may have, state for the group.
type state struct {
	Initializing, Initialized, Deleting []stateTopic
	// Origins is a tagged field that Kafka does not have.
	Origins []originRun
}

type stateTopic struct {
	ID   kafka.UUID
	Name string
	// Partitions lists the topic's partitions. It is not stored while the topic's share state is being deleted, because
	// the deletion covers all partitions.
	Partitions []int32
}

func (v *state) Code(c *flex.Codec) {
	for _, topics := range []*[]stateTopic{&v.Initializing, &v.Initialized, &v.Deleting} {
		flex.Array(c, topics, 18, func(t *stateTopic) {
			c.UUID(&t.ID)
			c.String(&t.Name)
			if topics != &v.Deleting {
				c.Int32s(&t.Partitions)
			}
			c.Tags()
		})
	}
	c.Tags(flex.Tagged(extension.MirroredOffsetTag, len(v.Origins) > 0, func() { codeOrigins(c, &v.Origins) }))
}

package streams

import (
	"maps"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker/internal/base/flex"
	"moldau.dev/moldau/broker/internal/coordinator/group/common"
	"moldau.dev/moldau/internal/base/sorts"
)

const (
	metadataType common.RecordType = 17 + iota
	_                              // Kafka no longer uses record type 18.
	memberType
	targetMetadataType
	targetType
	currentType
	topologyType
)

// Kind is the common.Kind of streams groups.
var Kind = &common.Kind{
	Type: "streams",
	Formats: map[common.RecordType]common.Format{
		metadataType: {Name: "StreamsGroupMetadata", New: func() common.Value { return newGroupMetadata() }},
		memberType: {
			Name:       "StreamsGroupMemberMetadata",
			KeyHasName: true,
			New:        func() common.Value { return &member{} },
		},
		targetMetadataType: {
			Name: "StreamsGroupTargetAssignmentMetadata",
			New:  func() common.Value { return &common.TargetMetadata{} },
		},
		targetType: {
			Name:       "StreamsGroupTargetAssignmentMember",
			KeyHasName: true,
			New:        func() common.Value { return tasks{} },
		},
		currentType: {
			Name:       "StreamsGroupCurrentMemberAssignment",
			KeyHasName: true,
			New:        func() common.Value { return newCurrent() },
		},
		topologyType: {Name: "StreamsGroupTopology", New: func() common.Value { return &storedTopology{} }},
	},
	Metadata:       metadataType,
	Member:         memberType,
	TargetMetadata: targetMetadataType,
	Target:         targetType,
	Current:        currentType,
	CommitsOffsets: true,
	New:            newGroup,
}

const noTopologyEpoch = -1

type groupMetadata struct {
	Epoch        int32
	MetadataHash int64
	// ValidatedTopologyEpoch is the topology's epoch if the topology can run, and noTopologyEpoch otherwise.
	ValidatedTopologyEpoch int32
	AssignmentConfigs      map[string]string
	// These fields are used by a Kafka broker plugin (KIP-1331). Moldau stores them unchanged and does not interpret
	// them.
	StoredDescriptionTopologyEpoch, FailedDescriptionTopologyEpoch int32
}

func newGroupMetadata() *groupMetadata {
	return &groupMetadata{
		ValidatedTopologyEpoch:         noTopologyEpoch,
		StoredDescriptionTopologyEpoch: noTopologyEpoch,
		FailedDescriptionTopologyEpoch: noTopologyEpoch,
	}
}

func (v *groupMetadata) Code(c *flex.Codec) {
	epoch := func(tag uint32, e *int32) flex.Tag {
		return flex.Tagged(tag, *e != noTopologyEpoch, func() { c.Int32(e) })
	}
	c.Int32(&v.Epoch)
	c.Int64(&v.MetadataHash)
	c.Tags(epoch(0, &v.ValidatedTopologyEpoch),
		flex.Tagged(1, v.AssignmentConfigs != nil, func() { codeMap(c, &v.AssignmentConfigs) }),
		epoch(2, &v.StoredDescriptionTopologyEpoch), epoch(3, &v.FailedDescriptionTopologyEpoch))
}

func codeMap(c *flex.Codec, m *map[string]string) {
	if c.Decoding() {
		*m = map[string]string{}
	}
	keys := slices.AppendSeq([]string{}, maps.Keys(*m))
	sorts.Sort(keys)
	flex.NullableArray(c, &keys, 3, func(key *string) {
		value := (*m)[*key]
		c.String(key)
		c.String(&value)
		c.Tags()
		if c.Decoding() {
			(*m)[*key] = value
		}
	})
}

type member struct {
	InstanceID, RackID   *string
	ClientID, ClientHost string
	RebalanceTimeoutMs   int32
	TopologyEpoch        int32
	ProcessID            string
	UserEndpoint         *endpoint
	ClientTags           map[string]string
}

// endpoint is the address at which a member serves interactive queries.
type endpoint struct {
	Host string
	Port uint16
}

func (v *member) Code(c *flex.Codec) {
	c.NullableString(&v.InstanceID)
	c.NullableString(&v.RackID)
	c.String(&v.ClientID)
	c.String(&v.ClientHost)
	c.Int32(&v.RebalanceTimeoutMs)
	c.Int32(&v.TopologyEpoch)
	c.String(&v.ProcessID)
	present := int8(-1)
	if v.UserEndpoint != nil {
		present = 1
	}
	c.Int8(&present)
	if present >= 0 {
		if c.Decoding() {
			v.UserEndpoint = &endpoint{}
		}
		c.String(&v.UserEndpoint.Host)
		c.Uint16(&v.UserEndpoint.Port)
		c.Tags()
	}
	codeMap(c, &v.ClientTags)
	c.Tags()
}

// Code implements common.Value for a member's target assignment.
func (ts tasks) Code(c *flex.Codec) {
	ts.codeLists(c, nil)
	c.Tags()
}

// codeLists encodes or decodes one task list per role. In a current assignment, active tasks also have assignment
// epochs.
func (ts tasks) codeLists(c *flex.Codec, of *current) {
	for _, r := range roles {
		list, hasEpochs := ts.ids(r), of != nil && r == active
		flex.Array(c, &list, 3, func(ids *kmsg.TaskIDs) {
			var epochs []int32
			for i := 0; hasEpochs && i < len(ids.Partitions); i++ {
				epochs = append(epochs, of.AssignmentEpochs[task{ids.SubtopologyID, ids.Partitions[i]}])
			}
			c.String(&ids.SubtopologyID)
			c.Int32s(&ids.Partitions)
			c.Tags(flex.Tagged(0, hasEpochs, func() { flex.NullableArray(c, &epochs, 4, c.Int32) }))
			if !c.Decoding() {
				return
			}
			for i, partition := range ids.Partitions {
				t := task{ids.SubtopologyID, partition}
				ts[t] = r
				switch {
				case hasEpochs && i < len(epochs):
					of.AssignmentEpochs[t] = epochs[i]
				case hasEpochs: // Old records have no per-task assignment epochs, so use the member epoch instead.
					of.AssignmentEpochs[t] = max(of.MemberEpoch, 0)
				}
			}
		})
	}
}

// These are the reconciliation states of a member.
const (
	stable int8 = 1 + iota
	// A member in the unrevoked state has not yet revoked the tasks that it must give up.
	unrevoked
	// An unreleased member is waiting for other members to revoke tasks.
	unreleased
)

type current struct {
	MemberEpoch, PreviousMemberEpoch int32
	State                            int8
	Assigned, PendingRevocation      tasks
	// AssignmentEpochs holds the member epoch in which each active task was assigned.
	AssignmentEpochs map[task]int32
}

func newCurrent() *current {
	return &current{State: stable, Assigned: tasks{}, PendingRevocation: tasks{}, AssignmentEpochs: map[task]int32{}}
}

func (v *current) Code(c *flex.Codec) {
	c.Int32(&v.MemberEpoch)
	c.Int32(&v.PreviousMemberEpoch)
	c.Int8(&v.State)
	v.Assigned.codeLists(c, v)
	v.PendingRevocation.codeLists(c, v)
	c.Tags()
}

// descriptionTag is the tagged field of the topology record that holds the description. Apache Kafka does not have this
// field and skips it. It numbers its own tags from 0.
const descriptionTag = 20_000

type storedTopology struct {
	Topology
	// Description is nil until a member has sent it.
	Description []byte
}

func (v *storedTopology) Code(c *flex.Codec) {
	topic := func(t *kmsg.TopicInfo) {
		c.String(&t.Topic)
		c.Int32(&t.NumPartitions)
		c.Int16(&t.ReplicationFactor)
		flex.Array(c, &t.Configs, 3, func(config *kmsg.TopicInfoConfig) {
			c.String(&config.Key)
			c.String(&config.Value)
			c.Tags()
		})
		c.Tags()
	}
	c.Int32(&v.Epoch)
	flex.Array(c, &v.Subtopologies, 8, func(s *subtopology) {
		c.String(&s.SubtopologyID)
		c.Strings(&s.SourceTopics)
		c.Strings(&s.SourceTopicRegex)
		flex.Array(c, &s.StateChangelogTopics, 9, topic)
		c.Strings(&s.RepartitionSinkTopics)
		flex.Array(c, &s.RepartitionSourceTopics, 9, topic)
		flex.Array(c, &s.CopartitionGroups, 4, func(g *copartition) {
			flex.Array(c, &g.SourceTopics, 2, c.Int16)
			flex.Array(c, &g.SourceTopicRegex, 2, c.Int16)
			flex.Array(c, &g.RepartitionSourceTopics, 2, c.Int16)
			c.Tags()
		})
		c.Tags()
	})
	c.Tags(flex.Tagged(descriptionTag, v.Description != nil, func() { c.Bytes(&v.Description) }))
}

// encode serializes a topology in a canonical form, which does not depend on the order of its subtopologies.
func encode(t *Topology) []byte {
	encoder := flex.Encoder(nil)
	(&storedTopology{Topology: Topology{Epoch: t.Epoch, Subtopologies: byID(t.Subtopologies)}}).Code(&encoder)
	return encoder.Buffer()
}

// copyOf returns a deep copy of a topology, so that it shares no memory with the request.
func copyOf(t *Topology) *storedTopology {
	decoder, stored := flex.Decoder(encode(t)), &storedTopology{}
	stored.Code(&decoder)
	return stored
}

package common

import (
	"bytes"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"

	"moldau.dev/moldau/broker/internal/base/flex"
	"moldau.dev/moldau/internal/kafka"
)

// InvalidRequestf returns an INVALID_REQUEST error for a heartbeat that violates the protocol.
func InvalidRequestf(format string, args ...any) error {
	return kafka.Errorf(kerr.InvalidRequest, format, args...)
}

// ValidateIDs rejects blank IDs. A nil instance ID or rack ID is allowed.
func ValidateIDs(groupID, memberID string, instanceID, rackID *string) error {
	for i, id := range [...]*string{&memberID, &groupID, instanceID, rackID} {
		if id != nil && strings.TrimSpace(*id) == "" {
			return InvalidRequestf("%s can't be empty.", [...]string{"MemberId", "GroupId", "InstanceId", "RackId"}[i])
		}
	}
	return nil
}

// FencedEpochError returns the FENCED_MEMBER_EPOCH error for a member that sent the wrong epoch. detail is
// appended to the first sentence of the message if that epoch is too small.
func (b *Base[M, T, C]) FencedEpochError(received, memberEpoch int32, detail string) error {
	relation := "smaller"
	if received > memberEpoch {
		relation = "greater"
		detail = ""
	}
	return kafka.Errorf(kerr.FencedMemberEpoch,
		"The %s group member has a %s member epoch (%d) than the one known by the group coordinator (%d)%s. "+
			"The member must abandon all its partitions and rejoin.",
		b.kind.Type, relation, received, memberEpoch, detail)
}

// CheckGroupSize returns GROUP_MAX_SIZE_REACHED if the group has no room for another member.
func (b *Base[M, T, C]) CheckGroupSize(maxSize int) error {
	if b.Size() >= maxSize {
		return kafka.Errorf(kerr.GroupMaxSizeReached, "Group %s has %d members, as many as group.%s.max.size allows.",
			b.ID, b.Size(), b.kind.Type)
	}
	return nil
}

// maxTopics limits the topic names that a group subscribes to. The topics need not exist, and all names are sorted on
// every subscription change, which blocks other groups.
const maxTopics = 50_000

// CheckTopicLimit returns INVALID_REQUEST if adding the names would exceed maxTopics.
//
// Differs from Kafka: the members of a consumer or share group may subscribe to at most 50,000 topic names in total.
func (b *Base[M, T, C]) CheckTopicLimit(names []string) error {
	n := len(b.subscribers)
	for _, name := range names {
		if b.Subscribed(name) {
			continue
		}
		n++
		if n > maxTopics {
			return InvalidRequestf("Group %s would subscribe to more than %d topics. Spread them over several groups.",
				b.ID, maxTopics)
		}
	}
	return nil
}

// SyncEpochIfEmpty advances the assignment epoch of an empty group to the group epoch, so that the next member need not
// wait for the assignment interval.
func (b *Base[M, T, C]) SyncEpochIfEmpty() {
	if b.Size() == 0 {
		b.Write(b.kind.TargetMetadata, "", &TargetMetadata{AssignmentEpoch: b.Epoch})
	}
}

// EqualValues reports whether two non-nil values have the same encoding.
func EqualValues[V Value](v, w V) bool {
	c := flex.Encoder(make([]byte, 0, 256))
	v.Code(&c)
	middle := len(c.Buffer())
	w.Code(&c)
	return bytes.Equal(c.Buffer()[:middle], c.Buffer()[middle:])
}

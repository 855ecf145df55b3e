package common

import (
	"bytes"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"

	"moldau.dev/moldau/broker/internal/base/flex"
	"moldau.dev/moldau/internal/kafka"
)

// Invalid is the error for a heartbeat that breaks a rule of the protocol.
func Invalid(format string, args ...any) error {
	return kafka.Errorf(kerr.InvalidRequest, format, args...)
}

// ValidateIDs refuses blank ones; nil is none.
func ValidateIDs(groupID, memberID string, instanceID, rackID *string) error {
	for i, id := range [...]*string{&memberID, &groupID, instanceID, rackID} {
		if id != nil && strings.TrimSpace(*id) == "" {
			return Invalid("%s can't be empty.", [...]string{"MemberId", "GroupId", "InstanceId", "RackId"}[i])
		}
	}
	return nil
}

// Fenced is the error for a member that comes with another epoch than it has.
func (b *Base[M, T, C]) Fenced(received, memberEpoch int32) error {
	return kafka.Errorf(kerr.FencedMemberEpoch, "The member has epoch %d in %s group %s, not %d. It must give up all that it has, and join again.",
		memberEpoch, b.kind.Type, b.ID, received)
}

// Admit gives GROUP_MAX_SIZE_REACHED if there is no room for one more member.
func (b *Base[M, T, C]) Admit(maxSize int) error {
	if b.Size() >= maxSize {
		return kafka.Errorf(kerr.GroupMaxSizeReached, "Group %s has %d members, as many as group.%s.max.size allows.", b.ID, b.Size(), b.kind.Type)
	}
	return nil
}

// maxTopics bounds the names that a group subscribes to. They need not be those of topics, and
// are all sorted when one comes or goes, while other groups wait.
const maxTopics = 50_000

// AdmitTopics gives INVALID_REQUEST if there is no room for those of the names that are new.
//
// Differs from Kafka: the members of a consumer or share group name at most 50,000 topics together.
func (b *Base[M, T, C]) AdmitTopics(names []string) error {
	n := len(b.subscribers)
	for _, name := range names {
		if b.Subscribed(name) {
			continue
		}
		if n++; n > maxTopics {
			return Invalid("Group %s would subscribe to more than %d topics. Spread them over several groups.", b.ID, maxTopics)
		}
	}
	return nil
}

// RestIfEmpty lets the target of a group without members catch up, so that the next one need not wait.
func (b *Base[M, T, C]) RestIfEmpty() {
	if b.Size() == 0 {
		b.Write(b.kind.TargetMetadata, "", &TargetMetadata{AssignmentEpoch: b.Epoch})
	}
}

// Same reports whether two values, neither nil, are written alike.
func Same[V Value](v, w V) bool {
	c := flex.Encoder(make([]byte, 0, 256))
	v.Code(&c)
	middle := len(c.Buffer())
	w.Code(&c)
	return bytes.Equal(c.Buffer()[:middle], c.Buffer()[middle:])
}

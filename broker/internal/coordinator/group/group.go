package group

import (
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker/internal/coordinator/group/classic"
	"moldau.dev/moldau/broker/internal/coordinator/group/common"
	"moldau.dev/moldau/broker/internal/coordinator/group/offset"
	"moldau.dev/moldau/internal/kafka/extension/observed"
)

// Type is the protocol of a group.
type Type string

// Classic is the type of groups whose members compute their own assignment.
const Classic Type = "classic"

// group is the shard's interface to a group of any type.
type group interface {
	groupType() Type
	// state returns the name of the group's state as reported to clients.
	state() string
	protocolType() string
	// size returns the number of members.
	size() int
	// isEmpty reports whether the group has no members and may be deleted.
	isEmpty() bool
	// subscribed reports whether any member subscribes to the topic. It returns true if the subscriptions are unknown.
	subscribed(topic string) bool
	// expiry returns the expiration policy for the group's offsets.
	expiry() offset.Expiry
	validateCommit(c common.Commit) error
	validateDelete() *kerr.Error
	validateOffsetDelete() *kerr.Error
	// tombstones returns the records that delete the group from the log.
	tombstones() []Record
	Observe(now time.Time) observed.Group
}

// classicGroup adapts a classic.Group to the group interface.
type classicGroup struct{ *classic.Group }

func (g classicGroup) groupType() Type { return Classic }

func (g classicGroup) state() string { return g.State().String() }

func (g classicGroup) protocolType() string { return g.ProtocolType() }

func (g classicGroup) size() int { return g.Size() }

func (g classicGroup) isEmpty() bool { return g.IsEmpty() }

func (g classicGroup) subscribed(topic string) bool { return g.Subscribed(topic) }

func (g classicGroup) validateCommit(c common.Commit) error {
	if err := g.ValidateCommit(c.MemberID, c.InstanceID, c.MemberEpoch, c.Transactional); err != nil {
		return err
	}
	return nil
}

func (g classicGroup) validateDelete() *kerr.Error { return g.ValidateDelete() }

func (g classicGroup) validateOffsetDelete() *kerr.Error { return g.ValidateOffsetDelete() }

// expiry returns the offset expiration policy of KIP-211. The offsets of an empty group expire relative to when it
// became empty. In a stable consumer group, only offsets of unsubscribed topics expire. In a simple group, offsets
// expire relative to their commit time.
func (g classicGroup) expiry() offset.Expiry {
	e := offset.Expiry{InUse: g.Subscribed}
	switch {
	case g.ProtocolType() == "":
		e.Applies = true
	case g.IsEmpty():
		e.Applies = true
		e.Since, _ = g.EmptySince()
	default:
		e.Applies = g.State() == classic.Stable && g.IsConsumer() && g.SubscriptionsKnown()
	}
	return e
}

func (g classicGroup) tombstones() []Record { return []Record{Metadata{Group: g.ID()}} }

// filter holds the filters of a ListGroups request. An empty set matches every group.
type filter struct {
	states, types map[string]bool
}

func newFilter(states, types []string) filter {
	return filter{lowerCaseSet(states), lowerCaseSet(types)}
}

// lowerCaseSet returns a set of the names in lower case. With a set, the time to match a group against a ListGroups
// filter does not depend on the number of names in the filter.
func lowerCaseSet(names []string) map[string]bool {
	set := make(map[string]bool)
	for _, name := range names {
		set[strings.ToLower(strings.TrimSpace(name))] = true
	}
	return set
}

func (f filter) matches(g group) bool {
	return (len(f.states) == 0 || f.states[strings.ToLower(g.state())]) &&
		(len(f.types) == 0 || f.types[strings.ToLower(string(g.groupType()))])
}

func listEntry(id string, g group) kmsg.ListGroupsResponseGroup {
	l := kmsg.NewListGroupsResponseGroup()
	l.Group = id
	l.ProtocolType = g.protocolType()
	l.GroupState = g.state()
	l.GroupType = string(g.groupType())
	return l
}

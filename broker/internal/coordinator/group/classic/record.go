package classic

import (
	"bytes"
	"errors"
	"time"

	"github.com/twmb/franz-go/pkg/kbin"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker/internal/coordinator"
)

// valueVersion is the version of GroupMetadataValue that Moldau writes. It is 3 because brokers before 3.x cannot read
// the flexible version 4.
const valueVersion = 3

func newValue() *kmsg.GroupMetadataValue {
	value := kmsg.NewGroupMetadataValue()
	value.Version = valueVersion
	return &value
}

// record returns the group's metadata record with the given assignments, keyed by member ID. If assignments is nil, it
// uses the current ones.
func (g *Group) record(assignments map[string][]byte) *kmsg.GroupMetadataValue {
	value := newValue()
	value.ProtocolType = g.protocolType
	value.Generation = g.generation
	value.Protocol = nonEmpty(g.protocol)
	value.Leader = nonEmpty(g.leader)
	value.CurrentStateTimestamp = g.stateTime.UnixMilli()
	value.Members = make([]kmsg.GroupMetadataValueMember, 0, len(g.order))
	for _, m := range g.order {
		vm := kmsg.NewGroupMetadataValueMember()
		vm.MemberID = m.id
		vm.InstanceID = m.instanceID
		vm.ClientID = m.clientID
		vm.ClientHost = m.clientHost
		vm.RebalanceTimeoutMillis = int32(m.rebalanceTimeout.Milliseconds())
		vm.SessionTimeoutMillis = int32(m.sessionTimeout.Milliseconds())
		vm.Subscription, _ = m.metadata(g.protocol)
		vm.Assignment = m.assignment
		if assignments != nil {
			vm.Assignment = assignments[m.id]
		}
		value.Members = append(value.Members, vm)
	}
	return value
}

// FromRecord restores a group from its record. The group is Stable if it has members and Empty otherwise. Call
// StartSessions to start the members' sessions.
func FromRecord(id string, value *kmsg.GroupMetadataValue, env *Env) *Group {
	var stateTime time.Time
	if value.CurrentStateTimestamp != -1 {
		stateTime = time.UnixMilli(value.CurrentStateTimestamp)
	}
	g := NewGroup(stateTime, id, env)
	g.generation = value.Generation
	g.protocolType = value.ProtocolType
	if value.Protocol != nil {
		g.protocol = *value.Protocol
	}
	if value.Leader != nil {
		g.leader = *value.Leader
	}
	for _, vm := range value.Members {
		if g.members[vm.MemberID] != nil {
			// A record should never list a member twice. If it does, skip the duplicate instead of failing to load the
			// group.
			continue
		}
		m := &member{
			id: vm.MemberID, instanceID: vm.InstanceID, clientID: vm.ClientID, clientHost: vm.ClientHost,
			rebalanceTimeout: millis(vm.RebalanceTimeoutMillis), sessionTimeout: millis(vm.SessionTimeoutMillis),
			protocols:  []Protocol{{Name: g.protocol, Metadata: bytes.Clone(vm.Subscription)}},
			assignment: append([]byte{}, vm.Assignment...),
		}
		if vm.RebalanceTimeoutMillis == -1 {
			m.rebalanceTimeout = m.sessionTimeout // Records before version 1 have no rebalance timeout.
		}
		g.add(m, value.ProtocolType)
	}
	if len(g.order) > 0 {
		g.state = Stable
	}
	g.subscribed = g.subscriptions()
	return g
}

// StartSessions begins the sessions of the members of a loaded group.
func (g *Group) StartSessions(now time.Time) {
	for _, m := range g.order {
		g.resetHeartbeat(now, m, m.sessionTimeout)
	}
}

// subscriptions returns the topics that the members subscribe to. It returns nil if the members are not consumers or
// their metadata cannot be parsed.
func (g *Group) subscriptions() map[string]struct{} {
	if !g.IsConsumer() {
		return nil
	}
	topics := make(map[string]struct{})
	for _, m := range g.order {
		metadata, ok := m.metadata(g.protocol)
		if !ok {
			return nil
		}
		if err := readSubscription(metadata, topics); err != nil {
			g.env.Logger.Warn("Could not read a consumer's subscription", "group", g.id, "member", m.id,
				"protocol", g.protocol, "error", err)
			return nil
		}
	}
	return topics
}

// readSubscription adds the topics of a ConsumerProtocolSubscription to the set. Every version starts with the fields
// of version 0:
//
//	version int16 | topics: int32 count, strings | ...
func readSubscription(metadata []byte, topics map[string]struct{}) error {
	r := kbin.Reader{Src: metadata}
	if version := r.Int16(); r.Ok() && version < 0 {
		return errors.New("negative version")
	}
	for n := r.ArrayLen(); n > 0 && r.Ok(); n-- {
		if topic := r.String(); r.Ok() {
			topics[topic] = struct{}{}
		}
	}
	if !r.Ok() {
		return kbin.ErrNotEnoughData
	}
	return nil
}

// responseCode maps a write error to the error code that the client receives.
func responseCode(err error) *kerr.Error {
	var code *kerr.Error
	if errors.As(coordinator.ResponseError(err), &code) {
		return code
	}
	return kerr.UnknownServerError
}

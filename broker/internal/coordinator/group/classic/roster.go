package classic

import (
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// Roster is the state that is transferred when a non-empty group migrates between the classic and consumer protocols
// (KIP-848).
type Roster struct {
	Generation int32
	// Protocol is empty if no protocol has been selected.
	ProtocolType, Protocol string
	// Rebalancing is set if the group is in a rebalance, so the members' assignments may still change.
	Rebalancing bool
	Members     []RosterMember
}

// RosterMember is one member in a Roster. Its slices must not be modified.
type RosterMember struct {
	ID                                   string
	InstanceID                           *string
	Client                               Client
	RebalanceTimeoutMs, SessionTimeoutMs int32
	Protocols                            []Protocol
	Assignment                           []byte
}

// Roster returns the group's current members and assignments.
func (g *Group) Roster() Roster {
	r := Roster{
		Generation:   g.generation,
		ProtocolType: g.protocolType,
		Protocol:     g.protocol,
		Rebalancing:  g.state != Stable,
	}
	for _, m := range g.order {
		r.Members = append(r.Members, RosterMember{
			ID:                 m.id,
			InstanceID:         m.instanceID,
			Client:             Client{ID: m.clientID, Host: m.clientHost},
			Protocols:          m.protocols,
			Assignment:         m.assignment,
			RebalanceTimeoutMs: int32(m.rebalanceTimeout.Milliseconds()),
			SessionTimeoutMs:   int32(m.sessionTimeout.Milliseconds()),
		})
	}
	return r
}

// Release fails all pending requests with err, after the group has been replaced or removed. It does not cancel timers,
// because they may belong to the new group with the same ID.
func (g *Group) Release(err error) {
	code := responseCode(err)
	for _, m := range g.order {
		g.completeJoin(m, joinError(m.id, code))
		completeSync(m, syncError(code))
	}
}

// Resume restarts the timers of a classic group whose replacement, such as an upgrade to a consumer group, could not be
// written to the log.
func (g *Group) Resume(now time.Time) {
	g.StartSessions(now)
	switch g.state {
	case CompletingRebalance:
		// Ignore the result. No member has rejoined yet, so starting the rebalance produces no record to write.
		g.prepareRebalance(now, "an upgrade has failed")
	case PreparingRebalance:
		g.setJoinTimer(now, g.rebalanceTimeout())
	}
}

// FromRoster creates a classic group with the members in r, and returns it together with the metadata record to store.
// r must have at least one member, and the members must have a protocol in common.
//
// Differs from Kafka: when a consumer group is downgraded and must rebalance, its record includes an extra placeholder
// member. If the coordinator fails over before the rebalance is stored, the placeholder's session expires and triggers
// another rebalance. In Kafka the partitions of the departed member stay unassigned.
func FromRoster(now time.Time, id string, r Roster, env *Env) (*Group, *kmsg.GroupMetadataValue) {
	g := NewGroup(now, id, env)
	for _, m := range r.Members {
		g.add(&member{
			id:               m.ID,
			instanceID:       m.InstanceID,
			clientID:         m.Client.ID,
			clientHost:       m.Client.Host,
			protocols:        m.Protocols,
			assignment:       m.Assignment,
			rebalanceTimeout: millis(m.RebalanceTimeoutMs),
			sessionTimeout:   millis(m.SessionTimeoutMs),
		}, r.ProtocolType)
	}
	g.protocol = g.selectProtocol()
	g.state = Stable
	g.generation = r.Generation
	g.downgradedIn = g.generation
	g.subscribed = g.subscriptions()
	g.lastSubscribed = g.subscribed
	g.StartSessions(now)
	value := g.record(nil)
	if r.Rebalancing {
		absent := value.Members[0]
		absent.MemberID = "downgrade-" + env.UniqueSuffix()
		absent.InstanceID = nil
		absent.Assignment = []byte{}
		value.Members = append(value.Members, absent)
		g.prepareRebalance(now, "the last member that used the consumer protocol has left")
	}
	return g, value
}

package classic

import (
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// Roster is what is handed over when a group with members changes its protocol (KIP-848).
type Roster struct {
	Generation int32
	// Protocol is empty if none is chosen.
	ProtocolType, Protocol string
	// Rebalancing says that the assignments are not the last word.
	Rebalancing bool
	Members     []RosterMember
}

// RosterMember is one member in a Roster. Nobody changes its slices.
type RosterMember struct {
	ID                                   string
	InstanceID                           *string
	Client                               Client
	RebalanceTimeoutMs, SessionTimeoutMs int32
	Protocols                            []Protocol
	Assignment                           []byte
}

// Roster returns the group as it is.
func (g *Group) Roster() Roster {
	r := Roster{Generation: g.generation, ProtocolType: g.protocolType, Protocol: g.protocol, Rebalancing: g.state != Stable}
	for _, m := range g.order {
		r.Members = append(r.Members, RosterMember{
			ID: m.id, InstanceID: m.instanceID, Client: Client{ID: m.clientID, Host: m.clientHost}, Protocols: m.protocols, Assignment: m.assignment,
			RebalanceTimeoutMs: int32(m.rebalanceTimeout.Milliseconds()), SessionTimeoutMs: int32(m.sessionTimeout.Milliseconds()),
		})
	}
	return r
}

// Release answers all that waits with err, since the group does not go by its id any more. The
// timers are left alone: they may be those of the group that does.
func (g *Group) Release(err error) {
	code := responseCode(err)
	for _, m := range g.order {
		g.completeJoin(m, joinError(m.id, code))
		completeSync(m, syncError(code))
	}
}

// Resume lets a group go on after Release, since what was to take its place could not be written.
func (g *Group) Resume(now time.Time) {
	g.StartSessions(now)
	switch g.state {
	case CompletingRebalance:
		g.prepareRebalance(now, "an upgrade has failed") // Nobody waits, so there is nothing to store.
	case PreparingRebalance:
		g.setJoinTimer(now, g.rebalanceTimeout())
	}
}

// FromRoster returns a running group of at least one member, and its record. The members have a
// protocol in common.
//
// Differs from Kafka: the record of a consumer group that becomes classic and must rebalance has one
// member more, which does not exist. If the coordinator changes before the rebalance is stored, the end
// of its session starts another; there the partitions of the member that left stay without owner.
func FromRoster(now time.Time, id string, r Roster, env *Env) (*Group, *kmsg.GroupMetadataValue) {
	g := NewGroup(now, id, env)
	for _, m := range r.Members {
		g.add(&member{
			id: m.ID, instanceID: m.InstanceID, clientID: m.Client.ID, clientHost: m.Client.Host, protocols: m.Protocols, assignment: m.Assignment,
			rebalanceTimeout: millis(m.RebalanceTimeoutMs), sessionTimeout: millis(m.SessionTimeoutMs),
		}, r.ProtocolType)
	}
	g.state, g.generation, g.protocol = Stable, r.Generation, g.selectProtocol()
	g.downgradedIn = g.generation
	g.subscribed = g.subscriptions()
	g.lastSubscribed = g.subscribed
	g.StartSessions(now)
	value := g.record(nil)
	if r.Rebalancing {
		absent := value.Members[0]
		absent.MemberID, absent.InstanceID, absent.Assignment = "downgrade-"+env.UniqueSuffix(), nil, []byte{}
		value.Members = append(value.Members, absent)
		g.prepareRebalance(now, "the last member of the consumer protocol has gone")
	}
	return g, value
}

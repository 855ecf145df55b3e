package consumer

import (
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker/internal/coordinator/group/classic"
	"moldau.dev/moldau/broker/internal/coordinator/group/common"
	"moldau.dev/moldau/internal/kafka"
)

// allowsMigration reports whether group.consumer.migration.policy permits the direction, which is "upgrade" or
// "downgrade".
func (g *Group) allowsMigration(direction string) bool {
	policy := g.Env.Broker().GroupConsumerMigrationPolicy
	return policy == direction || policy == "bidirectional"
}

// Upgrade populates a new consumer group with the members of a classic group. It returns an error if the group cannot
// be upgraded.
//
// Differs from Kafka: when a classic group is upgraded during a cooperative rebalance, each member keeps the partitions
// that it reported as owned. Kafka may immediately assign them to another member.
func (g *Group) Upgrade(now time.Time, from classic.Roster) error {
	switch {
	case !g.allowsMigration("upgrade"):
		return g.upgradeError("online upgrade is disabled")
	case from.ProtocolType != classic.ConsumerProtocolType:
		return g.upgradeError("the group does not use the consumer embedded protocol")
	case len(from.Members) > g.Env.Broker().GroupConsumerMaxSize:
		return g.upgradeError("the group size exceeds the consumer group maximum size")
	}
	parts := make([]common.Assignment, len(from.Members))
	taken := make(map[common.Partition]bool)
	claim := func(i int, partitions []common.Partition) {
		for _, p := range partitions {
			if !taken[p] {
				taken[p] = true
				parts[i] = append(parts[i], p)
			}
		}
	}
	for i, m := range from.Members {
		assigned, err := g.readAssignment(m.Assignment)
		if err != nil {
			return err
		}
		claim(i, assigned)
	}
	for i, m := range from.Members {
		chosen := slices.IndexFunc(m.Protocols, func(p classic.Protocol) bool { return p.Name == from.Protocol })
		s, ok := g.readSubscription(m.Protocols[max(chosen, 0)].Metadata)
		if !ok {
			return g.upgradeError(malformedProtocol)
		}
		if err := g.CheckTopicLimit(s.topics); err != nil {
			return err
		}
		claim(i, s.owned)
		parts[i] = common.NewAssignment(parts[i])
		g.Write(memberType, m.ID, &Member{
			InstanceID:         m.InstanceID,
			RackID:             s.rack,
			ClientID:           m.Client.ID,
			ClientHost:         m.Client.Host,
			Topics:             s.topics,
			RebalanceTimeoutMs: m.RebalanceTimeoutMs,
			Classic:            &Classic{m.SessionTimeoutMs, m.Protocols},
		})
	}
	epoch := max(from.Generation, common.FirstEpoch)
	g.Write(metadataType, "", &Metadata{Epoch: epoch, MetadataHash: g.Hash()})
	for i, m := range from.Members {
		g.Write(targetType, m.ID, &common.Target{Partitions: parts[i]})
	}
	g.Write(targetMetadataType, "", &common.TargetMetadata{AssignmentEpoch: epoch})
	for i, m := range from.Members {
		g.Write(currentType, m.ID, &Current{
			MemberEpoch:         epoch,
			PreviousMemberEpoch: epoch,
			Assigned:            newOwnedPartitions(parts[i], epoch),
		})
		// Cancel the member's rebalance timer, which may be left over from before the group was downgraded to the
		// classic protocol.
		g.Env.Timers.Cancel(g.TimerKey(common.RebalanceTimer, m.ID))
		g.resetSession(now, m.ID)
	}
	if from.Rebalancing || !g.targetsCoverSubscriptions() {
		// Bump the group epoch to force a new target assignment. The join that triggered the upgrade does not bump it
		// if it only replaces a static member.
		g.bumpEpoch(now, "it was rebalancing when it was upgraded from the classic protocol")
	}
	return nil
}

// targetsCoverSubscriptions reports whether the target assignments, which must not overlap, contain exactly the
// subscribed partitions.
func (g *Group) targetsCoverSubscriptions() bool {
	missing := 0
	for _, name := range g.Topics() {
		if t := g.Env.Image.Topic(name); t != nil {
			missing += t.NumPartitions()
		}
	}
	if missing != len(g.owners) {
		return false
	}
	for id := range g.Members {
		missing -= len(g.subscribedTarget(id))
	}
	return missing == 0
}

const malformedProtocol = "the embedded consumer protocol is malformed"

func (g *Group) upgradeError(reason string) error {
	return kafka.Errorf(kerr.GroupIDNotFound, "Cannot upgrade classic group %s to consumer group because %s.",
		g.ID, reason)
}

func (g *Group) readAssignment(assignment []byte) (partitions []common.Partition, err error) {
	var v kmsg.ConsumerMemberAssignment
	switch {
	case len(assignment) == 0:
	case len(assignment) > maxEmbeddedSize || v.ReadFrom(assignment) != nil || v.Version < 0:
		return nil, g.upgradeError(malformedProtocol)
	case len(v.UserData) > 0:
		return nil, g.upgradeError("an unsupported custom assignor is in use. Please refer to the documentation or " +
			"switch to a default assignor before re-attempting the upgrade")
	}
	for _, t := range v.Topics {
		partitions = g.appendPartitionsByName(partitions, t.Topic, t.Partitions)
	}
	return partitions, nil
}

// mayDowngrade reports whether the group can become a classic group once the leaving members are removed.
func (g *Group) mayDowngrade(leaving []string) bool {
	staying, classics := g.Size()-len(leaving), g.classicMembers
	for _, id := range leaving {
		if g.Members[id].Classic != nil {
			classics--
		}
	}
	return staying > 0 && staying == classics && staying <= g.Env.Broker().GroupMaxSize &&
		g.allowsMigration("downgrade")
}

// downgrade replaces the group with a classic group and returns the selected protocol. leaving must be sorted.
func (g *Group) downgrade(now time.Time, leaving []string) (protocol string) {
	roster := classic.Roster{
		Generation:   g.Epoch,
		ProtocolType: classic.ConsumerProtocolType,
		Rebalancing:  len(leaving) > 0 || !g.isStable(),
	}
	for _, id := range g.MemberIDs() {
		if _, leaves := slices.BinarySearch(leaving, id); leaves {
			continue
		}
		m, c := g.Members[id], g.current(id)
		roster.Members = append(roster.Members, classic.RosterMember{
			ID: id, InstanceID: m.InstanceID, Client: classic.Client{ID: m.ClientID, Host: m.ClientHost},
			RebalanceTimeoutMs: m.RebalanceTimeoutMs, SessionTimeoutMs: m.Classic.SessionTimeoutMs,
			Protocols: m.Classic.Protocols, Assignment: g.writeAssignment(c.all(), m.Classic.Protocols[0]),
		})
	}
	return g.Env.Downgrade(now, g.ID, roster)
}

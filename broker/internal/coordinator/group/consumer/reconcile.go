package consumer

import (
	"slices"
	"time"

	"moldau.dev/moldau/broker/internal/coordinator/group/common"
)

// ownedReport is the set of partitions that a member reports as owned. present is false if the heartbeat omits the set.
type ownedReport struct {
	present    bool
	partitions common.Assignment
}

// mayOwn reports whether the member may still own any of the partitions.
func (r ownedReport) mayOwn(partitions OwnedPartitions) bool {
	return slices.ContainsFunc(partitions, func(h OwnedPartition) bool {
		return !r.present || r.partitions.Has(h.Partition)
	})
}

// isSubsetOf reports whether the member is known to own no partitions other than the given ones.
func (r ownedReport) isSubsetOf(all OwnedPartitions) bool {
	return r.present && !slices.ContainsFunc(r.partitions, func(p common.Partition) bool {
		_, ok := all.find(p)
		return !ok
	})
}

// reconcile moves a member as close to its target assignment as is currently possible.
func (g *Group) reconcile(now time.Time, id string, owned ownedReport, resubscribed bool) {
	c := g.current(id)
	reconciled := c.State == Stable && c.MemberEpoch == g.AssignmentEpoch
	revoking := owned.mayOwn(c.Revoking)
	next := c
	switch {
	case !reconciled && !revoking:
		next = g.towardsTarget(id, c, owned)
	case resubscribed:
		next = g.withoutUnsubscribed(id, c, owned)
	default:
		return
	}
	if next.MemberEpoch == c.MemberEpoch && next.PreviousMemberEpoch == c.PreviousMemberEpoch &&
		next.State == c.State &&
		slices.Equal(next.Assigned, c.Assigned) && slices.Equal(next.Revoking, c.Revoking) {
		return
	}
	g.Write(currentType, id, new(next))
	if next.State == Unrevoked {
		g.startRebalanceTimer(now, id)
	}
	g.RecordStateChange(now, g.State(), "a member is behind the assignment")
}

// towardsTarget returns the next assignment of a member that has no revocation pending.
func (g *Group) towardsTarget(id string, c Current, owned ownedReport) Current {
	target := g.subscribedTarget(id)
	next := Current{MemberEpoch: c.MemberEpoch, PreviousMemberEpoch: c.MemberEpoch, State: Unrevoked}
	next.Assigned, next.Revoking = c.Assigned.split(target.Has)
	if owned.mayOwn(next.Revoking) {
		return next
	}
	next.MemberEpoch = g.AssignmentEpoch
	next.State = Stable
	next.Revoking = nil
	for _, p := range target {
		switch _, has := c.Assigned.find(p); {
		case has:
		case g.isOwnedByAnother(c, p):
			next.State = Unreleased
		default:
			next.Assigned = append(next.Assigned, OwnedPartition{p, g.AssignmentEpoch})
		}
	}
	next.Assigned.sort()
	return next
}

// withoutUnsubscribed revokes the partitions of topics that the member no longer subscribes to, without waiting for a
// new target assignment.
func (g *Group) withoutUnsubscribed(id string, c Current, owned ownedReport) Current {
	kept, unwanted := c.Assigned.split(func(p common.Partition) bool { return g.subscribes(id, p) })
	if len(unwanted) == 0 {
		return c
	}
	c.Assigned = kept
	c.PreviousMemberEpoch = c.MemberEpoch
	unwanted = append(unwanted, c.Revoking...)
	if owned.mayOwn(unwanted) {
		unwanted.sort()
		c.State = Unrevoked
		c.Revoking = unwanted
	}
	return c
}

// subscribedTarget returns a member's target assignment, restricted to its current subscription.
func (g *Group) subscribedTarget(id string) common.Assignment {
	return slices.DeleteFunc(slices.Clone(g.target(id)), func(p common.Partition) bool { return !g.subscribes(id, p) })
}

func (g *Group) subscribes(id string, p common.Partition) bool {
	m, topic := g.Members[id], g.Env.Image.TopicByID(p.TopicID)
	if topic == nil {
		return false
	}
	_, named := slices.BinarySearch(m.Topics, topic.Name)
	_, matched := slices.BinarySearch(g.resolved[m.Regex].topics(), topic.Name)
	return named || matched
}

func (g *Group) isOwnedByAnother(c Current, p common.Partition) bool {
	_, own := c.assignmentEpochOf(p)
	return !own && g.owners[p] > 0
}

package lag

import (
	"cmp"
	"fmt"
	"slices"

	"moldau.dev/moldau/internal/base/human"
)

// queueCauses returns the possible causes of a share group's lag, in the order in which they are checked. The checks
// use the record delivery state that the partition leaders report.
func (q *analysis) queueCauses() []cause {
	return []cause{
		{func(p *Partition) bool { return p.Problem != "" }, q.unavailableFinding},
		{func(p *Partition) bool { return p.Owner == nil && !q.subscribes(p.Topic) }, q.noConsumerFinding},
		// The previous rule handles topics without subscribers. Any other unassigned partition will be assigned soon,
		// so report its cause of lag as unknown, not as a missing consumer.
		{q.whenBehind(func(p *Partition) bool { return p.Owner == nil }), q.unknownFinding},
		{
			q.whenBehind(func(p *Partition) bool { return p.isRedelivering() && p.Queue.Expired > p.Queue.Released }),
			q.locksExpireFinding,
		},
		{q.whenBehind((*Partition).isRedelivering), q.releasedFinding},
		{q.whenBehind(q.hasStuckRecord), q.stuckRecordFinding},
		{
			q.whenBehind(func(p *Partition) bool { return p.Queue == nil || p.Queue.FetchedAgo > q.tolerance }),
			q.noFetchesFinding,
		},
		{q.whenBehind(func(p *Partition) bool {
			return p.Queue.Acquired == 0 && p.Queue.EndOffset == p.LastStableOffset && p.UnstableAge > q.tolerance
		}), q.openTransactionFinding},
		{q.whenBehind(func(p *Partition) bool {
			return p.Queue.Accepted+p.Queue.Rejected > 0 && p.Queue.AcknowledgedAgo <= q.tolerance
		}), q.backlogFinding},
		{q.whenBehind(func(*Partition) bool { return true }), q.unknownFinding},
	}
}

func (q *analysis) subscribes(topic string) bool {
	return len(q.Members) > 0 && slices.Contains(q.Topics, topic)
}

// isRedelivering reports whether a share group is redelivering records. That is the case if either condition holds:
//
//   - The oldest unacknowledged record has been delivered more than once.
//   - Most deliveries end in a release or a lock timeout. This detects redelivery even if the oldest record has just
//     been discarded at the delivery limit.
func (p *Partition) isRedelivering() bool {
	s := p.Queue
	return s != nil && (s.Deliveries > 1 || s.Expired+s.Released > s.Accepted+s.Rejected)
}

// hasStuckRecord reports whether one unacknowledged record prevents a share group's start offset from advancing. A
// member must have acquired the oldest unacknowledged record. In addition, the group must have stopped acknowledging,
// or have acknowledged nearly all later records.
func (q *analysis) hasStuckRecord(p *Partition) bool {
	if p.Queue == nil {
		return false
	}
	done := p.HighWatermark - p.Queue.StartOffset - p.Queue.Lag
	return p.Queue.AcquiredBy != "" && (p.Queue.AcknowledgedAgo > q.tolerance || done > 10*p.Queue.Acquired)
}

func (q *analysis) noFetchesFinding(ps []*Partition) Finding {
	return Finding{
		Cause:    BusyMember,
		Summary:  fmt.Sprintf("%s is assigned %s but does not fetch from it.", q.consumerName(ps[0]), ps[0]),
		Evidence: append(partitionEvidence(ps, deliveryEvidence), q.lagEvidence(ps)),
		Hint: "Take a thread dump to see what the member is waiting for. " +
			"Check that it has permission to read the topic and can reach the leader.",
	}
}

func (q *analysis) locksExpireFinding(ps []*Partition) Finding {
	return Finding{
		Cause: LocksExpire,
		Summary: fmt.Sprintf(
			"Locks on records of %s expire before the records are acknowledged, so they are processed again.",
			formatPartitions(ps)),
		Evidence: append(partitionEvidence(ps, deliveryEvidence), q.lagEvidence(ps)),
		Hint: "Fetch fewer records at a time (max.poll.records with share.acquire.mode=record_limit), renew the " +
			"locks, or increase the lock duration.",
		Command: "moldau configs describe group " + human.ShellQuote(q.Name) + " share.record.lock.duration.ms",
	}
}

func (q *analysis) releasedFinding(ps []*Partition) Finding {
	p := ps[0]
	summary := fmt.Sprintf("Members release most records of %s.", formatPartitions(ps))
	if p.Queue.Deliveries > 1 {
		summary = fmt.Sprintf("Members release record %d of %s: it has been delivered %d times.",
			p.Queue.StartOffset, p, p.Queue.Deliveries)
	}
	return Finding{
		Cause: Released, Summary: summary,
		Evidence: append(partitionEvidence(ps, deliveryEvidence), eventEvidence(q.departures)...),
		Hint: "Check the record and the members' logs. Reject records that cannot be processed. " +
			"Otherwise they are redelivered until share.delivery.count.limit.",
		Command: fmt.Sprintf("moldau consume %s -p %d --from %d -n 1 -o full", p.Topic, p.Index, p.Queue.StartOffset),
	}
}

func (q *analysis) stuckRecordFinding(ps []*Partition) Finding {
	p := ps[0]
	f := Finding{
		Cause: BusyMember,
		Summary: fmt.Sprintf("%s holds record %d of %s, and does not acknowledge it.",
			formatClient(cmp.Or(p.LockOwner, *p.Owner)), p.Queue.StartOffset, p),
		Evidence: append(partitionEvidence(ps, deliveryEvidence), q.lagEvidence(ps)),
		Hint: "Take a thread dump to see what the member is waiting for. " +
			"Another member gets the record when the lock expires, unless it is renewed.",
	}
	if p.isAtInFlightLimit() {
		f.Hint += " Until then no member gets new records: raise the group's share.partition.max.record.locks."
	}
	return f
}

func (q *analysis) backlogFinding(ps []*Partition) Finding {
	f := Finding{
		Cause: TooFewMembers,
		Summary: fmt.Sprintf("With %s, the group is processing records that have waited for %s.",
			human.Count(len(q.Members), "member"), formatDuration(longestWait(ps))),
		Evidence: append(partitionEvidence(ps, deliveryEvidence), q.lagEvidence(ps)),
		Hint:     "If that time does not decrease, add members. A share group can have more members than partitions.",
	}
	if ps[0].isAtInFlightLimit() {
		f.Hint += " Raise the group's share.partition.max.record.locks first, or the new members get no records."
	}
	return f
}

func (p *Partition) isAtInFlightLimit() bool {
	return p.Queue.EndOffset-p.Queue.StartOffset >= p.Queue.MaxInFlight
}

func deliveryEvidence(p *Partition) string {
	s := p.Queue
	if s == nil {
		return fmt.Sprintf("the start offset is %d; no member fetches from its leader", p.Committed)
	}
	return fmt.Sprintf("from offset %d, %d of at most %d are in flight and %d with members; in %s: "+
		"%d accepted, %d released, %d rejected, %d timed out",
		s.StartOffset, s.EndOffset-s.StartOffset, s.MaxInFlight, s.Acquired, formatDuration(s.Age), s.Accepted,
		s.Released, s.Rejected, s.Expired)
}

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
		{func(p *Partition) bool { return p.Queue != nil && p.Queue.AtRetryLimit }, q.retryLimitFinding},
		{
			q.whenBehind(func(p *Partition) bool { return p.isRedelivering() && p.Queue.Expired > p.Queue.Released }),
			q.locksExpireFinding,
		},
		{q.whenBehind((*Partition).isMostlyRetrying), q.retryingFinding},
		{q.whenBehind((*Partition).isRedelivering), q.releasedFinding},
		{q.whenBehind(q.hasStuckRecord), q.stuckRecordFinding},
		{
			q.whenBehind(func(p *Partition) bool {
				return p.Queue == nil || p.Queue.Idle || p.Queue.FetchedAgo > q.tolerance
			}),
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
//   - The oldest unacknowledged record has been delivered more than once, and holds back the others because the group
//     has no back-off.
//   - Most deliveries end in a release or a lock timeout. This detects redelivery even if the oldest record has just
//     been discarded at the delivery limit.
func (p *Partition) isRedelivering() bool {
	s := p.Queue
	return s != nil && (s.Deliveries > 1 && !s.HasBackoff || s.Expired+s.Released > s.Accepted+s.Rejected)
}

// isMostlyRetrying reports whether a back-off explains the age of the oldest record, and no backlog does. That is the
// case if fewer records are ready than wait for a retry, or if a working group can acquire all of them at once.
func (p *Partition) isMostlyRetrying() bool {
	s := p.Queue
	if s == nil || s.Retrying == 0 {
		return false
	}
	ready := s.Lag - s.Retrying - s.Acquired
	return ready < s.Retrying || s.Acquired > 0 && ready < s.MaxInFlight-s.Acquired
}

func (q *analysis) retryingFinding(ps []*Partition) Finding {
	return Finding{
		Cause:    Retrying,
		Summary:  fmt.Sprintf("Records of %s have failed and wait for their next delivery.", formatPartitions(ps)),
		Evidence: append(partitionEvidence(ps, deliveryEvidence), q.lagEvidence(ps)),
		Hint:     "They do not block other records. Check the members' logs to see why they fail.",
		Command:  "moldau configs describe group " + human.ShellQuote(q.Name) + " moldau.share.retry.backoff.ms",
	}
}

func (q *analysis) retryLimitFinding(ps []*Partition) Finding {
	f := q.retryingFinding(ps)
	f.Summary = fmt.Sprintf("So many records of %s wait for a retry that no new ones are delivered.",
		formatPartitions(ps))
	f.Hint = "Check the members' logs to see why the records fail. Reject records that cannot be processed, " +
		"shorten the back-off, or add partitions."
	return f
}

// hasStuckRecord reports whether one unacknowledged record prevents a share group's start offset from advancing. A
// member must have acquired the oldest unacknowledged record. In addition, the group must have stopped acknowledging,
// or have acknowledged nearly all later records.
func (q *analysis) hasStuckRecord(p *Partition) bool {
	if p.Queue == nil {
		return false
	}
	done := p.HighWatermark - p.Queue.StartOffset - p.Queue.Lag
	if p.Queue.HasBackoff && p.Queue.Deliveries > 1 {
		done = 0 // The later records were acknowledged during the back-off.
	}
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
	if p.Queue.HasBackoff {
		return p.Queue.Acquired >= p.Queue.MaxInFlight
	}
	return p.Queue.EndOffset-p.Queue.StartOffset >= p.Queue.MaxInFlight
}

func deliveryEvidence(p *Partition) string {
	s := p.Queue
	if s == nil && p.Committed < 0 {
		return "the group has no start offset yet; no member fetches from its leader"
	}
	if s == nil || s.Idle {
		return fmt.Sprintf("the start offset is %d; no member fetches from its leader", p.Committed)
	}
	state := fmt.Sprintf("%d of at most %d are in flight and %d with members",
		s.EndOffset-s.StartOffset, s.MaxInFlight, s.Acquired)
	if s.HasBackoff {
		state = fmt.Sprintf("%d wait for a retry and %d of at most %d are with members",
			s.Retrying, s.Acquired, s.MaxInFlight)
	}
	return fmt.Sprintf("from offset %d, %s; in %s: %d accepted, %d released, %d rejected, %d timed out",
		s.StartOffset, state, formatDuration(s.Age), s.Accepted, s.Released, s.Rejected, s.Expired)
}

package lag

import (
	"cmp"
	"fmt"
	"slices"

	"moldau.dev/moldau/internal/base/human"
)

// queueCauses are those of a share group. Its leaders know of each record who has it, so that
// nothing need be guessed from fetches and commits.
func (q *inquiry) queueCauses() []cause {
	return []cause{
		{func(p *Partition) bool { return p.Problem != "" }, q.unavailable},
		{func(p *Partition) bool { return p.Owner == nil && !q.subscribes(p.Topic) }, q.nobodyReads},
		{q.behind(func(p *Partition) bool { return p.Owner == nil }), q.unknown}, // It is about to be assigned.
		{q.behind(func(p *Partition) bool { return p.redelivers() && p.Queue.Expired > p.Queue.Released }), q.locksExpire},
		{q.behind((*Partition).redelivers), q.released},
		{q.behind(q.held), q.heldRecord},
		{q.behind(func(p *Partition) bool { return p.Queue == nil || p.Queue.FetchedAgo > q.tolerance }), q.noFetches},
		{q.behind(func(p *Partition) bool {
			return p.Queue.Acquired == 0 && p.Queue.EndOffset == p.LastStableOffset && p.UnstableAge > q.tolerance
		}), q.openTransaction},
		{q.behind(func(p *Partition) bool {
			return p.Queue.Accepted+p.Queue.Rejected > 0 && p.Queue.AcknowledgedAgo <= q.tolerance
		}), q.backlog},
		{q.behind(func(*Partition) bool { return true }), q.unknown},
	}
}

func (q *inquiry) subscribes(topic string) bool {
	return len(q.Members) > 0 && slices.Contains(q.Topics, topic)
}

// redelivers reports whether the oldest record has come back, or most do: then the oldest may just
// have been given up.
func (p *Partition) redelivers() bool {
	s := p.Queue
	return s != nil && (s.Deliveries > 1 || s.Expired+s.Released > s.Accepted+s.Rejected)
}

// held reports whether a member has the oldest record, while nothing is acknowledged, or nearly all
// that came after it has been.
func (q *inquiry) held(p *Partition) bool {
	if p.Queue == nil {
		return false
	}
	done := p.HighWatermark - p.Queue.StartOffset - p.Queue.Lag
	return p.Queue.Holder != "" && (p.Queue.AcknowledgedAgo > q.tolerance || done > 10*p.Queue.Acquired)
}

func (q *inquiry) noFetches(ps []*Partition) Finding {
	return Finding{
		Cause: BusyMember, Sentence: fmt.Sprintf("%s has %s, but does not fetch from it.", q.who(ps[0]), ps[0]),
		Evidence: append(each(ps, deliveries), waiting(ps)),
		Hint:     "Look at what the member waits for (a thread dump). It must also be allowed to read the topic, and reach its leader.",
	}
}

func (q *inquiry) locksExpire(ps []*Partition) Finding {
	return Finding{
		Cause: LocksExpire, Sentence: fmt.Sprintf("Locks on records of %s run out before they are acknowledged, so that the work is done again.", names(ps)),
		Evidence: append(each(ps, deliveries), waiting(ps)),
		Hint:     "Take fewer at a time (max.poll.records with share.acquire.mode=record_limit), renew the locks, or give them more time.",
		Command:  "moldau configs describe group " + human.ShellQuote(q.Name) + " share.record.lock.duration.ms",
	}
}

func (q *inquiry) released(ps []*Partition) Finding {
	p, sentence := ps[0], fmt.Sprintf("Members give most records of %s back.", names(ps))
	if p.Queue.Deliveries > 1 {
		sentence = fmt.Sprintf("Members give record %d of %s back: it has been delivered %d times.", p.Queue.StartOffset, p, p.Queue.Deliveries)
	}
	return Finding{
		Cause: Released, Sentence: sentence,
		Evidence: append(each(ps, deliveries), latest(q.departures)...),
		Hint:     "Look at the record and at the members' logs. Reject what cannot succeed; by itself it is given up at share.delivery.count.limit.",
		Command:  fmt.Sprintf("moldau consume %s -p %d --from %d -n 1 -o full", p.Topic, p.Index, p.Queue.StartOffset),
	}
}

func (q *inquiry) heldRecord(ps []*Partition) Finding {
	p := ps[0]
	f := Finding{
		Cause: BusyMember, Sentence: fmt.Sprintf("%s holds record %d of %s, and does not acknowledge it.", name(cmp.Or(p.Holder, *p.Owner)), p.Queue.StartOffset, p),
		Evidence: append(each(ps, deliveries), waiting(ps)),
		Hint:     "Look at what the member waits for (a thread dump). Another gets the record when the lock runs out, unless it is renewed.",
	}
	if p.full() {
		f.Hint += " Until then nobody gets new ones: raise share.partition.max.record.locks of the group."
	}
	return f
}

func (q *inquiry) backlog(ps []*Partition) Finding {
	f := Finding{
		Cause:    TooFewMembers,
		Sentence: fmt.Sprintf("With %s it works on records that have waited for %s.", human.Count(len(q.Members), "member"), span(longestWait(ps))),
		Evidence: append(each(ps, deliveries), waiting(ps)),
		Hint:     "If that time does not shrink, add members: a share group may have more of them than there are partitions.",
	}
	if ps[0].full() {
		f.Hint += " Raise share.partition.max.record.locks of the group first, or they get nothing."
	}
	return f
}

func (p *Partition) full() bool { return p.Queue.EndOffset-p.Queue.StartOffset >= p.Queue.MaxInFlight }

func deliveries(p *Partition) string {
	s := p.Queue
	if s == nil {
		return fmt.Sprintf("the start offset is %d; no member fetches from its leader", p.Committed)
	}
	return fmt.Sprintf("from offset %d, %d of at most %d are in flight and %d with members; in %s: %d accepted, %d released, %d rejected, %d timed out",
		s.StartOffset, s.EndOffset-s.StartOffset, s.MaxInFlight, s.Acquired, span(s.Age), s.Accepted, s.Released, s.Rejected, s.Expired)
}

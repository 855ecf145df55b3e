package sharepartition

import (
	"iter"
	"time"

	"moldau.dev/moldau/broker/internal/share/sharestate"
	"moldau.dev/moldau/internal/kafka"
)

// Demand is what a member asks for.
type Demand struct {
	Member string
	// MaxRecords is exceeded up to the end of a batch of the log, unless RecordLimit is set (KIP-1206).
	MaxRecords  int
	RecordLimit bool
	// BatchSize is the number of records after which the response begins another range. A range ends
	// only where a batch of the log ends.
	//
	// Differs from Kafka: zero or less has the same effect as 1, where Kafka returns an additional range that ends
	// before it begins. Adjacent records with the same delivery count may share a range that Kafka would split.
	BatchSize int
}

// LogBatch is a batch of the log.
type LogBatch struct {
	First, End kafka.Offset
	// Void says that it has nothing for the group: a marker, aborted records, or none.
	Void bool
}

// maxInFlight cuts even a batch of the log. However its records are acknowledged, a snapshot of
// their states then fits into a batch of 1 MiB.
const maxInFlight = 30_000

// NextFetchOffset gives where the log is to be read for Acquire; false while all locks are taken.
func (p *Partition) NextFetchOffset() (kafka.Offset, bool) {
	r, ok := p.nextDeliverable(p.start)
	return r.first, ok
}

// nextDeliverable returns the first run, from that offset on, that can be acquired. It may be the one
// that follows those in flight.
func (p *Partition) nextDeliverable(from kafka.Offset) (run, bool) {
	for _, r := range p.runs[p.find(from):] {
		if r.deliverable() {
			r.first = max(r.first, from)
			return r, true
		}
	}
	return run{first: p.end, end: p.start + maxInFlight}, int(p.end-p.start) < min(p.Config.MaxRecordLocks, maxInFlight)
}

// Acquire locks records for a member, and gives them in order. log has the batches from
// NextFetchOffset on, and is read no further than needed. What it lacks, compaction has removed.
//
// Differs from Kafka: transaction markers and holes between batches are archived by the broker, not
// handed to a member of the share group to be acknowledged as gaps.
func (p *Partition) Acquire(now time.Time, d Demand, log iter.Seq[LogBatch]) []sharestate.Batch {
	at, ok := p.NextFetchOffset()
	if !ok || d.MaxRecords <= 0 {
		return nil
	}
	a := acquisition{Demand: d, p: p, deadline: now.Add(p.Config.LockDuration)}
	for b := range log {
		if b.Void {
			b.First = b.End
		}
		if b.First > at {
			if p.archive(at, b.First, sharestate.Available); a.n == 0 {
				p.tidy()
			}
		}
		if !a.take(max(at, b.First), b.End) {
			break
		}
		at = max(at, b.End)
	}
	for i := range p.runs {
		if r := &p.runs[i]; r.state == sharestate.Acquired && r.company == 0 {
			r.company = a.n
		}
	}
	p.tidy()
	return a.ranges
}

// acquisition is one call of Acquire.
type acquisition struct {
	Demand
	p        *Partition
	deadline time.Time
	ranges   []sharestate.Batch
	n        int
	// suspects says that the records have failed often, and go without others.
	suspects bool
}

// take acquires from one batch of the log, and reports whether to go on with the next.
func (a *acquisition) take(at, end kafka.Offset) bool {
	p := a.p
	for {
		r, ok := p.nextDeliverable(at)
		if !ok || r.first >= end {
			return ok && a.n < a.MaxRecords
		}
		portion, suspect := p.portion(r.fate)
		switch {
		case a.n == 0 && suspect:
			a.suspects, a.RecordLimit, a.MaxRecords = true, true, min(a.MaxRecords, portion)
		case (suspect || a.suspects) && r.count+1 != a.ranges[0].DeliveryCount:
			return false
		}
		if r.end = min(r.end, end); a.RecordLimit {
			r.end = min(r.end, r.first+kafka.Offset(a.MaxRecords-a.n))
			if r.first == p.end {
				r.end = min(r.end, p.start+kafka.Offset(p.Config.MaxRecordLocks))
			}
		}
		if r.len() == 0 {
			return false
		}
		r.fate = fate{state: sharestate.Acquired, count: r.count + 1, holder: a.Member, deadline: a.deadline}
		p.isolate(r.first, r.end)[0] = r
		if n := len(a.ranges); n > 0 && !a.RecordLimit && a.ranges[n-1].Len() >= int64(a.BatchSize) {
			a.ranges = append(a.ranges, r.batch())
		} else {
			a.ranges = sharestate.Append(a.ranges, r.batch())
		}
		a.n, at = a.n+r.len(), r.end
	}
}

// portion bounds the next delivery of records that have used up half of theirs: it is half as large
// each time, and the last has one record. So one that kills its consumers takes no others with it.
func (p *Partition) portion(f fate) (n int, suspect bool) {
	switch limit := p.Config.DeliveryCountLimit; {
	case f.count < max(2, (limit+1)/2):
		return 0, false
	case f.count >= limit-1:
		return 1, true
	default:
		return max(1, f.company/2), true
	}
}

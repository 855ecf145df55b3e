package sharepartition

import (
	"iter"
	"time"

	"moldau.dev/moldau/broker/internal/coordinator/share/sharestate"
	"moldau.dev/moldau/internal/kafka"
)

// AcquireRequest holds the parameters of a member's request for records.
type AcquireRequest struct {
	Member string
	// MaxRecords may be exceeded up to the end of a log batch, unless RecordLimit is set (KIP-1206).
	MaxRecords  int
	RecordLimit bool
	// BatchSize is the number of records after which the response starts a new range of acquired records. A range ends
	// only at the end of a record batch in the log.
	//
	// Differs from Kafka: a ShareFetch BatchSize of zero or less has the same effect as 1, where Kafka returns an
	// additional range that ends before it begins. Adjacent records with the same delivery count may share a range that
	// Kafka would split.
	BatchSize int
}

// LogBatch is the offset range of a record batch in the log, or of a part of one.
type LogBatch struct {
	First, End kafka.Offset
	// Undeliverable indicates that the batch has no deliverable records, because it is a transaction marker, is
	// aborted, or is empty.
	Undeliverable bool
	// Expired indicates that each offset has a record that has expired.
	Expired bool
}

// maxInFlight is a hard limit on the in-flight records of a share partition. It is enforced even in the middle of a
// record batch, so that a share state snapshot always fits in 1 MiB.
const maxInFlight = 30_000

// NextFetchOffset returns the offset from which to read the log for Acquire. It returns false if no record can be
// acquired because the limit on in-flight records has been reached.
func (p *Partition) NextFetchOffset() (kafka.Offset, bool) {
	r, ok := p.nextDeliverable(p.start)
	return r.first, ok
}

// nextDeliverable returns the first range of offsets at or after from that a member can acquire. The range may lie
// beyond the in-flight records.
func (p *Partition) nextDeliverable(from kafka.Offset) (run, bool) {
	soft, hard := p.room()
	for i := p.find(from); i < len(p.runs); i++ {
		if r := &p.runs[i]; r.isDeliverable() {
			return run{max(r.first, from), r.end, r.recordState}, soft > 0 || !p.Config.HasBackoff()
		}
	}
	return run{first: p.end, end: p.end + kafka.Offset(hard)}, min(soft, hard) > 0
}

// Acquire locks records for a member and returns their ranges in order. log yields the batches starting at
// NextFetchOffset, and is read only as far as needed. Offsets missing from log are treated as removed by compaction.
//
// Differs from Kafka: the broker archives transaction markers and holes between batches. Kafka delivers them to a
// member of the share group, which acknowledges them as gaps.
func (p *Partition) Acquire(now time.Time, d AcquireRequest, log iter.Seq[LogBatch]) []sharestate.Batch {
	at, ok := p.NextFetchOffset()
	if !ok || d.MaxRecords <= 0 {
		return nil
	}
	a := acquisition{AcquireRequest: d, p: p, deadline: now.Add(p.Config.LockDuration)}
	for b := range log {
		if b.Undeliverable {
			b.First = b.End
		}
		if b.First > at {
			p.archive(at, b.First, sharestate.Available)
			if a.n == 0 {
				p.advanceStart()
			}
		}
		if !a.take(max(at, b.First), b.End, b.Expired) {
			break
		}
		at = max(at, b.End)
	}
	for i := range p.runs {
		if r := &p.runs[i]; r.state == sharestate.Acquired && r.deliverySize == 0 {
			r.deliverySize = a.n
		}
	}
	p.compact()
	return a.ranges
}

// acquisition holds the state of one Acquire call.
type acquisition struct {
	AcquireRequest
	p        *Partition
	deadline time.Time
	ranges   []sharestate.Batch
	n        int
	// throttled is set if the acquired records have been delivered many times without success. Such records are
	// delivered separately from other records.
	throttled bool
}

// take acquires records from one log batch, and reports whether to continue with the next batch.
func (a *acquisition) take(at, end kafka.Offset, expired bool) bool {
	p := a.p
	for {
		r, ok := p.nextDeliverable(at)
		if !ok || r.first >= end {
			return ok && a.n < a.MaxRecords && (!p.Config.HasBackoff() || r.first-end <= maxRetryGap)
		}
		r.end = min(r.end, end)
		if expired {
			p.skipExpired(r)
			at = r.end
			continue
		}
		portion, throttle := p.redeliveryLimit(r.recordState)
		switch {
		case a.n == 0 && throttle:
			a.throttled = true
			a.RecordLimit = true
			a.MaxRecords = min(a.MaxRecords, portion)
		case (throttle || a.throttled) && r.count+1 != a.ranges[0].DeliveryCount:
			return false
		}
		if a.RecordLimit {
			r.end = min(r.end, r.first+kafka.Offset(a.MaxRecords-a.n))
			if room, _ := p.room(); r.first == p.end || p.Config.HasBackoff() {
				r.end = min(r.end, r.first+kafka.Offset(room))
			}
		}
		if r.len() == 0 {
			return false
		}
		r.recordState = recordState{
			state:    sharestate.Acquired,
			count:    r.count + 1,
			holder:   a.Member,
			deadline: a.deadline,
		}
		p.put(r)
		if n := len(a.ranges); n > 0 && !a.RecordLimit && a.ranges[n-1].Len() >= int64(a.BatchSize) {
			a.ranges = append(a.ranges, r.batch())
		} else {
			a.ranges = sharestate.Append(a.ranges, r.batch())
		}
		a.n += r.len()
		at = r.end
	}
}

// skipExpired archives deliverable records that have expired, or passes them to the dead-letter queue.
func (p *Partition) skipExpired(r run) {
	r.recordState = recordState{state: sharestate.Archived, count: r.count}
	if p.Config.HasDeadLetterQueue && p.Config.Queue.DeadLetterExpired {
		r.state = sharestate.Archiving
		r.expired = true
	}
	p.markChanged(&r.recordState)
	p.totals.Expired += int64(r.len())
	p.put(r)
	p.advanceStart()
}

// put stores the new state of records that nextDeliverable has returned, and reduces the room for further records.
func (p *Partition) put(r run) {
	if !r.state.IsComplete() {
		p.locked += r.len()
		p.unfinished += int(max(0, r.end-p.end))
	}
	p.isolate(r.first, r.end)[0] = r
}

// redeliveryLimit returns the maximum number of records in the next delivery, for records that have used half of their
// delivery attempts. The number halves with each attempt and is 1 for the last attempt. A poison record therefore does
// not exhaust the attempts of other records.
func (p *Partition) redeliveryLimit(f recordState) (n int, throttle bool) {
	switch limit := p.Config.DeliveryCountLimit; {
	case f.count < max(2, (limit+1)/2):
		return 0, false
	case f.count >= limit-1:
		return 1, true
	default:
		return max(1, f.deliverySize/2), true
	}
}

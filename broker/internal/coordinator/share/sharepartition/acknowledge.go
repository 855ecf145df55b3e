package sharepartition

import (
	"iter"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"moldau.dev/moldau/broker/internal/coordinator/share/sharestate"
	"moldau.dev/moldau/internal/kafka"
)

// These are the acknowledgement types. Gap marks an offset without a record, and Renew restarts the lock timeout
// (KIP-1222).
const (
	Gap int8 = iota
	Accept
	Release
	Reject
	Renew
)

// AckCounts counts records by the type of their acknowledgement.
type AckCounts [Renew + 1]int64

// Acknowledgement acknowledges the offsets from FirstOffset to LastOffset, inclusive.
type Acknowledgement struct {
	FirstOffset, LastOffset kafka.Offset
	// Types holds either one type for the whole range or one type per offset.
	Types []int8
}

// Validate returns INVALID_REQUEST if the acknowledgements are malformed or out of order, or if an acknowledgement type
// is greater than the parameter highest.
func Validate(acks []Acknowledgement, highest int8) error {
	previous := kafka.UnknownOffset
	for _, a := range acks {
		hasWrongTypeCount := len(a.Types) != 1 && kafka.Offset(len(a.Types)-1) != a.LastOffset-a.FirstOffset
		if a.FirstOffset < previous || a.FirstOffset > a.LastOffset || hasWrongTypeCount ||
			slices.ContainsFunc(a.Types, func(t int8) bool { return t < Gap || t > highest }) {
			return kerr.InvalidRequest
		}
		previous = a.LastOffset
	}
	return nil
}

// ErrNotAcquired is returned when a member acknowledges a record that it does not hold.
var ErrNotAcquired = kafka.Errorf(kerr.InvalidRecordState,
	"the member does not hold the record: "+
		"it is acknowledged already, the leader has changed, or its lock has expired. "+
		"If processing takes long, renew the lock or raise share.record.lock.duration.ms")

// Acknowledge atomically applies acknowledgements that have passed Validate. It returns INVALID_RECORD_STATE if the
// member does not hold a record, and INVALID_REQUEST for offsets that were never delivered. It ignores offsets below
// the start offset.
func (p *Partition) Acknowledge(now time.Time, member string, acks []Acknowledgement) (tally AckCounts, err error) {
	if n := len(acks); n > 0 && acks[n-1].LastOffset >= p.end {
		if len(p.runs) == 0 {
			return AckCounts{}, ErrNotAcquired
		}
		return AckCounts{}, kafka.Errorf(kerr.InvalidRequest,
			"this leader has not delivered offset %d: acknowledge acquired records only", acks[n-1].LastOffset)
	}
	// Rebuild the list of in-flight offset ranges in one pass. next holds the updated ranges below the offset at, and
	// remaining holds the ranges that are yet to be processed.
	next := p.spare[:0]
	remaining := p.runs
	at := p.start
	var exhausted int64
	advance := func(to kafka.Offset) *run {
		r := run{at, min(to, remaining[0].end), remaining[0].recordState}
		next = append(next, r)
		at = r.end
		if at == remaining[0].end {
			remaining = remaining[1:]
		}
		return &next[len(next)-1]
	}
	for v := range ackRanges(acks) {
		switch {
		case v.end <= p.start:
			continue
		case max(v.first, p.start) < at:
			return AckCounts{}, ErrNotAcquired
		case v.kind == Renew && !p.Config.RenewEnabled:
			return AckCounts{}, kafka.Errorf(kerr.InvalidRecordState,
				"locks cannot be renewed in this group: set its share.renew.acknowledge.enable")
		}
		for at < v.first {
			advance(v.first)
		}
		for at < v.end {
			r := advance(v.end)
			if r.state != sharestate.Acquired || r.holder != member {
				return AckCounts{}, ErrNotAcquired
			}
			tally[v.kind] += int64(r.len())
			if v.kind == Renew {
				r.deadline = now.Add(p.Config.LockDuration)
			} else {
				r.recordState = p.nextState(r.recordState, v.kind)
				p.startBackoff(now, r)
			}
			if v.kind == Release && r.state == sharestate.Archived {
				exhausted += int64(r.len())
			}
		}
	}
	for at < p.end {
		advance(p.end)
	}
	p.runs, p.spare = next, p.runs
	p.skips.DeliveryLimit += exhausted
	if tally != (AckCounts{Renew: tally[Renew]}) {
		p.version++
	}
	p.compact()
	return tally, nil
}

// ackRange is a range of offsets with the same acknowledgement type.
type ackRange struct {
	first, end kafka.Offset
	kind       int8
}

func ackRanges(acks []Acknowledgement) iter.Seq[ackRange] {
	return func(yield func(ackRange) bool) {
		for _, a := range acks {
			first, kind := a.FirstOffset, a.Types[0]
			for i, next := range a.Types {
				if at := a.FirstOffset + kafka.Offset(i); next != kind {
					if !yield(ackRange{first, at, kind}) {
						return
					}
					first = at
					kind = next
				}
			}
			if !yield(ackRange{first, a.LastOffset + 1, kind}) {
				return
			}
		}
	}
}

// nextState returns the state of acquired records after an acknowledgement of the given type.
func (p *Partition) nextState(held recordState, kind int8) recordState {
	f := recordState{state: sharestate.Archived, count: held.count, changed: p.version + 1}
	switch {
	case kind == Accept:
		f.state = sharestate.Acknowledged
	case kind == Release && held.count < p.Config.DeliveryCountLimit:
		f.state = sharestate.Available
		f.deliverySize = held.deliverySize
	case kind != Gap && p.Config.HasDeadLetterQueue:
		f.state = sharestate.Archiving
		f.rejected = kind == Reject
	}
	return f
}

// ReleaseAll releases the records of a member whose session has ended, and returns their number.
//
// A member that closes its session in an orderly way often holds records that it has only prefetched, so their first
// delivery causes no back-off. Later ones do, because the record may be the reason why members exit.
func (p *Partition) ReleaseAll(now time.Time, member string, orderly bool) int {
	return p.release(now, orderly, func(f *recordState) bool { return f.holder == member })
}

// Expire releases the records whose locks have expired, and returns their number.
func (p *Partition) Expire(now time.Time) int {
	return p.release(now, false, func(f *recordState) bool { return !f.deadline.After(now) })
}

func (p *Partition) release(now time.Time, orderly bool, due func(*recordState) bool) (n int) {
	for i := range p.runs {
		if r := &p.runs[i]; r.state == sharestate.Acquired && due(&r.recordState) {
			r.recordState = p.nextState(r.recordState, Release)
			n += r.len()
			if !orderly || r.count > 1 {
				p.startBackoff(now, r)
			}
			if r.state == sharestate.Archived {
				p.skips.DeliveryLimit += int64(r.len())
			}
		}
	}
	if n > 0 {
		p.version++
		p.compact()
	}
	return n
}

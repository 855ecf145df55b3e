package sharepartition

import (
	"iter"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"moldau.dev/moldau/broker/internal/share/sharestate"
	"moldau.dev/moldau/internal/kafka"
)

// The types of acknowledgement. A Gap is an offset without a record; Renew begins the lock anew (KIP-1222).
const (
	Gap int8 = iota
	Accept
	Release
	Reject
	Renew
)

// Tally counts records by the type of their acknowledgement.
type Tally [Renew + 1]int64

// Acknowledgement is a member's word on the offsets up to and including LastOffset.
type Acknowledgement struct {
	FirstOffset, LastOffset kafka.Offset
	// Types has one for all, or one for each.
	Types []int8
}

// Validate gives INVALID_REQUEST unless acknowledgements are well formed, in order, and of no type
// above highest.
func Validate(acks []Acknowledgement, highest int8) error {
	previous := kafka.UnknownOffset
	for _, a := range acks {
		if a.FirstOffset < previous || a.FirstOffset > a.LastOffset ||
			len(a.Types) != 1 && kafka.Offset(len(a.Types)-1) != a.LastOffset-a.FirstOffset ||
			slices.ContainsFunc(a.Types, func(t int8) bool { return t < Gap || t > highest }) {
			return kerr.InvalidRequest
		}
		previous = a.LastOffset
	}
	return nil
}

// ErrNotAcquired is the answer to who acknowledges what it does not hold.
var ErrNotAcquired = kafka.Errorf(kerr.InvalidRecordState,
	"the member does not hold the record: it is acknowledged already, the leader has changed, or its lock has expired. "+
		"If processing takes long, renew the lock or raise share.record.lock.duration.ms")

// Acknowledge applies all of valid acknowledgements, or none: INVALID_RECORD_STATE, or
// INVALID_REQUEST for offsets that were never delivered. Those below the start offset are passed over.
func (p *Partition) Acknowledge(now time.Time, member string, acks []Acknowledgement) (tally Tally, err error) {
	if n := len(acks); n > 0 && acks[n-1].LastOffset >= p.end {
		if len(p.runs) == 0 {
			return Tally{}, ErrNotAcquired
		}
		return Tally{}, kafka.Errorf(kerr.InvalidRequest, "this leader has not delivered offset %d: acknowledge acquired records only", acks[n-1].LastOffset)
	}
	// next gets the runs below at as they will be; rest are those that reach beyond it.
	next, rest, at := p.spare[:0], p.runs, p.start
	advance := func(to kafka.Offset) *run {
		r := run{at, min(to, rest[0].end), rest[0].fate}
		if next, at = append(next, r), r.end; at == rest[0].end {
			rest = rest[1:]
		}
		return &next[len(next)-1]
	}
	for v := range verdicts(acks) {
		switch {
		case v.end <= p.start:
			continue
		case max(v.first, p.start) < at:
			return Tally{}, ErrNotAcquired
		case v.kind == Renew && !p.Config.RenewEnabled:
			return Tally{}, kafka.Errorf(kerr.InvalidRecordState, "locks cannot be renewed in this group: set its share.renew.acknowledge.enable")
		}
		for at < v.first {
			advance(v.first)
		}
		for at < v.end {
			r := advance(v.end)
			if r.state != sharestate.Acquired || r.holder != member {
				return Tally{}, ErrNotAcquired
			}
			if tally[v.kind] += int64(r.len()); v.kind == Renew {
				r.deadline = now.Add(p.Config.LockDuration)
			} else {
				r.fate = p.after(r.fate, v.kind)
			}
		}
	}
	for at < p.end {
		advance(p.end)
	}
	if p.runs, p.spare = next, p.runs; tally != (Tally{Renew: tally[Renew]}) {
		p.version++
	}
	p.tidy()
	return tally, nil
}

// verdict is a range of offsets with one type of acknowledgement.
type verdict struct {
	first, end kafka.Offset
	kind       int8
}

func verdicts(acks []Acknowledgement) iter.Seq[verdict] {
	return func(yield func(verdict) bool) {
		for _, a := range acks {
			first, kind := a.FirstOffset, a.Types[0]
			for i, next := range a.Types {
				if at := a.FirstOffset + kafka.Offset(i); next != kind {
					if !yield(verdict{first, at, kind}) {
						return
					}
					first, kind = at, next
				}
			}
			if !yield(verdict{first, a.LastOffset + 1, kind}) {
				return
			}
		}
	}
}

// after gives what becomes of acquired records in the next version.
func (p *Partition) after(held fate, kind int8) fate {
	f := fate{state: sharestate.Archived, count: held.count, changed: p.version + 1}
	switch {
	case kind == Accept:
		f.state = sharestate.Acknowledged
	case kind == Release && held.count < p.Config.DeliveryCountLimit:
		f.state, f.company = sharestate.Available, held.company
	case kind != Gap && p.Config.HasDeadLetterQueue:
		f.state, f.rejected = sharestate.Archiving, kind == Reject
	}
	return f
}

// ReleaseAll takes back what a member holds whose session has ended, and gives the number of records.
func (p *Partition) ReleaseAll(member string) int {
	return p.release(func(f *fate) bool { return f.holder == member })
}

// Expire takes back the records whose locks have run out, and gives their number.
func (p *Partition) Expire(now time.Time) int {
	return p.release(func(f *fate) bool { return !f.deadline.After(now) })
}

func (p *Partition) release(due func(*fate) bool) (n int) {
	for i := range p.runs {
		if r := &p.runs[i]; r.state == sharestate.Acquired && due(&r.fate) {
			r.fate, n = p.after(r.fate, Release), n+r.len()
		}
	}
	if n > 0 {
		p.version++
		p.tidy()
	}
	return n
}

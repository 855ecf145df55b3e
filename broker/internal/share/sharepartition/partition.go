package sharepartition

import (
	"math"
	"slices"
	"sort"
	"time"

	"moldau.dev/moldau/broker/internal/share/sharestate"
	"moldau.dev/moldau/internal/kafka"
)

// Config is what the group's configuration says.
type Config struct {
	LockDuration       time.Duration // share.record.lock.duration.ms
	DeliveryCountLimit int16         // share.delivery.count.limit
	MaxRecordLocks     int           // share.partition.max.record.locks
	RenewEnabled       bool          // share.renew.acknowledge.enable
	HasDeadLetterQueue bool          // errors.deadletterqueue.topic.name
}

// Version counts the decisions that have to be saved.
type Version int64

// Partition is one share partition at its leader. Not safe for concurrent use.
type Partition struct {
	// Config may be changed between calls.
	Config Config

	// runs cover the offsets from start to end without holes; the first is not complete.
	start, end     kafka.Offset
	runs, spare    []run
	version, saved Version
}

// run is a range of offsets with one fate.
type run struct {
	first, end kafka.Offset
	fate
}

type fate struct {
	state sharestate.DeliveryState
	count int16
	// rejected tells why it is archiving.
	rejected bool
	// company is the number of records in its last delivery.
	company int
	// changed is the version that has to be saved for it; 0 when that is done.
	changed Version
	// holder has it until the deadline, if it is acquired.
	holder   string
	deadline time.Time
}

func (r *run) len() int { return int(r.end - r.first) }

func (r *run) batch() sharestate.Batch {
	return sharestate.Batch{FirstOffset: r.first, LastOffset: r.end - 1, DeliveryState: r.state, DeliveryCount: r.count}
}

func (f *fate) deliverable() bool { return f.state == sharestate.Available && f.changed == 0 }

// New takes up what the share coordinator has stored, which must have a start offset.
func New(config Config, stored sharestate.State) *Partition {
	p := &Partition{Config: config, start: stored.StartOffset, end: stored.StartOffset}
	for _, b := range sharestate.Combine(stored.StartOffset, stored.StateBatches) {
		f := fate{count: b.DeliveryCount, company: int(b.Len()), rejected: b.DeliveryCount < config.DeliveryCountLimit}
		if b.DeliveryState.Complete() || b.DeliveryState == sharestate.Archiving {
			f.state = b.DeliveryState
		}
		p.extend(b.FirstOffset, fate{})
		p.extend(b.LastOffset+1, f)
	}
	p.tidy()
	return p
}

// Version is that of the last decision.
func (p *Partition) Version() Version { return p.version }

// IsSaved reports whether no change of leader undoes the decisions up to that one.
func (p *Partition) IsSaved(v Version) bool { return v <= p.saved }

// Unsaved returns the write that saves the present Version, but for its epochs.
//
// Differs from Kafka: a share partition's start offset is written with the acknowledgement that moves
// it, not with the next one.
func (p *Partition) Unsaved() sharestate.State {
	s, complete := sharestate.State{StartOffset: p.start}, 0
	for i := range p.runs {
		r := &p.runs[i]
		if r.changed != 0 {
			s.StateBatches = sharestate.Append(s.StateBatches, r.batch())
		}
		if r.state.Complete() {
			complete += r.len()
		}
	}
	s.DeliveryCompleteCount = int32(min(complete, math.MaxInt32))
	return s
}

// Saved tells that what Unsaved gave at that version is committed.
func (p *Partition) Saved(v Version) {
	p.saved = max(p.saved, v)
	for i := range p.runs {
		if p.runs[i].changed <= v {
			p.runs[i].changed = 0
		}
	}
	p.tidy()
}

// DeadLetters are records that the group has given up.
type DeadLetters struct {
	sharestate.Batch
	// Rejected says that a member did; else it was the limit of deliveries.
	Rejected bool
}

// Archiving gives what is to be written to the dead-letter queue, in order.
func (p *Partition) Archiving() (all []DeadLetters) {
	for i := range p.runs {
		if r := &p.runs[i]; r.state == sharestate.Archiving && r.changed == 0 {
			all = append(all, DeadLetters{r.batch(), r.rejected})
		}
	}
	return all
}

// Archive completes what Archiving gave.
func (p *Partition) Archive(all []DeadLetters) {
	for _, d := range all {
		p.archive(d.FirstOffset, d.LastOffset+1, sharestate.Archiving)
	}
	p.tidy()
}

// Trim gives up the records below the log start offset, but for those that a member still holds.
func (p *Partition) Trim(logStartOffset kafka.Offset) {
	if logStartOffset > p.start {
		p.archive(p.start, logStartOffset, sharestate.Available)
		p.tidy()
	}
}

// Summary is what can be told of a Partition. Its numbers count offsets in flight.
type Summary struct {
	StartOffset, EndOffset                     kafka.Offset
	Acquired, Redelivered, Archiving, Complete int
	// Runs is the number of ranges in which they are kept.
	Runs int
	// Holder, if any, and Deliveries are those of the record at the start offset.
	Holder     string
	Deliveries int16
	// NextExpiry is when Expire has something to do; zero if nothing is acquired.
	NextExpiry time.Time
}

// Summary looks at all runs.
func (p *Partition) Summary() Summary {
	s := Summary{StartOffset: p.start, EndOffset: p.end, Runs: len(p.runs)}
	for i := range p.runs {
		r := &p.runs[i]
		if i == 0 {
			s.Holder, s.Deliveries = r.holder, r.count
		}
		if r.count > 1 && !r.state.Complete() {
			s.Redelivered += r.len()
		}
		switch {
		case r.state.Complete():
			s.Complete += r.len()
		case r.state == sharestate.Archiving:
			s.Archiving += r.len()
		case r.state == sharestate.Acquired:
			if s.Acquired += r.len(); s.NextExpiry.IsZero() || r.deadline.Before(s.NextExpiry) {
				s.NextExpiry = r.deadline
			}
		}
	}
	return s
}

// archive completes those records of a range that are in that state.
func (p *Partition) archive(first, end kafka.Offset, state sharestate.DeliveryState) {
	runs := p.isolate(first, end)
	for i := range runs {
		if r := &runs[i]; r.state == state {
			p.version++
			r.fate = fate{state: sharestate.Archived, count: r.count, changed: p.version}
		}
	}
}

// isolate gives runs that cover just that range, as far as it is not below the start offset.
func (p *Partition) isolate(first, end kafka.Offset) []run {
	if first >= end {
		return nil
	}
	p.extend(end, fate{})
	i, j := p.split(first), p.split(end)
	return p.runs[i:j]
}

func (p *Partition) extend(end kafka.Offset, f fate) {
	if end > p.end {
		p.runs, p.end = append(p.runs, run{p.end, end, f}), end
	}
}

// split has a run begin at the offset, and gives its index.
func (p *Partition) split(at kafka.Offset) int {
	i := p.find(at)
	if i == len(p.runs) || p.runs[i].first >= at {
		return i
	}
	p.runs = slices.Insert(p.runs, i, p.runs[i])
	p.runs[i].end, p.runs[i+1].first = at, at
	return i + 1
}

// find returns the index of the first run that ends after the offset.
func (p *Partition) find(offset kafka.Offset) int {
	return sort.Search(len(p.runs), func(i int) bool { return p.runs[i].end > offset })
}

// tidy moves the start offset and joins equal neighbours.
func (p *Partition) tidy() {
	kept := p.runs[:0]
	for _, r := range p.runs {
		switch n := len(kept); {
		case n == 0 && r.state.Complete():
			p.start = r.end
		case n > 0 && kept[n-1].fate == r.fate:
			kept[n-1].end = r.end
		default:
			kept = append(kept, r)
		}
	}
	p.runs = kept
}

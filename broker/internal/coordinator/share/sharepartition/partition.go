package sharepartition

import (
	"math"
	"slices"
	"sort"
	"time"

	"moldau.dev/moldau/broker/internal/coordinator/share/sharestate"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/config"
)

// Config holds the group settings that apply to a share partition.
type Config struct {
	LockDuration       time.Duration // share.record.lock.duration.ms
	DeliveryCountLimit int16         // share.delivery.count.limit
	MaxRecordLocks     int           // share.partition.max.record.locks
	RenewEnabled       bool          // share.renew.acknowledge.enable
	HasDeadLetterQueue bool          // errors.deadletterqueue.topic.name
	Queue              config.GroupQueue
}

// Version counts the changes to a share partition's state that must be written to the share coordinator.
type Version int64

// Partition is the leader's state for one share partition. It is not safe for concurrent use.
type Partition struct {
	// Config holds the group's settings. The caller may change it between method calls.
	Config Config

	// runs holds the in-flight records as contiguous offset ranges, each with one delivery state. The first range is
	// never acknowledged or archived, because the start offset advances past such records.
	start, end     kafka.Offset
	runs, spare    []run
	version, saved Version
	skips          Skips
	totals         sharestate.Totals
	// unfinished counts the records in runs that are not complete. locked counts those that are acquired or archiving.
	unfinished, locked int
}

// Skips counts the records that were archived although no member has accepted or rejected them.
type Skips struct {
	// DeliveryLimit counts those that have reached the delivery count limit in a group without a dead-letter queue.
	DeliveryLimit int64
	// Deleted counts the offsets that were deleted from the log before their delivery was complete.
	Deleted int64
}

// TakeSkips returns the skips since its previous call.
func (p *Partition) TakeSkips() (skips Skips) {
	skips, p.skips = p.skips, Skips{}
	return skips
}

// run is a range of offsets that have the same state.
type run struct {
	first, end kafka.Offset
	recordState
}

type recordState struct {
	state sharestate.DeliveryState
	count int16
	// rejected and expired tell why the records are being archived.
	rejected, expired bool
	// deliverySize is the number of records that were acquired together with these records in their last delivery.
	deliverySize int
	// changed is the version of the share partition's state in which these records last changed. It is 0 if that change
	// is already saved in the share coordinator.
	changed Version
	// For acquired records, holder is the member that holds the lock, and deadline is when the lock expires. For
	// available records, deadline is the end of their back-off, or zero.
	holder   string
	deadline time.Time
}

func (r *run) len() int { return int(r.end - r.first) }

func (r *run) batch() sharestate.Batch {
	b := sharestate.Batch{
		FirstOffset: r.first, LastOffset: r.end - 1, DeliveryState: r.state, DeliveryCount: r.count, Expired: r.expired,
	}
	if r.isRetrying() {
		b.RetryAtMs = r.deadline.Add(time.Millisecond - 1).UnixMilli()
	}
	return b
}

func (f *recordState) isDeliverable() bool {
	return f.state == sharestate.Available && f.changed == 0 && f.deadline.IsZero()
}

// New returns a Partition restored from the share coordinator's state, which must have a start offset.
func New(now time.Time, c Config, stored sharestate.State) *Partition {
	p := &Partition{Config: c, start: stored.StartOffset, end: stored.StartOffset, totals: stored.Totals}
	for _, b := range sharestate.Combine(stored.StartOffset, stored.StateBatches) {
		f := recordState{
			count:        b.DeliveryCount,
			deliverySize: int(b.Len()),
			rejected:     b.DeliveryCount < c.DeliveryCountLimit && !b.Expired,
			expired:      b.Expired,
		}
		if b.DeliveryState.IsComplete() || b.DeliveryState == sharestate.Archiving {
			f.state = b.DeliveryState
		} else {
			p.resumeBackoff(now, &f, b.RetryAtMs)
		}
		p.extend(b.FirstOffset, recordState{})
		p.extend(b.LastOffset+1, f)
	}
	p.compact()
	return p
}

// Version returns the version of the latest change.
func (p *Partition) Version() Version { return p.version }

// IsSaved reports whether the share coordinator has stored all state changes up to version v.
func (p *Partition) IsSaved(v Version) bool { return v <= p.saved }

// Unsaved returns the changes up to the current Version that have not been saved in the share coordinator yet. The
// caller must set the state epoch and the leader epoch of the result.
//
// Differs from Kafka: a share partition's start offset is written with the acknowledgement that advances it. Kafka
// writes it with the next acknowledgement.
func (p *Partition) Unsaved() sharestate.State {
	s, complete := sharestate.State{StartOffset: p.start, Totals: p.totals}, 0
	for i := range p.runs {
		r := &p.runs[i]
		if r.changed != 0 {
			s.StateBatches = sharestate.Append(s.StateBatches, r.batch())
		}
		if r.state.IsComplete() {
			complete += r.len()
		}
	}
	s.DeliveryCompleteCount = int32(min(complete, math.MaxInt32))
	return s
}

// MarkSaved records that the share coordinator has stored all changes up to version v. v is the Version at the time
// Unsaved was called.
func (p *Partition) MarkSaved(v Version) {
	p.saved = max(p.saved, v)
	for i := range p.runs {
		if p.runs[i].changed <= v {
			p.runs[i].changed = 0
		}
	}
	p.compact()
}

// DeadLetters is a range of offsets whose records must be written to the dead-letter queue.
type DeadLetters struct {
	sharestate.Batch
	// Rejected is true if a member rejected the records. Otherwise they have expired or reached the delivery limit.
	Rejected bool
}

// Archiving returns the records that are ready to be written to the dead-letter queue, in offset order.
func (p *Partition) Archiving() (all []DeadLetters) {
	for i := range p.runs {
		if r := &p.runs[i]; r.state == sharestate.Archiving && r.changed == 0 {
			all = append(all, DeadLetters{r.batch(), r.rejected})
		}
	}
	return all
}

// Archive changes the state of the given offset ranges from Archiving to Archived. The ranges must come from
// Partition.Archiving.
func (p *Partition) Archive(all []DeadLetters) {
	for _, d := range all {
		p.totals.DeadLetters += p.archive(d.FirstOffset, d.LastOffset+1, sharestate.Archiving)
	}
	p.compact()
}

// Trim archives the available records below the log start offset. It keeps records that a member still holds.
func (p *Partition) Trim(logStartOffset kafka.Offset) {
	if logStartOffset > p.start {
		p.skips.Deleted += p.archive(p.start, logStartOffset, sharestate.Available)
		p.compact()
	}
}

// Summary holds statistics about a Partition. Its counts refer to in-flight offsets.
type Summary struct {
	StartOffset, EndOffset        kafka.Offset
	Acquired, Archiving, Complete int
	// Retrying is the number of records that wait for the end of a back-off.
	Retrying int
	// AtRetryLimit is set if these records keep new ones from being delivered. See MaxUnfinished.
	AtRetryLimit bool
	Totals       sharestate.Totals
	// Runs is the number of offset ranges that hold the in-flight records. All records in a range have the same
	// delivery state.
	Runs int
	// Holder is the member that has acquired the record at the start offset, if any. Deliveries is that record's
	// delivery count.
	Holder     string
	Deliveries int16
	// NextExpiry is the earliest time at which a lock or a back-off ends, or zero if there is none.
	NextExpiry time.Time
}

// Summary returns the partition's statistics. It scans all in-flight offset ranges.
func (p *Partition) Summary() Summary {
	s := Summary{StartOffset: p.start, EndOffset: p.end, Runs: len(p.runs), Totals: p.totals}
	for i := range p.runs {
		r := &p.runs[i]
		if i == 0 {
			s.Holder = r.holder
			s.Deliveries = r.count
		}
		switch {
		case r.state.IsComplete():
			s.Complete += r.len()
		case r.state == sharestate.Archiving:
			s.Archiving += r.len()
		case r.state == sharestate.Acquired:
			s.Acquired += r.len()
		case r.isRetrying():
			s.Retrying += r.len()
		}
		if !r.deadline.IsZero() && (s.NextExpiry.IsZero() || r.deadline.Before(s.NextExpiry)) {
			s.NextExpiry = r.deadline
		}
	}
	_, room := p.room()
	s.AtRetryLimit = s.Retrying > 0 && room <= 0
	return s
}

// archive sets the delivery state of the records in [first, end) to Archived, if they are currently in the given state.
// It returns their number.
func (p *Partition) archive(first, end kafka.Offset, state sharestate.DeliveryState) (n int64) {
	runs := p.isolate(first, end)
	for i := range runs {
		if r := &runs[i]; r.state == state {
			p.version++
			r.recordState = recordState{state: sharestate.Archived, count: r.count, changed: p.version}
			n += int64(r.len())
		}
	}
	return n
}

// isolate splits the in-flight offset ranges as needed and returns those that exactly cover [first, end), excluding
// offsets below the start offset.
func (p *Partition) isolate(first, end kafka.Offset) []run {
	if first >= end {
		return nil
	}
	p.extend(end, recordState{})
	i, j := p.split(first), p.split(end)
	return p.runs[i:j]
}

func (p *Partition) extend(end kafka.Offset, f recordState) {
	if end > p.end {
		p.runs = append(p.runs, run{p.end, end, f})
		p.end = end
	}
}

// split divides the in-flight offset ranges so that one starts at the given offset, and returns that range's index.
func (p *Partition) split(at kafka.Offset) int {
	i := p.find(at)
	if i == len(p.runs) || p.runs[i].first >= at {
		return i
	}
	p.runs = slices.Insert(p.runs, i, p.runs[i])
	p.runs[i].end = at
	p.runs[i+1].first = at
	return i + 1
}

// find returns the index of the first in-flight offset range that ends after the given offset.
func (p *Partition) find(offset kafka.Offset) int {
	return sort.Search(len(p.runs), func(i int) bool { return p.runs[i].end > offset })
}

func (p *Partition) markChanged(f *recordState) {
	p.version++
	f.changed = p.version
}

// advanceStart is the part of compact that advances the start offset. Its cost does not depend on the other runs.
func (p *Partition) advanceStart() {
	for len(p.runs) > 0 && p.runs[0].state.IsComplete() {
		p.start = p.runs[0].end
		p.runs = p.runs[1:]
	}
}

// compact advances the start offset past acknowledged and archived records, merges adjacent offset ranges with the same
// state, and counts the unfinished records.
func (p *Partition) compact() {
	n := 0
	p.unfinished = 0
	p.locked = 0
	for i := range p.runs {
		r := &p.runs[i]
		switch {
		case r.state == sharestate.Available:
			p.unfinished += r.len()
		case !r.state.IsComplete():
			p.unfinished += r.len()
			p.locked += r.len()
		case n == 0:
			p.start = r.end
			continue
		case p.Config.HasBackoff() && r.count != sharestate.MergedCount:
			r.recordState = recordState{state: sharestate.Archived, count: sharestate.MergedCount}
			p.markChanged(&r.recordState)
		}
		if n > 0 && p.runs[n-1].merge(r) {
			continue
		}
		if n != i {
			p.runs[n] = *r
		}
		n++
	}
	p.runs = p.runs[:n]
}

// merge extends r by the run that follows it, and reports whether their states allow that.
func (r *run) merge(next *run) bool {
	switch {
	case r.state != next.state, r.count != next.count,
		r.count != sharestate.MergedCount && r.recordState != next.recordState:
		return false
	}
	r.end = next.end
	r.changed = max(r.changed, next.changed)
	return true
}

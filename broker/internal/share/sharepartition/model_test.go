package sharepartition

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"moldau.dev/moldau/broker/internal/share/sharestate"
	"moldau.dev/moldau/internal/kafka"
)

// offsetModel is what an observer knows of one offset.
type offsetModel struct {
	// gone says that the log has no record there for the group.
	gone     bool
	holder   string
	deadline time.Time
	// now is what this leader has decided, stored what the next would begin with.
	now, stored outcome
	buried      bool
}

type outcome struct {
	deliveries int16
	finished   bool
	// givenUp says that it is owed a dead letter.
	givenUp bool
}

// history is a world beside a naive model of it.
type history struct {
	*world
	*rand.Rand
	t        *testing.T
	offsets  []offsetModel
	logStart kafka.Offset
	// commit and answer are the two halves of the write that is under way.
	commit, answer func()
	// written are the writes so far; a copy of any may still arrive.
	written []sharestate.State
}

// No record has two holders, comes again after its end was saved, or has a wrong count; none is
// skipped; and when the faults end, all are finished.
func TestRandomHistories(t *testing.T) {
	for seed := range uint64(300) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			d := rand.New(rand.NewPCG(seed, 0))
			h := history{t: t, Rand: d, world: newWorld(drawConfig(d))}
			steps := []func(){h.produce, h.fetch, h.fetch, h.acknowledge, h.acknowledge, h.write, h.write, h.write, h.bury, h.wait, h.trouble}
			for range 500 {
				steps[d.IntN(len(steps))]()
				h.check()
			}
			for round := 0; int(h.stored.StartOffset) < len(h.offsets); round++ {
				if round > 20*len(h.offsets) {
					t.Fatalf("stuck: %+v", h.Summary())
				}
				for _, step := range steps[1 : len(steps)-1] {
					step()
				}
			}
			h.check()
		})
	}
}

func drawConfig(d *rand.Rand) Config {
	return Config{time.Duration(1+d.IntN(30)) * time.Second, int16(2 + d.IntN(6)), 5 + d.IntN(60), true, d.IntN(2) == 0}
}

func (h *history) member() string { return string(rune('a' + h.IntN(3))) }

func (h *history) produce() {
	b := LogBatch{First: kafka.Offset(len(h.offsets)), Void: h.IntN(6) == 0}
	h.offsets = append(h.offsets, slices.Repeat([]offsetModel{{gone: b.Void}}, 1+h.IntN(8))...)
	b.End = kafka.Offset(len(h.offsets))
	h.log = append(h.log, b)
}

func (h *history) fetch() {
	h.Trim(h.logStart)
	d, n, end := Demand{h.member(), 1 + h.IntN(20), h.IntN(2) == 0, h.IntN(10)}, 0, h.end
	for _, b := range h.Acquire(h.now, d, h.unread()) {
		for at := b.FirstOffset; at <= b.LastOffset; at++ {
			o := &h.offsets[at]
			if o.gone || o.holder != "" || o.now.finished || o.now != o.stored || b.DeliveryCount != o.now.deliveries+1 {
				h.t.Fatalf("%v is delivered, but %d is %+v", b, at, *o)
			}
			if at >= end && int(at-h.start) >= h.Config.MaxRecordLocks+7 {
				h.t.Fatalf("%v is beyond the window from %d", b, h.start)
			}
			o.holder, o.deadline, n = d.Member, h.now.Add(h.Config.LockDuration), n+1
		}
	}
	if n > d.MaxRecords+7 || d.RecordLimit && n > d.MaxRecords {
		h.t.Fatalf("%d records for %+v", n, d)
	}
}

func (h *history) acknowledge() {
	member, right := h.member(), true
	var acks []Acknowledgement
	for at := h.start; at < h.end; at++ {
		if holds := h.offsets[at].holder == member; holds && h.IntN(8) > 0 || h.IntN(200) == 0 {
			if right = right && holds; len(acks) == 0 || acks[len(acks)-1].LastOffset != at-1 {
				acks = append(acks, Acknowledgement{FirstOffset: at})
			}
			a := &acks[len(acks)-1]
			a.LastOffset, a.Types = at, append(a.Types, []int8{Accept, Accept, Accept, Release, Release, Reject, Renew, Gap}[h.IntN(8)])
		}
	}
	if _, err := h.Acknowledge(h.now, member, acks); (err == nil) != right {
		h.t.Fatalf("%v of %s: %v", acks, member, err)
	}
	for _, a := range acks {
		for i := 0; i < len(a.Types) && right; i++ {
			h.settle(&h.offsets[int(a.FirstOffset)+i], a.Types[i])
		}
	}
}

func (h *history) settle(o *offsetModel, kind int8) {
	if kind == Renew {
		o.deadline = h.now.Add(h.Config.LockDuration)
		return
	}
	o.holder = ""
	o.now.deliveries++
	o.now.finished = kind != Release || o.now.deliveries >= h.Config.DeliveryCountLimit
	o.now.givenUp = o.now.finished && (kind == Reject || kind == Release) && h.Config.HasDeadLetterQueue
}

func (h *history) released(n int, due func(*offsetModel) bool) {
	for i := range h.offsets {
		if o := &h.offsets[i]; o.holder != "" && due(o) {
			h.settle(o, Release)
			n--
		}
	}
	if n != 0 {
		h.t.Fatalf("%d records too many are released", n)
	}
}

func (h *history) wait() {
	h.now = h.now.Add(time.Duration(h.IntN(4)) * time.Second)
	h.released(h.Expire(h.now), func(o *offsetModel) bool { return !o.deadline.After(h.now) })
}

func (h *history) write() {
	switch {
	case h.commit != nil:
		h.commit()
		h.commit = nil
	case h.answer != nil:
		h.answer()
		h.answer = nil
	case !h.IsSaved(h.Version()):
		update, version, then := h.Unsaved(), h.Version(), slices.Clone(h.offsets)
		h.answer, h.commit = func() { h.Saved(version) }, func() {
			h.store(update)
			h.written = append(h.written, update)
			for i := range then {
				h.offsets[i].stored = then[i].now
			}
		}
	}
}

func (h *history) bury() {
	dead := h.Archiving()
	for _, d := range dead {
		for at := d.FirstOffset; at <= d.LastOffset; at++ {
			if h.offsets[at].buried = true; !h.offsets[at].stored.givenUp {
				h.t.Fatalf("%d is a dead letter, but %+v", at, h.offsets[at])
			}
		}
	}
	h.Archive(dead)
}

// trouble is the end of a member or of the leader, compaction, retention, another configuration, or a late write.
func (h *history) trouble() {
	var lost LogBatch
	switch kind := h.IntN(10); {
	case kind < 3:
		member := h.member()
		h.released(h.ReleaseAll(member), func(o *offsetModel) bool { return o.holder == member })
	case kind < 5:
		h.Partition, h.commit, h.answer = New(h.Config, h.stored), nil, nil
		for i := range h.offsets {
			h.offsets[i].holder, h.offsets[i].now = "", h.offsets[i].stored
		}
	case kind < 7 && len(h.log) > 1:
		i := h.IntN(len(h.log) - 1)
		lost = h.log[i]
		h.log = slices.Delete(h.log, i, i+1)
	case kind == 7:
		h.logStart = max(h.logStart, kafka.Offset(h.IntN(len(h.offsets)+1)))
		lost.End = h.logStart
	case kind == 8:
		h.Config = drawConfig(h.Rand)
	case kind == 9 && len(h.written) > 0:
		h.store(h.written[h.IntN(len(h.written))])
	}
	for at := lost.First; at < lost.End; at++ {
		h.offsets[at].gone = true
	}
}

func (h *history) check() {
	complete := func(first, end kafka.Offset) {
		for at := first; at < end; at++ {
			if o := &h.offsets[at]; o.holder != "" || !o.gone && !o.now.finished || o.now.givenUp && !o.buried {
				h.t.Fatalf("%d is skipped: %+v", at, *o)
			}
		}
	}
	complete(0, h.start)
	at := h.start
	for _, r := range h.runs {
		if r.first != at || r.len() <= 0 || (r.state == sharestate.Acquired) != (r.holder != "") {
			h.t.Fatalf("%+v follows offset %d", r, at)
		}
		if at = r.end; r.state.Complete() {
			complete(r.first, r.end)
		}
	}
}

package sharepartition

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"moldau.dev/moldau/broker/internal/share/sharestate"
	"moldau.dev/moldau/internal/base/testtier"
	"moldau.dev/moldau/internal/kafka"
)

// offsetModel is the expected state of one offset.
type offsetModel struct {
	// gone indicates that the log has no deliverable record at this offset.
	gone     bool
	holder   string
	deadline time.Time
	// now is the record's delivery state on the current partition leader. stored is the state that a new leader would
	// load from the share coordinator.
	now, stored outcome
	inDLQ       bool
}

type outcome struct {
	deliveries int16
	finished   bool
	// needsDLQ indicates that the record must be written to the dead-letter queue.
	needsDLQ bool
}

// simulation runs a share partition side by side with a simple per-offset model.
type simulation struct {
	*fixture
	*rand.Rand
	t        *testing.T
	offsets  []offsetModel
	logStart kafka.Offset
	// commit and respond simulate a write to the share coordinator in two steps. commit stores the state, and respond
	// reports the success to the share partition.
	commit, respond func()
	// written lists all state writes so far, so that the test can deliver a delayed duplicate of any of them.
	written []sharestate.State
}

// The test checks that no record is acquired by two members at once, is skipped, or has a wrong delivery count. It also
// checks that no record is redelivered after its acknowledgement was saved. Once faults stop, every record must be
// acknowledged or archived.
func TestRandomOperationsMatchModel(t *testing.T) {
	for seed := range testtier.Pick[uint64](100, 300) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			rng := rand.New(rand.NewPCG(seed, 0))
			sim := simulation{t: t, Rand: rng, fixture: newFixture(randomConfig(rng))}
			steps := []func(){
				sim.produce, sim.fetch, sim.fetch, sim.acknowledge, sim.acknowledge, sim.write, sim.write, sim.write,
				sim.writeToDLQ, sim.wait, sim.injectFault,
			}
			for range 500 {
				steps[rng.IntN(len(steps))]()
				sim.check()
			}
			for round := 0; int(sim.stored.StartOffset) < len(sim.offsets); round++ {
				if round > 20*len(sim.offsets) {
					t.Fatalf("stuck: %+v", sim.Summary())
				}
				for _, step := range steps[1 : len(steps)-1] {
					step()
				}
			}
			sim.check()
		})
	}
}

func randomConfig(rng *rand.Rand) Config {
	return Config{
		time.Duration(1+rng.IntN(30)) * time.Second, int16(2 + rng.IntN(6)), 5 + rng.IntN(60), true, rng.IntN(2) == 0,
	}
}

func (sim *simulation) member() string { return string(rune('a' + sim.IntN(3))) }

func (sim *simulation) produce() {
	b := LogBatch{First: kafka.Offset(len(sim.offsets)), Undeliverable: sim.IntN(6) == 0}
	sim.offsets = append(sim.offsets, slices.Repeat([]offsetModel{{gone: b.Undeliverable}}, 1+sim.IntN(8))...)
	b.End = kafka.Offset(len(sim.offsets))
	sim.log = append(sim.log, b)
}

func (sim *simulation) fetch() {
	sim.Trim(sim.logStart)
	d := AcquireRequest{sim.member(), 1 + sim.IntN(20), sim.IntN(2) == 0, sim.IntN(10)}
	n := 0
	end := sim.end
	for _, b := range sim.Acquire(sim.now, d, sim.unread()) {
		for at := b.FirstOffset; at <= b.LastOffset; at++ {
			o := &sim.offsets[at]
			if o.gone || o.holder != "" || o.now.finished || o.now != o.stored ||
				b.DeliveryCount != o.now.deliveries+1 {
				sim.t.Fatalf("%v was delivered, but offset %d has state %+v", b, at, *o)
			}
			if at >= end && int(at-sim.start) >= sim.Config.MaxRecordLocks+7 {
				sim.t.Fatalf("%v is beyond the window from %d", b, sim.start)
			}
			o.holder = d.Member
			o.deadline = sim.now.Add(sim.Config.LockDuration)
			n = n + 1
		}
	}
	if n > d.MaxRecords+7 || d.RecordLimit && n > d.MaxRecords {
		sim.t.Fatalf("got %d records, too many for %+v", n, d)
	}
}

func (sim *simulation) acknowledge() {
	member, valid := sim.member(), true
	var acks []Acknowledgement
	for at := sim.start; at < sim.end; at++ {
		if holds := sim.offsets[at].holder == member; holds && sim.IntN(8) > 0 || sim.IntN(200) == 0 {
			valid = valid && holds
			if len(acks) == 0 || acks[len(acks)-1].LastOffset != at-1 {
				acks = append(acks, Acknowledgement{FirstOffset: at})
			}
			a := &acks[len(acks)-1]
			a.LastOffset = at
			a.Types = append(a.Types, []int8{Accept, Accept, Accept, Release, Release, Reject, Renew, Gap}[sim.IntN(8)])
		}
	}
	if _, err := sim.Acknowledge(sim.now, member, acks); (err == nil) != valid {
		sim.t.Fatalf("%v of %s: %v", acks, member, err)
	}
	for _, a := range acks {
		for i := 0; i < len(a.Types) && valid; i++ {
			sim.settle(&sim.offsets[int(a.FirstOffset)+i], a.Types[i])
		}
	}
}

func (sim *simulation) settle(o *offsetModel, kind int8) {
	if kind == Renew {
		o.deadline = sim.now.Add(sim.Config.LockDuration)
		return
	}
	o.holder = ""
	o.now.deliveries++
	o.now.finished = kind != Release || o.now.deliveries >= sim.Config.DeliveryCountLimit
	o.now.needsDLQ = o.now.finished && (kind == Reject || kind == Release) && sim.Config.HasDeadLetterQueue
}

func (sim *simulation) released(n int, due func(*offsetModel) bool) {
	for i := range sim.offsets {
		if o := &sim.offsets[i]; o.holder != "" && due(o) {
			sim.settle(o, Release)
			n--
		}
	}
	if n != 0 {
		sim.t.Fatalf("released %d more records than expected", n)
	}
}

func (sim *simulation) wait() {
	sim.now = sim.now.Add(time.Duration(sim.IntN(4)) * time.Second)
	sim.released(sim.Expire(sim.now), func(o *offsetModel) bool { return !o.deadline.After(sim.now) })
}

func (sim *simulation) write() {
	switch {
	case sim.commit != nil:
		sim.commit()
		sim.commit = nil
	case sim.respond != nil:
		sim.respond()
		sim.respond = nil
	case !sim.IsSaved(sim.Version()):
		update := sim.Unsaved()
		version := sim.Version()
		then := slices.Clone(sim.offsets)
		sim.respond = func() { sim.MarkSaved(version) }
		sim.commit = func() {
			sim.store(update)
			sim.written = append(sim.written, update)
			for i := range then {
				sim.offsets[i].stored = then[i].now
			}
		}
	}
}

func (sim *simulation) writeToDLQ() {
	dead := sim.Archiving()
	for _, d := range dead {
		for at := d.FirstOffset; at <= d.LastOffset; at++ {
			sim.offsets[at].inDLQ = true
			if !sim.offsets[at].stored.needsDLQ {
				sim.t.Fatalf("offset %d was sent to the dead-letter queue, but has state %+v", at, sim.offsets[at])
			}
		}
	}
	sim.Archive(dead)
}

// injectFault simulates a member failure, a leader failover, compaction, retention, a configuration change or a delayed
// write.
func (sim *simulation) injectFault() {
	var lost LogBatch
	switch kind := sim.IntN(10); {
	case kind < 3:
		member := sim.member()
		sim.released(sim.ReleaseAll(member), func(o *offsetModel) bool { return o.holder == member })
	case kind < 5:
		sim.Partition = New(sim.Config, sim.stored)
		sim.commit = nil
		sim.respond = nil
		for i := range sim.offsets {
			sim.offsets[i].holder, sim.offsets[i].now = "", sim.offsets[i].stored
		}
	case kind < 7 && len(sim.log) > 1:
		i := sim.IntN(len(sim.log) - 1)
		lost = sim.log[i]
		sim.log = slices.Delete(sim.log, i, i+1)
	case kind == 7:
		sim.logStart = max(sim.logStart, kafka.Offset(sim.IntN(len(sim.offsets)+1)))
		lost.End = sim.logStart
	case kind == 8:
		sim.Config = randomConfig(sim.Rand)
	case kind == 9 && len(sim.written) > 0:
		sim.store(sim.written[sim.IntN(len(sim.written))])
	}
	for at := lost.First; at < lost.End; at++ {
		sim.offsets[at].gone = true
	}
}

func (sim *simulation) check() {
	complete := func(first, end kafka.Offset) {
		for at := first; at < end; at++ {
			if o := &sim.offsets[at]; o.holder != "" || !o.gone && !o.now.finished || o.now.needsDLQ && !o.inDLQ {
				sim.t.Fatalf("%d is skipped: %+v", at, *o)
			}
		}
	}
	complete(0, sim.start)
	at := sim.start
	for _, r := range sim.runs {
		if r.first != at || r.len() <= 0 || (r.state == sharestate.Acquired) != (r.holder != "") {
			sim.t.Fatalf("%+v follows offset %d", r, at)
		}
		at = r.end
		if r.state.IsComplete() {
			complete(r.first, r.end)
		}
	}
}

package sharepartition

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"moldau.dev/moldau/broker/internal/coordinator/share/sharestate"
	"moldau.dev/moldau/internal/base/testtier"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/config"
)

// offsetModel is the expected state of one offset.
type offsetModel struct {
	// gone indicates that the log has no deliverable record at this offset.
	gone     bool
	expired  bool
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
	// skipped indicates that the record was finished by its expiry.
	skipped bool
	// The record's back-off ends between earliest and latest.
	earliest, latest time.Time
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
// acknowledged or archived. Two thirds of the seeds have expiring records, and half of the seeds have a back-off.
func TestRandomOperationsMatchModel(t *testing.T) {
	for seed := range testtier.Pick[uint64](100, 300) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			rng := rand.New(rand.NewPCG(seed, 0))
			sim := simulation{t: t, Rand: rng, fixture: newFixture(randomConfig(rng))}
			if seed%2 == 1 {
				sim.Config.Queue = config.GroupQueue{
					Backoff: 3 * time.Second, BackoffMultiplier: 2, MaxBackoff: 20 * time.Second, BackoffJitter: 0.5,
				}
			}
			sim.Config.Queue.DeadLetterExpired = seed%3 == 1
			steps := []func(){
				sim.produce, sim.fetch, sim.fetch, sim.acknowledge, sim.acknowledge, sim.write, sim.write, sim.write,
				sim.writeToDLQ, sim.wait, sim.injectFault,
			}
			for range 500 {
				if seed%3 > 0 && rng.IntN(20) == 0 {
					sim.expireBatch()
				}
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
		config.GroupQueue{},
	}
}

func (sim *simulation) member() string { return string(rune('a' + sim.IntN(3))) }

func (sim *simulation) produce() {
	b := LogBatch{First: kafka.Offset(len(sim.offsets)), Undeliverable: sim.IntN(6) == 0}
	sim.offsets = append(sim.offsets, slices.Repeat([]offsetModel{{gone: b.Undeliverable}}, 1+sim.IntN(8))...)
	b.End = kafka.Offset(len(sim.offsets))
	sim.log = append(sim.log, b)
}

func (sim *simulation) expireBatch() {
	if len(sim.log) == 0 {
		return
	}
	b := &sim.log[max(0, len(sim.log)-1-sim.IntN(10))]
	b.Expired = true
	for at := b.First; at < b.End; at++ {
		sim.offsets[at].expired = true
	}
}

// noteSkipped finishes the expired records that a fetch has passed, and checks that each is counted once.
func (sim *simulation) noteSkipped() {
	var total int64
	for i := range sim.offsets {
		o, at := &sim.offsets[i], kafka.Offset(i)
		if o.expired && !o.gone && !o.now.finished && o.holder == "" && at < sim.end &&
			(at < sim.start || sim.runs[sim.find(at)].state != sharestate.Available) {
			o.now.finished, o.now.skipped = true, true
			o.now.needsDLQ = sim.Config.HasDeadLetterQueue && sim.Config.Queue.DeadLetterExpired
		}
		if o.now.skipped {
			total++
		}
	}
	if sim.totals.Expired != total {
		sim.t.Fatalf("%d records are counted as expired, want %d", sim.totals.Expired, total)
	}
}

func (sim *simulation) fetch() {
	defer sim.noteSkipped()
	sim.Trim(sim.logStart)
	d := AcquireRequest{sim.member(), 1 + sim.IntN(20), sim.IntN(2) == 0, sim.IntN(10)}
	n := 0
	end := sim.end
	for _, b := range sim.Acquire(sim.now, d, sim.unread()) {
		for at := b.FirstOffset; at <= b.LastOffset; at++ {
			o := &sim.offsets[at]
			if o.gone || o.holder != "" || o.now.finished || o.now != o.stored ||
				b.DeliveryCount != o.now.deliveries+1 || o.expired || sim.now.Before(o.now.earliest) {
				sim.t.Fatalf("%v was delivered, but offset %d has state %+v", b, at, *o)
			}
			if !sim.Config.HasBackoff() && at >= end && int(at-sim.start) >= sim.Config.MaxRecordLocks+7 {
				sim.t.Fatalf("%v is beyond the window from %d", b, sim.start)
			}
			o.holder = d.Member
			o.deadline = sim.now.Add(sim.Config.LockDuration)
			n = n + 1
		}
	}
	if s := sim.Summary(); sim.Config.HasBackoff() {
		_, free := sim.NextFetchOffset()
		limit := sim.Config.MaxRecordLocks
		if free != (s.Acquired+s.Archiving < limit) || n > 0 && s.Acquired > limit+7 {
			sim.t.Fatalf("free is %t with a limit of %d locks: %+v", free, limit, s)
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
	q := sim.Config.Queue
	delay := q.Backoff << (o.now.deliveries - 1)
	o.now.earliest, o.now.latest = sim.now.Add(min(delay, q.MaxBackoff)), sim.now.Add(min(delay*3/2, q.MaxBackoff))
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
	sim.EndBackoffs(sim.now)
	for _, r := range sim.runs {
		if o := sim.offsets[r.first]; r.isRetrying() && !sim.now.Before(o.now.latest) {
			sim.t.Fatalf("the back-off of offset %d has not ended: %+v", r.first, o)
		}
	}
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
			if o := sim.offsets[at].stored; !o.needsDLQ || o.skipped != d.Expired || d.Expired && d.Rejected {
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
		sim.released(sim.ReleaseAll(sim.now, member, false), func(o *offsetModel) bool { return o.holder == member })
	case kind < 5:
		sim.Partition = New(sim.now, sim.Config, sim.stored)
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
		queue := sim.Config.Queue
		sim.Config = randomConfig(sim.Rand)
		sim.Config.Queue = queue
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

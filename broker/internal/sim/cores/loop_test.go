package cores

import (
	"container/heap"
	"time"

	"moldau.dev/moldau/broker/internal/sim"
	"moldau.dev/moldau/internal/kafka"
)

const requestTimeout = time.Second

// loop is time, and the network.
type loop struct {
	sim.Dice
	elapsed time.Duration
	events  events
	steps   int
	// unreliable has messages be lost, or late.
	unreliable bool
	// cutUntil is by the ids of sender and receiver.
	cutUntil [maxBrokers + 1][maxBrokers + 1]time.Duration
}

// process is one run of a broker, or of the active controller, whose id is 0.
type process struct {
	loop        *loop
	id          kafka.NodeID
	dead        bool
	pausedUntil time.Duration
	clockError  time.Duration
}

type event struct {
	at time.Duration
	in *process
	do func()
}

type events []*event

func (e *events) Len() int           { return len(*e) }
func (e *events) Less(i, j int) bool { return (*e)[i].at < (*e)[j].at }
func (e *events) Swap(i, j int)      { (*e)[i], (*e)[j] = (*e)[j], (*e)[i] }
func (e *events) Push(x any)         { *e = append(*e, x.(*event)) }

func (e *events) Pop() any {
	last := (*e)[len(*e)-1]
	*e = (*e)[:len(*e)-1]
	return last
}

// pass lets time pass.
func (l *loop) pass(d time.Duration) {
	end := l.elapsed + d
	for len(l.events) > 0 && l.events[0].at <= end {
		e := heap.Pop(&l.events).(*event)
		switch l.elapsed = e.at; {
		case e.in.dead:
		case e.in.pausedUntil > l.elapsed:
			e.in.after(e.in.pausedUntil-l.elapsed+l.UpTo(time.Millisecond), e.do)
		default:
			l.steps++
			e.do()
		}
	}
	l.elapsed = end
}

func (p *process) now() time.Time { return time.Unix(1e9, 0).Add(p.loop.elapsed + p.clockError) }

func (p *process) after(d time.Duration, do func()) {
	heap.Push(&p.loop.events, &event{p.loop.elapsed + d, p, do})
}

// every calls do again and again, with pauses of up to that long.
func (p *process) every(longest time.Duration, do func()) {
	var again func()
	again = func() {
		do()
		p.after(p.loop.UpTo(longest), again)
	}
	p.after(p.loop.UpTo(longest), again)
}

func (p *process) send(to *process, arrive func()) {
	switch l := p.loop; {
	case l.cutUntil[p.id][to.id] > l.elapsed, l.unreliable && l.OneIn(30):
	case l.unreliable && l.OneIn(10):
		to.after(l.UpTo(sim.Pick(l.Dice, requestTimeout, 5*requestTimeout)), arrive)
	default:
		to.after(l.UpTo(20*time.Millisecond), arrive)
	}
}

// call has serve run in another process, and done once in the caller: with nil if there is no answer in
// time. The request may still be served after that.
func call[Answer any](from, to *process, serve func(answer func(*Answer)), done func(*Answer)) {
	over := false
	finish := func(a *Answer) {
		if !over {
			over = true
			done(a)
		}
	}
	from.after(requestTimeout, func() { finish(nil) })
	from.send(to, func() { serve(func(a *Answer) { to.send(from, func() { finish(a) }) }) })
}

package cores

import (
	"container/heap"
	"time"

	"moldau.dev/moldau/broker/internal/sim"
	"moldau.dev/moldau/internal/kafka"
)

const requestTimeout = time.Second

// loop is the event loop that simulates time and the network.
type loop struct {
	sim.RNG
	elapsed time.Duration
	events  events
	steps   int
	// unreliable enables random message loss and delay.
	unreliable bool
	// cutUntil holds the time at which each cut link is restored, indexed by sender ID and receiver ID.
	cutUntil map[[2]kafka.NodeID]time.Duration
}

// process simulates the process of a broker or of the active controller, from its start until it exits. The controller
// has the node ID 0.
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

// advance moves the simulated time forward by d and runs the events that become due.
func (l *loop) advance(d time.Duration) {
	end := l.elapsed + d
	for len(l.events) > 0 && l.events[0].at <= end {
		e := heap.Pop(&l.events).(*event)
		l.elapsed = e.at
		switch {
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

// every calls do repeatedly, at random intervals of up to maxInterval.
func (p *process) every(maxInterval time.Duration, do func()) {
	var tick func()
	tick = func() {
		do()
		p.after(p.loop.UpTo(maxInterval), tick)
	}
	p.after(p.loop.UpTo(maxInterval), tick)
}

func (p *process) send(to *process, arrive func()) {
	switch l := p.loop; {
	case l.cutUntil[[2]kafka.NodeID{p.id, to.id}] > l.elapsed, l.unreliable && l.OneIn(30):
	case l.unreliable && l.OneIn(10):
		to.after(l.UpTo(sim.Pick(l.RNG, requestTimeout, 5*requestTimeout)), arrive)
	default:
		to.after(l.UpTo(20*time.Millisecond), arrive)
	}
}

// call simulates an RPC between two processes. It runs serve in the receiver, and then calls done exactly once in the
// sender. After a timeout, done receives nil, but the receiver may still handle the request later.
func call[Response any](from, to *process, serve func(respond func(*Response)), done func(*Response)) {
	finished := false
	finish := func(resp *Response) {
		if !finished {
			finished = true
			done(resp)
		}
	}
	from.after(requestTimeout, func() { finish(nil) })
	from.send(to, func() { serve(func(resp *Response) { to.send(from, func() { finish(resp) }) }) })
}

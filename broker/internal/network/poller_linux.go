package network

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"runtime"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"
)

const (
	// pollEvents is how many events one system call brings.
	pollEvents = 64
	// watchInterval is how often turns that take too long are looked for: one takes
	// twice that at most before another goroutine leads.
	watchInterval = time.Millisecond
	// watchIdle is for how many intervals without a turn the watch goes on. Each wakes a thread: an idle
	// node of a cluster, which is asked something every few milliseconds, spent most of its time on them
	// when there were a hundred.
	watchIdle = 1
	// yieldInterval is how often a leader yields, which may never wait, in intervals of the
	// watch. Go's scheduler takes the processor at each look, every 20 µs, from those who
	// have had it for 10 ms, and each yield moves the leader to another thread.
	yieldInterval = 4
)

// Pollers watch the TCP connections of all servers of a node.
//
// Go's own poller has a goroutine for each connection, and wakes it through the
// scheduler: measured with small requests, that costs 3 to 5 µs each, as much as
// half of what the kernel takes to receive a request and to send its answer.
// Here one goroutine, the leader, asks the kernel which connections have something
// to read, and serves them itself, one after the other.
//
// The leader must not keep the others waiting. Before it does what may take long, another
// goroutine takes the lead (standAside), and it goes on with its one connection; and if it
// takes long without having said so the lead is taken from it (watch). So no connection waits for
// another one's disk.
//
// The pattern is Leader/Followers (Schmidt et al., 2000). docs/adr/0004-epoll.md
// says what was measured.
type Pollers struct {
	all  []*poller
	next atomic.Uint32
	// resting says that the watch does, until begun has a token, as it does at first.
	resting atomic.Bool
	begun   chan struct{}
}

// poller is one epoll instance and the goroutine that leads it.
type poller struct {
	pollers *Pollers
	fd      int
	wakeFD  int           // An eventfd, to wake the leader that waits in the kernel.
	ended   chan struct{} // Closed by the last leader.

	// turn is the number of the leader's turn to serve a connection, or 0 between turns.
	// Whoever sets it to 0 has the lead.
	turn  atomic.Uint64
	yield atomic.Bool // The leader is to yield.

	mu sync.Mutex
	// sockets are by id, which is used once: a descriptor is used again at once, while there may be
	// an event of the connection that had it before.
	sockets map[int64]*socket
	lastID  int64
	woken   []*socket // To be served.
	waits   bool      // The leader waits in the kernel.
	stopped bool

	// The fields below belong to the leader.

	turns  uint64
	queue  []*socket // To be served, from next on.
	next   int
	events [pollEvents]unix.EpollEvent
}

// wakeID is the id of wakeFD.
const wakeID = 0

// OpenPollers opens as many pollers as are of use, one at least: two less than Go has processors. A
// goroutine that waits in the kernel keeps its own until the scheduler notices, which it looks for
// every 20 µs, waking threads, while no processor is idle: so one is for everybody else, and one to be
// idle. If there is only one it returns nil, which is valid and watches nothing.
func OpenPollers() (*Pollers, error) {
	processors := runtime.GOMAXPROCS(0)
	if processors == 1 {
		return nil, nil //nolint:nilnil // See above.
	}
	return openPollers(max(1, processors-2))
}

func openPollers(n int) (*Pollers, error) {
	p := &Pollers{begun: make(chan struct{}, 1)}
	p.resting.Store(true)
	for range n {
		poller, err := newPoller(p)
		if err != nil {
			return nil, errors.Join(fmt.Errorf("open an epoll instance: %w", err), p.close())
		}
		p.all = append(p.all, poller)
	}
	return p, nil
}

func newPoller(ps *Pollers) (*poller, error) {
	fd, err := unix.EpollCreate1(unix.EPOLL_CLOEXEC)
	if err != nil {
		return nil, os.NewSyscallError("epoll_create1", err)
	}
	wakeFD, err := unix.Eventfd(0, unix.EFD_CLOEXEC|unix.EFD_NONBLOCK)
	if err != nil {
		return nil, errors.Join(os.NewSyscallError("eventfd", err), unix.Close(fd))
	}
	p := &poller{pollers: ps, fd: fd, wakeFD: wakeFD, sockets: make(map[int64]*socket), lastID: wakeID, ended: make(chan struct{})}
	if err := p.control(wakeFD, wakeID, unix.EPOLLIN); err != nil {
		return nil, errors.Join(err, p.close())
	}
	return p, nil
}

// control has the kernel tell of a descriptor's events, by id. They are edge-triggered: whoever reads
// needs no system call to be told of what comes later, and wakeFD need not be read.
func (p *poller) control(fd int, id int64, events uint32) error {
	event := unix.EpollEvent{Events: events | unix.EPOLLET, Fd: int32(id), Pad: int32(id >> 32)}
	return os.NewSyscallError("epoll_ctl", unix.EpollCtl(p.fd, unix.EPOLL_CTL_ADD, fd, &event))
}

func (p *poller) close() error { return errors.Join(unix.Close(p.fd), unix.Close(p.wakeFD)) }

func (p *Pollers) close() error {
	var err error
	for _, poller := range p.all {
		err = errors.Join(err, poller.close())
	}
	return err
}

// Run has the connections served until ctx ends. It must be called once, and gives back what
// OpenPollers has opened. Before the first TCP connection nobody waits in the kernel: a node on a network
// in memory can live in a bubble of testing/synctest.
func (p *Pollers) Run(ctx context.Context) error {
	if p == nil {
		<-ctx.Done()
		return nil
	}
	select {
	case <-p.begun:
	case <-ctx.Done():
	}
	for _, poller := range p.all {
		go poller.lead()
	}
	p.watchLeaders(ctx)
	for _, poller := range p.all {
		poller.stop()
	}
	return p.close()
}

// watchLeaders takes the lead from those who keep it for too long.
func (p *Pollers) watchLeaders(ctx context.Context) {
	ticker := time.NewTicker(watchInterval)
	defer ticker.Stop()
	last := make([]uint64, len(p.all))
	for tick, idle := 1, 0; ; tick, idle = tick+1, idle+1 {
		select {
		case <-ticker.C:
		case <-ctx.Done():
			return
		}
		for i, poller := range p.all {
			turn := poller.turn.Load()
			if turn != 0 {
				idle = 0
			}
			if turn == last[i] {
				poller.pass(turn)
			}
			last[i] = turn
			if tick%yieldInterval == 0 {
				poller.yield.Store(true)
			}
		}
		if idle > watchIdle {
			p.rest(ctx)
			idle = 0
		}
	}
}

// rest waits until some connection is served.
func (p *Pollers) rest(ctx context.Context) {
	p.resting.Store(true)
	for _, poller := range p.all {
		if poller.turn.Load() != 0 { // It may have begun before resting was set.
			p.goOn()
		}
	}
	select {
	case <-p.begun:
	case <-ctx.Done():
	}
}

// goOn has the watch go on if it rests. It is called when a connection has come, and after a turn has begun.
func (p *Pollers) goOn() {
	if p.resting.Load() && p.resting.CompareAndSwap(true, false) {
		p.begun <- struct{}{} // There is room: it is taken before resting is set again.
	}
}

// watch makes a socket the connection's link, and has the connection served.
func (p *Pollers) watch(c *Conn, conn net.Conn) error {
	tcp, ok := conn.(*net.TCPConn)
	if !ok || p == nil {
		return errors.ErrUnsupported
	}
	fd, err := duplicate(tcp)
	if err != nil {
		return err
	}
	s := &socket{conn: c, poller: p.all[int(p.next.Add(1))%len(p.all)], fd: fd}
	c.setLink(s)
	if err := s.poller.watch(s); err != nil {
		return errors.Join(err, unix.Close(fd))
	}
	p.goOn()
	_ = tcp.Close() // What it was is of no use any more.
	return nil
}

// watch begins with the first event, which is there at once: there is room to write.
func (p *poller) watch(s *socket) error {
	p.mu.Lock()
	p.lastID++
	s.id = p.lastID
	p.sockets[s.id] = s
	p.mu.Unlock()
	err := p.control(s.fd, s.id, unix.EPOLLIN|unix.EPOLLOUT|unix.EPOLLRDHUP)
	if err != nil {
		p.forget(s)
	}
	return err
}

func (p *poller) forget(s *socket) {
	p.mu.Lock()
	delete(p.sockets, s.id)
	p.mu.Unlock()
}

// add has the leader serve a connection. It returns false if there will be none any more.
func (p *poller) add(s *socket) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.stopped {
		return false
	}
	p.woken = append(p.woken, s)
	p.wakeLocked()
	return true
}

// wakeLocked has the leader return from the kernel.
func (p *poller) wakeLocked() {
	if p.waits {
		p.waits = false
		_, _ = unix.Write(p.wakeFD, []byte{1, 0, 0, 0, 0, 0, 0, 0}) // It cannot be full.
	}
}

// stop ends the leader. Who has lost the lead may still serve a connection, which is its server's to
// wait for.
func (p *poller) stop() {
	p.mu.Lock()
	p.stopped = true
	p.wakeLocked()
	p.mu.Unlock()
	for {
		select {
		case <-p.ended:
			return
		case <-time.After(watchInterval):
			p.pass(p.turn.Load()) // The leader may be stuck with a handler.
		}
	}
}

// lead serves the connections that have something to do, until the poller stops or
// somebody else leads.
func (p *poller) lead() {
	for more := true; more; more = p.poll() {
		for p.next < len(p.queue) { // Somebody else may have begun with it.
			s := p.queue[p.next]
			p.queue[p.next] = nil
			p.next++
			p.turns++
			turn := p.turns
			s.turn = turn
			p.turn.Store(turn)
			p.pollers.goOn()
			if s.conn.run() {
				s.serve()
			}
			if !p.turn.CompareAndSwap(turn, 0) {
				return
			}
		}
	}
}

// pass has another goroutine lead if that turn has not ended.
func (p *poller) pass(turn uint64) {
	if turn != 0 && p.turn.CompareAndSwap(turn, 0) {
		go p.lead()
	}
}

// poll queues the connections that are woken, by whoever has something for them and by the kernel,
// and waits if there are none. It returns false at the end.
func (p *poller) poll() bool {
	p.mu.Lock()
	p.queue, p.woken, p.next = p.woken, p.queue[:0], 0
	stopped := p.stopped
	timeout := 0
	if p.waits = len(p.queue) == 0 && !stopped; p.waits {
		timeout = -1
	}
	p.mu.Unlock()
	if stopped && len(p.queue) == 0 {
		close(p.ended)
		return false
	}
	if p.yield.Load() && p.yield.Swap(false) {
		runtime.Gosched()
	}
	p.take(p.ask(timeout))
	return true
}

// ask asks the kernel for events, and waits for as many milliseconds; -1 is for ever.
func (p *poller) ask(timeout int) []unix.EpollEvent {
	n, _ := unix.EpollWait(p.fd, p.events[:], timeout) // -1 when a signal came.
	return p.events[:max(n, 0)]
}

// take queues the connections that events are about.
func (p *poller) take(events []unix.EpollEvent) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.waits = false
	for i := range events {
		e := &events[i]
		s := p.sockets[int64(uint32(e.Fd))|int64(e.Pad)<<32]
		if s == nil {
			continue // It is wakeFD, or was closed meanwhile.
		}
		s.happened(e.Events)
		if s.conn.service.Swap(woken) == asleep {
			p.queue = append(p.queue, s)
		}
	}
}

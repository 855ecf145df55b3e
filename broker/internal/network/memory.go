package network

import (
	"sync"
	"time"
)

// requestMemory is the bound queued.max.request.bytes on the frames of all
// connections. A frame is counted as its bytes come, not as its size is announced:
// who announces much and sends little takes little from the others.
//
// As in Kafka the bound is soft: whoever finds any byte free may take what a
// frame needs to begin with, so that a frame larger than the bound still gets
// through. Besides, small frames may take an eighth more, so that large ones cannot
// keep them out; and of the frames of which a part is there already, one at a time
// may go beyond: they could otherwise all wait for each other.
//
// Differs from Kafka: it counts what a client announces, and a few clients that
// announce much and send nothing keep everybody else out.
type requestMemory struct {
	// pressed is called when connections begin to wait, with the lock held.
	pressed func()

	mu  sync.Mutex // Guards the fields below.
	max int64      // 0: no bound.
	// waiting have found no room, and are woken when there may be some.
	waiting map[*Conn]struct{}
	// small is what small frames take, large what the others do.
	small, large int64
	// elected is the connection whose frame may go beyond the bound until it is released.
	elected *Conn
}

func (m *requestMemory) init(limit int64, pressed func()) {
	m.pressed = pressed
	m.waiting = make(map[*Conn]struct{})
	m.setMax(limit)
}

func (m *requestMemory) setMax(limit int64) {
	m.mu.Lock()
	m.max = max(0, limit)
	m.wakeLocked()
	m.mu.Unlock()
}

// smallFrame is what the first buffer of a new connection holds: a frame below
// that is small, and comes without growing.
const smallFrame = 2 * initialTrust

// begin takes n bytes, which for a small frame is its size, for a frame of which nothing is
// there. It returns false if there is no room: the connection is woken when there may be.
func (m *requestMemory) begin(c *Conn, n int64) bool {
	return m.take(c, n, func() bool {
		return m.small+m.large < m.max || n < smallFrame && m.small < m.max/8
	}, n < smallFrame)
}

// grow takes n further bytes for a frame that is not small, of which a part is there.
func (m *requestMemory) grow(c *Conn, n int64) bool {
	return m.take(c, n, func() bool {
		full := m.small+m.large >= m.max
		if full && m.elected == nil {
			m.elected = c
		}
		return !full || m.elected == c
	}, false)
}

// take takes n bytes if may, which is called with the lock held, is true.
func (m *requestMemory) take(c *Conn, n int64, may func() bool, small bool) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.max > 0 && !may() {
		if len(m.waiting) == 0 {
			m.pressed()
		}
		m.waiting[c] = struct{}{}
		return false
	}
	delete(m.waiting, c)
	m.addLocked(n, small)
	c.frameBytes.Add(n)
	return true
}

func (m *requestMemory) addLocked(n int64, small bool) {
	if small {
		m.small += n
	} else {
		m.large += n
	}
}

// release returns all n bytes of a connection's frame back.
func (m *requestMemory) release(c *Conn, n int64) {
	c.frameBytes.Add(-n)
	m.mu.Lock()
	m.addLocked(-n, n < smallFrame)
	if m.elected == c {
		m.elected = nil
	}
	m.wakeLocked()
	m.mu.Unlock()
}

func (m *requestMemory) wakeLocked() {
	for c := range m.waiting {
		c.wake()
	}
}

// forget is called when a connection has ended.
func (m *requestMemory) forget(c *Conn) {
	m.mu.Lock()
	delete(m.waiting, c)
	m.mu.Unlock()
}

func (m *requestMemory) isPressed() bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	return len(m.waiting) > 0
}

// While connections wait for memory, a frame has to come at this rate, after some
// grace, and a response has to move within the grace, or the connection is closed:
// it would keep the others waiting.
const (
	stallGrace    = 2 * time.Second
	stallRate     = 64 << 10 // Bytes per second.
	stallHarmless = 4 << 10  // Who holds no more is left alone.
	stallInterval = 500 * time.Millisecond
)

// arrival is how the frame that a connection is reading comes in, for the sweeper.
type arrival struct {
	mu sync.Mutex // Guards the fields below; a leaf.
	// since is when the client's turn to send began, zero if it is not its turn;
	// got counts the bytes that came since then.
	since time.Time
	got   int
}

// begin notes that it is the client's turn to send the rest of a frame.
func (a *arrival) begin() {
	a.mu.Lock()
	a.since, a.got = time.Now(), 0
	a.mu.Unlock()
}

func (a *arrival) add(n int) {
	a.mu.Lock()
	a.got += n
	a.mu.Unlock()
}

// end notes that it is not.
func (a *arrival) end() {
	a.mu.Lock()
	a.since = time.Time{}
	a.mu.Unlock()
}

func (a *arrival) stalled(now time.Time) bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.since.IsZero() {
		return false
	}
	late := now.Sub(a.since) - stallGrace
	return late > 0 && float64(a.got) < late.Seconds()*stallRate
}

// stalled reports whether the connection holds memory for frames without need: it
// sends no more, or does not read the answer.
func (c *Conn) stalled(now time.Time) bool {
	if c.frameBytes.Load() <= stallHarmless || c.phase.Load() >= closing {
		return false
	}
	if c.arrival.stalled(now) {
		return true
	}
	c.mu.Lock()
	writing := c.writing
	c.mu.Unlock()
	return writing && now.Sub(c.server.started.Add(time.Duration(c.lastMoved.Load()))) > stallGrace
}

// closeStalled closes the connections that keep others waiting for memory.
func (s *Server) closeStalled(now time.Time) {
	for _, c := range s.openConns() {
		if c.stalled(now) {
			s.options.Logger.Warn("Closing connection that stalls with a large request while others wait for memory", "connection", c.ID, "listener", c.Listener,
				"hint", "raise queued.max.request.bytes if this client may be so slow")
			c.close(ClosedStalled)
		}
	}
}

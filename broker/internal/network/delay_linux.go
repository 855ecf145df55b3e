package network

import (
	"time"
	"unsafe"

	"golang.org/x/sys/unix"

	"moldau.dev/moldau/internal/base/admission"
)

// delayMeter measures how long Produce requests wait in the sockets of one poller. Only the goroutine that runs the
// epoll loop may use it.
//
// The wait begins when the kernel receives the request, so it includes the kernel's scheduler, Go's scheduler, pauses
// of the garbage collector, and the requests of background work. It excludes the time that the poller spends on other
// clients, because pausing background work would not shorten that. A request that the poller reads in one round of its
// loop has arrived after the start of the previous round, so the meter needs that time only for two rounds.
type delayMeter struct {
	probe admission.Probe
	// sliceBegan is the start of the running time slice. It is zero if there is none, or if it serves background work.
	sliceBegan time.Time
	// current and previous describe the time slices of other clients in this round and in the one before it.
	current, previous servedTime
	data              [1]byte
	// control receives one control message with a timestamp.
	control struct {
		unix.Cmsghdr
		received unix.Timespec
	}
}

// servedTime is the total duration of some time slices, and the end of the last one.
type servedTime struct {
	total time.Duration
	end   time.Time
}

// maxServedSlice is the time after which the watchdog ends a time slice. If a slice takes longer, the process has had
// no CPU, which is a delay to be measured.
const maxServedSlice = 2 * watchdogInterval

// beginSlice starts the time slice of s. It takes a sample if one is due, and if s has just received a request of a
// producer.
func (m *delayMeter) beginSlice(s *socket, now time.Time) {
	m.endSlice(now)
	if s.conn.isBackground() {
		return
	}
	m.sliceBegan = now
	if !s.hasNewData || s.conn.role.Load() != roleProducer || !m.probe.IsDue(now) {
		return
	}
	var waited time.Duration
	if received, ok := m.receiveTime(s.fd); ok {
		waited = m.waitSince(received, now)
	}
	m.probe.Record(s.conn.server.options.Admission, now, waited)
}

// waitSince returns the time from received to now, without the time slices of other clients.
func (m *delayMeter) waitSince(received, now time.Time) time.Duration {
	return now.Sub(received) - m.current.total - min(m.previous.total, max(m.previous.end.Sub(received), 0))
}

// endSlice ends the running time slice, if there is one. After a hand-off, the new goroutine of the loop does that.
func (m *delayMeter) endSlice(now time.Time) {
	if !m.sliceBegan.IsZero() {
		m.current = servedTime{m.current.total + min(now.Sub(m.sliceBegan), maxServedSlice), now}
		m.sliceBegan = time.Time{}
	}
}

// endRound must be called before the poller asks for new events. wasFull says that epoll could not return all events
// for the round that ends. The requests of the next round may then be older, so the rounds count as one.
func (m *delayMeter) endRound(wasFull bool) {
	if !m.sliceBegan.IsZero() { // A node without background work does not read the clock.
		m.endSlice(time.Now())
	}
	if wasFull && !m.current.end.IsZero() {
		m.current.total += m.previous.total
	}
	m.previous = m.current
	m.current = servedTime{}
}

// receiveTime returns the time at which the first unread data of a socket arrived. The kernel records that only on
// request, so the first call for a socket enables the timestamps and returns false.
func (m *delayMeter) receiveTime(fd int) (time.Time, bool) {
	//nolint:gosec // The struct has the layout that the kernel writes.
	control := unsafe.Slice((*byte)(unsafe.Pointer(&m.control)), unsafe.Sizeof(m.control))
	_, size, _, _, err := unix.Recvmsg(fd, m.data[:], control, unix.MSG_PEEK)
	if err != nil {
		return time.Time{}, false
	}
	if size < len(control) || m.control.Level != unix.SOL_SOCKET || m.control.Type != unix.SCM_TIMESTAMPNS {
		_ = unix.SetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_TIMESTAMPNS, 1) // Without timestamps, no request is late.
		return time.Time{}, false
	}
	return time.Unix(m.control.received.Unix()), true
}

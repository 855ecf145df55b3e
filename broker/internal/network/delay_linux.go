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
// clients, because pausing background work would not shorten that.
type delayMeter struct {
	probe admission.Probe
	// servedAt is the end of the last time slice of a connection that does not belong to background work.
	servedAt time.Time
	data     [1]byte
	// control receives one control message with a timestamp.
	control struct {
		unix.Cmsghdr
		received unix.Timespec
	}
}

// beforeSlice takes a sample if one is due, and if s has just received a request of a producer.
func (m *delayMeter) beforeSlice(s *socket) {
	if !s.hasNewData || s.conn.role.Load() != roleProducer {
		return
	}
	now := time.Now()
	if !m.probe.IsDue(now) {
		return
	}
	var waited time.Duration
	if received, ok := m.receiveTime(s.fd); ok {
		waited = min(now.Sub(received), now.Sub(m.servedAt))
	}
	m.probe.Record(s.conn.server.options.Admission, now, waited)
}

func (m *delayMeter) afterSlice(s *socket) {
	if s.conn.role.Load() != roleBackground {
		m.servedAt = time.Now()
	}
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

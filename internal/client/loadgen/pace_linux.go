package loadgen

import (
	"errors"
	"fmt"
	"os"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// pacer is a high-resolution timer. Go's runtime timers fire up to a millisecond late in an idle process, which exceeds
// the latencies being measured. A timerfd that is read through the network poller is accurate to a few microseconds.
type pacer struct {
	file *os.File
	raw  syscall.RawConn
	buf  [8]byte
}

func newPacer() (*pacer, error) {
	fd, err := unix.TimerfdCreate(unix.CLOCK_MONOTONIC, unix.TFD_NONBLOCK|unix.TFD_CLOEXEC)
	if err != nil {
		return nil, fmt.Errorf("create a timer: %w", err)
	}
	file := os.NewFile(uintptr(fd), "timerfd")
	raw, err := file.SyscallConn()
	if err != nil {
		return nil, errors.Join(err, file.Close())
	}
	return &pacer{file: file, raw: raw}, nil
}

// sleep waits for d.
func (p *pacer) sleep(d time.Duration) error {
	if d <= 0 {
		return nil
	}
	var setErr error
	if err := p.raw.Control(func(fd uintptr) {
		setErr = unix.TimerfdSettime(int(fd), 0, &unix.ItimerSpec{Value: unix.NsecToTimespec(int64(d))}, nil)
	}); err != nil {
		return err
	}
	if setErr != nil {
		return setErr
	}
	_, err := p.file.Read(p.buf[:])
	return err
}

func (p *pacer) close() { _ = p.file.Close() }

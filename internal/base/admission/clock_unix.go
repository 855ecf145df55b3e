//go:build linux || darwin

package admission

import (
	"time"

	"golang.org/x/sys/unix"
)

func threadCPUTime() time.Duration { return readClock(unix.CLOCK_THREAD_CPUTIME_ID) }

// ProcessCPUTime returns the CPU time of all threads of this process.
func ProcessCPUTime() time.Duration { return readClock(unix.CLOCK_PROCESS_CPUTIME_ID) }

func readClock(id int32) time.Duration {
	var t unix.Timespec
	_ = unix.ClockGettime(id, &t) // Linux and macOS have both clocks.
	return time.Duration(t.Nano())
}

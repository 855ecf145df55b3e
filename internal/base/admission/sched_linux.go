package admission

import (
	"time"

	"golang.org/x/sys/unix"
)

// setThreadSlice sets the time slice of the calling thread, or restores the default if slice is 0. That needs no
// privileges. Older kernels ignore the slice, and a sandbox may forbid the call, which is no reason to fail.
func setThreadSlice(slice time.Duration) {
	if attr, err := unix.SchedGetAttr(0, 0); err == nil && attr.Policy == unix.SCHED_NORMAL {
		attr.Runtime = uint64(slice)
		_ = unix.SchedSetAttr(0, attr, 0)
	}
}

// yieldThread lets other threads run that wait for this CPU. Unlike runtime.Gosched, it reaches the kernel's scheduler.
// It does not use RawSyscall, because the garbage collector would have to wait for the thread.
func yieldThread() { _, _, _ = unix.Syscall(unix.SYS_SCHED_YIELD, 0, 0, 0) }

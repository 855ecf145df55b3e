//go:build unix

package subprocess

import (
	"os"
	"syscall"
)

func socketPair() (ours, theirs *os.File, _ error) {
	// Hold the lock until the descriptors are marked, so that no other child inherits them.
	syscall.ForkLock.RLock()
	defer syscall.ForkLock.RUnlock()
	fds, err := syscall.Socketpair(syscall.AF_UNIX, syscall.SOCK_STREAM, 0)
	if err != nil {
		return nil, nil, os.NewSyscallError("socketpair", err)
	}
	return openSocket(fds[0]), openSocket(fds[1]), nil
}

func inheritedSocket() *os.File { return openSocket(socketFD) }

func openSocket(fd int) *os.File {
	syscall.CloseOnExec(fd)
	_ = syscall.SetNonblock(fd, true) // This fails only for an invalid descriptor, which the first read reports.
	return os.NewFile(uintptr(fd), "socket")
}

// ownProcessGroup keeps the signals of the terminal away from a child.
func ownProcessGroup() *syscall.SysProcAttr { return &syscall.SysProcAttr{Setpgid: true} }

// killGroup kills a child and its descendants. The child must not have been waited for, so its ID is still its own.
func killGroup(child *os.Process) { _ = syscall.Kill(-child.Pid, syscall.SIGKILL) }

// deprioritize makes the kernel prefer the broker when CPU time or memory is short. A sandbox may forbid that, which is
// no reason to fail.
func deprioritize(pid, niceness int) {
	// On Linux each thread has its own priority, and only PRIO_PGRP changes all of them.
	_ = syscall.Setpriority(syscall.PRIO_PGRP, pid, niceness)
	preferAsOOMVictim(pid)
}

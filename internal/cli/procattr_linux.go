package cli

import "syscall"

// childProcAttr returns the attributes for a child process. The child gets its own process group, so that signals from
// the terminal reach only the parent, which then stops the child. The child also receives SIGTERM if the parent is
// killed.
func childProcAttr() *syscall.SysProcAttr {
	return &syscall.SysProcAttr{Setpgid: true, Pdeathsig: syscall.SIGTERM}
}

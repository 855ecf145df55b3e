//go:build unix && !linux

package cli

import "syscall"

// childProcAttr returns the attributes for a child process. The child gets its own process group, so that signals from
// the terminal reach only the parent, which then stops the child.
func childProcAttr() *syscall.SysProcAttr { return &syscall.SysProcAttr{Setpgid: true} }

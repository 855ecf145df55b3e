//go:build unix

package kafkascripts

import "syscall"

// daemonProcAttr detaches a child process from the terminal.
func daemonProcAttr() *syscall.SysProcAttr { return &syscall.SysProcAttr{Setsid: true} }

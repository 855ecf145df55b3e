//go:build !unix

package kafkascripts

import "syscall"

func daemonProcAttr() *syscall.SysProcAttr { return nil }

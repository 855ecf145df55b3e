//go:build !unix

package subprocess

import (
	"errors"
	"os"
	"syscall"
)

func socketPair() (ours, theirs *os.File, _ error) { return nil, nil, errors.ErrUnsupported }

func inheritedSocket() *os.File { return nil }

func ownProcessGroup() *syscall.SysProcAttr { return nil }

func killGroup(child *os.Process) { _ = child.Kill() }

func deprioritize(_, _ int) {}

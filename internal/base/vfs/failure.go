package vfs

import (
	"io/fs"
	"syscall"
)

// Failure says what the error of an operation means for those that follow.
type Failure int

const (
	// Failed is an error of the disk, or of what is on it: nobody knows what it holds.
	Failed Failure = iota
	// Full says that there is no space, or no quota. The operation changed nothing that
	// counts, and works when there is space again.
	Full
	// TryAgain says that the system was short of something else for a moment, such as
	// file descriptors.
	TryAgain
)

// Classify tells what an error means, which must not be nil; of several that were joined
// the worst counts. A sync that failed is final whatever its cause: the system may have
// dropped the bytes, and the next one would say that all is well.
func Classify(err error) Failure {
	switch e := err.(type) { //nolint:errorlint // It goes down the tree itself.
	case syscall.Errno:
		return classifyErrno(e)
	case interface{ Unwrap() []error }:
		worst := TryAgain
		for _, one := range e.Unwrap() {
			worst = min(worst, Classify(one))
		}
		return worst
	case interface{ Unwrap() error }:
		if path, ok := err.(*fs.PathError); ok && path.Op == "sync" { //nolint:errorlint // As above.
			return Failed
		}
		return Classify(e.Unwrap())
	default:
		return Failed
	}
}

func classifyErrno(errno syscall.Errno) Failure {
	switch errno {
	case syscall.ENOSPC, syscall.EDQUOT:
		return Full
	case syscall.EMFILE, syscall.ENFILE, syscall.ENOMEM, syscall.EAGAIN, syscall.EINTR:
		return TryAgain
	default:
		return Failed
	}
}

// Heals reports whether err is one that passes: what failed can be tried again, and the disk
// is in order.
func Heals(err error) bool { return err != nil && Classify(err) != Failed }

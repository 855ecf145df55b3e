package vfs

import (
	"io/fs"
	"syscall"
)

// Failure classifies a file system error by its effect on later operations.
type Failure int

const (
	// Failed means that the disk has an I/O error or corrupt data, so its content can no longer be trusted.
	Failed Failure = iota
	// Full means that the disk is out of space or quota. The operation did no damage, and can succeed once space is
	// available.
	Full
	// TryAgain means that the system temporarily ran out of a resource other than disk space, such as file descriptors.
	TryAgain
)

// Classify returns the Failure class of a non-nil error. For joined errors it returns the most severe class. A failed
// sync is always Failed, because the kernel may have dropped the dirty pages and a retry would then wrongly report
// success.
func Classify(err error) Failure {
	switch e := err.(type) { //nolint:errorlint // Classify walks the error tree itself.
	case syscall.Errno:
		return classifyErrno(e)
	case interface{ Unwrap() []error }:
		worst := TryAgain
		for _, one := range e.Unwrap() {
			worst = min(worst, Classify(one))
		}
		return worst
	case interface{ Unwrap() error }:
		path, ok := err.(*fs.PathError) //nolint:errorlint // Classify walks the error tree itself.
		if ok && path.Op == "sync" {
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

// IsTransient reports whether err is a temporary error, which means that the disk is healthy and the operation can be
// retried.
func IsTransient(err error) bool { return err != nil && Classify(err) != Failed }

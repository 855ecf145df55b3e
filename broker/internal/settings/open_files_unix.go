//go:build unix

package settings

import (
	"math"

	"golang.org/x/sys/unix"
)

// ProcessFileLimit returns the process's limit of open files, or 0 if it is unlimited or cannot be read.
func ProcessFileLimit() FileLimit {
	var limit unix.Rlimit
	if err := unix.Getrlimit(unix.RLIMIT_NOFILE, &limit); err != nil || uint64(limit.Cur) > math.MaxInt32 {
		return 0
	}
	if limit.Cur+1 == limit.Max {
		// At startup, the Go runtime raises the soft limit to the hard limit minus 1. Return the hard limit in that
		// case, because it is the number that the operator configured.
		limit.Cur = limit.Max
	}
	return FileLimit(limit.Cur)
}

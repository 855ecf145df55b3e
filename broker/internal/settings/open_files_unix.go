//go:build unix

package broker

import (
	"math"

	"golang.org/x/sys/unix"
)

// openFilesLimit asks the system.
func openFilesLimit() openFiles {
	var limit unix.Rlimit
	if err := unix.Getrlimit(unix.RLIMIT_NOFILE, &limit); err != nil || uint64(limit.Cur) > math.MaxInt32 {
		return 0
	}
	if limit.Cur+1 == limit.Max { // As far as Go raises it.
		limit.Cur = limit.Max
	}
	return openFiles(limit.Cur)
}

//go:build !linux

package admission

import "time"

// Other systems have no time slices per thread, so only the pauses protect requests there.

func setThreadSlice(time.Duration) {}

func yieldThread() {}

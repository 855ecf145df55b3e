//go:build !linux && !darwin

package admission

import "time"

func threadCPUTime() time.Duration { return 0 }

// ProcessCPUTime returns 0, because the CPU time is not measured on this system.
func ProcessCPUTime() time.Duration { return 0 }

// Package cpus tells how many CPUs the process may use, and how much CPU time it has used.
package cpus

import "runtime"

// available is read at initialization, because 'moldau start' later raises GOMAXPROCS above the number of CPUs.
var available = min(runtime.NumCPU(), runtime.GOMAXPROCS(0))

// Available returns the number of CPUs that the process may use, which is at least 1. Unlike runtime.NumCPU, it
// reflects the CPU quota of a container.
func Available() int { return available }

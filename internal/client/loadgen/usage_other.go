//go:build !linux

package loadgen

import (
	"errors"
	"runtime"
)

// errNoProcesses indicates that reading the resource usage of a process is not implemented on this system.
var errNoProcesses = errors.New("the CPU usage of a process can be read only on Linux")

// ReadProcess returns an error, because reading the resource usage of a process is implemented only on Linux.
func ReadProcess(int) (Process, error) { return Process{}, errNoProcesses }

func ownCPUSeconds() float64 { return 0 }

func listenerPID(string) (pid int, ok bool) { return 0, false }

func cpuModel() string { return "" }

func kernelRelease() string { return "" }

func onlineCPUs() int { return runtime.NumCPU() }

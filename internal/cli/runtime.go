package cli

import (
	"math"
	"os"
	"runtime"
	"runtime/debug"
	"time"

	"github.com/KimMachineGun/automemlimit/memlimit"
)

// raiseGOMAXPROCS increases GOMAXPROCS by two on Linux, unless $GOMAXPROCS is set. Go has already derived the
// initial value from the CPU quota of the container.
//
// The broker waits for client requests in a blocking epoll system call, which keeps one of the Go scheduler's
// processors (Ps) busy for a while. Without a spare P, it would have to wait in a way that costs more CPU. An idle P
// also keeps the scheduler from taking Ps away from goroutines that block on disk I/O. See
// docs/internals/adr/0004-epoll.md.
func raiseGOMAXPROCS() {
	if runtime.GOOS == "linux" && os.Getenv("GOMAXPROCS") == "" {
		runtime.GOMAXPROCS(runtime.GOMAXPROCS(0) + 2)
	}
}

// ballast is the size in bytes of the heap ballast, which makes garbage collection less frequent. Most brokers have a
// small heap. With 1 MB of live data, Go collects after every 3 MB of allocations. That is nine times per second at
// 30,000 records per second, and each collection delays some requests.
const ballast = 32 << 20

// delayFirstGC postpones the first garbage collection, which would otherwise slow down the node's startup by 10%.
//
// Go first collects when the heap reaches 4 MiB times GOGC/100. The heap ballast alone would exceed that threshold. For
// the first 100 ms, delayFirstGC therefore raises the threshold to its steady-state value, which is twice the size of
// the ballast.
func delayFirstGC() {
	if os.Getenv("GOGC") != "" {
		return
	}
	const defaultPercent = 100
	debug.SetGCPercent(defaultPercent * 2 * ballast / (4 << 20))
	time.AfterFunc(100*time.Millisecond, func() { debug.SetGCPercent(defaultPercent) })
}

// containerMemoryLimit returns the memory limit of the process's cgroup in bytes, or 0 if it has none or cannot be
// read.
func containerMemoryLimit() int64 {
	limit, err := memlimit.FromCgroup()
	if err != nil || limit > math.MaxInt64 {
		return 0
	}
	return int64(limit)
}

// limitHeap makes the garbage collector keep the process within three quarters of the container's memory limit, unless
// $GOMEMLIMIT is set. The rest is left for the kernel's socket buffers and for dirty pages, which also count towards
// the limit. The ballast is added, because Go counts it although it uses no physical memory.
func limitHeap(containerLimit int64) {
	if containerLimit > 0 && os.Getenv("GOMEMLIMIT") == "" {
		debug.SetMemoryLimit(containerLimit/4*3 + ballast)
	}
}

package cli

import (
	"context"
	"math"
	"os"
	"runtime"
	"runtime/debug"
	"runtime/metrics"
	"time"

	"github.com/KimMachineGun/automemlimit/memlimit"

	"moldau.dev/moldau/internal/base/admission"
	"moldau.dev/moldau/internal/base/pause"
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

const (
	// idleCheckInterval is how often releaseMemoryWhenIdle looks at the heap. The process counts as idle if it has
	// allocated less than idleAllocation bytes and used less than idleCPUTime in two intervals. The allocations alone
	// would not tell, because Produce and Fetch requests allocate very little.
	idleCheckInterval = 3 * time.Second
	idleAllocation    = 512 << 10
	idleCPUTime       = 120 * time.Millisecond // This is 2% of one CPU.
	// minRelease is the least amount of garbage, in bytes, that is worth a collection.
	minRelease = 4 << 20
)

// releaseMemoryWhenIdle returns the garbage of an idle process to the operating system, until ctx is done. It does
// nothing if $GOGC is set.
//
// Go keeps as much memory as the heap may grow to before the next collection, which includes the size of the ballast.
// A node would therefore keep the garbage of its start or of its last failover for as long as it runs.
func releaseMemoryWhenIdle(ctx context.Context) {
	if os.Getenv("GOGC") != "" {
		return
	}
	samples := []metrics.Sample{{Name: "/gc/heap/allocs:bytes"}, {Name: "/gc/heap/live:bytes"}}
	var heap idleHeap
	for pause.For(ctx, idleCheckInterval) == nil {
		metrics.Read(samples)
		total := processUsage{allocated: int64(samples[0].Value.Uint64()), cpu: admission.ProcessCPUTime()}
		if heap.shouldRelease(total, int64(samples[1].Value.Uint64())-ballast) {
			debug.FreeOSMemory()
		}
	}
}

// processUsage holds the bytes that the process has allocated and the CPU time that it has used since its start.
type processUsage struct {
	allocated int64
	cpu       time.Duration
}

// idleHeap holds the usage at the last two checks and at the last release.
type idleHeap struct{ last, beforeLast, released processUsage }

// shouldRelease reports whether the process is idle and has made enough garbage since the last release. The necessary
// amount grows with the live heap, as the cost of a collection does.
func (h *idleHeap) shouldRelease(now processUsage, live int64) bool {
	idle := now.allocated-h.beforeLast.allocated < idleAllocation && now.cpu-h.beforeLast.cpu < idleCPUTime
	h.last, h.beforeLast = now, h.last
	if !idle || now.allocated-h.released.allocated < max(minRelease, live/4) {
		return false
	}
	h.released = now
	return true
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

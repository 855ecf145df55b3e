package main

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"runtime"
	"slices"
	"strconv"

	"golang.org/x/sys/unix"
)

// anyCPU is passed instead of a CPU number to start a process without pinning it.
const anyCPU = -1

// startPinned starts cmd pinned to the given CPU, or unpinned if core is anyCPU. It temporarily pins the current
// thread, because a process inherits the CPU affinity of the thread that starts it.
func startPinned(cmd *exec.Cmd, core int) error {
	if core == anyCPU {
		return cmd.Start()
	}
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	var before, pinned unix.CPUSet
	if err := unix.SchedGetaffinity(0, &before); err != nil {
		return fmt.Errorf("read the CPU affinity: %w", err)
	}
	pinned.Set(core)
	if err := unix.SchedSetaffinity(0, &pinned); err != nil {
		return fmt.Errorf("pin to CPU %d: %w", core, err)
	}
	err := cmd.Start()
	if restoreErr := unix.SchedSetaffinity(0, &before); restoreErr != nil && err == nil {
		err = fmt.Errorf("restore the CPU affinity: %w", restoreErr)
	}
	return err
}

// pinThisProcess pins all threads of this process to a CPU and sets GOMAXPROCS, until the caller calls unpin.
func pinThisProcess(core, maxProcs int) (unpin func() error, err error) {
	var before, pinned unix.CPUSet
	if err := unix.SchedGetaffinity(0, &before); err != nil {
		return nil, fmt.Errorf("read the CPU affinity: %w", err)
	}
	pinned.Set(core)
	if err := setProcessAffinity(&pinned); err != nil {
		return nil, fmt.Errorf("pin to CPU %d: %w", core, err)
	}
	procs := runtime.GOMAXPROCS(maxProcs)
	return func() error {
		runtime.GOMAXPROCS(procs)
		return setProcessAffinity(&before)
	}, nil
}

// setProcessAffinity sets the CPU affinity of all threads of this process. The second pass covers the threads that
// started during the first.
func setProcessAffinity(cpus *unix.CPUSet) error {
	for range 2 {
		threads, err := os.ReadDir("/proc/self/task")
		if err != nil {
			return err
		}
		for _, thread := range threads {
			id, err := strconv.Atoi(thread.Name())
			if err == nil {
				err = unix.SchedSetaffinity(id, cpus)
			}
			if err != nil && !errors.Is(err, unix.ESRCH) {
				return err
			}
		}
	}
	return nil
}

// evictFile removes the clean pages of a file from the page cache.
func evictFile(name string) error {
	f, err := os.Open(name)
	if err != nil {
		return err
	}
	return errors.Join(unix.Fadvise(int(f.Fd()), 0, 0, unix.FADV_DONTNEED), f.Close())
}

// syncDisks flushes all dirty pages to disk, so that the writes of one round do not slow down the next.
func syncDisks() { unix.Sync() }

// dropCaches drops the kernel's page cache, dentries and inodes. It requires root.
//
// This speeds up file creation after many deletions. Without a journal, ext4 avoids reusing the inodes of files that
// were deleted in the last few minutes, and it scans past all of them for every new file. After tens of thousands of
// deletions, creating 30,000 files can take more than ten seconds instead of one. ext4 recognizes these inodes only
// while their inode table blocks are in the page cache, so dropping only dentries and inodes is not enough.
func dropCaches() error {
	syncDisks() // The kernel does not drop dirty pages, so flush them first.
	return os.WriteFile("/proc/sys/vm/drop_caches", []byte("3"), 0)
}

// freeDisk returns the available bytes of the file system of dir, or 0 if they are unknown.
func freeDisk(dir string) int64 {
	var stat unix.Statfs_t
	if unix.Statfs(dir, &stat) != nil {
		return 0
	}
	return int64(stat.Bavail) * stat.Bsize
}

// prefaulted is the mapping that prefaultMemory creates. One page of each chunk stays resident.
var prefaulted []byte

// prefaultChunk is the distance in bytes between the pages that prefaultMemory keeps resident. It is below 2 MiB, the
// smallest free block that Linux reports to a hypervisor, so the hypervisor cannot reclaim the memory in between.
const prefaultChunk = 1 << 20

// prefaultMemory touches and then releases the given number of bytes of memory, up to a quarter of the machine's
// memory.
//
// A hypervisor may reclaim a guest's free memory. Faulting that memory in again takes several seconds per GB, which is
// several times a broker's cost of writing a GB.
//
// prefaultMemory keeps one page of each chunk resident, so that no free block is large enough for Linux to report it to
// the hypervisor. Otherwise the hypervisor would reclaim the memory within seconds, and stall a CPU for several
// milliseconds each time.
func prefaultMemory(bytes int64) error {
	if prefaulted == nil {
		bytes = min(bytes, memory()/4) / prefaultChunk * prefaultChunk
		if bytes == 0 {
			return errors.New("cannot determine the size of the machine's memory")
		}
		mapped, err := unix.Mmap(-1, 0, int(bytes), unix.PROT_READ|unix.PROT_WRITE, unix.MAP_ANON|unix.MAP_PRIVATE)
		if err != nil {
			return fmt.Errorf("map %d bytes of memory: %w", bytes, err)
		}
		prefaulted = mapped
	}
	page := os.Getpagesize()
	for i := 0; i < len(prefaulted); i += page {
		prefaulted[i] = 1
	}
	for chunk := range slices.Chunk(prefaulted, prefaultChunk) {
		if err := unix.Madvise(chunk[page:], unix.MADV_DONTNEED); err != nil {
			return fmt.Errorf("release memory: %w", err)
		}
	}
	return nil
}

// fileSystem returns the type of the file system that contains dir.
func fileSystem(dir string) string {
	var s unix.Statfs_t
	if err := unix.Statfs(dir, &s); err != nil {
		return "unknown"
	}
	names := map[int64]string{
		unix.EXT4_SUPER_MAGIC:      "ext4",
		unix.XFS_SUPER_MAGIC:       "xfs",
		unix.BTRFS_SUPER_MAGIC:     "btrfs",
		unix.TMPFS_MAGIC:           "tmpfs",
		unix.OVERLAYFS_SUPER_MAGIC: "overlayfs",
	}
	if name, ok := names[int64(s.Type)]; ok { //nolint:unconvert // The type differs between architectures.
		return name
	}
	return fmt.Sprintf("0x%x", s.Type)
}

// memory returns the size of the machine's memory in bytes, or 0 if it is unknown.
func memory() int64 {
	var info unix.Sysinfo_t
	if err := unix.Sysinfo(&info); err != nil {
		return 0
	}
	return int64(info.Totalram) * int64(info.Unit) //nolint:unconvert // The types differ between architectures.
}

//go:build unix

package cleaner

import "golang.org/x/sys/unix"

// Allocate returns size bytes of zeroed memory and a function that frees it. The memory is mapped outside the Go heap.
// A heap allocation would raise the garbage collection target by the same amount and stay resident for minutes.
func Allocate(size int) (memory []byte, free func(), err error) {
	memory, err = unix.Mmap(-1, 0, size, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_ANON|unix.MAP_PRIVATE)
	return memory, func() { _ = unix.Munmap(memory) }, err
}

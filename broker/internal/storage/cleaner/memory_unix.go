//go:build unix

package cleaner

import "golang.org/x/sys/unix"

// allocate gives zeros, and how to give them back. They are not of Go's heap, which would let
// garbage grow by as much again, and keep both for minutes.
func allocate(size int) (memory []byte, free func(), err error) {
	memory, err = unix.Mmap(-1, 0, size, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_ANON|unix.MAP_PRIVATE)
	return memory, func() { _ = unix.Munmap(memory) }, err
}

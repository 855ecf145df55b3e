package main

import (
	"os"
	"testing"
	"unsafe"

	"golang.org/x/sys/unix"
)

// prefaultMemory touches a memory mapping and then returns it to the kernel. After every call, only the first page of
// each prefaultChunk bytes may remain resident.
func TestPrefaultMemoryKeepsOnePagePerChunk(t *testing.T) {
	const size = 8 * prefaultChunk
	page := os.Getpagesize()
	t.Cleanup(func() {
		_ = unix.Munmap(prefaulted)
		prefaulted = nil
	})
	for range 2 {
		if err := prefaultMemory(size); err != nil {
			t.Fatal(err)
		}
		resident := make([]byte, size/page)
		_, _, errno := unix.Syscall(unix.SYS_MINCORE, uintptr(unsafe.Pointer(&prefaulted[0])), size,
			uintptr(unsafe.Pointer(&resident[0])))
		if errno != 0 {
			t.Fatal(errno)
		}
		for i, r := range resident {
			if kept := i%(prefaultChunk/page) == 0; (r&1 == 1) != kept {
				t.Fatalf("page %d of %d: resident %v", i, len(resident), r&1 == 1)
			}
		}
	}
}

package network

import (
	"bytes"
	"os"
	"testing"

	"golang.org/x/sys/unix"
)

// readCached must return data that is in the page cache, and must not wait for data that is only on disk.
func TestReadCachedReturnsOnlyPageCacheData(t *testing.T) {
	f, err := os.Create(t.TempDir() + "/range")
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	content := bytes.Repeat([]byte("range"), 64<<10)
	if _, err := f.Write(content); err != nil {
		t.Fatal(err)
	}
	b := make([]byte, len(content))
	if n := readCached(f, b[:1000], 5); n != 1000 || !bytes.Equal(b[:n], content[:n]) {
		t.Fatalf("read %d bytes of freshly written data, want 1000", n)
	}
	if n := readCached(f, b, int64(len(content))-10); n != 10 {
		t.Fatalf("read %d bytes at the end of the file, want 10", n)
	}
	if err := f.Sync(); err != nil {
		t.Fatal(err)
	}
	if err := unix.Fadvise(int(f.Fd()), 0, 0, unix.FADV_DONTNEED); err != nil {
		t.Fatal(err)
	}
	cold := readCached(f, b, 0)
	if _, err := f.ReadAt(b, 0); err != nil {
		t.Fatal(err)
	}
	if n := readCached(f, b, 0); n != len(b) {
		t.Fatalf("read %d of %d bytes of a cached file", n, len(b))
	}
	if cold == len(b) {
		t.Skip("this file system keeps everything in memory")
	}
	if cold != 0 {
		t.Fatalf("read %d bytes of an uncached file, want 0", cold)
	}
}

func TestCachedRangeIsCheckedOnlyOnce(t *testing.T) {
	f, err := os.Create(t.TempDir() + "/range")
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	if _, err := f.WriteString("range"); err != nil {
		t.Fatal(err)
	}
	if readCached(f, make([]byte, 1), 0) == 0 {
		t.Skip("this file system does not support RWF_NOWAIT")
	}
	// The socket has no poller, so a hand-off would panic.
	s, p := &socket{}, &Part{File: f, Size: 5}
	s.handOffIfUncached(p)
	if err := f.Truncate(0); err != nil {
		t.Fatal(err)
	}
	s.handOffIfUncached(p)
}

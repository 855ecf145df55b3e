package vfs

import (
	"errors"
	"io"
	"os"
	"syscall"
	"unsafe"
)

// directAlignment is the alignment in bytes that direct I/O needs for file positions, sizes and buffers.
const directAlignment = 4096

// OpenUncached opens a file for reads that bypass the page cache. Such reads return the content of the disk, and do
// not evict data that other readers need. If the file system does not support this, the reads use the page cache.
//
// Unlike other files, the result must not be read concurrently.
func OpenUncached(fsys FS, name string) (File, error) {
	f, err := fsys.OpenFile(name, os.O_RDONLY, 0)
	if err != nil || f.OSFile() == nil {
		return f, err
	}
	if setUncached(f, true) != nil {
		return f, nil //nolint:nilerr // The file system has no direct I/O.
	}
	return &uncachedFile{File: f}, nil
}

func setUncached(f File, on bool) error {
	return osFile{f.OSFile()}.control(func(fd uintptr) error { return bypassCache(fd, on) })
}

// uncachedFile widens each read to the alignment of direct I/O.
type uncachedFile struct {
	File
	buffer []byte
}

// ReadAt implements io.ReaderAt.
func (f *uncachedFile) ReadAt(p []byte, position int64) (int, error) {
	skip := int(position % directAlignment)
	aligned := f.alignedBuffer((skip + len(p) + directAlignment - 1) / directAlignment * directAlignment)
	n, err := f.File.ReadAt(aligned, position-int64(skip))
	n = copy(p, aligned[min(skip, n):n])
	if n == len(p) {
		return n, nil
	}
	if errors.Is(err, syscall.EINVAL) && setUncached(f.File, false) == nil {
		// The device needs a larger alignment, or the read was continued at the unaligned end of the file.
		return f.File.ReadAt(p, position)
	}
	if err == nil {
		err = io.EOF
	}
	return n, err
}

func (f *uncachedFile) alignedBuffer(size int) []byte {
	if len(f.buffer) < size+directAlignment {
		f.buffer = make([]byte, size+2*directAlignment)
	}
	address := uintptr(unsafe.Pointer(unsafe.SliceData(f.buffer)))
	return f.buffer[-address%directAlignment:][:size]
}

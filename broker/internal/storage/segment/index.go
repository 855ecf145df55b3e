package segment

import (
	"encoding/binary"
	"sort"
	"sync"
)

// These are the sizes of the index entries in bytes.
const (
	offsetEntrySize = 8
	timeEntrySize   = 12
)

// indexBufferSize is the number of bytes of index entries that are buffered before they are written.
const indexBufferSize = 4096

// offsetEntry maps the relative last offset of a batch to the batch's file position.
type offsetEntry struct {
	relative int32
	position int32
}

func parseOffsetEntry(b []byte) offsetEntry {
	return offsetEntry{relative: int32(binary.BigEndian.Uint32(b)), position: int32(binary.BigEndian.Uint32(b[4:]))}
}

func appendOffsetEntry(dst []byte, e offsetEntry) []byte {
	dst = binary.BigEndian.AppendUint32(dst, uint32(e.relative))
	return binary.BigEndian.AppendUint32(dst, uint32(e.position))
}

// timeEntry holds the largest timestamp of all records up to a relative offset.
type timeEntry struct {
	timestamp int64
	relative  int32
}

func parseTimeEntry(b []byte) timeEntry {
	return timeEntry{timestamp: int64(binary.BigEndian.Uint64(b)), relative: int32(binary.BigEndian.Uint32(b[8:]))}
}

func appendTimeEntry(dst []byte, e timeEntry) []byte {
	dst = binary.BigEndian.AppendUint64(dst, uint64(e.timestamp))
	return binary.BigEndian.AppendUint32(dst, uint32(e.relative))
}

// countValidOffsetEntries counts the leading entries that increase strictly and point below size. Later entries were
// lost or torn in a crash, or are the unused part of a file that Kafka preallocated.
func countValidOffsetEntries(b []byte, size int64) int {
	last := offsetEntry{relative: -1}
	n := 0
	for ; len(b) >= offsetEntrySize; b = b[offsetEntrySize:] {
		e := parseOffsetEntry(b)
		if e.relative <= last.relative || e.position <= last.position || int64(e.position) >= size {
			break
		}
		last = e
		n++
	}
	return n
}

// countValidTimeEntries counts the leading entries that increase strictly and are below the relative offset end.
func countValidTimeEntries(b []byte, end int64) int {
	last := timeEntry{timestamp: -1, relative: -1}
	n := 0
	for ; len(b) >= timeEntrySize; b = b[timeEntrySize:] {
		e := parseTimeEntry(b)
		if e.timestamp <= last.timestamp || e.relative < last.relative || int64(e.relative) >= end {
			break
		}
		last = e
		n++
	}
	return n
}

// unknownEntries indicates that the size of the index file has not been read yet.
const unknownEntries int32 = -1

// index is one index of a segment. Its entries are those in the file followed by those in the buffer. The segment's
// writer appends entries while readers search concurrently.
type index struct {
	mu sync.Mutex // mu guards the fields below. It is a leaf lock and is never held during I/O.
	// inFile is the number of entries in the file, or unknownEntries.
	inFile int32
	// buffer holds the encoded entries that are not in the file yet.
	buffer []byte
}

// bufferSnapshot locks the index and calls fn with the buffered entries, which are not in the index file yet. It
// returns the number of entries in the file.
func (x *index) bufferSnapshot(fn func(buffer []byte)) (inFile int32) {
	x.mu.Lock()
	defer x.mu.Unlock()
	fn(x.buffer)
	return x.inFile
}

func (x *index) numEntries(width int) int {
	x.mu.Lock()
	defer x.mu.Unlock()
	return int(max(x.inFile, 0)) + len(x.buffer)/width
}

func (x *index) buffered() int {
	x.mu.Lock()
	defer x.mu.Unlock()
	return len(x.buffer)
}

// markWritten records that the first n bytes of the buffer have been written to the file.
func (x *index) markWritten(n, width int) {
	x.mu.Lock()
	x.inFile = max(x.inFile, 0) + int32(n/width)
	x.buffer = x.buffer[:copy(x.buffer, x.buffer[n:])]
	x.mu.Unlock()
}

// reset empties the buffer and sets the number of entries in the file.
func (x *index) reset(inFile int32) {
	x.mu.Lock()
	x.inFile = inFile
	x.buffer = x.buffer[:0]
	x.mu.Unlock()
}

func (x *index) addOffset(e offsetEntry) (buffered int) {
	x.mu.Lock()
	x.buffer = appendOffsetEntry(x.buffer, e)
	buffered = len(x.buffer)
	x.mu.Unlock()
	return buffered
}

func (x *index) addTime(e timeEntry) (buffered int) {
	x.mu.Lock()
	x.buffer = appendTimeEntry(x.buffer, e)
	buffered = len(x.buffer)
	x.mu.Unlock()
	return buffered
}

// searchBuffer does a binary search of the index entries in b, each of which is width bytes long. It returns the last
// entry for which keep returns true. ok is false if there is none.
func searchBuffer(b []byte, width int, keep func(entry []byte) bool) (entry []byte, ok bool) {
	n := sort.Search(len(b)/width, func(i int) bool { return !keep(b[i*width:]) })
	if n == 0 {
		return nil, false
	}
	return b[(n-1)*width : n*width], true
}

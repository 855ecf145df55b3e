package network

import (
	"math/bits"
	"sync"
)

// Frame buffers are pooled in size classes from 1 KiB to maxPooledBytes, with four classes per power of two. A batch of
// 1 MiB plus its header therefore takes 1.25 MiB instead of 2 MiB.
const (
	minBufferBytes = 1 << 10
	maxPooledBytes = 32 << 20
	classesPerStep = 4
	bufferClasses  = 15*classesPerStep + 1
)

// buffer is pooled frame memory, owned by one request at a time.
type buffer struct {
	bytes []byte
	class int // class is the index of the buffer's size class, or -1 if the buffer is too large to be pooled.
}

// bufferPool holds the free buffers, indexed by size class.
type bufferPool [bufferClasses]sync.Pool

// get returns a buffer of at least n bytes, with unspecified content.
func (p *bufferPool) get(n int) *buffer {
	if n > maxPooledBytes {
		return &buffer{bytes: make([]byte, n), class: -1}
	}
	class, size := bufferClass(n)
	if b, ok := p[class].Get().(*buffer); ok {
		return b
	}
	return &buffer{bytes: make([]byte, size), class: class}
}

// put returns a buffer to the pool. The caller must not use the buffer afterwards.
func (p *bufferPool) put(b *buffer) {
	if b.class >= 0 {
		p[b.class].Put(b)
	}
}

// bufferClass returns the smallest size class that holds n bytes, and the buffer size of that class.
func bufferClass(n int) (class, size int) {
	if n <= minBufferBytes {
		return 0, minBufferBytes
	}
	// There are four buffer size classes per power of two. Find the range [base, 2*base) that contains n-1, and divide
	// it into quarters.
	base := 1 << (bits.Len(uint(n-1)) - 1)
	quarter := base / classesPerStep
	// Round the buffer size up to base + k*quarter, where k is 1 to 4.
	k := (n - base + quarter - 1) / quarter
	octave := bits.Len(uint(base)) - bits.Len(uint(minBufferBytes))
	return octave*classesPerStep + k, base + k*quarter
}

package record

import (
	"errors"
	"fmt"
	"runtime"
	"sync"
	"weak"

	"moldau.dev/moldau/internal/kafka/compress"
)

// decompress returns the uncompressed records of the batch. For a compressed batch they are in a scratch buffer, which
// the caller must release. An empty batch, as left by compaction, has no payload regardless of its codec.
func (b Batch) decompress(maxSize int) ([]byte, *scratch, error) {
	if b.Codec() == compress.None || b.Count() == 0 {
		return b.Payload(), nil, nil
	}
	return b.decompressInto(scratchPool.Get().(*scratch), maxSize)
}

// decompressInto decompresses the payload into s. On success the caller must release s. On failure, decompressInto
// releases it.
func (b Batch) decompressInto(s *scratch, maxSize int) ([]byte, *scratch, error) {
	codec := b.Codec()
	out, err := compress.Decompress(s.buf[:0], codec, b.Payload(), maxSize)
	s.buf = out // Keep the buffer even after an error, so that repeated decompression bombs do not allocate it again.
	if err != nil {
		s.release()
		if errors.Is(err, compress.ErrTooLarge) || errors.Is(err, compress.ErrUnknownCodec) {
			return nil, nil, fmt.Errorf("decompress %v records: %w", codec, err)
		}
		return nil, nil, corruptf(HeaderSize, "decompress %v records: %v", codec, err)
	}
	return out, s, nil
}

// scratch is a pooled buffer for decompressed records.
type scratch struct {
	buf []byte
	// sem, if not nil, is the decompression semaphore that the buffer's user holds. Releasing the buffer also releases
	// it.
	sem semaphore
	// large is the pool of buffers for large batches, if this buffer belongs to it, and nil otherwise. While a large
	// buffer is idle, its memory is referenced only by the weak pointer "kept", so that the garbage collector can free
	// it.
	large chan *scratch
	kept  interface{ Value() *[]byte }
}

// maxPooledScratch is the largest buffer capacity that scratchPool retains, so that one large batch does not pin its
// memory forever.
const maxPooledScratch = 4 << 20

var scratchPool = sync.Pool{New: func() any { return new(scratch) }}

// release returns the buffer to its pool. It does nothing if s is nil.
func (s *scratch) release() {
	if s == nil {
		return
	}
	if s.large != nil {
		memory := s.buf
		s.buf, s.kept = nil, weak.Make(&memory)
		s.large <- s
		return
	}
	s.sem.release()
	s.sem = nil
	if cap(s.buf) > maxPooledScratch {
		s.buf = nil
	}
	scratchPool.Put(s)
}

// semaphore limits how many client batches are decompressed concurrently. This bounds the memory that clients can
// consume, since a batch can expand by a factor of 1,000. Decompression is CPU-bound, so a limit above the number of
// CPUs would not increase throughput.
type semaphore chan struct{}

var smallBatchSem = make(semaphore, 2*runtime.GOMAXPROCS(0))

func (g semaphore) acquire() { g <- struct{}{} }

func (g semaphore) release() {
	if g != nil {
		<-g
	}
}

// maxLargeDecompressions limits how many large batches are decompressed concurrently, which bounds their memory. The
// limit is also capped at half the number of CPUs, because decompressing a large batch takes a long time.
const maxLargeDecompressions = 2

// largeScratches is a channel of buffers for decompressing large batches. It also acts as a semaphore that limits how
// many are decompressed at a time. The garbage collector may free the memory of an idle buffer.
var largeScratches = newLargeScratches(min(max(1, runtime.GOMAXPROCS(0)/2), maxLargeDecompressions))

func newLargeScratches(n int) chan *scratch {
	scratches := make(chan *scratch, n)
	for range n {
		scratches <- &scratch{large: scratches}
	}
	return scratches
}

// decompressThrottled is like decompress, but limits the number of concurrent decompressions. This bounds the memory
// that clients can make the broker allocate. If the output exceeds maxPooledScratch bytes, decompression restarts under
// a lower concurrency limit for large batches.
func (b Batch) decompressThrottled(maxSize int) ([]byte, *scratch, error) {
	if b.Codec() == compress.None || b.Count() == 0 {
		return b.decompress(maxSize)
	}
	smallBatchSem.acquire()
	payload, s, err := b.decompress(min(maxSize, maxPooledScratch))
	if s == nil {
		smallBatchSem.release()
	} else {
		s.sem = smallBatchSem
	}
	if !errors.Is(err, compress.ErrTooLarge) || maxSize <= maxPooledScratch {
		return payload, s, err
	}
	large := <-largeScratches
	if large.kept != nil {
		if memory := large.kept.Value(); memory != nil {
			large.buf = *memory
		}
	}
	return b.decompressInto(large, maxSize)
}

package layout

import (
	"bufio"
	"fmt"
	"io"
	"slices"

	"github.com/klauspost/compress/zstd"

	"moldau.dev/moldau/internal/base/invariant"
	"moldau.dev/moldau/internal/kafka/compress"
	"moldau.dev/moldau/internal/objstore"
)

// transform describes how Aiven's layout stores the chunks of one segment. Each chunk is first compressed and then
// encrypted, independently of the others, so that a read can begin at any chunk.
type transform struct {
	compress bool
	// key is nil if the segment is not encrypted.
	key *dataKey
}

func (t transform) isIdentity() bool { return !t.compress && t.key == nil }

// storedSize returns the size of the .log object for size bytes of batches, if it does not depend on their content.
func (t transform) storedSize(size, chunkSize int64) int64 {
	if t.compress {
		return objstore.UnknownSize
	}
	return size + countChunks(size, chunkSize)*int64(t.key.overhead())
}

// newCompressor returns an encoder whose frames always state their content size, without which the plug-in cannot read
// them. Package compress omits the size of small frames.
func newCompressor() *zstd.Encoder {
	e, err := zstd.NewWriter(nil, zstd.WithSingleSegment(true), zstd.WithAllLitEntropyCompression(true),
		zstd.WithEncoderConcurrency(1), zstd.WithLowerEncoderMem(true))
	invariant.Assert(err == nil, "create a zstd encoder: %v", err)
	return e
}

// beginsCompressed reports whether the first batch in r is compressed.
func beginsCompressed(r *bufio.Reader) bool {
	const codecPosition, codecMask = 22, 7 // The codec is in the low byte of the attributes.
	header, err := r.Peek(codecPosition + 1)
	return err == nil && header[codecPosition]&codecMask != 0
}

// chunkEncoder reads batches from r, and returns the content of the .log object.
type chunkEncoder struct {
	transform
	r                    io.Reader
	chunkSize, remaining int64
	compressor           *zstd.Encoder
	// sizes holds the stored size of each chunk so far.
	sizes []uint32
	// unread is the part of the current chunk that Read has not returned yet. It aliases one of the buffers.
	unread                    []byte
	plain, compressed, sealed []byte
}

func (e *chunkEncoder) Read(p []byte) (int, error) {
	if len(e.unread) == 0 {
		if e.remaining == 0 {
			return 0, io.EOF
		}
		e.plain = resize(e.plain, min(e.chunkSize, e.remaining))
		if _, err := io.ReadFull(e.r, e.plain); err != nil {
			return 0, err
		}
		e.remaining -= int64(len(e.plain))
		e.unread = e.plain
		if e.compress {
			if e.compressor == nil {
				e.compressor = newCompressor()
			}
			e.compressed = e.compressor.EncodeAll(e.unread, e.compressed[:0])
			e.unread = e.compressed
		}
		if e.key != nil {
			e.sealed = e.key.seal(e.sealed[:0], e.unread)
			e.unread = e.sealed
		}
		e.sizes = append(e.sizes, uint32(len(e.unread)))
	}
	n := copy(p, e.unread)
	e.unread = e.unread[n:]
	return n, nil
}

// index returns the chunk index of a segment with size bytes of batches. If the segment is compressed, it must have
// been read to its end.
func (e *chunkEncoder) index(size int32) chunkIndex {
	index := chunkIndex{Type: "fixed", ChunkSize: int32(e.chunkSize), Size: size}
	if e.compress {
		index.Type = "variable"
		index.StoredSizes = e.compressor.EncodeAll(encodeSizes(e.sizes), nil)
		return index
	}
	index.StoredSize = index.ChunkSize + e.key.overhead()
	index.LastStoredSize = new(int32)
	if size > 0 {
		*index.LastStoredSize = (size-1)%index.ChunkSize + 1 + e.key.overhead()
	}
	return index
}

// chunkDecoder returns the batches from position to end. It reads the chunks that overlap this range.
type chunkDecoder struct {
	io.ReadCloser
	transform
	objectKey     string
	chunks        chunkMap
	position, end int64
	// unread holds decoded bytes from position on. It aliases one of the buffers.
	unread        []byte
	stored, plain []byte
	// err is the result of all further reads.
	err error
}

func (d *chunkDecoder) Read(p []byte) (int, error) {
	if len(d.unread) == 0 && d.err == nil {
		d.unread, d.err = d.next()
	}
	n := copy(p, d.unread)
	d.unread = d.unread[n:]
	d.position += int64(n)
	return n, d.err
}

// next decodes the chunk that contains d.position, and returns the part of it that is within the range.
func (d *chunkDecoder) next() ([]byte, error) {
	if d.position == d.end {
		return nil, io.EOF
	}
	chunk := d.position / d.chunks.chunkSize
	start := chunk * d.chunks.chunkSize
	size := min(d.chunks.chunkSize, d.chunks.size-start)
	d.stored = resize(d.stored, d.chunks.position(chunk+1)-d.chunks.position(chunk))
	if _, err := io.ReadFull(d.ReadCloser, d.stored); err != nil {
		return nil, err
	}
	data, err := d.key.open(d.stored)
	if err == nil && d.compress {
		d.plain, err = compress.Decompress(d.plain[:0], compress.Zstd, data, int(size))
		data = d.plain
	}
	if err == nil && int64(len(data)) != size {
		err = fmt.Errorf("it has %d bytes instead of %d", len(data), size)
	}
	if err != nil {
		return nil, damaged(d.objectKey, "chunk %d: %v", chunk, err)
	}
	return data[d.position-start : min(size, d.end-start)], nil
}

// resize returns a slice of n bytes with undefined content. It reuses the memory of buffer if possible.
func resize(buffer []byte, n int64) []byte { return slices.Grow(buffer[:0], int(n))[:n] }

package compress

import (
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/klauspost/compress/zstd"

	"moldau.dev/moldau/internal/base/invariant"
)

const (
	// zstdMaxWindow is the largest window that libzstd accepts by default. No window is allocated, because frames are
	// decompressed directly into the output.
	zstdMaxWindow = 128 << 20
	// zstdMinBlock is the minimum encoded size of a block, and zstdMaxBlock is the maximum decompressed size of a
	// block. Both are in bytes.
	zstdMinBlock = 3
	zstdMaxBlock = 128 << 10
)

// zstdEncoders holds one pool for each of the zstd library's four fastest speed levels.
var zstdEncoders [zstd.SpeedBestCompression + 1]sync.Pool

func compressZstd(dst []byte, level int, src []byte) []byte {
	if level == DefaultLevel {
		level = ZstdDefaultLevel
	}
	// The library's slower levels need tens of MiB and up to 40 times the CPU, and a producer waits for the result.
	speed := min(zstd.EncoderLevelFromZstd(level), zstd.SpeedBestCompression)
	pool := &zstdEncoders[speed]
	e, ok := pool.Get().(*zstd.Encoder)
	if !ok {
		var err error
		e, err = zstd.NewWriter(nil,
			zstd.WithEncoderLevel(speed),
			zstd.WithEncoderConcurrency(1),
			zstd.WithLowerEncoderMem(true),
			zstd.WithEncoderCRC(false),
			zstd.WithZeroFrames(true))
		invariant.Assert(err == nil, "create zstd encoder: %v", err)
	}
	dst = e.EncodeAll(src, dst)
	if ok || !inBubble() {
		pool.Put(e)
	}
	return dst
}

// inBubble reports whether the caller runs in a testing/synctest bubble, whose clock starts in the year 2000. An
// encoder or decoder created in a bubble must not be pooled, because it contains channels, and using those outside the
// bubble crashes the process.
func inBubble() bool { return time.Now().Year() < 2020 }

// zstdDecoder is a pooled decoder together with its current output limit.
type zstdDecoder struct {
	d       *zstd.Decoder
	maxSize int
}

var zstdDecoders sync.Pool

func newZstdDecoder(maxSize int) *zstdDecoder {
	d, err := zstd.NewReader(nil,
		zstd.WithDecoderConcurrency(1),
		zstd.WithDecoderLowmem(true),
		zstd.WithDecoderMaxWindow(zstdMaxWindow),
		zstd.WithDecoderMaxMemory(uint64(max(maxSize, 1))))
	invariant.Assert(err == nil, "create zstd decoder: %v", err)
	return &zstdDecoder{d: d, maxSize: maxSize}
}

// setLimit sets the maximum output size of DecodeAll, in bytes.
func (z *zstdDecoder) setLimit(maxSize int) {
	if z.maxSize == maxSize {
		return
	}
	err := z.d.ResetWithOptions(nil, zstd.WithDecoderMaxMemory(uint64(max(maxSize, 1))))
	invariant.Assert(err == nil, "set the limit of a zstd decoder: %v", err)
	z.maxSize = maxSize
}

func decompressZstd(dst, src []byte, maxSize int) ([]byte, error) {
	window, err := checkZstdHeader(src, maxSize)
	if err != nil {
		return nil, err
	}
	// The decoder's memory limit must be at least the zstd window size. Otherwise the decoder rejects the frame, even
	// if the decompressed data is small.
	bound := max(maxSize, window)
	z, ok := zstdDecoders.Get().(*zstdDecoder)
	if !ok {
		z = newZstdDecoder(bound)
	}
	if ok || !inBubble() {
		defer zstdDecoders.Put(z)
	}
	z.setLimit(bound)
	start := len(dst)
	out, err := z.d.DecodeAll(src, dst[start:start:cap(dst)])
	switch {
	case errors.Is(err, zstd.ErrDecoderSizeExceeded) || (err == nil && len(out) > maxSize):
		return nil, ErrTooLarge
	case err != nil:
		return nil, fmt.Errorf("%w: zstd: %w", errCorrupt, err)
	case start == 0 && len(out) > 0:
		return out, nil
	default:
		// If dst had enough spare capacity, the decoder has written its output there, and append does not allocate.
		return append(dst, out...), nil
	}
}

// checkZstdHeader returns the window size of the first frame. It rejects a frame whose declared content size exceeds
// maxSize or is impossible for the input length, because the decoder allocates that size up front.
func checkZstdHeader(src []byte, maxSize int) (window int, err error) {
	var header zstd.Header
	if err := header.Decode(src); err != nil {
		return 0, fmt.Errorf("%w: zstd: %w", errCorrupt, err)
	}
	switch {
	case header.Skippable:
		return zstdMaxWindow, nil
	case header.WindowSize > zstdMaxWindow && !header.SingleSegment:
		return 0, fmt.Errorf("%w: zstd: window of %d bytes", errCorrupt, header.WindowSize)
	case !header.HasFCS:
	case header.FrameContentSize > uint64(maxSize):
		return 0, ErrTooLarge
	case header.FrameContentSize > uint64(len(src)/zstdMinBlock+1)*zstdMaxBlock:
		return 0, fmt.Errorf("%w: zstd: %d bytes cannot hold %d", errCorrupt, len(src), header.FrameContentSize)
	}
	return int(min(max(header.WindowSize, zstd.MinWindowSize), zstdMaxWindow)), nil
}

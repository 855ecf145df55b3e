package compress

import (
	"errors"
	"fmt"
	"slices"
)

// errCorrupt is wrapped by all errors for malformed compressed input.
var errCorrupt = errors.New("corrupt compressed data")

// Compress compresses src with codec c and appends the result to dst. A level outside the codec's range is clamped to
// that range. The only error is ErrUnknownCodec.
func Compress(dst []byte, c Codec, level int, src []byte) ([]byte, error) {
	switch c {
	case None:
		return append(dst, src...), nil
	case Gzip:
		return compressGzip(dst, level, src)
	case Snappy:
		return compressSnappy(dst, src), nil
	case LZ4:
		return compressLZ4(dst, level, src), nil
	case Zstd:
		return compressZstd(dst, level, src), nil
	default:
		return dst, fmt.Errorf("%w: %v", ErrUnknownCodec, c)
	}
}

// Decompress decompresses src, appends the result to dst, and returns the extended slice. It returns ErrTooLarge if the
// result would exceed maxSize bytes.
//
// Memory use grows with the data actually decompressed, not with sizes stated in the input. Before it detects that
// maxSize is exceeded, Decompress may decode one more block (up to 4 MiB) or one zstd window (usually 8 MiB, at most
// 128 MiB).
//
// On error, the returned slice has the original length and content of dst, but may have a larger capacity that the
// caller can reuse. Bytes beyond its length may have been overwritten.
func Decompress(dst []byte, c Codec, src []byte, maxSize int) ([]byte, error) {
	maxSize = max(maxSize, 0)
	var (
		out []byte
		err error
	)
	switch c {
	case None:
		if len(src) > maxSize {
			return dst, ErrTooLarge
		}
		return append(dst, src...), nil
	case Gzip:
		out, err = decompressGzip(dst, src, maxSize)
	case Snappy:
		out, err = decompressSnappy(dst, src, maxSize)
	case LZ4:
		out, err = decompressLZ4(dst, src, maxSize)
	case Zstd:
		out, err = decompressZstd(dst, src, maxSize)
	default:
		err = fmt.Errorf("%w: %v", ErrUnknownCodec, c)
	}
	switch {
	case err == nil:
		return out, nil
	case cap(out) > cap(dst):
		return out[:len(dst)], err
	default:
		return dst, err
	}
}

// extend lengthens b by n bytes with unspecified content.
func extend(b []byte, n int) []byte {
	return slices.Grow(b, n)[:len(b)+n]
}

// grow ensures that b has capacity for n more bytes. It doubles the capacity, up to limit. The built-in append grows
// large slices by only a quarter, which would create about 500 MB of garbage while growing to 100 MB.
func grow(b []byte, n, limit int) []byte {
	if cap(b)-len(b) >= n {
		return b
	}
	return append(make([]byte, 0, max(len(b)+n, min(2*cap(b), limit))), b...)
}

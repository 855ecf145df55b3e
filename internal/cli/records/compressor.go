package records

import (
	"bytes"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"

	"github.com/twmb/franz-go/pkg/kgo"

	"moldau.dev/moldau/internal/kafka/compress"
)

// compressor compresses batches with Kafka's compression levels. It is needed because franz-go numbers the levels
// differently and silently uses the default for an unknown level.
type compressor struct {
	codec compress.Codec
	level int
}

// parseCompressor parses a codec name with an optional level, such as "zstd:9".
func parseCompressor(s string) (compressor, error) {
	name, level, hasLevel := strings.Cut(s, ":")
	codec, err := compress.ParseCodec(name)
	if err != nil {
		return compressor{}, fmt.Errorf("want none, gzip, snappy, lz4 or zstd")
	}
	c := compressor{codec, compress.DefaultLevel}
	if !hasLevel {
		return c, nil
	}
	if c.level, err = strconv.Atoi(level); err != nil || codec == compress.None || codec == compress.Snappy {
		return compressor{}, fmt.Errorf("want gzip, lz4 or zstd with a number as its level")
	}
	return c, compress.CheckLevel(codec, c.level)
}

// Compress implements kgo.Compressor. A nil result leaves the batch uncompressed.
func (c compressor) Compress(
	dst *bytes.Buffer, src []byte, flags ...kgo.CompressFlag,
) ([]byte, kgo.CompressionCodecType) {
	if c.codec == compress.None || c.codec == compress.Zstd && slices.Contains(flags, kgo.CompressDisableZstd) {
		return nil, kgo.CodecNone
	}
	out, err := compress.Compress(dst.AvailableBuffer(), c.codec, c.level, src)
	if err != nil {
		return nil, kgo.CodecNone
	}
	return out, kgo.CompressionCodecType(c.codec)
}

// decompressor decompresses every batch that a broker accepts. It is needed because franz-go rejects trailing bytes
// after a gzip stream, which Java ignores.
type decompressor struct{ kgo.Decompressor }

// Decompress implements kgo.Decompressor.
func (d decompressor) Decompress(src []byte, codec kgo.CompressionCodecType) ([]byte, error) {
	if codec == kgo.CodecGzip {
		return compress.Decompress(nil, compress.Gzip, src, math.MaxInt32)
	}
	return d.Decompressor.Decompress(src, codec)
}

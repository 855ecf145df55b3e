package compress

import (
	"errors"
	"fmt"
	"math"
)

// Codec identifies a compression algorithm by the number in the lowest three bits of a batch's attributes.
type Codec int8

// These are the codecs that Kafka's wire format defines.
const (
	None   Codec = 0
	Gzip   Codec = 1
	Snappy Codec = 2
	LZ4    Codec = 3
	Zstd   Codec = 4
)

// DefaultLevel selects the codec's default level: -1 (equivalent to 6) for gzip, 9 for lz4 and 3 for zstd. Snappy and
// None have no levels and ignore the level argument.
const DefaultLevel = math.MinInt32

// These are the minimum, maximum and default values of Kafka's compression.<codec>.level settings.
const (
	GzipMinLevel     = 1
	GzipMaxLevel     = 9
	GzipDefaultLevel = -1
	LZ4MinLevel      = 1
	LZ4MaxLevel      = 17
	LZ4DefaultLevel  = 9
	ZstdMinLevel     = -131072
	ZstdMaxLevel     = 22
	ZstdDefaultLevel = 3
)

var (
	// ErrTooLarge is returned if the decompressed data would exceed the caller's limit.
	ErrTooLarge = errors.New("decompressed data exceeds the allowed size")
	// ErrUnknownCodec is returned for an undefined codec. The numbers 5, 6 and 7 fit in the attributes but are not
	// assigned.
	ErrUnknownCodec = errors.New("unknown compression codec")
)

// Valid reports whether c is one of the codecs of the wire format.
func (c Codec) Valid() bool { return c >= None && c <= Zstd }

// String returns Kafka's name for the codec.
func (c Codec) String() string {
	switch c {
	case None:
		return "none"
	case Gzip:
		return "gzip"
	case Snappy:
		return "snappy"
	case LZ4:
		return "lz4"
	case Zstd:
		return "zstd"
	default:
		return fmt.Sprintf("unknown(%d)", int8(c))
	}
}

// ParseCodec returns the codec with the given name. It accepts "uncompressed", which the topic configuration uses for
// none. It does not accept "producer", which the caller must handle.
func ParseCodec(name string) (Codec, error) {
	switch name {
	case "none", "uncompressed":
		return None, nil
	case "gzip":
		return Gzip, nil
	case "snappy":
		return Snappy, nil
	case "lz4":
		return LZ4, nil
	case "zstd":
		return Zstd, nil
	default:
		return None, fmt.Errorf("%w %q: must be one of none, gzip, snappy, lz4, zstd", ErrUnknownCodec, name)
	}
}

// CheckLevel returns an error if level is not a valid compression level for the codec.
func CheckLevel(c Codec, level int) error {
	if level == DefaultLevel {
		return nil
	}
	lo, hi := 0, 0
	switch c {
	case Gzip:
		if level == GzipDefaultLevel {
			return nil
		}
		lo, hi = GzipMinLevel, GzipMaxLevel
	case LZ4:
		lo, hi = LZ4MinLevel, LZ4MaxLevel
	case Zstd:
		lo, hi = ZstdMinLevel, ZstdMaxLevel
	case None, Snappy:
		return nil
	default:
		return fmt.Errorf("%w: %v", ErrUnknownCodec, c)
	}
	if level < lo || level > hi {
		return fmt.Errorf("compression level %d of %v is outside [%d, %d]", level, c, lo, hi)
	}
	return nil
}

package record

import "math/bits"

// Varints in the record format are zigzag-encoded and take at most 5 bytes for 32 bits and 10 bytes for 64 bits. Each
// read function takes a position in p and returns the next position. Position -1 means that p is truncated or
// malformed. Every read function propagates -1, so a sequence of reads needs only one check at the end.
//
// Differs from Kafka: a varint that overflows its type is rejected, whereas Kafka drops the extra bits.

func readVarint(p []byte, at int) (int32, int) {
	if uint(at) < uint(len(p)) && p[at] < 0x80 {
		u := uint32(p[at])
		return int32(u>>1) ^ -int32(u&1), at + 1
	}
	return readLongVarint(p, at)
}

func readLongVarint(p []byte, at int) (int32, int) {
	if at < 0 {
		return 0, -1
	}
	var u uint32
	for shift := uint(0); at < len(p); shift += 7 {
		c := p[at]
		at++
		if shift == 28 && c > 0x0f {
			return 0, -1
		}
		u |= uint32(c&0x7f) << shift
		if c < 0x80 {
			return int32(u>>1) ^ -int32(u&1), at
		}
	}
	return 0, -1
}

func readVarlong(p []byte, at int) (int64, int) {
	if at < 0 {
		return 0, -1
	}
	var u uint64
	for shift := uint(0); at < len(p); shift += 7 {
		c := p[at]
		at++
		if shift == 63 && c > 1 {
			return 0, -1
		}
		u |= uint64(c&0x7f) << shift
		if c < 0x80 {
			return int64(u>>1) ^ -int64(u&1), at
		}
	}
	return 0, -1
}

// readLength reads the length prefix of a nullable byte field and returns the field's start and end positions. For
// null, the length is -1 and the positions are equal.
func readLength(p []byte, at int) (length int32, begin, end int) {
	length, begin = readVarint(p, at)
	switch {
	case begin < 0 || length < -1 || int(length) > len(p)-begin:
		return 0, -1, -1
	case length < 0:
		return -1, begin, begin
	default:
		return length, begin, begin + int(length)
	}
}

func appendVarint(dst []byte, v int32) []byte {
	return appendUvarint(dst, uint64(uint32(v)<<1^uint32(v>>31)))
}

func appendVarlong(dst []byte, v int64) []byte {
	return appendUvarint(dst, uint64(v)<<1^uint64(v>>63))
}

func appendUvarint(dst []byte, u uint64) []byte {
	for u >= 0x80 {
		dst = append(dst, byte(u)|0x80)
		u >>= 7
	}
	return append(dst, byte(u))
}

func varintSize(v int32) int { return uvarintSize(uint64(uint32(v)<<1 ^ uint32(v>>31))) }

func varlongSize(v int64) int { return uvarintSize(uint64(v)<<1 ^ uint64(v>>63)) }

func uvarintSize(u uint64) int { return (bits.Len64(u|1) + 6) / 7 }

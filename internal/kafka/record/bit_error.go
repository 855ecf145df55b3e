package record

import "math/bits"

// Mend turns back the one bit of a batch that was flipped on the disk, in place, and
// reports whether that makes it whole. The checksum says which bit it is: no two of a batch
// change it in the same way. Base offset and leader epoch lie outside of it.
func (b Batch) Mend() bool {
	if len(b) < HeaderSize || b.Magic() != Magic {
		return false
	}
	difference := b.computeCRC() ^ b.CRC()
	if bits.OnesCount32(difference) == 1 { // In the checksum itself.
		b.updateCRC()
		return b.Check() == nil
	}
	// What a bit of the last byte changes, and then of each one before it.
	var change [8]uint32
	for bit := range change {
		change[bit] = castagnoli[1<<bit]
	}
	for at := len(b) - 1; at >= offAttributes && difference != 0; at-- {
		for bit, c := range change {
			if c == difference {
				b[at] ^= 1 << bit
				return b.Check() == nil
			}
			change[bit] = castagnoli[byte(c)] ^ c>>8
		}
	}
	return false
}

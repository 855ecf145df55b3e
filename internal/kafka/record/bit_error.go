package record

import "math/bits"

// CorrectSingleBitError corrects one flipped bit in place, and reports whether the batch is then valid. It can correct
// any bit in the checksum or in the bytes that the checksum covers, which excludes the base offset, length, leader
// epoch and magic byte.
//
// CRC-32C is linear, so the XOR of the stored and computed checksums (the syndrome) depends only on which bit was
// flipped. Each bit of a batch has a different syndrome.
//
// "moldau log repair" depends on this to recover a metadata log, from which it must not drop any batch.
func (b Batch) CorrectSingleBitError() bool {
	if len(b) < HeaderSize || b.Magic() != Magic {
		return false
	}
	syndrome := b.computeCRC() ^ b.CRC()
	if bits.OnesCount32(syndrome) == 1 {
		// If the stored and computed checksums differ in exactly one bit, the flipped bit is in the stored checksum.
		b.updateCRC()
		return b.Check() == nil
	}
	// bitSyndromes[i] is the change in the CRC that results from flipping bit i of the current byte. The loop starts at
	// the last byte of the batch and moves backward.
	var bitSyndromes [8]uint32
	for bit := range bitSyndromes {
		bitSyndromes[bit] = castagnoli[1<<bit]
	}
	for at := len(b) - 1; at >= offAttributes && syndrome != 0; at-- {
		for bit, c := range bitSyndromes {
			if c == syndrome {
				b[at] ^= 1 << bit
				return b.Check() == nil
			}
			bitSyndromes[bit] = castagnoli[byte(c)] ^ c>>8
		}
	}
	return false
}

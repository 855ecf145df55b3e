package compaction

import (
	"crypto/aes"
	"crypto/cipher"
	"crypto/subtle"
	"encoding/binary"
	"math"
	"math/bits"

	"moldau.dev/moldau/internal/base/invariant"
	"moldau.dev/moldau/internal/kafka"
)

// offsetMap knows the latest offset of each key that was put, in memory of a fixed size.
//
// It is a table with linear probing whose runs are ordered, so that a key that is not there is
// missed as soon as it would be found (Amble and Knuth, 1974). Beside it there is a bit for each
// offset that a later one has replaced: most dirty records need not be looked up at all.
//
// Differs from Kafka: the cleaner knows keys by 96 bits of a MAC with a secret of each pass, in
// 16 bytes a key. Kafka takes MD5 and 24 bytes: who may write to a topic there can make two keys
// of which one deletes the other.
type offsetMap struct {
	base     kafka.Offset
	table    []byte
	replaced []byte
	// n keys are in the table, which takes limit.
	n, limit int
	// pending are put together, so that their cache misses overlap; touched keeps the loads
	// that cause them.
	pending []entry
	touched byte

	cipher cipher.Block
	block  [aes.BlockSize]byte
}

// entry is a slot of the table; an empty one is zero, and below every other.
type entry struct {
	high uint64
	low  uint32
	// place is the offset less base, plus 1.
	place uint32
}

const (
	entrySize = 16
	// replacedShare is the part of the memory that is for the bits.
	replacedShare = 32
	maxPending    = 64
	// MinMemory is the least memory that a Pass works with, in bytes.
	MinMemory = 4 * entrySize
)

// MemoryFor returns how many bytes, up to limit, a Pass over that many dirty offsets has use for.
func MemoryFor(offsets, limit int64, loadFactor float64) int {
	ample := float64(offsets+2) * entrySize * 1.5 / boundLoad(loadFactor)
	return int(max(min(ample, float64(limit), math.MaxInt32), MinMemory))
}

// boundLoad makes sense of any log.cleaner.io.buffer.load.factor: a full table is searched for ever.
func boundLoad(factor float64) float64 {
	if factor > 0.01 {
		return min(factor, 0.95)
	}
	return 0.01
}

func newOffsetMap(base kafka.Offset, memory []byte, loadFactor float64, secret [16]byte) *offsetMap {
	block, err := aes.NewCipher(secret[:])
	invariant.Assert(err == nil && len(memory) >= MinMemory, "offset map of %d bytes: %v", len(memory), err)
	slots := (len(memory) - len(memory)/replacedShare) / entrySize
	return &offsetMap{
		base: base, table: memory[:slots*entrySize], replaced: memory[slots*entrySize:], cipher: block,
		limit: max(int(float64(slots)*boundLoad(loadFactor)), 1), pending: make([]entry, 0, maxPending),
	}
}

// put notes a record, whose offset is above those before; false if there is no room.
func (m *offsetMap) put(key []byte, offset kafka.Offset) bool {
	if len(m.pending) == maxPending || m.n+len(m.pending) == m.limit {
		m.settle()
	}
	if m.n == m.limit || offset-m.base >= math.MaxUint32 {
		return false
	}
	e := m.digest(key)
	e.place = uint32(offset-m.base) + 1
	m.pending = append(m.pending, e)
	return true
}

// settle moves what is pending into the table.
func (m *offsetMap) settle() {
	for _, e := range m.pending {
		m.touched |= m.table[m.home(e)]
	}
	for _, e := range m.pending {
		m.insert(e)
	}
	m.pending = m.pending[:0]
}

func (m *offsetMap) insert(e entry) {
	for position := m.home(e); ; {
		var old entry
		position, old = m.seek(position, e)
		binary.LittleEndian.PutUint64(m.table[position:], e.high)
		binary.LittleEndian.PutUint64(m.table[position+8:], uint64(e.low)|uint64(e.place)<<32)
		switch {
		case old.place == 0:
			m.n++
			return
		case old.high == e.high && old.low == e.low:
			if index := old.place - 1; int(index/8) < len(m.replaced) {
				m.replaced[index/8] |= 1 << (index % 8)
			}
			return
		}
		e = old
	}
}

// isReplaced reports whether a later record has the key of one that was put, or lies below base.
// Nothing may be pending.
func (m *offsetMap) isReplaced(key []byte, offset kafka.Offset) bool {
	if index := uint64(offset - m.base); index/8 < uint64(len(m.replaced)) {
		return m.replaced[index/8]&(1<<(index%8)) != 0
	}
	e := m.digest(key)
	_, found := m.seek(m.home(e), e)
	return found.place != 0 && found.high == e.high && found.low == e.low && offset < m.base+kafka.Offset(found.place-1)
}

func (m *offsetMap) home(e entry) int {
	slot, _ := bits.Mul64(bits.RotateLeft64(e.high, 32), uint64(len(m.table)/entrySize))
	return int(slot) * entrySize
}

// seek returns the first slot from position on whose digest is not above that of e.
func (m *offsetMap) seek(position int, e entry) (int, entry) {
	for {
		slot := m.table[position : position+entrySize]
		found := entry{binary.LittleEndian.Uint64(slot), binary.LittleEndian.Uint32(slot[8:]), binary.LittleEndian.Uint32(slot[12:])}
		if found.high < e.high || found.high == e.high && found.low <= e.low {
			return position, found
		}
		if position += entrySize; position == len(m.table) {
			position = 0
		}
	}
}

// digest is the CBC-MAC of the key's length and the key. With the length in front no message
// begins with another, and then the MAC is a pseudorandom function (Petrank and Rackoff, 2000).
func (m *offsetMap) digest(key []byte) entry {
	block := m.block[:]
	clear(block)
	binary.LittleEndian.PutUint32(block, uint32(len(key)))
	key = key[copy(block[4:], key):]
	m.cipher.Encrypt(block, block)
	for len(key) > 0 {
		key = key[subtle.XORBytes(block, block, key):]
		m.cipher.Encrypt(block, block)
	}
	return entry{high: binary.LittleEndian.Uint64(block), low: binary.LittleEndian.Uint32(block[8:])}
}

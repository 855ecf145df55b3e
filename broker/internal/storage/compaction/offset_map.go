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

// offsetMap maps each key to its latest offset, using a fixed amount of memory.
//
// It is an ordered hash table with linear probing, in which an unsuccessful search is as fast as a successful one
// (Amble and Knuth, 1974). In addition, a bitmap marks each offset that a later record has superseded, so most dirty
// records need no table lookup.
//
// Differs from Kafka: compaction identifies a key by 96 bits of a MAC with a new secret for each pass, and needs 16
// bytes per key. Kafka uses MD5 and 24 bytes, so a producer can craft two colliding keys of which one deletes the
// other.
type offsetMap struct {
	base     kafka.Offset
	table    []byte
	replaced []byte
	// n is the number of keys in the table, and limit is the maximum.
	n, limit int
	// pending buffers entries so that they are inserted into the hash table as a group, which overlaps their CPU cache
	// misses. The table's slots are read in advance to prefetch them. touched stores the bytes read, so that the
	// compiler does not optimize those reads away.
	pending []entry
	touched byte

	cipher cipher.Block
	block  [aes.BlockSize]byte
}

// entry is a slot of the offset map's hash table. An empty slot is zero and sorts below every other entry.
type entry struct {
	high uint64
	low  uint32
	// offsetPlusOne is the record's offset relative to the map's base offset, plus 1.
	offsetPlusOne uint32
}

const (
	entrySize = 16
	// replacedShare is the ratio of the offset map's total memory to the size of its bitmap of superseded offsets.
	replacedShare = 32
	maxPending    = 64
	// MinMemory is the minimum memory of a Pass in bytes.
	MinMemory = 4 * entrySize
)

// MemoryFor returns the number of bytes, up to limit, that a Pass over the given number of dirty offsets can use.
func MemoryFor(offsets, limit int64, loadFactor float64) int {
	ample := float64(offsets+2) * entrySize * 1.5 / clampLoadFactor(loadFactor)
	return int(max(min(ample, float64(limit), math.MaxInt32), MinMemory))
}

// clampLoadFactor clamps log.cleaner.io.buffer.load.factor to a safe range. A search in a full table would never end.
func clampLoadFactor(factor float64) float64 {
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
		limit: max(int(float64(slots)*clampLoadFactor(loadFactor)), 1), pending: make([]entry, 0, maxPending),
	}
}

// put records the offset of a key. Offsets must be added in ascending order. It returns false if the map is full.
func (m *offsetMap) put(key []byte, offset kafka.Offset) bool {
	if len(m.pending) == maxPending || m.n+len(m.pending) == m.limit {
		m.insertPending()
	}
	if m.n == m.limit || offset-m.base >= math.MaxUint32 {
		return false
	}
	e := m.digest(key)
	e.offsetPlusOne = uint32(offset-m.base) + 1
	m.pending = append(m.pending, e)
	return true
}

// insertPending inserts the pending entries into the table.
func (m *offsetMap) insertPending() {
	for _, e := range m.pending {
		m.touched |= m.table[m.homeSlot(e)]
	}
	for _, e := range m.pending {
		m.insert(e)
	}
	m.pending = m.pending[:0]
}

func (m *offsetMap) insert(e entry) {
	for position := m.homeSlot(e); ; {
		var old entry
		position, old = m.seek(position, e)
		binary.LittleEndian.PutUint64(m.table[position:], e.high)
		binary.LittleEndian.PutUint64(m.table[position+8:], uint64(e.low)|uint64(e.offsetPlusOne)<<32)
		switch {
		case old.offsetPlusOne == 0:
			m.n++
			return
		case old.high == e.high && old.low == e.low:
			if index := old.offsetPlusOne - 1; int(index/8) < len(m.replaced) {
				m.replaced[index/8] |= 1 << (index % 8)
			}
			return
		}
		e = old
	}
}

// isReplaced reports whether the record with the given key and offset is superseded by a later record with the same
// key. The record must have been added with put, or have an offset below m.base. The caller must first insert the
// entries that put has buffered into the hash table.
func (m *offsetMap) isReplaced(key []byte, offset kafka.Offset) bool {
	if index := uint64(offset - m.base); index/8 < uint64(len(m.replaced)) {
		return m.replaced[index/8]&(1<<(index%8)) != 0
	}
	e := m.digest(key)
	_, found := m.seek(m.homeSlot(e), e)
	return found.offsetPlusOne != 0 && found.high == e.high && found.low == e.low &&
		offset < m.base+kafka.Offset(found.offsetPlusOne-1)
}

func (m *offsetMap) homeSlot(e entry) int {
	slot, _ := bits.Mul64(bits.RotateLeft64(e.high, 32), uint64(len(m.table)/entrySize))
	return int(slot) * entrySize
}

// seek searches the hash table by linear probing, starting at the byte offset position. It returns the position and the
// entry of the first slot whose key hash is less than or equal to that of e.
func (m *offsetMap) seek(position int, e entry) (int, entry) {
	for {
		slot := m.table[position : position+entrySize]
		found := entry{
			binary.LittleEndian.Uint64(slot), binary.LittleEndian.Uint32(slot[8:]),
			binary.LittleEndian.Uint32(slot[12:]),
		}
		switch {
		case found.high < e.high, found.high == e.high && found.low <= e.low:
			return position, found
		}
		position += entrySize
		if position == len(m.table) {
			position = 0
		}
	}
}

// digest returns the CBC-MAC of the key's length followed by the key. The length prefix makes the inputs prefix-free,
// which makes the MAC a pseudorandom function (Petrank and Rackoff, 2000).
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

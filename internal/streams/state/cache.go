package state

import (
	"bytes"
	"encoding/binary"
	"hash/maphash"
)

// rowCache keeps recently used entries, including the absence of a key. A hit is about ten times cheaper than a read
// from Pebble's block cache.
//
// Entries are appended to the current generation. When that is full, it becomes the previous generation, and the former
// previous one is dropped. A hit in the previous generation copies the entry to the current one, so the cache
// approximates LRU. The entries contain no pointers, so the garbage collector does not scan them.
type rowCache struct {
	seed              maphash.Seed
	current, previous generation
	// limit is the size of one generation in bytes.
	limit int64
}

// generation maps the hash of a store and a key to the position of an entry in chunks. If two keys have the same hash,
// the later one replaces the earlier one. An entry has this form:
//
//	store uint32 | key length uint16 | value length uint16, or absent | key | value
type generation struct {
	index  map[uint64]position
	chunks [][]byte
}

type position struct{ chunk, offset uint32 }

const (
	chunkSize  = 64 << 10
	headerSize = 8
	// maxCachedSize limits a key and its value. It keeps the unused end of a chunk small.
	maxCachedSize = chunkSize / 8
	absent        = 0xffff
	// indexEntrySize estimates the memory of one entry of the index.
	indexEntrySize = 32
)

func newRowCache(size int64) *rowCache {
	return &rowCache{seed: maphash.MakeSeed(), current: generation{index: map[uint64]position{}}, limit: size / 2}
}

// resize changes the size of the cache in bytes. If it shrinks, it drops the generations that no longer fit.
func (c *rowCache) resize(size int64) {
	if size/2 < c.limit && c.previous.size()+c.current.size() > size {
		c.previous = generation{}
		if c.current.size() > size {
			c.current = generation{index: map[uint64]position{}}
		}
	}
	c.limit = size / 2
}

func (c *rowCache) hash(store uint32, key []byte) uint64 {
	return maphash.Bytes(c.seed, key) + uint64(store)
}

// get returns the cached value of a key, and reports whether the key is cached. The value is nil if the store has no
// such key. It is valid until the next call of put.
func (c *rowCache) get(store uint32, key []byte) ([]byte, bool) {
	hash := c.hash(store, key)
	if value, ok := c.current.get(hash, store, key); ok {
		return value, true
	}
	value, ok := c.previous.get(hash, store, key)
	if ok {
		c.put(store, key, value)
	}
	return value, ok
}

// put caches the value of a key, which is nil if the store has no such key.
func (c *rowCache) put(store uint32, key, value []byte) {
	hash := c.hash(store, key)
	if old, ok := c.current.get(hash, store, key); ok && len(old) == len(value) && (old == nil) == (value == nil) {
		copy(old, value)
		return
	}
	// Without this, the outdated entry would be found if another key replaced the new one.
	delete(c.previous.index, hash)
	if len(key)+len(value) > maxCachedSize {
		delete(c.current.index, hash)
		return
	}
	if c.current.size() > c.limit {
		delete(c.current.index, hash)
		c.previous, c.current = c.current, generation{index: map[uint64]position{}}
	}
	c.current.add(hash, store, key, value)
}

// size estimates the memory of the generation in bytes.
func (g *generation) size() int64 {
	last := len(g.chunks) - 1
	if last < 0 {
		return 0
	}
	return int64(last)*chunkSize + int64(cap(g.chunks[last])) + int64(len(g.index))*indexEntrySize
}

func (g *generation) get(hash uint64, store uint32, key []byte) ([]byte, bool) {
	at, ok := g.index[hash]
	if !ok {
		return nil, false
	}
	entry := g.chunks[at.chunk][at.offset:]
	keyEnd := headerSize + int(binary.LittleEndian.Uint16(entry[4:]))
	if binary.LittleEndian.Uint32(entry) != store || !bytes.Equal(entry[headerSize:keyEnd], key) {
		return nil, false
	}
	size := int(binary.LittleEndian.Uint16(entry[6:]))
	if size == absent {
		return nil, true
	}
	return entry[keyEnd : keyEnd+size : keyEnd+size], true
}

func (g *generation) add(hash uint64, store uint32, key, value []byte) {
	if g.chunks == nil {
		g.chunks = [][]byte{nil} // The first chunk grows as needed, because a process can have many small caches.
	}
	last := len(g.chunks) - 1
	if len(g.chunks[last])+headerSize+len(key)+len(value) > chunkSize {
		g.chunks = append(g.chunks, make([]byte, 0, chunkSize))
		last++
	}
	size := uint16(len(value))
	if value == nil {
		size = absent
	}
	chunk := g.chunks[last]
	g.index[hash] = position{uint32(last), uint32(len(chunk))}
	chunk = binary.LittleEndian.AppendUint32(chunk, store)
	chunk = binary.LittleEndian.AppendUint16(chunk, uint16(len(key)))
	chunk = binary.LittleEndian.AppendUint16(chunk, size)
	g.chunks[last] = append(append(chunk, key...), value...)
}

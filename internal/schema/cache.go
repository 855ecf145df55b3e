package schema

import (
	"cmp"
	"crypto/sha256"
	"fmt"
	"math"
	"sync"

	"github.com/hashicorp/golang-lru/v2/simplelru"
)

// DefaultCacheSize is the default of Cache.MaxSize in bytes.
const DefaultCacheSize = 4 << 20

// Cache keeps recently used results of parsing, indexed by the content of their Source. V is *Schema or a type that
// is derived from it. The zero value is an empty cache. A Cache is safe for concurrent use.
type Cache[V any] struct {
	// MaxSize limits the total Source.Size of the entries. A parsed schema takes about 30 times as much memory as its
	// source. Zero means DefaultCacheSize. MaxSize must not be changed after the first call of Get.
	MaxSize int

	mu      sync.Mutex // mu guards the fields below. It is not held during parsing.
	entries cacheEntries
	size    int
}

// cacheEntries is an LRU list. It does not depend on V, so that it is compiled only in this package.
type cacheEntries simplelru.LRUCache[Hash, cacheEntry]

type cacheEntry struct {
	value any // value has the type V of its Cache.
	size  int
}

func newCacheEntries() cacheEntries {
	// The cache limits bytes rather than entries, so the list has an unlimited capacity. NewLRU cannot fail for a
	// positive capacity.
	entries, _ := simplelru.NewLRU[Hash, cacheEntry](math.MaxInt, nil)
	return entries
}

// Get returns the cached value for source. If there is none, it calls parse and stores the result, evicting the least
// recently used entries as needed. It does not store errors, or the value of a source that is larger than MaxSize.
// Concurrent calls for the same source may each call parse.
func (c *Cache[V]) Get(source Source, parse func(Source) (V, error)) (V, error) {
	size := source.Size()
	if size > c.maxSize() {
		return parse(source)
	}
	key := source.Hash()
	if value, ok := c.lookup(key); ok {
		return value, nil
	}
	value, err := parse(source)
	if err == nil {
		c.add(key, cacheEntry{value, size})
	}
	return value, err
}

// Clear removes all entries.
func (c *Cache[V]) Clear() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.entries = nil
	c.size = 0
}

func (c *Cache[V]) maxSize() int { return cmp.Or(c.MaxSize, DefaultCacheSize) }

func (c *Cache[V]) lookup(key Hash) (value V, ok bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.entries == nil {
		return value, false
	}
	entry, ok := c.entries.Get(key)
	value, _ = entry.value.(V)
	return value, ok
}

func (c *Cache[V]) add(key Hash, entry cacheEntry) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.entries == nil {
		c.entries = newCacheEntries()
	}
	if c.entries.Contains(key) {
		return
	}
	c.entries.Add(key, entry)
	c.size += entry.size
	for c.size > c.maxSize() {
		_, oldest, _ := c.entries.RemoveOldest()
		c.size -= oldest.size
	}
}

// Hash is the SHA-256 hash of a Source.
type Hash [sha256.Size]byte

// Hash returns a hash of all fields of the source.
func (s Source) Hash() Hash {
	// Writing to a hash cannot fail.
	hash := sha256.New()
	_, _ = fmt.Fprintf(hash, "%t%q%d:%s", s.Lax, s.Type, len(s.Text), s.Text)
	for _, i := range s.Imports {
		_, _ = fmt.Fprintf(hash, "%q%d:%s", i.Name, len(i.Text), i.Text)
	}
	return Hash(hash.Sum(nil))
}

// Size returns the size in bytes of all texts and names in the source, plus a fixed overhead.
func (s Source) Size() int {
	const sourceOverhead, importOverhead = 100, 8
	size := sourceOverhead + len(s.Text)
	for _, i := range s.Imports {
		size += importOverhead + len(i.Name) + len(i.Text)
	}
	return size
}

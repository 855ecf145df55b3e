// Package memo caches the work that converters and transforms do for each schema.
package memo

// These limits apply to each cache.
const (
	maxEntries = 1000
	maxBytes   = 16 << 20
)

// Cache is a bounded map. The zero Cache is empty. It is not safe for concurrent use.
//
// A task sees few schemas, so a lookup is more important than the choice of the entry to evict. A full cache therefore
// drops all its entries, and a lookup needs no bookkeeping.
type Cache[K comparable, V any] struct {
	entries map[K]V
	bytes   int
}

// Get returns the value of a key, and whether the cache has it.
func (c *Cache[K, V]) Get(key K) (V, bool) {
	value, ok := c.entries[key]
	return value, ok
}

// Put adds an entry. size is its approximate number of bytes, and may be 0 if the entry is small.
func (c *Cache[K, V]) Put(key K, value V, size int) {
	if c.entries == nil || len(c.entries) >= maxEntries || c.bytes+size > maxBytes {
		c.entries, c.bytes = map[K]V{}, 0
	}
	c.entries[key] = value
	c.bytes += size
}

// Func returns a function that caches the results of compute. Errors are not cached.
func Func[K comparable, V any](compute func(K) (V, error)) func(K) (V, error) {
	var cache Cache[K, V]
	return func(key K) (V, error) {
		if value, ok := cache.Get(key); ok {
			return value, nil
		}
		value, err := compute(key)
		if err == nil {
			cache.Put(key, value, 0)
		}
		return value, err
	}
}

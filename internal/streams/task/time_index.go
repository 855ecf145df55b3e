package task

import "slices"

// An index by time is a range of a store. Each of its keys starts with indexPrefix and a time that is not negative.
const (
	indexPrefix     = 't'
	indexEnd        = string(indexPrefix + 1)
	indexHeaderSize = 1 + timestampSize
	// indexBatchSize is the number of keys that a cursor reads in one scan.
	indexBatchSize = 64
)

func appendIndexHeader(dst []byte, at int64) []byte { return appendInt64(append(dst, indexPrefix), at) }

// indexCursor walks through an index by time while the index changes. It tells an operator what is due next without a
// scan for each record.
//
// The cursor keeps the first keys of the index in memory. Its invariant is that head has exactly those keys below end
// that the cursor has not passed. The owner maintains it by reporting every change of the index. The next scan starts
// at end, so it does not have to skip the tombstones of the keys that have been handled.
type indexCursor struct {
	store Reader
	head  []string
	end   string
	// limit is the first key after the index.
	limit string
}

// newIndexCursor returns a cursor that ignores the stored keys with a time before from.
func newIndexCursor(store Reader, from int64) *indexCursor {
	return &indexCursor{store: store, end: string(appendIndexHeader(nil, max(from, 0))), limit: indexEnd}
}

// newCursorWithPrefix returns a cursor for a further index in a store, whose keys start with another prefix.
func newCursorWithPrefix(store Reader, prefix byte) *indexCursor {
	return &indexCursor{store: store, end: string([]byte{prefix}), limit: string([]byte{prefix + 1})}
}

// isEmpty reports whether the cursor has passed all keys.
func (c *indexCursor) isEmpty() bool {
	if len(c.head) == 0 && c.end != c.limit {
		c.readBatch()
	}
	return len(c.head) == 0
}

func (c *indexCursor) readBatch() {
	start := []byte(c.end)
	c.end = c.limit
	for key := range c.store.Scan(start, []byte(c.limit)) {
		if len(c.head) == indexBatchSize {
			c.end = string(key)
			break
		}
		c.head = append(c.head, string(key))
	}
}

// due returns the time of the next key, and reports whether there is such a key with a time up to limit.
func (c *indexCursor) due(limit int64) (at int64, ok bool) {
	if c.isEmpty() {
		return 0, false
	}
	at = readInt64([]byte(c.head[0][1:indexHeaderSize]))
	return at, at <= limit
}

// isDue reports whether the next key has a time up to limit.
func (c *indexCursor) isDue(limit int64) bool {
	_, ok := c.due(limit)
	return ok
}

// next passes the next key and returns it. It returns nil if no key has a time up to limit.
func (c *indexCursor) next(limit int64) []byte {
	if !c.isDue(limit) {
		return nil
	}
	key := c.head[0]
	c.head = c.head[1:]
	return []byte(key)
}

// added tells the cursor that a key was set in the index.
func (c *indexCursor) added(key []byte) {
	if string(key) >= c.end {
		return
	}
	if i, found := slices.BinarySearch(c.head, string(key)); !found {
		c.head = slices.Insert(c.head, i, string(key))
	}
	if len(c.head) > indexBatchSize {
		c.head, c.end = c.head[:indexBatchSize], c.head[indexBatchSize]
	}
}

// removed tells the cursor that a key was deleted from the index.
func (c *indexCursor) removed(key []byte) {
	if string(key) >= c.end {
		return
	}
	if i, found := slices.BinarySearch(c.head, string(key)); found {
		c.head = slices.Delete(c.head, i, i+1)
	}
}

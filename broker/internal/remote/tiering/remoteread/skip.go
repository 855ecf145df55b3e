package remoteread

import (
	"math"
	"runtime"
	"sync"

	"moldau.dev/moldau/broker/internal/remote/tiering/remotemeta"
	"moldau.dev/moldau/broker/internal/storage/segment"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/record"
)

// A fetch starts again at its own offset after each download. If it needed the chunks that it has passed, it could
// never pass more of them than the cache holds, which may be a single one. The Cache therefore remembers where the
// records of a chunk end, and a read skips an evicted chunk that has nothing for it. A cached chunk is not skipped,
// because it would then count as unread and delay further downloads.

// chunkEnds describes a chunk that has been downloaded. It is the zero value for any other chunk.
type chunkEnds struct {
	// records is the end of the last batch that is not a placeholder, or 0. batches is the end of all batches.
	records, batches kafka.Offset
}

func (c *Cache) rememberEnds(table *chunkTable, at position, ends chunkEnds) {
	if ends.records == 0 && len(table.ends) == 1 {
		c.emptied.add(at.piece.Segment)
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	table.ends[at.n] = ends
}

// canSkipChunk reports whether a chunk is not cached, and a read of [from, upTo) would pass it. The offset index cannot
// tell that, because it has only the last offset of the batch with which the next chunk begins.
func (c *Cache) canSkipChunk(at position, from, upTo kafka.Offset) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	table := c.cachedTableLocked(at)
	if table == nil || c.entries[at.key()] != nil {
		return false
	}
	ends := table.ends[at.n]
	if c.expectedSizeLocked(at) == 0 {
		return true
	}
	return ends.batches > 0 && ends.records <= from && ends.batches < upTo
}

// canSkip reports whether the only chunk of a piece has been evicted, and had only placeholders. It needs no table,
// because compaction can empty more consecutive segments than there is memory for tables.
func (c *Cache) canSkip(piece remotemeta.Piece) bool {
	if !c.emptied.has(piece.ID) {
		return false
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.entries[position{piece: piece}.key()] == nil
}

// endOfRecords returns the end of the last batch that is not a placeholder, or 0 if there is none. It returns the
// largest offset if a message is older than Kafka 0.11.
func endOfRecords(batches []byte) (end kafka.Offset) {
	for b, err := range record.Batches(batches) {
		if err != nil {
			return math.MaxInt64
		}
		if !segment.IsPlaceholder(b) {
			end = b.NextOffset()
		}
	}
	return end
}

// segmentSet is a set of remote segments. A segment leaves the set when its metadata is garbage collected, so the set
// is never larger than the remote log metadata. It is safe for concurrent use.
//
// A segmentSet must be allocated separately. Its pending cleanups would keep an enclosing struct alive.
type segmentSet struct {
	mu  sync.Mutex // mu guards ids.
	ids map[kafka.UUID]bool
}

func (s *segmentSet) add(meta *remotemeta.Segment) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.ids[meta.ID] {
		s.ids[meta.ID] = true
		runtime.AddCleanup(meta, s.remove, meta.ID)
	}
}

func (s *segmentSet) remove(id kafka.UUID) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.ids, id)
}

func (s *segmentSet) has(id kafka.UUID) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.ids[id]
}

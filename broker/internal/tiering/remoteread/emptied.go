package remoteread

import (
	"runtime"
	"sync"

	"moldau.dev/moldau/broker/internal/storage/segment"
	"moldau.dev/moldau/broker/internal/tiering/remotemeta"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/record"
)

// canSkip reports whether the only chunk of a piece has been evicted, and had only placeholders.
//
// A consumer's fetch passes over placeholders, and starts again at its own offset after each download. If it needed any
// cache entry for such a segment, it could never pass more segments than the cache holds. A cached chunk is not
// skipped, because it would then count as unread and delay further downloads.
func (c *Cache) canSkip(piece remotemeta.Piece) bool {
	if !c.emptied.has(piece.ID) {
		return false
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.entries[position{piece: piece}.key()] == nil
}

// arePlaceholders reports whether all batches are placeholders.
func arePlaceholders(batches []byte) bool {
	for len(batches) > 0 {
		b, rest, err := record.Read(batches)
		if err != nil || !segment.IsPlaceholder(b) {
			return false
		}
		batches = rest
	}
	return true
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

package task

import (
	"bytes"
	"fmt"
	"iter"
	"slices"
)

// A scan reads many keys of a store for an interactive query. It reads each partition in pages, and merges the pages.
//
// A partition keeps nothing between two pages, because a request names the position at which its page starts. The next
// page can therefore come from another instance, and a slow reader holds neither a lock nor a snapshot. The price is
// that each page shows its partition at another time.
const (
	// scanMemory is the size of the pages that one scan holds. Each of them can exceed its share by one row.
	scanMemory = 4 << 20
	// The pages of a partition start at firstPageSize and double up to maxPageSize. A reader that wants only a few rows
	// thus does not pay for a large page of every partition.
	firstPageSize, maxPageSize = 4 << 10, 256 << 10
	// rowOverhead estimates the memory of a Row besides its bytes.
	rowOverhead = 96
)

// Scanner is a Reader that can read up to the end of the store.
type Scanner interface {
	Reader
	// ScanFrom is like Scan without an upper bound.
	ScanFrom(start []byte) iter.Seq2[[]byte, []byte]
}

// Span selects the positions with Start <= position < End. A nil End is above all positions.
type Span struct {
	Start []byte `json:"start"`
	End   []byte `json:"end"`
}

// intersect returns the positions that are in both spans.
func (s Span) intersect(other Span) Span {
	if bytes.Compare(other.Start, s.Start) > 0 {
		s.Start = other.Start
	}
	if other.End != nil && s.endsAfter(other.End) {
		s.End = other.End
	}
	return s
}

func (s Span) contains(position []byte) bool {
	return bytes.Compare(position, s.Start) >= 0 && s.endsAfter(position)
}

func (s Span) endsAfter(position []byte) bool {
	return s.End == nil || bytes.Compare(position, s.End) < 0
}

// successor returns the lowest position after the given one.
func successor(position []byte) []byte { return append(slices.Clip(position), 0) }

// KeyRange selects encoded keys of a key-value store. A nil field selects all keys.
type KeyRange struct {
	Prefix []byte
	// Start is inclusive. After and End are exclusive.
	Start, After, End []byte
}

// KeySpans returns the spans of a range in a key-value store. In their order, signed integers ascend by value, and all
// other keys ascend by their bytes.
func (s *Store) KeySpans(r KeyRange) []Span {
	// The encoding of a negative number has its highest bit set, so these keys are stored last.
	parts := []Span{{}}
	if slices.Contains([]string{"int8", "int16", "int32", "int64"}, s.Formats.Key) {
		parts = []Span{{Start: []byte{0x80}}, {End: []byte{0x80}}}
	}
	partOf := func(key []byte) int {
		return slices.IndexFunc(parts, func(part Span) bool { return part.contains(key) })
	}
	first, last := 0, len(parts)-1
	spans := slices.Clone(parts)
	if r.Start != nil {
		first = partOf(r.Start)
		spans[first].Start = r.Start
	}
	if r.After != nil {
		i := partOf(r.After)
		first = max(first, i)
		spans[i] = spans[i].intersect(Span{Start: successor(r.After)})
	}
	if r.End != nil {
		last = partOf(r.End)
		spans[last].End = r.End
	}
	withPrefix := Span{Start: r.Prefix}
	if slices.ContainsFunc(r.Prefix, func(b byte) bool { return b < 0xff }) {
		withPrefix.End = endOfPrefix(r.Prefix)
	}
	var selected []Span
	for i := first; i <= last; i++ {
		selected = append(selected, spans[i].intersect(withPrefix))
	}
	return selected
}

// WindowSpan returns the span of the windows that start, or the sessions that end, at start <= time < end. If key is
// nil, the span has the windows of all keys, ordered by that time, then by the start of a session, and then by key.
func (s *Store) WindowSpan(key []byte, start, end int64) Span {
	position := func(time int64) []byte {
		time = min(max(time, 0), maxTimestamp+1)
		if key == nil {
			return appendIndexHeader(nil, time)
		}
		return s.Layout.(windowLayout).appendEntryKey(nil, key, slot{time: time})
	}
	return Span{position(start), position(end)}
}

// PageRequest asks for the first rows of a span in one partition.
type PageRequest struct {
	Span
	// Size ends the page, in bytes. The last row can exceed it.
	Size int `json:"size"`
}

// Page is the response to a PageRequest. It does not refer to the store.
type Page struct {
	Rows []Row `json:"rows"`
	// Next is the position at which the next page starts. It is nil if the span has no more rows.
	Next []byte `json:"next"`
}

// Row is one result of a scan.
type Row struct {
	// Position orders the rows, and Key is the encoded record key.
	Position []byte `json:"position"`
	Key      []byte `json:"key"`
	Entry
}

// ReadPage responds to a request with the entries of one partition of the store. The partition must not change during
// the call. A session that grows moves in the index, and would otherwise be found in neither place.
func (s *Store) ReadPage(partition Scanner, r PageRequest) (Page, error) {
	var toRow func(store Reader, position, data []byte) (Row, bool)
	switch layout := s.Layout.(type) {
	case keyValueLayout:
		toRow = layout.row
	case windowLayout:
		toRow = layout.row
	default:
		return Page{}, fmt.Errorf("store %s is internal to an operator, and cannot be scanned", s.Name)
	}
	entries := partition.ScanFrom(r.Start)
	if r.End != nil {
		entries = partition.Scan(r.Start, r.End)
	}
	var page Page
	size := 0
	for position, data := range entries {
		position = append([]byte{}, position...) // An empty key is not nil.
		if size >= min(max(r.Size, 1), maxPageSize) {
			page.Next = position
			break
		}
		if row, ok := toRow(partition, position, data); ok {
			page.Rows = append(page.Rows, row)
			size += rowOverhead + len(row.Position) + len(row.Value)
		}
	}
	return page, nil
}

// pageCursor is the state of a scan in one partition.
type pageCursor struct {
	partition int32
	// page holds the rows that have not been yielded, and request is the one that has returned it.
	page    Page
	request PageRequest
}

// MergePages yields the rows of a span in the given partitions, ordered by position. It ends after the first error.
func MergePages(
	span Span, partitions []int32, read func(partition int32, r PageRequest) (Page, error),
) iter.Seq2[Row, error] {
	return func(yield func(Row, error) bool) {
		if !span.endsAfter(span.Start) {
			return
		}
		sizeLimit := min(scanMemory/max(len(partitions), 1), maxPageSize)
		// cursors holds those that have a row, ordered by the position of that row.
		var cursors []*pageCursor
		enqueue := func(c *pageCursor) (err error) {
			for len(c.page.Rows) == 0 {
				if c.page.Next == nil {
					return nil
				}
				c.request.Start = c.page.Next
				c.request.Size = min(max(2*c.request.Size, firstPageSize), sizeLimit)
				if c.page, err = read(c.partition, c.request); err != nil {
					return err
				}
			}
			i, _ := slices.BinarySearchFunc(cursors, c, func(a, b *pageCursor) int {
				return bytes.Compare(a.page.Rows[0].Position, b.page.Rows[0].Position)
			})
			cursors = slices.Insert(cursors, i, c)
			return nil
		}
		var err error
		beforeFirst := Page{Next: append([]byte{}, span.Start...)}
		for i := 0; i < len(partitions) && err == nil; i++ {
			err = enqueue(&pageCursor{partitions[i], beforeFirst, PageRequest{Span: span}})
		}
		for err == nil && len(cursors) > 0 {
			c := cursors[0]
			if !yield(c.page.Rows[0], nil) {
				return
			}
			cursors = slices.Delete(cursors, 0, 1)
			c.page.Rows = c.page.Rows[1:]
			err = enqueue(c)
		}
		if err != nil {
			yield(Row{}, err)
		}
	}
}

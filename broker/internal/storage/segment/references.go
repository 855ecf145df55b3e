package segment

import (
	"cmp"
	"errors"
	"io"
	"slices"
	"sync"

	"moldau.dev/moldau/internal/base/atomicptr"
	"moldau.dev/moldau/internal/base/sorts"
	"moldau.dev/moldau/internal/base/vfs"
	"moldau.dev/moldau/internal/kafka/record"
)

// These are the values of Segment.firstBatch.
const (
	firstBatchUnread int32 = iota
	firstBatchOrdinary
	firstBatchReference
)

func (h *header) firstBatchKind() int32 {
	if h.reference {
		return firstBatchReference
	}
	return firstBatchOrdinary
}

// HasReferences reports whether the segment has references to the objects of a diskless topic. Such a segment begins
// with one (ADR 25). The result is false if the first header cannot be read.
func (s *Segment) HasReferences() bool {
	has, _ := s.beginsWithReference()
	return has
}

// HasReferences reports whether the Slice belongs to a segment that has references. It also returns true if that is
// unknown, so that no consumer gets a reference.
func (s *Slice) HasReferences() bool {
	if s.seg == nil {
		return false
	}
	has, err := s.seg.beginsWithReference()
	return has || err != nil
}

func (s *Segment) beginsWithReference() (bool, error) {
	size := s.Size()
	if size > 0 && s.firstBatch.Load() == firstBatchUnread {
		f, err := s.openLog()
		if err != nil {
			return false, err
		}
		defer s.dir.handles.unpin(&s.log)
		h, _, err := s.find(f, 0, size, s.base)
		if err == nil && !h.reference {
			err = checkNoDamagedReference(f, h)
		}
		if err != nil {
			return false, err
		}
		s.firstBatch.CompareAndSwap(firstBatchUnread, h.firstBatchKind())
	}
	return size > 0 && s.firstBatch.Load() == firstBatchReference, nil
}

// checkNoDamagedReference returns a *CorruptError if a batch is damaged, and has the size or the codec of a reference.
// Taking it for an ordinary batch would hide the references after it, whose objects would then be deleted.
func checkNoDamagedReference(f vfs.File, h header) error {
	if h.size < record.HeaderSize {
		return nil
	}
	b := make(record.Batch, min(h.size, record.ReferenceSize))
	n, err := f.ReadAt(b, h.position)
	switch {
	case n < len(b):
		return err
	case h.magic == record.Magic && !b.Codec().Valid(), h.size == record.ReferenceSize && checkBatch(h, b) != nil:
		return &CorruptError{File: f.Name(), Position: h.position, Err: errors.New("the first batch is damaged")}
	default:
		return nil
	}
}

// References summarizes the references in a segment or a log.
type References struct {
	// Count is the number of references, and Bytes is the size of the batches that they stand for.
	Count, Bytes int64
	// SinceMs is the upload time of the first object by its writer's clock, in Unix milliseconds.
	SinceMs int64
	Objects ObjectSet
}

// referenceScan is the summary of a segment's batches below a position.
type referenceScan struct {
	mu       sync.Mutex
	position int64
	References
}

// References verifies and summarizes the segment's references. It reads only those that are new since the last call.
// After an error, the result covers the references before the failure.
func (s *Segment) References() (References, error) {
	if has, err := s.beginsWithReference(); !has {
		return References{}, err
	}
	scan := atomicptr.Load(&s.references)
	if scan == nil {
		scan = new(referenceScan)
		atomicptr.Store(&s.references, scan)
	}
	scan.mu.Lock()
	defer scan.mu.Unlock()
	err := s.scanReferences(scan)
	result := scan.References
	result.Objects = slices.Clone(result.Objects)
	return result, err
}

func (s *Segment) scanReferences(scan *referenceScan) error {
	size := s.Size()
	if scan.position >= size {
		return nil
	}
	f, err := s.openLog()
	if err != nil {
		return err
	}
	defer s.dir.handles.unpin(&s.log)
	walk := newBatchReader(f, scan.position, size)
	defer walk.release()
	for ; ; scan.position = walk.position {
		h, b, err := walk.next()
		if errors.Is(err, io.EOF) {
			return nil
		} else if err != nil {
			return err
		}
		if err := checkBatch(h, b); err != nil {
			return &CorruptError{File: f.Name(), Position: h.position, Err: err}
		}
		if h.reference {
			scan.add(record.Batch(b).Location())
		}
	}
}

func (r *References) add(at record.Location) {
	if r.Count == 0 {
		r.SinceMs = at.Object.Sequence / 1000
	}
	r.Count++
	r.Bytes += int64(at.Size)
	r.Objects.Add(at.Object)
}

// ObjectRange holds the objects of one writer with the sequence numbers from First to Last, inclusive.
type ObjectRange struct {
	Writer      record.WriterID
	First, Last int64
}

// ObjectSet is a compact superset of some objects. Its ranges are sorted and do not overlap.
type ObjectSet []ObjectRange

func compareWriters(a, b record.WriterID) int {
	return cmp.Or(cmp.Compare(a.Broker, b.Broker), cmp.Compare(a.Process, b.Process))
}

// search returns the index of the first range that does not end before an object.
func (s ObjectSet) search(id record.ObjectID) int {
	i, _ := slices.BinarySearchFunc(s, id, func(r ObjectRange, id record.ObjectID) int {
		return cmp.Or(compareWriters(r.Writer, id.Writer), cmp.Compare(r.Last, id.Sequence))
	})
	return i
}

// Contains reports whether the set has an object.
func (s ObjectSet) Contains(id record.ObjectID) bool {
	i := s.search(id)
	return i < len(s) && s[i].Writer == id.Writer && s[i].First <= id.Sequence
}

// Add adds an object. It extends a range of the same writer if there is one, so it may add other objects too.
func (s *ObjectSet) Add(id record.ObjectID) {
	switch all, i := *s, s.search(id); {
	case i < len(all) && all[i].Writer == id.Writer:
		all[i].First = min(all[i].First, id.Sequence)
	case i > 0 && all[i-1].Writer == id.Writer:
		all[i-1].Last = id.Sequence
	default:
		*s = slices.Insert(all, i, ObjectRange{id.Writer, id.Sequence, id.Sequence})
	}
}

// Union returns the set of the objects that are in any of the given sets.
func Union(sets ...ObjectSet) (union ObjectSet) {
	all := slices.Concat(sets...)
	sorts.SortFunc(all, func(a, b ObjectRange) int {
		return cmp.Or(compareWriters(a.Writer, b.Writer), cmp.Compare(a.First, b.First))
	})
	for _, r := range all {
		if n := len(union); n > 0 && union[n-1].Writer == r.Writer && r.First <= union[n-1].Last {
			union[n-1].Last = max(union[n-1].Last, r.Last)
		} else {
			union = append(union, r)
		}
	}
	return union
}

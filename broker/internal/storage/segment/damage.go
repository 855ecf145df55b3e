package segment

import (
	"errors"
	"slices"

	"moldau.dev/moldau/internal/base/atomicptr"
	"moldau.dev/moldau/internal/kafka"
)

// Damage is the result of a verification that has found defects in a segment. It is immutable.
type Damage struct {
	// Ranges lists the parts of the .log file that cannot be read, in ascending order. If it is empty, the segment can
	// be repaired without another replica, for example because only an index is damaged.
	Ranges []DamagedRange
	// TxnIndex is true if the transaction index does not match the records.
	TxnIndex bool
	// Err describes the first defect.
	Err error
	// Unrepairable is true if no other replica can supply the records in Ranges.
	Unrepairable bool
}

// DamagedRange is a part of a .log file between two intact batches.
type DamagedRange struct {
	// Position and EndPosition bound the damaged bytes. They are equal if the end of the file is missing.
	Position, EndPosition int64
	// Start is the offset after the preceding batch, and End is the base offset of the following one.
	Start, End kafka.Offset
}

// ErrDamaged is returned by a read that starts in a DamagedRange.
var ErrDamaged = errors.New("the records are damaged")

// Damage returns the known damage of the segment, or nil.
func (s *Segment) Damage() *Damage { return atomicptr.Load(&s.damage) }

// SetDamage replaces the known damage of the segment. d may be nil. From then on, reads stop before each damaged range
// and can resume after it. The caller must hold the log's lock.
func (s *Segment) SetDamage(d *Damage) { atomicptr.Store(&s.damage, d) }

func (s *Segment) damagedRanges() []DamagedRange {
	if d := s.Damage(); d != nil {
		return d.Ranges
	}
	return nil
}

// nextDamage returns the first damaged range that ends after offset.
func (s *Segment) nextDamage(offset kafka.Offset) (DamagedRange, bool) {
	for _, r := range s.damagedRanges() {
		if r.End > offset {
			return r, true
		}
	}
	return DamagedRange{}, false
}

// positionAfterDamage returns the end position of the last damaged range below offset, or 0 if there is none.
func (s *Segment) positionAfterDamage(offset kafka.Offset) (position int64) {
	for _, r := range s.damagedRanges() {
		if r.End <= offset {
			position = r.EndPosition
		}
	}
	return position
}

// truncateDamage forgets the damage that a truncation to the given size and next offset has removed.
func (s *Segment) truncateDamage(size int64, next kafka.Offset) {
	if len(s.damagedRanges()) == 0 {
		return
	}
	kept := *s.Damage()
	kept.Ranges = slices.DeleteFunc(slices.Clone(kept.Ranges), func(r DamagedRange) bool { return r.Position >= size })
	if len(kept.Ranges) == 0 {
		s.SetDamage(nil)
		return
	}
	last := &kept.Ranges[len(kept.Ranges)-1]
	last.EndPosition = min(last.EndPosition, size)
	last.End = min(last.End, next)
	s.SetDamage(&kept)
}

package segment

import (
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/record"
)

// Extent is what the header of a batch tells those who hand out records without reading them.
type Extent struct {
	// First and End enclose its offsets. Before magic 2, where First is not stored, it is as low as it can be.
	First, End kafka.Offset
	// HasData says that it is neither a control batch nor empty.
	HasData bool
	// Transaction is the producer of a transactional batch, else kafka.NoProducerID.
	Transaction kafka.ProducerID

	position int64
	size     int
}

// Extents walks the whole batches of a range that is not empty, until each gives false. The error is
// that of the disk, or a *CorruptError.
func (s *Slice) Extents(each func(Extent) bool) error {
	scan := s.seg.scan(s.seg.log.file, s.Position, s.seg.Size())
	defer scan.release()
	for end := s.Position + int64(s.Size); scan.position < end; {
		low := scan.low
		h, err := scan.next()
		if err != nil || h.end() > end {
			return err
		}
		e := Extent{First: low, End: h.lastOffset + 1, HasData: true, Transaction: kafka.NoProducerID, position: h.position, size: h.size}
		if h.magic == record.Magic {
			b := record.Batch(scan.buf[h.position-scan.bufStart:][:record.HeaderSize])
			if e.First, e.HasData = h.baseOffset, !b.IsControl() && b.Count() > 0; b.IsTransactional() {
				e.Transaction = b.ProducerID()
			}
		}
		if !each(e) {
			break
		}
	}
	return nil
}

// Narrow leaves of the range the batches from first to last, which Extents has given.
func (s *Slice) Narrow(first, last Extent) {
	s.Position, s.Size = first.position, int(last.position-first.position)+last.size
	s.BaseOffset, s.UpperBound = first.First, last.End
}

package segment

import (
	"bytes"

	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/record"
)

// Extent describes a batch by its header, for callers that serve records without decoding them.
type Extent struct {
	// First and End are the batch's offset range, with End exclusive. Formats before magic 2 do not store the first
	// offset, so First is then the lowest possible value.
	First, End kafka.Offset
	// HasData indicates that the batch is neither a control batch nor empty.
	HasData bool
	// Transaction is the producer ID of a transactional batch, and kafka.NoProducerID otherwise.
	Transaction kafka.ProducerID

	position int64
	size     int
}

// Extents calls a function for every complete batch of a non-empty Slice, until the function returns false. It returns
// an I/O error or a *CorruptError.
func (s *Slice) Extents(each func(Extent) bool) error {
	return s.ReadExtents(false, func(e Extent, _ []byte) bool { return each(e) })
}

// ReadExtents is like Extents. If withData is set, it also passes the batch, which is valid only during the call.
func (s *Slice) ReadExtents(withData bool, each func(Extent, []byte) bool) error {
	var large *bytes.Buffer
	if withData {
		large = bufferPool.Get().(*bytes.Buffer)
		defer releaseBuffer(large)
	}
	scan := s.seg.scan(s.seg.log.file, s.Position, s.seg.Size())
	defer scan.release()
	for end := s.Position + int64(s.Size); scan.position < end; {
		low := scan.low
		h, err := scan.next()
		if err != nil || h.end() > end {
			return err
		}
		e := Extent{
			First:       low,
			End:         h.lastOffset + 1,
			HasData:     true,
			Transaction: kafka.NoProducerID,
			position:    h.position,
			size:        h.size,
		}
		if h.magic == record.Magic {
			b := record.Batch(scan.buf[h.position-scan.bufStart:][:record.HeaderSize])
			e.First = h.baseOffset
			e.HasData = !b.IsControl() && b.Count() > 0
			if b.IsTransactional() {
				e.Transaction = b.ProducerID()
			}
		}
		var data []byte
		if withData {
			if data, err = scan.readBatch(h, large); err != nil {
				return err
			}
		}
		if !each(e, data) {
			break
		}
	}
	return nil
}

// readBatch returns the batch whose header next has just returned. Unless the scanner has buffered it, the batch is
// read into large. The same read refills the scanner's buffer, which saves a system call for the next header.
func (s *scanner) readBatch(h header, large *bytes.Buffer) ([]byte, error) {
	if b := s.buf[h.position-s.bufStart : s.bufLen]; len(b) >= h.size {
		return b[:h.size], nil
	}
	ahead := record.HeaderSize
	if h.size < len(s.buf) {
		ahead = len(s.buf)
	}
	size := int(min(int64(h.size+ahead), s.limit-h.position))
	large.Reset()
	large.Grow(size)
	b := large.AvailableBuffer()[:size]
	n, err := s.file.ReadAt(b, h.position)
	if n < h.size {
		return nil, readError(s.file, err)
	}
	s.bufStart = h.end()
	s.bufLen = copy(s.buf[:], b[h.size:n])
	return b[:h.size], nil
}

// Narrow shrinks the Slice to the batches from first to last inclusive, which must come from Extents.
func (s *Slice) Narrow(first, last Extent) {
	s.Position = first.position
	s.Size = int(last.position-first.position) + last.size
	s.BaseOffset = first.First
	s.UpperBound = last.End
}

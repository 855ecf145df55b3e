package segment

import (
	"cmp"
	"context"

	"moldau.dev/moldau/internal/base/vfs"
	"moldau.dev/moldau/internal/kafka"
)

// Written is the part of a segment that was written at one moment. It does not change until a truncation, so it can be
// verified while appends continue.
type Written struct {
	size int64
	next kafka.Offset
	// offsetEntries and timeEntries are the numbers of entries in the index files, or unknownEntries.
	offsetEntries, timeEntries int32
	// sealed is true if the index files are complete and no batch can be appended.
	sealed bool
}

// Written returns the part of the segment that has been written. The caller must hold the log's lock.
func (s *Segment) Written(active *Segment) Written {
	x := Written{sealed: s.sealed && s != active}
	x.size, x.next = s.tail.load()
	if !s.noIndexFiles {
		x.offsetEntries = s.offsets.bufferSnapshot(func([]byte) {})
		x.timeEntries = s.times.bufferSnapshot(func([]byte) {})
	}
	return x
}

// VerifyOptions configures the verification of batches. EpochAt and OnRead are required.
type VerifyOptions struct {
	// File is read instead of the segment's own open .log file.
	File    vfs.File
	EpochAt EpochFunc
	// LogStart is the log start offset. The transaction index need not cover the records below it.
	LogStart kafka.Offset
	// OnRead is called before each read of the .log file with its size in bytes. It may block. If it returns an error,
	// the verification stops with an error that wraps it.
	OnRead func(size int) error
}

// Verify reads the written part of the segment and returns its damage, or nil if it has none. It verifies the
// checksums, offsets and leader epochs of the batches, and compares the indexes with them. The result is meaningless if
// the segment was truncated during the call.
func (s *Segment) Verify(ctx context.Context, x Written, o VerifyOptions) (*Damage, error) {
	if x.size == 0 {
		return nil, nil
	}
	indexes, err := s.newIndexVerifier(x, o.LogStart)
	if err != nil {
		return nil, err
	}
	v, err := s.verifySpan(ctx, span{EndPosition: x.size, Start: s.base, End: x.next}, x.size, o, indexes.visit)
	if err != nil {
		return nil, err
	}
	if v.damage.Err == nil && v.next < x.next {
		// Either compaction has removed the last batches, or the file has lost its end.
		if err := s.checkGap(v.next, x.size); ignoreCorruption(err) != nil {
			return nil, err
		} else if err != nil {
			v.damage = Damage{Ranges: []DamagedRange{{x.size, x.size, v.next, x.next}}, Err: err}
		}
	}
	if v.damage.Err != nil {
		return &v.damage, nil // The indexes cannot be compared with damaged records.
	}
	indexes.finish()
	if err := cmp.Or(indexes.txnErr, indexes.indexErr); err != nil {
		return &Damage{TxnIndex: indexes.txnErr != nil, Err: err}, nil
	}
	return nil, nil
}

// verifySpan runs a batchVerifier over a part of the .log file.
func (s *Segment) verifySpan(
	ctx context.Context, part span, stop int64, o VerifyOptions, visit func(header, []byte) error,
) (*batchVerifier, error) {
	f := o.File
	if f == nil {
		var err error
		if f, err = s.openLog(); err != nil {
			return nil, err
		}
		defer s.dir.handles.unpin(&s.log)
	}
	v := newBatchVerifier(tolerantFile{f, o.OnRead}, part, o.EpochAt)
	defer v.reader.release()
	return v, v.run(ctx, stop, visit)
}

// ForEachIntact calls each for every batch between two of the damaged ranges, in any format. A zero before stands for
// the start of the segment, and a zero after for its end. It returns a *CorruptError if it finds more damage.
func (s *Segment) ForEachIntact(
	ctx context.Context, before, after DamagedRange, o VerifyOptions, each func(batch []byte) error,
) error {
	part := span{before.EndPosition, after.Position, max(before.End, s.base), after.Start}
	if after == (DamagedRange{}) {
		part.EndPosition, part.End = s.tail.load()
	}
	next := part.Start
	v, err := s.verifySpan(ctx, part, part.EndPosition, o, func(h header, b []byte) error {
		if h.baseOffset < next {
			return nil // The preceding batch had a wrong base offset, which is reported below.
		}
		next = h.lastOffset + 1
		return each(b)
	})
	if err != nil {
		return err
	}
	return v.damage.Err
}

// VerifyRead verifies the result of a read from offset from, which must be in this segment. It returns a *CorruptError
// if a batch in the slice is damaged, or if the read has skipped a batch with a damaged base offset.
func (s *Segment) VerifyRead(from kafka.Offset, slice *Slice, epochAt EpochFunc) error {
	part := span{Start: s.base}
	part.EndPosition, part.End = s.tail.load()
	if r, ok := s.nextDamage(from); ok {
		part.EndPosition = r.Position
		part.End = r.Start
	}
	stop := part.EndPosition
	if slice.seg == s {
		stop = slice.Position + int64(slice.Size)
	}
	verify := func(part span) error {
		o := VerifyOptions{EpochAt: epochAt, OnRead: func(int) error { return nil }}
		v, err := s.verifySpan(context.Background(), part, stop, o, func(header, []byte) error { return nil })
		if err != nil {
			return err
		}
		for _, r := range v.damage.Ranges {
			overlapsSlice := slice.seg == s && r.EndPosition > slice.Position
			if r.End > from || overlapsSlice {
				return v.damage.Err
			}
		}
		return nil
	}
	if slice.seg == s && slice.BaseOffset == from &&
		verify(span{slice.Position, part.EndPosition, from, part.End}) == nil {
		return nil
	}
	// The offsets and the leader epoch of the first batch can be judged only together with the preceding batch.
	position, err := s.positionFor(from - 1)
	if err != nil {
		return err
	}
	part.Position = max(position, s.positionAfterDamage(from))
	return verify(part)
}

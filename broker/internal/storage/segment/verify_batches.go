package segment

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"syscall"

	"moldau.dev/moldau/internal/base/vfs"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/record"
)

// maxDamagedRanges limits the ranges of one segment. Further damage extends the last range.
const maxDamagedRanges = 256

// maxUncheckedLength is the batch size in bytes above which the checksum is verified before the batch is loaded.
// Otherwise a damaged length could allocate as much memory as the segment has bytes.
const maxUncheckedLength = 2 << 20

// batchVerifier reads the batches of a .log file in order and collects the damaged ranges.
//
// The checksum of a batch does not cover its first four fields. They are verified as follows:
//
//   - A wrong length or magic byte makes the checksum fail.
//   - A wrong leader epoch differs from the log's leader epoch cache.
//   - A wrong base offset makes the batch overlap the preceding or the following batch. A gap in the offsets is not
//     damage, because compaction leaves gaps. A base offset that has moved within such a gap is therefore not detected.
type batchVerifier struct {
	reader  batchReader
	epochAt EpochFunc
	// next and end bound the offsets that the remaining batches may have.
	next, end kafka.Offset
	// epoch is the leader epoch of the preceding batch, and epochDiffers is true if the cache has another one for it.
	epoch        kafka.LeaderEpoch
	epochDiffers bool
	// afterGap is the preceding batch if an offset gap precedes it, and gapStart is the first offset of that gap. The
	// base offset of such a batch is confirmed only by the batch that follows it.
	afterGap header
	gapStart kafka.Offset

	damage Damage
	// inDamage is true until an intact batch has ended the last damaged range.
	inDamage bool
}

// EpochFunc returns the leader epoch in which an offset was appended, or false if that is unknown.
type EpochFunc func(kafka.Offset) (kafka.LeaderEpoch, bool)

// span is a part of a .log file that starts at a batch boundary, and the range of offsets that its batches may have.
type span = DamagedRange

// newBatchVerifier returns a verifier for a part of a file. The caller must release its reader.
func newBatchVerifier(f vfs.File, part span, epochAt EpochFunc) *batchVerifier {
	return &batchVerifier{
		reader:  newBatchReader(f, part.Position, part.EndPosition),
		epochAt: epochAt,
		next:    part.Start,
		end:     part.End,
		epoch:   kafka.NoLeaderEpoch,
	}
}

// run verifies the batches that start before the position stop, and calls visit for each one that seems intact. The
// next batch may still show that a visited batch has a wrong base offset. run returns only the errors of I/O and visit.
func (v *batchVerifier) run(ctx context.Context, stop int64, visit func(header, []byte) error) error {
	unconfirmed := func() bool { return v.afterGap.size > 0 && v.afterGap.position < stop }
	for r := &v.reader; r.position < r.limit && (r.position < stop || unconfirmed()); {
		position := r.position
		h, b, err := v.readBatch()
		if corrupt, ok := errors.AsType[*CorruptError](err); ok {
			v.beginDamage(position, corrupt.Err)
			err = v.skipDamage(ctx, position, h)
		} else if err == nil && v.accept(h, b) {
			err = visit(h, b)
		}
		if err != nil {
			return err
		}
	}
	v.endDamage(v.reader.position, v.end)
	return nil
}

// readBatch returns the next batch, or a *CorruptError if it has no valid checksum. In that case the header is zero
// unless it could be parsed.
func (v *batchVerifier) readBatch() (h header, b []byte, err error) {
	r := &v.reader
	corrupt := func(err error) error { return &CorruptError{File: r.file.Name(), Position: r.position, Err: err} }
	if b, err = r.peek(record.HeaderSize); err != nil {
		return h, nil, err
	}
	if h, err = parseHeader(b, r.position); err == nil && h.size > maxUncheckedLength && h.end() <= r.limit {
		valid := h.magic != record.Magic
		if !valid {
			if valid, err = hasValidChecksumAt(r.file, h.position, b); err != nil {
				return h, nil, err
			}
		}
		if !valid {
			return h, nil, corrupt(errors.New("the checksum is wrong"))
		}
	}
	if h, b, err = r.next(); err != nil {
		return h, nil, err
	}
	if err := checkBatch(h, b); err != nil {
		if h.magic != record.Magic || !record.Batch(b).HasValidChecksum() {
			err = errors.New("the checksum is wrong")
		}
		return h, nil, corrupt(err)
	}
	return h, b, nil
}

// skipDamage moves to the next batch with a valid checksum after the damaged batch h at position. It prefers the batch
// that h points to, because a search could find a batch that is only the value of a record.
func (v *batchVerifier) skipDamage(ctx context.Context, position int64, h header) error {
	r := &v.reader
	if h.size > 0 && h.end() < r.limit {
		r.seek(h.end())
		following, _, err := v.readBatch()
		if ignoreCorruption(err) != nil {
			return err
		}
		if err == nil && following.baseOffset == h.lastOffset+1 {
			r.seek(h.end())
			return nil
		}
	}
	found, ok, err := SearchBatch(ctx, r.file, position+1, r.limit, v.next)
	if !ok {
		found = r.limit
	}
	r.seek(found)
	return err
}

// accept verifies the base offset and the leader epoch of a batch with a valid checksum, and reports whether they are
// correct.
func (v *batchVerifier) accept(h header, b []byte) bool {
	err := v.checkOffsets(h)
	if err == nil && h.magic == record.Magic {
		err = v.checkEpoch(h, b)
	}
	if err != nil {
		v.beginDamage(h.position, err)
		return false
	}
	v.endDamage(h.position, h.baseOffset)
	v.afterGap = header{}
	if h.baseOffset > v.next {
		v.afterGap = h
		v.gapStart = v.next
	}
	v.next = h.lastOffset + 1
	return true
}

func (v *batchVerifier) checkOffsets(h header) error {
	if h.baseOffset >= v.next && h.lastOffset < v.end {
		return nil
	}
	err := fmt.Errorf("a batch has offsets %d to %d, outside the expected range %d to %d",
		h.baseOffset, h.lastOffset, v.next, v.end-1)
	previous := v.afterGap
	if previous.size == 0 || h.baseOffset >= v.next || h.baseOffset <= v.gapStart {
		return err
	}
	// The batch overlaps one that follows a gap, so either of them may have moved. Both count as damaged, unless this
	// batch is exactly where it would be without the gap.
	v.next = v.gapStart
	v.beginDamage(previous.position,
		fmt.Errorf("the batch with base offset %d overlaps the next one", previous.baseOffset))
	if h.baseOffset == v.gapStart+previous.lastOffset+1-previous.baseOffset && h.lastOffset < v.end {
		return nil
	}
	return err
}

// checkEpoch returns an error if the leader epoch of a batch differs both from the leader epoch cache and from the
// preceding batch, unless the cache is wrong about an adjacent batch too. The cache has no checksum either, and it
// cannot describe a log whose epochs decrease, for example one that is newer than the cluster's restored metadata.
func (v *batchVerifier) checkEpoch(h header, b record.Batch) error {
	err := v.epochAt.Check(b)
	explained := b.LeaderEpoch() == v.epoch || v.epochDiffers
	v.epoch = b.LeaderEpoch()
	v.epochDiffers = err != nil
	if err == nil || explained || v.followingEpochDiffers(h) {
		return nil
	}
	return err
}

// followingEpochDiffers reports whether a batch follows h, and the cache has another leader epoch for it.
func (v *batchVerifier) followingEpochDiffers(h header) bool {
	b := make(record.Batch, record.HeaderSize)
	n, _ := v.reader.file.ReadAt(b, h.end()) // The verification of that batch reports any error.
	return n == len(b) && isPlausibleHeader(b, math.MaxInt64, h.lastOffset+1) && v.epochAt.Check(b) != nil
}

// Check returns an error if the leader epoch of a batch is known and the batch has another one.
func (epochAt EpochFunc) Check(b record.Batch) error {
	if want, ok := epochAt(b.BaseOffset()); ok && b.LeaderEpoch() != want && b.LeaderEpoch() != kafka.NoLeaderEpoch {
		return fmt.Errorf("the batch at offset %d has leader epoch %d instead of %d",
			b.BaseOffset(), b.LeaderEpoch(), want)
	}
	return nil
}

// beginDamage records that the bytes at position are damaged.
func (v *batchVerifier) beginDamage(position int64, reason error) {
	d := &v.damage
	if d.Err == nil {
		d.Err = &CorruptError{File: v.reader.file.Name(), Position: position, Err: reason}
	}
	n := len(d.Ranges)
	if !v.inDamage && n < maxDamagedRanges && (n == 0 || d.Ranges[n-1].EndPosition < position) {
		d.Ranges = append(d.Ranges, DamagedRange{Position: position, Start: v.next})
	}
	v.inDamage = true
	v.afterGap = header{}
}

// endDamage ends the current damaged range, if there is one.
func (v *batchVerifier) endDamage(position int64, offset kafka.Offset) {
	if v.inDamage {
		last := &v.damage.Ranges[len(v.damage.Ranges)-1]
		last.EndPosition = position
		last.End = offset
		v.inDamage = false
	}
}

// tolerantFile is a file whose unreadable pages read as zeros. A bad sector then counts as damage, which can be
// repaired, and does not take the whole log directory offline.
type tolerantFile struct {
	vfs.File
	// onRead is called before each read with its size in bytes. An error fails the read.
	onRead func(size int) error
}

// ReadAt implements io.ReaderAt.
func (f tolerantFile) ReadAt(p []byte, position int64) (int, error) {
	if err := f.onRead(len(p)); err != nil {
		return 0, err
	}
	n, err := f.File.ReadAt(p, position)
	if !errors.Is(err, syscall.EIO) {
		return n, err
	}
	const pageSize = 4096
	for n = 0; n < len(p); {
		at := position + int64(n)
		page := p[n:min(len(p), n+pageSize-int(at%pageSize))]
		got, err := f.File.ReadAt(page, at)
		switch {
		case errors.Is(err, syscall.EIO):
			clear(page)
		case err != nil && (got < len(page) || !errors.Is(err, io.EOF)):
			return n + got, err
		}
		n += len(page)
	}
	return n, nil
}

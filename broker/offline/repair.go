package offline

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"math"
	"math/bits"
	"os"
	"path/filepath"
	"slices"

	"moldau.dev/moldau/broker/internal/storage"
	"moldau.dev/moldau/broker/internal/storage/checkpoint"
	"moldau.dev/moldau/broker/internal/storage/segment"
	"moldau.dev/moldau/internal/base/vfs"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/record"
)

// damagedSuffix is appended to the names of the backup copies that a repair creates. Moldau and Apache Kafka both
// ignore files with this suffix.
const damagedSuffix = ".damaged"

// Repair is the plan for repairing the damaged log of one partition. The repair keeps every readable batch and corrects
// single-bit errors. It replaces lost records with an empty batch, so that their offsets are not reused.
type Repair struct {
	Partition string `json:"partition"`
	Dir       string `json:"dir"`
	// Segments lists the segment files that the repair rewrites.
	Segments []*SegmentRepair `json:"segments"`
	// Replicas lists the partition's replicas according to the node's copy of the metadata. It is empty if the metadata
	// was not found.
	Replicas []kafka.NodeID `json:"replicas,omitempty"`
	// DespiteReplicas allows Apply to drop records that other replicas may still have.
	DespiteReplicas bool `json:"-"`

	fs       vfs.FS
	tp       kafka.TopicPartition
	orphans  []string // orphans lists the non-empty index files whose .log file is missing.
	metadata bool
}

// checkMetadata returns an error if the repair would drop records from the metadata log. Later records may depend on
// the lost ones, and the Raft log must have no gaps.
func (r *Repair) checkMetadata() error {
	for _, s := range r.Segments {
		if r.metadata && len(s.Lost) > 0 {
			return fmt.Errorf("%s: cluster metadata records from offset %d are lost and cannot be replaced: restore "+
				"%s from a backup. If there are other controllers, you can instead move it out of the log directory, "+
				"remove this controller from the quorum and let it rejoin. If there are none, you can move it out "+
				"and adopt the topics into a new cluster with 'moldau format --adopt'", s.File, s.Lost[0].First, r.Dir)
		}
	}
	return nil
}

// WouldDiverge reports whether the repair would make this replica diverge, by dropping records that other replicas may
// still have. Replication would not restore them, because the log end offset is unchanged and the replica stays in the
// ISR. Consumers would miss the records whenever this replica is the leader.
func (r *Repair) WouldDiverge() bool {
	return len(r.Replicas) > 1 &&
		slices.ContainsFunc(r.Segments, func(s *SegmentRepair) bool { return len(s.Lost) > 0 })
}

// SegmentRepair is the plan for repairing one segment.
type SegmentRepair struct {
	File string `json:"file"`
	// Corrected is the number of corrupt batches that the repair restores without data loss.
	Corrected int `json:"correctedBatches"`
	// Lost lists the offset ranges whose records are lost.
	Lost []OffsetRange `json:"lost"`
	// TruncatedBytes is the number of bytes that the repair truncates from the end of the segment. The offsets of the
	// records in those bytes are unknown.
	TruncatedBytes int64 `json:"truncatedBytes"`

	pieces []piece
	epoch  kafka.LeaderEpoch // epoch is the leader epoch of the last batch that was read.
}

// OffsetRange is the range of offsets from First to Last, inclusive.
type OffsetRange struct {
	First int64 `json:"first"`
	Last  int64 `json:"last"`
}

// piece is a part of the repaired file. It is either new bytes or the range [from, to) of the old file.
type piece struct {
	bytes    []byte
	from, to int64
}

func (s *SegmentRepair) keep(from, to int64) {
	if n := len(s.pieces); n > 0 && s.pieces[n-1].bytes == nil && s.pieces[n-1].to == from {
		s.pieces[n-1].to = to
		return
	}
	s.pieces = append(s.pieces, piece{from: from, to: to})
}

func (s *SegmentRepair) addCorrected(b record.Batch) {
	s.pieces = append(s.pieces, piece{bytes: b})
	s.Corrected++
}

// markLost appends an empty batch that covers the offsets [first, end), and records them as lost.
func (s *SegmentRepair) markLost(first, end kafka.Offset) {
	o := record.NewOptions(first)
	o.LeaderEpoch = s.epoch
	b := record.NewBuilder(o)
	b.SetLastOffset(end - 1)
	s.pieces = append(s.pieces, piece{bytes: b.Build()})
	s.Lost = append(s.Lost, OffsetRange{int64(first), int64(end - 1)})
}

func (s *SegmentRepair) hasChanges() bool {
	return s.Corrected > 0 || len(s.Lost) > 0 || s.TruncatedBytes > 0
}

// FindRepairs reads the log directories or individual partition directories of a stopped node, and returns a repair
// plan for each damaged log. It changes nothing. It ignores damage that the node truncates or rebuilds at startup.
func FindRepairs(ctx context.Context, dirs []string) ([]*Repair, error) {
	return findRepairs(ctx, vfs.Default, dirs)
}

func findRepairs(ctx context.Context, fsys vfs.FS, dirs []string) ([]*Repair, error) {
	v := &verifier{
		// Planning a repair does not check whether a running node has locked the directory, because Repair.Apply takes
		// that lock.
		fs: fsys, isLocked: func(string) (bool, error) { return false, nil },
		emit: func(*Finding) error { return nil }, node: kafka.NoNode,
	}
	var all []*Repair
	for _, dir := range dirs {
		d, err := v.scan(dir)
		if err != nil {
			return nil, err
		}
		if d.single { // Read the parent log directory's checkpoints, which show which offsets must exist.
			whole, err := scanDir(v.fs, d.path, v.report)
			if err != nil {
				return nil, err
			}
			d.clean = whole.clean
			d.offsets = whole.offsets
		}
		for _, f := range d.partitionDirs {
			if f.state != storage.DirOK || f.unfinished {
				// Skip -delete, -stray and -future directories, and directories with an interrupted compaction. Whether
				// they are missing records is known only after the node has processed them at startup.
				continue
			}
			if f.isMetadata() { // The metadata log keeps its recovery point in its own directory.
				if f.dir, err = scanDir(v.fs, f.path, v.report); err != nil {
					return nil, err
				}
			}
			r, err := f.findRepair(ctx, v.fs)
			if err != nil {
				return nil, err
			}
			if len(r.Segments)+len(r.orphans) > 0 {
				all = append(all, r)
			}
		}
	}
	return all, findReplicas(ctx, fsys, dirs, all)
}

// findReplicas sets the Replicas field of each repair from the cluster metadata. It looks for the metadata log in dirs
// and in the log directories of the damaged partitions. If it finds no readable metadata, it leaves the field empty.
func findReplicas(ctx context.Context, fsys vfs.FS, dirs []string, all []*Repair) error {
	if len(all) == 0 {
		return nil
	}
	for _, r := range all {
		dirs = append(slices.Clip(dirs), filepath.Dir(r.Dir))
	}
	var l *loadedMetadata
	if f, err := findMetadata(fsys, dirs); err == nil {
		m := metadataReader{fs: fsys, partitionDir: f, report: func(*Finding) {}}
		// If the cluster metadata cannot be loaded, continue without the replica lists, because the metadata log itself
		// may be the log to repair.
		l, _ = m.load(ctx)
	}
	if l == nil {
		return ctx.Err()
	}
	for _, r := range all {
		if p := l.image.Partition(r.tp); p != nil {
			r.Replicas = p.Replicas
		}
	}
	return nil
}

func (f *partitionDir) findRepair(ctx context.Context, fsys vfs.FS) (*Repair, error) {
	r := &Repair{
		Partition: f.tp.String(),
		Dir:       f.path,
		fs:        fsys,
		tp:        f.tp,
		Segments:  []*SegmentRepair{},
		metadata:  f.isMetadata(),
	}
	for _, path := range f.orphans {
		info, err := fsys.Stat(path)
		if err != nil {
			return nil, err
		}
		if info.Size() > 0 {
			r.orphans = append(r.orphans, path)
		}
	}
	recoveryPoint, _ := f.dir.offset(checkpoint.RecoveryPointFile, f.tp)
	if len(f.segments) == 0 && recoveryPoint > 0 {
		r.Segments = append(r.Segments, &SegmentRepair{
			File: f.filePath(recoveryPoint, segment.LogSuffix),
			Lost: []OffsetRange{{0, int64(recoveryPoint - 1)}},
		})
	}
	epoch := kafka.NoLeaderEpoch
	for i, files := range f.segments {
		expectedOffset, last := recoveryPoint, i+1 == len(f.segments)
		if !last {
			expectedOffset = f.segments[i+1].base
		}
		s := &segmentRepairer{
			SegmentRepair: &SegmentRepair{
				File:  f.filePath(files.base, segment.LogSuffix),
				Lost:  []OffsetRange{},
				epoch: epoch,
			},
			next: files.base, torn: last && !f.dir.clean,
		}
		if err := s.read(ctx, fsys); err != nil {
			return nil, err
		}
		switch {
		case last && f.isMetadata():
			s.closeOffsetGap(math.MaxInt64) // The metadata log is never compacted, so any offset gap is corruption.
		case s.next > expectedOffset && (!last || f.dir.clean):
			s.closeOffsetGap(expectedOffset)
		}
		lost := last || s.lost || len(r.orphans) > 0
		if !lost && s.next < expectedOffset {
			lost = f.lastTimeIndexOffset(fsys, files.base) >= s.next
		}
		if lost && s.next < expectedOffset {
			s.markLost(s.next, expectedOffset)
		}
		epoch = s.epoch
		if s.hasChanges() {
			r.Segments = append(r.Segments, s.SegmentRepair)
		}
	}
	return r, nil
}

// lastTimeIndexOffset returns the last offset in a segment's time index, or noOffset if the index is empty or
// unreadable.
func (f *partitionDir) lastTimeIndexOffset(fsys vfs.FS, base kafka.Offset) kafka.Offset {
	data, err := vfs.ReadFile(fsys, f.filePath(base, segment.TimeIndexSuffix))
	n := len(data) / segment.TimeIndexEntrySize
	if err != nil || n == 0 {
		return noOffset
	}
	return segment.ParseTimeIndexEntry(base, data[(n-1)*segment.TimeIndexEntrySize:]).Offset
}

// segmentRepairer reads a damaged segment and collects the byte ranges and new batches that make up the repaired file.
type segmentRepairer struct {
	*SegmentRepair
	next kafka.Offset // next is the expected base offset of the next batch.
	end  int64        // end is the byte position after the last accepted batch.
	lost bool         // lost is true if the records just before the next batch could not be recovered.
	torn bool         // torn is true if the node may truncate the end of this segment at startup.
	// These fields describe an offset gap just before the most recently read batch. gapBatch is that batch, or nil if
	// there is no gap. expectedOffset is the base offset that the batch would have without the gap. piecesBeforeGap is
	// the length of SegmentRepair.pieces before the batch was added.
	gapBatch        record.Batch
	expectedOffset  kafka.Offset
	piecesBeforeGap int
}

func (s *segmentRepairer) read(ctx context.Context, fsys vfs.FS) error {
	win, err := openWindow(fsys, s.File)
	if err != nil {
		return err
	}
	defer win.close()
	w := walker{window: win}
	for s.end < w.size {
		w.position = s.end
		w.next = s.next
		b, problem, err := w.read()
		if err != nil {
			return err
		}
		if problem == nil && s.addBatch(b) {
			continue
		}
		position, found, err := w.search(ctx)
		if err != nil {
			return err
		}
		if !found {
			position = w.size
		}
		if err := s.repairUnframed(win, position); err != nil {
			return err
		}
		if !found && s.end < w.size {
			return s.finish(&w, problem)
		}
	}
	return nil
}

// finish adds the trailing bytes that do not form a batch to s.TruncatedBytes. It does not count a torn write that the
// node would truncate at startup anyway.
func (s *segmentRepairer) finish(w *walker, problem *Finding) error {
	zeros, err := w.isZeroFrom(s.end)
	hasTornBatch := problem != nil && problem.Code == codeBatchTorn.Name
	if torn := zeros || hasTornBatch; !s.torn || !torn {
		s.TruncatedBytes += w.size - s.end
	}
	s.end = w.size
	return err
}

// repairUnframed handles the corrupt bytes before the next valid batch, which starts at position. If they are a single
// batch with a corrupt length or magic byte, it corrects that batch. Otherwise it treats them as lost records.
func (s *segmentRepairer) repairUnframed(w *window, position int64) error {
	if n := position - s.end; n >= record.HeaderSize && n <= maxBatchBytes {
		b, err := w.bytesAt(s.end, int(n))
		if err != nil {
			return err
		}
		reframed := record.Batch(slices.Clone(b))
		reframed.SetFrame()
		if reframed.Check() == nil && reframed.BaseOffset() == s.next {
			s.addCorrected(reframed)
			s.advancePast(reframed, position)
			return nil
		}
	}
	s.lost = true
	if position < w.size {
		s.end = position
	}
	return nil
}

// addBatch adds a correctly framed batch to the repaired file. It reports whether the batch is valid or could be
// corrected.
func (s *segmentRepairer) addBatch(b *batch) bool {
	if b.Magic != record.Magic || b.data == nil {
		if !b.isValid() {
			return false
		}
		s.keep(b.position, b.end())
		s.next = b.Offset + 1
		s.end = b.end()
		if b.Magic == record.Magic {
			s.advancePast(b.v2(), b.end())
		}
		return true
	}
	whole := record.Batch(b.data)
	changed := whole.Check() != nil
	if changed {
		whole = whole.Clone()
		if !whole.CorrectSingleBitError() && !s.lost {
			whole.SetBaseOffset(s.next)
		}
		if whole.Check() != nil {
			return false
		}
	}
	if whole.BaseOffset() < s.next && !s.closeOffsetGap(whole.BaseOffset()) {
		if s.lost || bits.OnesCount64(uint64(whole.BaseOffset()^s.next)) != 1 {
			return false
		}
		whole = whole.Clone()
		changed = true
		whole.SetBaseOffset(s.next)
	}
	s.gapBatch = nil
	switch {
	case whole.BaseOffset() == s.next:
	case s.lost:
		s.markLost(s.next, whole.BaseOffset())
	default:
		// The batch does not start at the expected offset. Either compaction left a gap or its base offset is corrupt,
		// so save the batch for closeOffsetGap to decide.
		s.gapBatch = whole.Clone()
		s.expectedOffset = s.next
		s.piecesBeforeGap = len(s.pieces)
		// Append an empty entry to the list of byte ranges, so that this batch is not merged with the preceding range.
		// closeOffsetGap may later replace the batch with a corrected copy.
		s.pieces = append(s.pieces, piece{})
	}
	s.lost = false
	if changed {
		s.addCorrected(whole)
	} else {
		s.keep(b.position, b.end())
	}
	s.advancePast(whole, b.end())
	return true
}

// closeOffsetGap tries to correct a flipped bit in the base offset of s.gapBatch, and reports whether it did. The batch
// checksum does not cover that field, so the flipped bit appears as an offset gap. The correction is made only if the
// base offset differs from the expected one in exactly one bit, and the corrected batch ends at or before offset.
func (s *segmentRepairer) closeOffsetGap(offset kafka.Offset) bool {
	if s.gapBatch == nil || bits.OnesCount64(uint64(s.gapBatch.BaseOffset()^s.expectedOffset)) != 1 {
		return false
	}
	s.gapBatch.SetBaseOffset(s.expectedOffset)
	if s.gapBatch.NextOffset() > offset {
		return false
	}
	s.pieces = s.pieces[:s.piecesBeforeGap]
	s.addCorrected(s.gapBatch)
	s.next = s.gapBatch.NextOffset()
	return true
}

func (s *segmentRepairer) advancePast(b record.Batch, end int64) {
	s.next = b.NextOffset()
	s.end = end
	s.epoch = b.LeaderEpoch()
}

// Apply executes the repair. The node must be stopped. Apply keeps a copy of each segment that it rewrites, and of each
// orphaned index, with the suffix .damaged.
func (r *Repair) Apply() (err error) {
	if err := r.checkMetadata(); err != nil {
		return err
	}
	if r.WouldDiverge() && !r.DespiteReplicas {
		return fmt.Errorf("%s has other replicas, and this repair would permanently drop records that they may have: "+
			"move %s out of its log directory and start the node, which replicates the partition again. "+
			"Use --despite-replicas only if the other replicas have also lost the records", r.Partition, r.Dir)
	}
	lock, err := r.fs.Lock(filepath.Join(filepath.Dir(r.Dir), lockFile))
	if errors.Is(err, vfs.ErrLocked) {
		return fmt.Errorf("a running node is using %s: stop it first", filepath.Dir(r.Dir))
	}
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, lock.Close()) }()
	if err := storage.RemoveLosslessFile(r.fs, r.Dir); err != nil {
		// Remove the marker file which guarantees that the log has every acknowledged record, because a repair may drop
		// some.
		return err
	}
	for _, s := range r.Segments {
		if err := s.apply(r.fs); err != nil {
			return fmt.Errorf("repair %s: %w", s.File, err)
		}
	}
	for _, path := range r.orphans {
		if err := r.fs.Rename(path, path+damagedSuffix); err != nil {
			return err
		}
	}
	return r.fs.SyncDir(r.Dir)
}

// apply writes the repaired segment to a temporary file and renames it over the old one. It removes the offset and time
// indexes, which the node rebuilds at startup.
func (s *SegmentRepair) apply(fsys vfs.FS) error {
	old, err := fsys.OpenFile(s.File, os.O_RDONLY, 0)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		// The segment file does not exist, because all segments of the log were lost, so no backup copy is needed.
	case err != nil:
		return err
	default:
		defer func() { _ = old.Close() }() // The file was only read, so the error does not matter.
		size, err := old.Size()
		if err == nil {
			err = writePieces(fsys, s.File+damagedSuffix, old, []piece{{to: size}})
		}
		if err != nil {
			return err
		}
	}
	temporary := s.File + ".tmp"
	if err := writePieces(fsys, temporary, old, s.pieces); err != nil {
		return err
	}
	base := s.File[:len(s.File)-len(segment.LogSuffix)]
	for _, suffix := range []string{segment.IndexSuffix, segment.TimeIndexSuffix} {
		if err := vfs.RemoveIfExists(fsys, base+suffix); err != nil {
			return err
		}
	}
	return install(fsys, temporary, s.File)
}

// writePieces writes a file from new bytes and byte ranges of the old file, and syncs it. The caller must sync the
// directory.
func writePieces(fsys vfs.FS, path string, old vfs.File, pieces []piece) error {
	f, err := fsys.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_TRUNC, 0o644)
	if err != nil {
		return err
	}
	position := int64(0)
	write := func(b []byte) {
		if err == nil {
			_, err = f.WriteAt(b, position)
			position += int64(len(b))
		}
	}
	buf := make([]byte, windowBytes)
	for _, p := range pieces {
		write(p.bytes)
		for at := p.from; at < p.to && err == nil; {
			part := buf[:min(int64(len(buf)), p.to-at)]
			if n, readErr := old.ReadAt(part, at); n < len(part) {
				err = readErr
				break
			}
			write(part)
			at += int64(len(part))
		}
	}
	if err == nil {
		err = f.Sync()
	}
	return errors.Join(err, f.Close())
}

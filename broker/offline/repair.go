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

// damagedSuffix is that of the copies that a repair leaves beside the files it changes.
// Neither Moldau nor Apache Kafka looks at them.
const damagedSuffix = ".damaged"

// Repair is what can be done for the log of one partition that is damaged: every batch
// that can be read stays where it is, a single flipped bit is turned back, and in the
// place of records that are lost comes an empty batch, so that no offset is used again.
type Repair struct {
	Partition string `json:"partition"`
	Dir       string `json:"dir"`
	// Segments are the files that are written anew.
	Segments []*SegmentRepair `json:"segments"`
	// Replicas are the partition's by the node's copy of the metadata; none if that was not found.
	Replicas []kafka.NodeID `json:"replicas,omitempty"`
	// DespiteReplicas has Apply do without records that other replicas may have.
	DespiteReplicas bool `json:"-"`

	fs       vfs.FS
	tp       kafka.TopicPartition
	orphans  []string // Indexes whose records are lost.
	metadata bool
}

// checkMetadata refuses to do without records of the cluster's metadata: what follows them
// may rest on them, and the controllers count the batches.
func (r *Repair) checkMetadata() error {
	for _, s := range r.Segments {
		if r.metadata && len(s.Lost) > 0 {
			return fmt.Errorf("%s: records of the cluster's metadata are lost, from offset %d on, and nothing can take their place: restore %s from a copy; "+
				"or, if there are other controllers, move it away, remove this one from the quorum and let it join again; "+
				"or, if there is none, move it away and take the topics into a new cluster with moldau format --adopt", s.File, s.Lost[0].First, r.Dir)
		}
	}
	return nil
}

// Diverges reports whether the repair would leave this replica without records that others may have.
// Nobody would notice: it has all offsets, is in sync, and consumers miss them whenever it leads.
func (r *Repair) Diverges() bool {
	return len(r.Replicas) > 1 && slices.ContainsFunc(r.Segments, func(s *SegmentRepair) bool { return len(s.Lost) > 0 })
}

// SegmentRepair is what is done for one segment.
type SegmentRepair struct {
	File string `json:"file"`
	// Mended counts the batches that become whole again.
	Mended int `json:"mendedBatches"`
	// Lost are the offsets whose records are lost.
	Lost []OffsetRange `json:"lost"`
	// Cut is how many bytes go without a known offset.
	Cut int64 `json:"cutBytes"`

	pieces []piece
	epoch  kafka.LeaderEpoch // Of the last batch.
}

// OffsetRange is the offsets from First to Last.
type OffsetRange struct {
	First int64 `json:"first"`
	Last  int64 `json:"last"`
}

// piece is a part of the new file: bytes of its own, or some of the old one.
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

func (s *SegmentRepair) mend(b record.Batch) {
	s.pieces = append(s.pieces, piece{bytes: b})
	s.Mended++
}

// lose puts an empty batch in the place of the offsets from first to end, exclusive.
func (s *SegmentRepair) lose(first, end kafka.Offset) {
	o := record.NewOptions(first)
	o.LeaderEpoch = s.epoch
	b := record.NewBuilder(o)
	b.SetLastOffset(end - 1)
	s.pieces = append(s.pieces, piece{bytes: b.Build()})
	s.Lost = append(s.Lost, OffsetRange{int64(first), int64(end - 1)})
}

func (s *SegmentRepair) changes() bool { return s.Mended > 0 || len(s.Lost) > 0 || s.Cut > 0 }

// FindRepairs reads the logs of a stopped node, or single directories of partitions, and gives
// what can be done for those that are damaged. It changes nothing. What a start of the
// node cuts off or builds anew by itself is no damage.
func FindRepairs(ctx context.Context, dirs []string) ([]*Repair, error) {
	return findRepairs(ctx, vfs.Default, dirs)
}

func findRepairs(ctx context.Context, fsys vfs.FS, dirs []string) ([]*Repair, error) {
	v := &verifier{
		fs: fsys, isLocked: func(string) (bool, error) { return false, nil }, // Apply takes the lock.
		emit: func(*Finding) error { return nil }, node: kafka.NoNode,
	}
	var all []*Repair
	for _, dir := range dirs {
		d, err := v.scan(dir)
		if err != nil {
			return nil, err
		}
		if d.single { // Its checkpoints say what must be there.
			whole, err := scanDir(v.fs, d.path, v.report)
			if err != nil {
				return nil, err
			}
			d.clean, d.offsets = whole.clean, whole.offsets
		}
		for _, f := range d.folders {
			if f.state != storage.FolderOK || f.unfinished { // Only after a start can one tell what is missing there.
				continue
			}
			if f.isMetadata() { // It has a recovery point of its own.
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

// findReplicas fills in Replicas if the metadata is in one of dirs, or beside a damaged directory, and
// can be read.
func findReplicas(ctx context.Context, fsys vfs.FS, dirs []string, all []*Repair) error {
	if len(all) == 0 {
		return nil
	}
	for _, r := range all {
		dirs = append(slices.Clip(dirs), filepath.Dir(r.Dir))
	}
	var l *loaded
	if f, err := findMetadata(fsys, dirs); err == nil {
		m := metadataReader{fs: fsys, folder: f, report: func(*Finding) {}}
		l, _ = m.load(ctx) // It may be what is to be repaired.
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

func (f *folder) findRepair(ctx context.Context, fsys vfs.FS) (*Repair, error) {
	r := &Repair{Partition: f.tp.String(), Dir: f.path, fs: fsys, tp: f.tp, Segments: []*SegmentRepair{}, metadata: f.isMetadata()}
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
		r.Segments = append(r.Segments, &SegmentRepair{File: f.file(recoveryPoint, segment.LogSuffix), Lost: []OffsetRange{{0, int64(recoveryPoint - 1)}}})
	}
	epoch := kafka.NoLeaderEpoch
	for i, files := range f.segments {
		due, last := recoveryPoint, i+1 == len(f.segments)
		if !last {
			due = f.segments[i+1].base
		}
		s := &segmentRepairer{
			SegmentRepair: &SegmentRepair{File: f.file(files.base, segment.LogSuffix), Lost: []OffsetRange{}, epoch: epoch},
			next:          files.base, torn: last && !f.dir.clean,
		}
		if err := s.read(ctx, fsys); err != nil {
			return nil, err
		}
		switch {
		case last && f.isMetadata():
			s.takeBack(math.MaxInt64) // Nobody compacts it: every leap is wrong.
		case s.next > due && (!last || f.dir.clean):
			s.takeBack(due)
		}
		lost := last || s.lost || len(r.orphans) > 0
		if !lost && s.next < due {
			lost = f.indexed(fsys, files.base) >= s.next
		}
		if lost && s.next < due {
			s.lose(s.next, due)
		}
		if epoch = s.epoch; s.changes() {
			r.Segments = append(r.Segments, s.SegmentRepair)
		}
	}
	return r, nil
}

// indexed returns the last offset that the time index of a segment knows.
func (f *folder) indexed(fsys vfs.FS, base kafka.Offset) kafka.Offset {
	data, err := vfs.ReadFile(fsys, f.file(base, segment.TimeIndexSuffix))
	n := len(data) / segment.TimeIndexEntrySize
	if err != nil || n == 0 {
		return noOffset
	}
	return segment.ParseTimeIndexEntry(base, data[(n-1)*segment.TimeIndexEntrySize:]).Offset
}

// segmentRepairer reads a segment and gathers the pieces of the new one.
type segmentRepairer struct {
	*SegmentRepair
	next kafka.Offset // Of the next batch.
	end  int64        // Position after the last batch.
	lost bool         // Records before the next batch are lost.
	torn bool         // A start may cut the end off.
	// leap is the last batch if it begins above due, the offset after the one before; before
	// is the number of pieces without it.
	leap   record.Batch
	due    kafka.Offset
	before int
}

func (s *segmentRepairer) read(ctx context.Context, fsys vfs.FS) error {
	win, err := openWindow(fsys, s.File)
	if err != nil {
		return err
	}
	defer win.close()
	w := walker{window: win}
	for s.end < w.size {
		w.position, w.next = s.end, s.next
		b, problem, err := w.read()
		if err != nil {
			return err
		}
		if problem == nil && s.batch(b) {
			continue
		}
		position, found, err := w.search(ctx)
		if err != nil {
			return err
		}
		if !found {
			position = w.size
		}
		if err := s.unframed(win, position); err != nil {
			return err
		}
		if !found && s.end < w.size {
			return s.finish(&w, problem)
		}
	}
	return nil
}

// finish takes note of bytes at the end of the file that are no batch. Those that the next
// start cuts off by itself do not count.
func (s *segmentRepairer) finish(w *walker, problem *Finding) error {
	zeros, err := w.zeros(s.end)
	if torn := zeros || problem != nil && problem.Code == codeBatchTorn.Name; !s.torn || !torn {
		s.Cut += w.size - s.end
	}
	s.end = w.size
	return err
}

// unframed takes the bytes up to position, where the next batch begins: one batch whose
// length or magic is wrong, or lost records.
func (s *segmentRepairer) unframed(w *window, position int64) error {
	if n := position - s.end; n >= record.HeaderSize && n <= maxBatchBytes {
		b, err := w.at(s.end, int(n))
		if err != nil {
			return err
		}
		mended := record.Batch(slices.Clone(b))
		mended.SetFrame()
		if mended.Check() == nil && mended.BaseOffset() == s.next {
			s.mend(mended)
			s.follow(mended, position)
			return nil
		}
	}
	s.lost = true
	if position < w.size {
		s.end = position
	}
	return nil
}

// batch takes a batch that is framed, and reports whether it is whole or could be mended.
func (s *segmentRepairer) batch(b *batch) bool {
	if b.Magic != record.Magic || b.data == nil {
		if !b.valid() {
			return false
		}
		s.keep(b.position, b.end())
		if s.next, s.end = b.Offset+1, b.end(); b.Magic == record.Magic {
			s.follow(b.v2(), b.end())
		}
		return true
	}
	whole := record.Batch(b.data)
	changed := whole.Check() != nil
	if changed {
		whole = whole.Clone()
		if !whole.Mend() && !s.lost {
			whole.SetBaseOffset(s.next)
		}
		if whole.Check() != nil {
			return false
		}
	}
	if whole.BaseOffset() < s.next && !s.takeBack(whole.BaseOffset()) {
		if s.lost || bits.OnesCount64(uint64(whole.BaseOffset()^s.next)) != 1 {
			return false
		}
		whole, changed = whole.Clone(), true
		whole.SetBaseOffset(s.next)
	}
	s.leap = nil
	switch {
	case whole.BaseOffset() == s.next:
	case s.lost:
		s.lose(s.next, whole.BaseOffset())
	default: // Compaction has left a gap, or the offset is wrong: see takeBack.
		s.leap, s.due, s.before = whole.Clone(), s.next, len(s.pieces)
		s.pieces = append(s.pieces, piece{}) // Of its own.
	}
	s.lost = false
	if changed {
		s.mend(whole)
	} else {
		s.keep(b.position, b.end())
	}
	s.follow(whole, b.end())
	return true
}

// takeBack corrects the base offset of the last batch, which lies outside of its checksum,
// if that is what keeps offset from being the next: one bit made it leap too far.
func (s *segmentRepairer) takeBack(offset kafka.Offset) bool {
	if s.leap == nil || bits.OnesCount64(uint64(s.leap.BaseOffset()^s.due)) != 1 {
		return false
	}
	s.leap.SetBaseOffset(s.due)
	if s.leap.NextOffset() > offset {
		return false
	}
	s.pieces = s.pieces[:s.before]
	s.mend(s.leap)
	s.next = s.leap.NextOffset()
	return true
}

func (s *segmentRepairer) follow(b record.Batch, end int64) {
	s.next, s.end, s.epoch = b.NextOffset(), end, b.LeaderEpoch()
}

// Apply carries out a repair. The node must be stopped. Of each file that it changes or
// removes a copy stays beside it, with the suffix .damaged.
func (r *Repair) Apply() (err error) {
	if err := r.checkMetadata(); err != nil {
		return err
	}
	if r.Diverges() && !r.DespiteReplicas {
		return fmt.Errorf("%s has other replicas, whose records this one would lack for ever: move %s out of its log directory and start the node, "+
			"which copies the partition again; only if the others have lost them, too, repair it with --despite-replicas", r.Partition, r.Dir)
	}
	lock, err := r.fs.Lock(filepath.Join(filepath.Dir(r.Dir), lockFile))
	if errors.Is(err, vfs.ErrLocked) {
		return fmt.Errorf("a running node uses %s: stop it first", filepath.Dir(r.Dir))
	}
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, lock.Close()) }()
	if err := storage.RemoveLosslessFile(r.fs, r.Dir); err != nil { // A repair may drop records.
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

// apply writes the new file beside the old one and has it take its place. The indexes go:
// the next start makes them anew.
func (s *SegmentRepair) apply(fsys vfs.FS) error {
	old, err := fsys.OpenFile(s.File, os.O_RDONLY, 0)
	switch {
	case errors.Is(err, fs.ErrNotExist): // There was no segment left.
	case err != nil:
		return err
	default:
		defer func() { _ = old.Close() }() // Only read.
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
	return fsys.Rename(temporary, s.File)
}

// writePieces writes a file durably, but for its name.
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

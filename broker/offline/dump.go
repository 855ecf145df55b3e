package offline

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"strconv"

	"moldau.dev/moldau/broker/internal/kraft/quorum"
	"moldau.dev/moldau/broker/internal/storage"
	"moldau.dev/moldau/broker/internal/storage/checkpoint"
	"moldau.dev/moldau/broker/internal/storage/producerstate"
	"moldau.dev/moldau/broker/internal/storage/segment"
	"moldau.dev/moldau/internal/base/vfs"
	"moldau.dev/moldau/internal/kafka"
)

// DumpOptions controls the output of Dump. With the zero value, Dump emits only the batch headers of a segment.
type DumpOptions struct {
	// Kind is the file format. If it is empty, the format is inferred from the file name.
	Kind Kind
	// Records makes Dump emit the records of each batch in addition to its header.
	Records bool
	// Topic selects how records are decoded, for example __consumer_offsets. If it is empty, the topic is inferred from
	// the directory name. Records of topics that are not internal are not decoded.
	Topic string
	// Secrets includes the credentials in the cluster metadata, which are redacted by default.
	Secrets bool
}

// maxSmallFileSize is the size limit in bytes for files that are read into memory at once.
const maxSmallFileSize = 256 << 20

// Dump reads one file and calls emit for each entry, starting with a *File. Malformed data is emitted as a *Finding,
// and the dump continues after it if possible. Dump returns an error if emit fails, the context is canceled, or the
// file cannot be read at all.
func Dump(ctx context.Context, path string, o DumpOptions, emit func(Entry) error) error {
	return dump(ctx, vfs.Default, path, o, emit)
}

// dumper holds the state of one Dump call.
type dumper struct {
	DumpOptions
	fs   vfs.FS
	path string
	emit func(Entry) error
	err  error // err is the first error that emit returned.
}

func dump(ctx context.Context, fsys vfs.FS, path string, o DumpOptions, emit func(Entry) error) error {
	if o.Kind == "" {
		kind, ok := KindOf(path)
		if !ok {
			return fmt.Errorf("%s: cannot infer the file type from the name; specify it with --type", path)
		}
		o.Kind = kind
	}
	info, err := fsys.Stat(path)
	if err != nil {
		return err
	}
	if info.IsDir() {
		return fmt.Errorf("%s is a directory; specify the files in it", path)
	}
	if o.Topic == "" {
		abs, err := filepath.Abs(path)
		if err != nil {
			abs = path
		}
		if tp, _, ok := storage.ParseDirName(filepath.Base(filepath.Dir(abs))); ok {
			o.Topic = tp.Topic
		}
	}
	d := &dumper{DumpOptions: o, fs: fsys, path: path, emit: emit}
	d.emitEntry(&File{Type: "file", Path: path, Kind: o.Kind, Size: info.Size()})
	if d.err != nil {
		return d.err
	}
	if err := d.dumpContent(ctx); err != nil {
		return err
	}
	return d.err
}

// emitEntry emits an entry unless an earlier call to emit has failed.
func (d *dumper) emitEntry(e Entry) {
	if d.err == nil {
		d.err = d.emit(e)
	}
}

func (d *dumper) report(f *Finding) { d.emitEntry(f) }

// reportMalformed emits a finding for a file that cannot be parsed.
func (d *dumper) reportMalformed(err error) {
	if corrupt := (*checkpoint.CorruptError)(nil); errors.As(err, &corrupt) {
		d.report(newFinding(codeFormat, d.path, "%s", corrupt.Reason))
		return
	}
	d.report(newFinding(codeFormat, d.path, "%v", err))
}

func (d *dumper) dumpContent(ctx context.Context) error {
	switch d.Kind {
	case KindLog:
		return d.dumpBatches(ctx)
	case KindMetadataSnapshot:
		d.Topic = kafka.ClusterMetadataTopic
		return d.dumpBatches(ctx)
	case KindIndex:
		return d.forEachIndexEntry(ctx, segment.OffsetIndexEntrySize, d.offsetIndexVisitor())
	case KindTimeIndex:
		return d.forEachIndexEntry(ctx, segment.TimeIndexEntrySize, d.timeIndexVisitor())
	case KindTxnIndex:
		return d.forEachIndexEntry(ctx, producerstate.AbortedTxnSize, d.dumpTxnIndexEntry)
	default:
		data, err := readSmallFile(d.fs, d.path)
		if err != nil {
			return err
		}
		d.dumpSmallFile(data)
		return nil
	}
}

// readSmallFile reads an entire file. It fails if the file is larger than maxSmallFileSize.
func readSmallFile(fsys vfs.FS, path string) ([]byte, error) {
	info, err := fsys.Stat(path)
	if err != nil {
		return nil, err
	}
	if info.Size() > maxSmallFileSize {
		return nil, fmt.Errorf("%s has %d bytes, but the limit for this file type is %d",
			path, info.Size(), maxSmallFileSize)
	}
	return vfs.ReadFile(fsys, path)
}

// forEachIndexEntry calls a function for every entry of an index file whose entries are width bytes long. It does not
// treat the trailing zeros of a preallocated file as entries.
func (d *dumper) forEachIndexEntry(ctx context.Context, width int, each func(position int64, b []byte)) error {
	w, err := openWindow(d.fs, d.path)
	if err != nil {
		return err
	}
	defer w.close()
	for position := int64(0); position < w.size && d.err == nil; position += int64(width) {
		if err := ctx.Err(); err != nil {
			return err
		}
		b, err := w.bytesAt(position, width)
		if err != nil {
			return err
		}
		if allZero(b) {
			zeros, err := w.isZeroFrom(position)
			if err != nil {
				return err
			}
			// Trailing zeros are unused preallocated space, unless the file consists of a single all-zero entry, which
			// is valid.
			if zeros && (position > 0 || w.size > int64(width)) {
				d.report(newFinding(codeZeros, d.path, "the last %d bytes are zero", w.size-position).
					withPosition(position))
				return nil
			}
			if b, err = w.bytesAt(position, width); err != nil {
				return err
			}
		}
		if len(b) < width {
			d.report(newFinding(codeIndexSize, d.path, "the last %d bytes are an incomplete entry", len(b)).
				withPosition(position))
			return nil
		}
		each(position, b)
	}
	return nil
}

func allZero(b []byte) bool {
	for _, c := range b {
		if c != 0 {
			return false
		}
	}
	return true
}

func (d *dumper) baseOffset() kafka.Offset {
	base, _, _ := segment.ParseFileName(filepath.Base(d.path))
	return base
}

func (d *dumper) offsetIndexVisitor() func(int64, []byte) {
	base := d.baseOffset()
	var last *segment.OffsetIndexEntry
	return func(position int64, b []byte) {
		e := segment.ParseOffsetIndexEntry(base, b)
		d.emitEntry(&IndexEntry{Type: "offsetIndex", Offset: int64(e.Offset), Position: e.Position})
		if p := offsetOrderProblem(last, e, base); p != "" {
			d.report(newFinding(codeIndexOrder, d.path, "%s", p).withPosition(position))
		}
		last = &e
	}
}

// offsetOrderProblem describes how the offset index entry e violates the index order, or returns "" if e is valid. last
// is the previous entry, or nil if e is the first.
func offsetOrderProblem(last *segment.OffsetIndexEntry, e segment.OffsetIndexEntry, base kafka.Offset) string {
	switch {
	case e.Offset < base || e.Position < 0:
		return fmt.Sprintf(
			"an entry has offset %d and position %d, which is before the start of the segment (base offset %d)",
			e.Offset, e.Position, base)
	case last != nil && e.Offset <= last.Offset:
		return fmt.Sprintf("offset %d follows offset %d", e.Offset, last.Offset)
	case last != nil && e.Position <= last.Position:
		return fmt.Sprintf("position %d follows position %d", e.Position, last.Position)
	default:
		return ""
	}
}

func (d *dumper) timeIndexVisitor() func(int64, []byte) {
	base := d.baseOffset()
	var last *segment.TimestampOffset
	return func(position int64, b []byte) {
		e := segment.ParseTimeIndexEntry(base, b)
		d.emitEntry(&TimeIndexEntry{Type: "timeIndex", Timestamp: e.Timestamp, Offset: int64(e.Offset)})
		if p := timeOrderProblem(last, e, base); p != "" {
			d.report(newFinding(codeIndexOrder, d.path, "%s", p).withPosition(position))
		}
		last = &e
	}
}

func timeOrderProblem(last *segment.TimestampOffset, e segment.TimestampOffset, base kafka.Offset) string {
	switch {
	case e.Offset < base || e.Timestamp < 0:
		return fmt.Sprintf("an entry has timestamp %d and offset %d, which is invalid in a segment with base offset %d",
			e.Timestamp, e.Offset, base)
	case last != nil && e.Timestamp <= last.Timestamp:
		return fmt.Sprintf("timestamp %d follows timestamp %d", e.Timestamp, last.Timestamp)
	case last != nil && e.Offset < last.Offset:
		return fmt.Sprintf("offset %d follows offset %d", e.Offset, last.Offset)
	default:
		return ""
	}
}

func (d *dumper) dumpTxnIndexEntry(position int64, b []byte) {
	t, err := producerstate.ParseAbortedTxn(b)
	if err != nil {
		d.report(newFinding(codeTxnFormat, d.path, "%v", err).withPosition(position))
		return
	}
	d.emitEntry(&AbortedTxn{
		Type: "abortedTxn", ProducerID: int64(t.ProducerID), FirstOffset: int64(t.FirstOffset),
		LastOffset: int64(t.LastOffset), LastStableOffset: int64(t.LastStableOffset),
	})
}

// dumpSmallFile decodes and emits the content of a file that was read into memory.
func (d *dumper) dumpSmallFile(data []byte) {
	switch d.Kind {
	case KindProducerSnapshot:
		d.dumpProducers(data)
	case KindLeaderEpochs:
		entries, err := parseEpochs(d.path, data)
		if err != nil {
			d.reportMalformed(err)
		}
		for _, e := range entries {
			d.emitEntry(e)
		}
	case KindOffsets:
		entries, err := checkpoint.ParseOffsets(d.path, data)
		if err != nil {
			d.reportMalformed(err)
		}
		for _, e := range entries {
			d.emitEntry(&PartitionOffset{
				Type:      "partitionOffset",
				Topic:     e.Partition.Topic,
				Partition: e.Partition.Partition,
				Offset:    int64(e.Offset),
			})
		}
	case KindPartitionMetadata:
		m, err := checkpoint.ParsePartitionMetadata(d.path, data)
		if err != nil {
			d.reportMalformed(err)
			return
		}
		e := &PartitionMetadata{Type: "partitionMetadata", Version: m.Version}
		if !m.TopicID.IsZero() {
			e.TopicID = m.TopicID.String()
		}
		d.emitEntry(e)
	case KindMetaProperties:
		m, err := checkpoint.ParseMetaProperties(d.path, data)
		if err != nil {
			d.reportMalformed(err)
			return
		}
		e := &MetaProperties{
			Type:      "metaProperties",
			Version:   m.Version,
			ClusterID: m.ClusterID,
			NodeID:    int32(m.NodeID),
		}
		if !m.DirectoryID.IsZero() {
			e.DirectoryID = m.DirectoryID.String()
		}
		d.emitEntry(e)
	case KindQuorumState:
		s, err := quorum.ParseState(data)
		if err != nil {
			d.reportMalformed(err)
			return
		}
		e := &QuorumState{
			Type:        "quorumState",
			LeaderID:    int32(s.Leader),
			LeaderEpoch: int32(s.Epoch),
			VotedID:     int32(s.Voted),
		}
		if !s.VotedDirectory.IsZero() {
			e.VotedDirectoryID = s.VotedDirectory.String()
		}
		d.emitEntry(e)
	case KindCleanShutdown:
		d.emitEntry(&CleanShutdown{Type: "cleanShutdown", BrokerEpoch: int64(checkpoint.ParseCleanShutdown(data))})
	}
}

func (d *dumper) dumpProducers(data []byte) {
	entries, err := producerstate.ParseSnapshot(data)
	if err != nil {
		d.report(newFinding(codeSnapshot, d.path, "%v", err))
		return
	}
	for _, e := range entries {
		d.emitEntry(producerOf(e))
	}
}

func producerOf(e producerstate.SnapshotEntry) *Producer {
	return &Producer{
		Type:                  "producer",
		ProducerID:            int64(e.ProducerID),
		ProducerEpoch:         int16(e.ProducerEpoch),
		LastSequence:          e.LastSequence,
		LastOffset:            int64(e.LastOffset),
		OffsetDelta:           e.OffsetDelta,
		LastTimestamp:         e.LastTimestamp,
		CoordinatorEpoch:      e.CoordinatorEpoch,
		CurrentTxnFirstOffset: int64(e.CurrentTxnFirstOffset),
	}
}

// parseEpochs parses a leader-epoch-checkpoint file without checking the order of its entries.
func parseEpochs(path string, data []byte) ([]*LeaderEpoch, error) {
	return checkpoint.ParseEntries(path, data, func(fields []string) (*LeaderEpoch, bool) {
		if len(fields) != 2 {
			return nil, false
		}
		epoch, err1 := strconv.ParseInt(fields[0], 10, 32)
		start, err2 := strconv.ParseInt(fields[1], 10, 64)
		return &LeaderEpoch{Type: "leaderEpoch", Epoch: int32(epoch), StartOffset: start}, err1 == nil && err2 == nil
	})
}

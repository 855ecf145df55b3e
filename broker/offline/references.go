package offline

import (
	"context"
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"moldau.dev/moldau/broker/internal/node/logdirs"
	"moldau.dev/moldau/broker/internal/storage/producerstate"
	"moldau.dev/moldau/broker/internal/storage/segment"
	"moldau.dev/moldau/internal/base/vfs"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/record"
)

// isReference reports whether the batch stands for records of a diskless topic (ADR 25).
func (b *batch) isReference() bool {
	return b.Magic == record.Magic && b.data != nil && record.Batch(b.data).IsReference()
}

func referenceOf(b record.Batch) *Reference {
	at := b.Location()
	return &Reference{Object: at.Object.String(), Position: at.Position, Size: at.Size, CRC: b.TargetCRC()}
}

// reportReference reports the first reference of a partition.
func (s *segmentCheck) reportReference(b *batch) {
	if !s.hasReferences {
		s.hasReferences = true
		s.report(newFinding(codeReferences, s.file, "the log refers to records in the object store").
			withPosition(b.position).withOffset(int64(b.Offset)))
	}
}

// firstReference returns the byte position and the offset of the first reference in a .log file. The position is -1 if
// there is none.
func firstReference(fsys vfs.FS, path string) (position int64, offset kafka.Offset, _ error) {
	win, err := openWindow(fsys, path)
	if err != nil {
		return 0, 0, err
	}
	defer win.close()
	position = -1
	w := walker{window: win, report: func(*Finding) {}}
	err = w.walk(context.Background(), func(b *batch) error {
		if position < 0 && b.isReference() {
			position = b.position
			offset = b.Offset
		}
		return nil
	})
	return position, offset, err
}

// install replaces a .log file with its repaired copy.
//
// A broker looks for references only in segments that begin with one. If the first reference is lost, install therefore
// starts a new segment at the next one. It writes that segment first, so that an interrupted repair can be repeated.
func install(fsys vfs.FS, repaired, path string) error {
	position, offset, err := firstReference(fsys, repaired)
	if err != nil {
		return err
	}
	if position <= 0 {
		return fsys.Rename(repaired, path)
	}
	dir, txnIndex := filepath.Dir(path), strings.TrimSuffix(path, segment.LogSuffix)+segment.TxnIndexSuffix
	before, after, err := splitTxnIndex(fsys, txnIndex, offset)
	if err != nil {
		return err
	}
	if len(after) > 0 {
		next := filepath.Join(dir, segment.FileName(offset, segment.TxnIndexSuffix))
		if err := replaceFile(fsys, next, nil, piece{bytes: after}); err != nil {
			return err
		}
	}
	next := filepath.Join(dir, segment.FileName(offset, segment.LogSuffix))
	if err := moveTail(fsys, repaired, position, next); err != nil {
		return err
	}
	if err := fsys.Rename(repaired, path); err != nil || len(after) == 0 {
		return err
	}
	if err := fsys.SyncDir(dir); err != nil {
		return err
	}
	return replaceFile(fsys, txnIndex, nil, piece{bytes: before})
}

// splitTxnIndex returns the entries of a .txnindex file whose markers are below an offset, and the remaining ones.
func splitTxnIndex(fsys vfs.FS, path string, offset kafka.Offset) (before, after []byte, _ error) {
	data, err := readSmallFile(fsys, path)
	if err != nil && !isNotExist(err) {
		return nil, nil, err
	}
	size := 0
	for entry := range slices.Chunk(data, producerstate.AbortedTxnSize) {
		if t, err := producerstate.ParseAbortedTxn(entry); err != nil || t.LastOffset >= offset {
			break
		}
		size += len(entry)
	}
	return data[:size], data[size:], nil
}

// moveTail moves the bytes of a file from a position on to a new file.
func moveTail(fsys vfs.FS, from string, position int64, to string) (err error) {
	f, err := fsys.OpenFile(from, os.O_RDWR, 0)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, f.Close()) }()
	size, err := f.Size()
	if err != nil {
		return err
	}
	if err := replaceFile(fsys, to, f, piece{from: position, to: size}); err != nil {
		return err
	}
	return errors.Join(f.Truncate(position), f.Sync())
}

// replaceFile writes a file atomically and durably. old is the file that content refers to, if any.
func replaceFile(fsys vfs.FS, path string, old vfs.File, content piece) error {
	if err := writePieces(fsys, path+".tmp", old, []piece{content}); err != nil {
		return err
	}
	if err := fsys.Rename(path+".tmp", path); err != nil {
		return err
	}
	return fsys.SyncDir(filepath.Dir(path))
}

// warnOfReferences logs the adopted topics that need the object store of the old cluster.
func (a *Adoption) warnOfReferences(logger *slog.Logger) {
	for _, t := range a.Topics {
		for _, c := range t.partitionDirs {
			if logdirs.HasReferences(a.fs, c.Path) {
				logger.Warn("The topic was diskless, and some of its records are only in the object store",
					"topic", t.Name, "hint", "start the node with the old cluster's moldau.store.url; first copy "+
						"the partitions of other brokers here, because the node deletes the objects that it does "+
						"not refer to")
				break
			}
		}
	}
}

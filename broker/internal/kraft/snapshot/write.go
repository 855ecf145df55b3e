package snapshot

import (
	"errors"
	"fmt"
	"iter"
	"os"
	"path/filepath"
	"time"

	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/internal/base/vfs"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/record"
)

// batchBytes is the target size of the batches in a snapshot.
const batchBytes = 1 << 20

// Write writes a snapshot file atomically and durably. A crash may leave a partial file, which Open removes.
func Write(fsys vfs.FS, dir string, h Header, records iter.Seq[metadata.Record], now time.Time) error {
	path := h.path(dir)
	err := fill(fsys, path, os.O_CREATE|os.O_TRUNC, func(f vfs.File) error {
		w := writer{file: f, epoch: h.Epoch, nowMs: now.UnixMilli()}
		return w.write(h, records)
	})
	if err != nil {
		return errors.Join(err, vfs.RemoveIfExists(fsys, path+partialSuffix))
	}
	return nil
}

// fill opens the partial file of path with flag and calls write. It then syncs the file and renames it to path. After
// an error, the partial file may remain.
func fill(fsys vfs.FS, path string, flag int, write func(vfs.File) error) error {
	partial := path + partialSuffix
	f, err := fsys.OpenFile(partial, os.O_RDWR|flag, 0o644)
	if err != nil {
		return err
	}
	err = write(f)
	if err == nil {
		err = f.Sync()
	}
	if err = errors.Join(err, f.Close()); err == nil {
		err = rename(fsys, partial, path)
	}
	if err != nil {
		return fmt.Errorf("write snapshot %s: %w", path, err)
	}
	return nil
}

// rename renames a file and syncs its directory.
func rename(fsys vfs.FS, from, to string) error {
	if err := fsys.Rename(from, to); err != nil {
		return err
	}
	return fsys.SyncDir(filepath.Dir(to))
}

// writer writes the batches of a snapshot. Their offsets start at 0.
type writer struct {
	file     vfs.File
	epoch    kafka.LeaderEpoch
	nowMs    int64
	offset   kafka.Offset
	position int64
}

func (w *writer) write(h Header, records iter.Seq[metadata.Record]) error {
	header := []record.ControlRecord{{
		Type:  record.ControlSnapshotHeader,
		Value: record.SnapshotHeader{LastContainedLogTimestamp: h.Timestamp}.Value(),
	}}
	if h.KRaftVersion > 0 {
		header = append(header, record.ControlRecord{
			Type:  record.ControlKRaftVersion,
			Value: record.KRaftVersion{Level: h.KRaftVersion}.Value(),
		})
		if len(h.Voters) > 0 {
			header = append(header, record.ControlRecord{
				Type:  record.ControlVoters,
				Value: (&record.Voters{Voters: h.Voters}).Value(),
			})
		}
	}
	if err := w.control(header...); err != nil {
		return err
	}
	b := record.NewBuilder(w.batchOptions())
	var value []byte
	for r := range records {
		value = metadata.AppendRecord(value[:0], r)
		if b.Count() > 0 && b.Len()+len(value) > batchBytes {
			if err := w.append(b.Build()); err != nil {
				return err
			}
			b.Reset(w.batchOptions())
		}
		b.Append(w.nowMs, nil, value)
	}
	if b.Count() > 0 {
		if err := w.append(b.Build()); err != nil {
			return err
		}
	}
	return w.control(record.ControlRecord{Type: record.ControlSnapshotFooter, Value: record.SnapshotFooter{}.Value()})
}

func (w *writer) batchOptions() record.Options {
	o := record.NewOptions(w.offset)
	o.LeaderEpoch = w.epoch
	return o
}

func (w *writer) control(records ...record.ControlRecord) error {
	return w.append(record.NewControlBatch(w.offset, w.epoch, w.nowMs, records...))
}

func (w *writer) append(b record.Batch) error {
	_, err := w.file.WriteAt(b, w.position)
	w.position += int64(len(b))
	w.offset = b.NextOffset()
	return err
}

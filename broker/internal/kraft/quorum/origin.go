package quorum

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"moldau.dev/moldau/broker/internal/kraft/metadatalog"
	"moldau.dev/moldau/broker/internal/kraft/snapshot"
	"moldau.dev/moldau/broker/internal/storage/segment"
	"moldau.dev/moldau/internal/base/vfs"
)

const (
	// originFile holds the origin of a log whose first batch has been deleted, in originFormat. The last number is
	// the origin's checksum.
	originFile, originFormat = "history-origin", "%d %d %d\n"
	// originSize is the size of an origin in a raft message.
	originSize = 12
	// replacedDir is the subdirectory for the files that keepReplacedFiles copies.
	replacedDir = "replaced"
)

// origin identifies a history of the metadata by the committed batch at offset 0, with which its first leader started
// its epoch. All voters of a history have the same bytes there, so two known origins that differ prove two histories.
// The zero value is unknown. An origin stays unknown if Apache Kafka or Moldau 0.3 has deleted that batch.
type origin struct {
	timestampMs int64
	crc         uint32
}

func (o origin) isKnown() bool { return o != origin{} }

// String returns the time at which the history began.
func (o origin) String() string {
	if !o.isKnown() {
		return "an unknown time"
	}
	return time.UnixMilli(o.timestampMs).UTC().Format("2006-01-02T15:04:05.000Z")
}

func (o origin) appendTo(b []byte) []byte {
	return binary.BigEndian.AppendUint32(binary.BigEndian.AppendUint64(b, uint64(o.timestampMs)), o.crc)
}

func (o origin) checksum() uint32 { return crc32.ChecksumIEEE(o.appendTo(nil)) }

// cutOrigin returns the origin at the start of b, and the bytes after it.
func cutOrigin(b []byte) (_ origin, rest []byte) {
	if len(b) < originSize {
		return origin{}, nil
	}
	return origin{int64(binary.BigEndian.Uint64(b)), binary.BigEndian.Uint32(b[8:])}, b[originSize:]
}

// hasHistory reports whether this node knows that the first record of its log is committed. The commit index is not
// stored. But a controller writes no metadata before the start of its epoch is committed.
func (q *Quorum) hasHistory() bool {
	return q.log.hasMetadata || q.log.floor.offset > 0 || q.committed > 0
}

// ownOrigin returns the origin of this node's history. It is unknown if it cannot be read.
func (q *Quorum) ownOrigin() origin {
	if q.origin == nil && q.hasHistory() {
		q.origin = new(q.readOrigin())
	}
	if q.origin == nil {
		return origin{}
	}
	return *q.origin
}

func (q *Quorum) readOrigin() origin {
	if q.log.records.LogStartOffset() > 0 {
		return q.savedOrigin()
	}
	batches, err := q.log.records.ReadBatches(0, q.log.end.offset)
	if err != nil || len(batches) == 0 {
		return origin{}
	}
	if b := batches[0]; b.BaseOffset() == 0 && b.IsControl() && b.Count() > 0 {
		return origin{b.MaxTimestamp(), b.CRC()}
	}
	return origin{}
}

// savedOrigin returns the content of originFile. It is unknown if the file is missing or damaged.
func (q *Quorum) savedOrigin() (o origin) {
	data, _ := vfs.ReadFile(q.o.FS, filepath.Join(q.dir, originFile))
	var checksum uint32
	_, err := fmt.Sscanf(string(data), originFormat, &o.timestampMs, &o.crc, &checksum)
	if err != nil || checksum != o.checksum() {
		return origin{}
	}
	return o
}

// saveOrigin must be called before the first batch of the log is deleted.
func (q *Quorum) saveOrigin(o origin) error {
	if q.savedOrigin() == o {
		return nil
	}
	data := fmt.Appendf(nil, originFormat, o.timestampMs, o.crc, o.checksum())
	return vfs.WriteFileAtomic(q.o.FS, filepath.Join(q.dir, originFile), data)
}

// adoptOrigin prepares the replacement of the log by a snapshot of a leader with the given origin. The snapshot has
// already been rejected if it is proven to have another history.
//
// Formatted voters always know their origin. If only the leader knows one, this log may therefore be the last copy of
// another history. It may also just have been trimmed earlier than the leader's, so the voter must not stop.
func (q *Quorum) adoptOrigin(leader origin) error {
	o := q.ownOrigin()
	if !o.isKnown() {
		o = leader
		if leader.isKnown() && q.hasHistory() {
			if err := q.keepReplacedFiles(leader); err != nil {
				return fmt.Errorf("copy the metadata that the leader's snapshot replaces: %w", err)
			}
		}
	}
	if err := q.saveOrigin(o); err != nil {
		return err
	}
	q.origin = &o
	return nil
}

// keepReplacedFiles copies the log and the snapshots to replacedDir.
func (q *Quorum) keepReplacedFiles(leader origin) error {
	fsys, dir := q.o.FS, filepath.Join(q.dir, replacedDir)
	entries, err := fsys.ReadDir(q.dir)
	if err == nil {
		err = fsys.MkdirAll(dir, metadatalog.DirPerm)
	}
	for _, e := range entries {
		if ext := filepath.Ext(e.Name()); err == nil && (ext == snapshot.Suffix || ext == segment.LogSuffix) {
			err = copyFile(fsys, filepath.Join(q.dir, e.Name()), filepath.Join(dir, e.Name()))
		}
	}
	if err == nil {
		err = errors.Join(fsys.SyncDir(dir), fsys.SyncDir(q.dir))
	}
	if err == nil {
		q.logger.Warn("Keeping a copy of the metadata log, because the leader may have another history",
			"copy", dir, "leaderHistoryBegan", leader.String(),
			"hint", "if the cluster was created at that time, delete the copy; if it is older, a majority of the "+
				"controllers was formatted by mistake: stop all nodes, because the copy has the cluster's metadata")
	}
	return err
}

// copyFile copies a file and syncs the copy.
func copyFile(fsys vfs.FS, from, to string) error {
	source, err := fsys.OpenFile(from, os.O_RDONLY, 0)
	if errors.Is(err, fs.ErrNotExist) {
		return nil // Retention has deleted a file that a newer snapshot covers.
	}
	if err != nil {
		return err
	}
	defer source.Close()
	size, err := source.Size()
	if err != nil {
		return err
	}
	target, err := fsys.OpenFile(to, os.O_WRONLY|os.O_CREATE|os.O_TRUNC, 0o644)
	if err != nil {
		return err
	}
	if _, err = io.Copy(io.NewOffsetWriter(target, 0), io.NewSectionReader(source, 0, size)); err == nil {
		err = target.Sync()
	}
	return errors.Join(err, target.Close())
}

package producerstate

import (
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"moldau.dev/moldau/internal/base/vfs"
	"moldau.dev/moldau/internal/kafka"
)

// SnapshotSuffix is the file name suffix of producer snapshots.
const SnapshotSuffix = ".snapshot"

// SnapshotFileName returns the file name of the snapshot that covers the records below offset.
func SnapshotFileName(offset kafka.Offset) string {
	return fmt.Sprintf("%020d%s", offset, SnapshotSuffix)
}

// ParseSnapshotFileName returns the offset in the name of a snapshot file.
func ParseSnapshotFileName(name string) (kafka.Offset, bool) {
	digits, ok := strings.CutSuffix(name, SnapshotSuffix)
	if !ok || len(digits) != 20 {
		return 0, false
	}
	offset, err := strconv.ParseInt(digits, 10, 64)
	return kafka.Offset(offset), err == nil && offset >= 0
}

// Load restores the producer state from the newest valid snapshot in dir. It is called at startup, and after the log
// was truncated to logEndOffset. It removes corrupt snapshots and those outside (logStartOffset, logEndOffset]. It
// keeps the in-memory state if that state reflects the log exactly up to logEndOffset, or if it extends further but has
// no producers.
//
// Load returns the offset of the first record that the state does not reflect (MapEndOffset). The caller must replay
// the batches from there to logEndOffset and then call SetMapEndOffset(logEndOffset). Transactions that completed
// before the snapshot are no longer tracked as unreplicated (see TrackUnreplicated).
func (m *Manager) Load(
	fsys vfs.FS, dir string, logStartOffset, logEndOffset kafka.Offset, nowMs int64,
) (kafka.Offset, error) {
	if err := m.listSnapshots(fsys, dir); err != nil {
		return m.mapEnd, err
	}
	return m.loadListed(fsys, dir, logStartOffset, logEndOffset, nowMs)
}

// LoadListed is like Load, but takes the snapshot offsets from the caller instead of listing dir.
func (m *Manager) LoadListed(
	fsys vfs.FS, dir string, snapshots []kafka.Offset, logStartOffset, logEndOffset kafka.Offset, nowMs int64,
) (kafka.Offset, error) {
	m.snapshots = m.snapshots[:0]
	for _, offset := range snapshots {
		m.recordSnapshot(offset)
	}
	return m.loadListed(fsys, dir, logStartOffset, logEndOffset, nowMs)
}

func (m *Manager) loadListed(
	fsys vfs.FS, dir string, logStartOffset, logEndOffset kafka.Offset, nowMs int64,
) (kafka.Offset, error) {
	err := m.removeSnapshots(fsys, dir, func(offset kafka.Offset) bool {
		return offset > logEndOffset || offset <= logStartOffset
	})
	if err != nil {
		return m.mapEnd, err
	}
	// No replay is needed if the state already ends at the log end offset, or if the log was truncated and the state
	// has no producers.
	isTruncatedAndEmpty := m.mapEnd > logEndOffset && m.IsEmpty()
	if m.mapEnd == logEndOffset || isTruncatedAndEmpty {
		m.mapEnd = logEndOffset
		m.OnLogStartOffsetIncremented(logStartOffset)
		return m.mapEnd, nil
	}
	m.clear()
	for len(m.snapshots) > 0 {
		offset := m.snapshots[len(m.snapshots)-1]
		entries, err := readSnapshot(fsys, filepath.Join(dir, SnapshotFileName(offset)))
		if corrupt := (*CorruptSnapshotError)(nil); errors.As(err, &corrupt) || errors.Is(err, fs.ErrNotExist) {
			if err := m.RemoveSnapshot(fsys, dir, offset); err != nil {
				return m.mapEnd, err
			}
			continue
		}
		if err != nil {
			return m.mapEnd, err
		}
		m.restore(entries, nowMs)
		m.mapEnd = offset
		m.snapEnd = offset
		return m.mapEnd, nil
	}
	m.mapEnd = logStartOffset
	m.snapEnd = logStartOffset
	return m.mapEnd, nil
}

func readSnapshot(fsys vfs.FS, name string) ([]snapshotEntry, error) {
	data, err := vfs.ReadFile(fsys, name)
	if err != nil {
		return nil, err
	}
	return decodeSnapshot(data)
}

func (m *Manager) restore(entries []snapshotEntry, nowMs int64) {
	expirationMs := m.config.expirationMs()
	for i := range entries {
		e := &entries[i]
		if e.state.isExpired(e.id, nowMs, expirationMs) {
			continue
		}
		*m.getOrCreateProducer(e.id) = e.state
		if e.state.inTxn() {
			m.ongoing.put(txn{producerID: e.id, firstOffset: e.state.txnFirstOffset, lastOffset: kafka.UnknownOffset})
			m.unstable = nil
		}
	}
}

// TakeSnapshot sets MapEndOffset to offset and writes a snapshot there, unless one exists at the same or a later
// offset. It reports whether it wrote a file. The file is not synced.
func (m *Manager) TakeSnapshot(fsys vfs.FS, dir string, offset kafka.Offset) (bool, error) {
	m.mapEnd = offset
	if offset <= m.snapEnd {
		return false, nil
	}
	err := vfs.WriteFile(fsys, filepath.Join(dir, SnapshotFileName(offset)), encodeSnapshot(m.producers))
	if err != nil {
		return false, err
	}
	m.snapEnd = offset
	m.recordSnapshot(offset)
	return true, nil
}

func (m *Manager) recordSnapshot(offset kafka.Offset) {
	if i, found := slices.BinarySearch(m.snapshots, offset); !found {
		m.snapshots = slices.Insert(m.snapshots, i, offset)
	}
}

// LatestSnapshotOffset returns the offset of the newest snapshot. It returns false if there is none.
func (m *Manager) LatestSnapshotOffset() (kafka.Offset, bool) {
	if len(m.snapshots) == 0 {
		return kafka.UnknownOffset, false
	}
	return m.snapshots[len(m.snapshots)-1], true
}

// DeleteSnapshotsBefore removes the snapshots below offset.
func (m *Manager) DeleteSnapshotsBefore(fsys vfs.FS, dir string, offset kafka.Offset) error {
	return m.removeSnapshots(fsys, dir, func(o kafka.Offset) bool { return o < offset })
}

// RemoveSnapshot removes the snapshot at offset, if it exists.
func (m *Manager) RemoveSnapshot(fsys vfs.FS, dir string, offset kafka.Offset) error {
	return m.removeSnapshots(fsys, dir, func(o kafka.Offset) bool { return o == offset })
}

// listSnapshots reads the offsets of the snapshot files from the directory.
func (m *Manager) listSnapshots(fsys vfs.FS, dir string) error {
	files, err := fsys.ReadDir(dir)
	if err != nil {
		return err
	}
	m.snapshots = m.snapshots[:0]
	for _, file := range files {
		if offset, ok := ParseSnapshotFileName(file.Name()); ok && !file.IsDir() {
			m.recordSnapshot(offset)
		}
	}
	return nil
}

// removeSnapshots durably removes the selected snapshots. A snapshot that reappeared after a power failure could be
// mistaken for the state of newer records at the same offsets.
func (m *Manager) removeSnapshots(fsys vfs.FS, dir string, remove func(kafka.Offset) bool) error {
	kept, removed := m.snapshots[:0:0], false
	for i, offset := range m.snapshots {
		if !remove(offset) {
			kept = append(kept, offset)
			continue
		}
		if err := vfs.RemoveIfExists(fsys, filepath.Join(dir, SnapshotFileName(offset))); err != nil {
			m.snapshots = append(kept, m.snapshots[i:]...)
			return err
		}
		removed = true
	}
	m.snapshots = kept
	if removed {
		return fsys.SyncDir(dir)
	}
	return nil
}

// SnapshotOffsets returns the offsets of the snapshot files in ascending order.
func (m *Manager) SnapshotOffsets() []kafka.Offset { return slices.Clone(m.snapshots) }

// Snapshot returns the state in the format of a snapshot file.
func (m *Manager) Snapshot() []byte { return encodeSnapshot(m.producers) }

// FromSnapshot returns the state in a snapshot, without the producers that have expired at nowMs. The error is a
// *CorruptSnapshotError.
func FromSnapshot(partition kafka.TopicPartition, config *Config, snapshot []byte, nowMs int64) (*Manager, error) {
	entries, err := decodeSnapshot(snapshot)
	if err != nil {
		return nil, err
	}
	m := New(partition, config)
	m.restore(entries, nowMs)
	return m, nil
}

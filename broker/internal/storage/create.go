package storage

import (
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"

	"moldau.dev/moldau/broker/internal/storage/checkpoint"
	"moldau.dev/moldau/broker/internal/storage/leaderepoch"
	"moldau.dev/moldau/broker/internal/storage/segment"
	"moldau.dev/moldau/internal/base/atomicptr"
	"moldau.dev/moldau/internal/kafka"
)

// dirPerm is the permission mode of new directories before the umask is applied, as in Kafka.
const dirPerm fs.FileMode = 0o755

// Create creates the log of a partition that is new on this node, or returns the existing log. The log is placed in the
// log directory with the ID dirID. If dirID is zero or another reserved ID, Create picks the uncordoned directory with
// the fewest logs.
//
// It returns INCONSISTENT_TOPIC_ID if the existing log belongs to another topic with the same name, and
// KAFKA_STORAGE_ERROR if the log is damaged or the directory is offline, unknown or full.
func (m *Manager) Create(tp kafka.TopicPartition, topicID, dirID kafka.UUID) (*Log, error) {
	m.creating.Lock()
	defer m.creating.Unlock()
	if l, err := m.findOrRestoreLog(tp, topicID); l != nil || err != nil {
		return l, err
	}
	return m.create(tp, topicID, dirID)
}

// Resume is like Create, for a partition that this node may have hosted before. If the partition's records may be in an
// offline log directory, it returns KAFKA_STORAGE_ERROR instead of creating an empty log.
func (m *Manager) Resume(tp kafka.TopicPartition, topicID, dirID kafka.UUID) (*Log, error) {
	if err := m.resumeMove(tp, topicID, dirID); err != nil {
		return nil, err
	}
	m.creating.Lock()
	defer m.creating.Unlock()
	if _, ok := m.Log(tp); !ok {
		if d := m.offlineCandidate(dirID); d != nil {
			return nil, kafka.Errorf(kerr.KafkaStorageError,
				"the log of %v may be in log directory %s, which is offline", tp, d.path)
		}
	}
	l, err := m.findOrRestoreLog(tp, topicID)
	if err != nil {
		return nil, err
	}
	m.reportMissingRecords(tp, l)
	if l != nil {
		return l, nil
	}
	return m.create(tp, topicID, dirID)
}

// reportMissingRecords logs an error, once, if a missing directory of the partition had more records than l. l is nil
// if the partition has no log. The caller must hold m.creating.
func (m *Manager) reportMissingRecords(tp kafka.TopicPartition, l *Log) {
	var end kafka.Offset
	if l != nil {
		end = l.LogEndOffset()
	}
	for _, d := range m.dirs {
		if missing := d.missingLogs[tp]; missing > end {
			delete(d.missingLogs, tp)
			log := m.env.logger.With("partition", tp.String(), "dir", d.path, "offset", int64(missing))
			if end == 0 {
				log.Error("The directory of a partition that had records is missing. " +
					"The partition starts with an empty log.")
			} else {
				log.Error("The directory of a partition that had records is missing. "+
					"The partition starts with a shorter log from another disk.", "logEndOffset", int64(end))
			}
		}
	}
}

// Presence tells what has become of a log that this node has hosted.
type Presence int8

// These are the results of Locate.
const (
	// Present means that there is no sign of a loss. The log may be in an offline log directory, or may never have had
	// records.
	Present Presence = iota
	// Displaced means that this node has a log of the partition, but that it may be outdated. It is outside the log
	// directory in which it last was, and that directory is missing or has checkpointed more records. The operator may
	// have copied the log. But it may also be on an old disk that has returned.
	Displaced
	// Ambiguous is like Displaced, but a log directory that may be the former one is offline. It may still have the
	// current log.
	Ambiguous
	// Lost means that this node no longer has the log's directory. The log is also lost if its partition directory is
	// missing although a checkpoint shows that it had records.
	Lost
)

// Location is the result of Locate.
type Location struct {
	Presence Presence
	// End and Epochs describe a displaced log. The epochs of a stray log are unknown.
	End    kafka.Offset
	Epochs []leaderepoch.Entry
}

// Locate looks for the partition's log, which was last assigned to the log directory dirID.
func (m *Manager) Locate(tp kafka.TopicPartition, topicID, dirID kafka.UUID) Location {
	m.creating.Lock()
	defer m.creating.Unlock()
	l, isOpen := m.Log(tp)
	stray, isStray := m.findStray(tp, topicID)
	i := slices.IndexFunc(m.dirs, func(d *logDir) bool { return d.id == dirID && !isReserved(dirID) })
	lacksDir, isElsewhere := i < 0 && !isReserved(dirID), i >= 0 && isOpen && l.dir != m.dirs[i]
	isUnreadable := func(d *logDir) bool { return d.err() != nil && d.id.IsZero() }
	isMissing := func(d *logDir) bool { return d.missingLogs[tp] > 0 }
	switch {
	case isElsewhere && m.dirs[i].err() != nil:
		return Location{Presence: Ambiguous}
	case lacksDir && (isOpen || isStray) && slices.ContainsFunc(m.dirs, isUnreadable):
		return Location{Presence: Ambiguous}
	case isElsewhere && m.dirs[i].missingLogs[tp] > l.LogEndOffset(), lacksDir && isOpen && (!isStray || !l.isUnused()):
		return Location{Displaced, l.LogEndOffset(), l.Epochs()}
	case lacksDir && isStray:
		return Location{Presence: Displaced, End: stray.LogEndOffset}
	case isOpen || isStray || m.offlineCandidate(dirID) != nil:
		return Location{Presence: Present}
	case lacksDir || dirID == kafka.LostDirectory || slices.ContainsFunc(m.dirs, isMissing):
		return Location{Presence: Lost}
	}
	return Location{Presence: Present}
}

// IsDirUnavailable reports whether dirID identifies a log directory that is offline, or that this node does not have.
func (m *Manager) IsDirUnavailable(dirID kafka.UUID) bool {
	isOnline := func(d *logDir) bool { return d.id == dirID && d.err() == nil }
	return !isReserved(dirID) && !slices.ContainsFunc(m.dirs, isOnline)
}

// offlineCandidate returns an offline log directory that may contain a log whose assigned directory ID is dirID. It
// returns nil if dirID identifies an online directory, or if no directory is offline.
func (m *Manager) offlineCandidate(dirID kafka.UUID) (offline *logDir) {
	for _, d := range m.dirs {
		if d.err() != nil {
			offline = d
		} else if d.id == dirID && !isReserved(dirID) {
			return nil
		}
	}
	return offline
}

// adoptTopicID checks that l belongs to the topic with the given ID, and returns l. If the log's own topic ID is
// unknown or has a flipped bit, it stores the given ID in partition.metadata.
func (l *Log) adoptTopicID(topicID kafka.UUID) (*Log, error) {
	have := l.TopicID()
	switch {
	case l.damage != nil:
		return nil, l.Offline()
	case topicID.IsZero() || have == topicID:
		return l, nil
	case !l.MatchesTopicID(topicID):
		return nil, kafka.Errorf(kerr.InconsistentTopicID, "the log of %v has topic ID %v, not %v", l.tp, have, topicID)
	}
	atomicptr.Store(&l.topicID, &topicID)
	err := checkpoint.WritePartitionMetadataUnsynced(l.dir.env.fs, l.Dir(),
		checkpoint.PartitionMetadata{TopicID: topicID})
	l.markDirChanged()
	return l, l.ioError("write the topic ID of", l.dir.ignoreTransient(err))
}

// MatchesTopicID reports whether the log may belong to the topic with the given ID. That is the case if the log's topic
// ID is unknown, is equal to topicID, or differs from it in one character of its string form. Topic IDs are random, so
// such a small difference means that a bit has flipped in partition.metadata.
func (l *Log) MatchesTopicID(topicID kafka.UUID) bool {
	have, want := l.TopicID(), topicID.String()
	if have.IsZero() {
		return true
	}
	different := 0
	for i, c := range []byte(have.String()) {
		if c != want[i] {
			different++
		}
	}
	return different <= 1
}

func (m *Manager) create(tp kafka.TopicPartition, topicID, dirID kafka.UUID) (*Log, error) {
	d, err := m.pickDir(dirID)
	if err != nil {
		return nil, err
	}
	for _, other := range m.dirs {
		// Sync deletions in the other log directories, so that a power failure cannot restore a second copy of the
		// partition.
		if other != d && other.staleEntries[tp] && other.err() == nil {
			err := other.dirEntries.Sync(other.disk, func() error { return other.disk.SyncDir(other.path) })
			if err != nil {
				return nil, other.handleError(fmt.Errorf("delete %v: %w", tp, err))
			}
		}
	}
	l, err := m.createIn(d, tp.String(), tp, topicID)
	if err != nil {
		return nil, d.handleError(fmt.Errorf("create %v: %w", tp, err))
	}
	return m.register(l)
}

// register adds a log that was created or restored after startup to the Manager.
func (m *Manager) register(l *Log) (*Log, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.closed {
		l.closed.Store(true)
		return nil, errClosed
	}
	m.logs[l.tp] = l
	l.dir.count++
	l.dir.recoveryPointsChanged.Store(true)
	if l.HighWatermark() > 0 { // A missing entry means 0.
		l.dir.highWatermarksChanged.Store(true)
	}
	return l, nil
}

// isReserved reports whether id is a reserved directory ID, which does not identify a specific log directory.
func isReserved(id kafka.UUID) bool {
	return id == kafka.UnassignedDirectory || id == kafka.LostDirectory || id == kafka.MigratingDirectory
}

// pickDir returns the directory for a new log.
func (m *Manager) pickDir(id kafka.UUID) (*logDir, error) {
	m.mu.RLock()
	defer m.mu.RUnlock()
	if m.closed {
		return nil, errClosed
	}
	var best *logDir
	for _, d := range m.dirs {
		isAllowed := isReserved(id) || d.id == id
		if d.err() != nil || !isAllowed {
			continue
		}
		if best == nil || d.isBetterForNewLog(best) {
			best = d
		}
	}
	if best == nil {
		return nil, m.noDirError(id)
	}
	return best, nil
}

// isBetterForNewLog reports whether a new log should be created in d rather than in other. A cordoned directory is the
// last resort, because the controller may assign a replica just before it learns that all directories are cordoned. The
// caller must hold Manager.mu.
func (d *logDir) isBetterForNewLog(other *logDir) bool {
	if cordoned := d.cordoned.Load(); cordoned != other.cordoned.Load() {
		return !cordoned
	}
	if isHung := d.isHung.Load(); isHung != other.isHung.Load() {
		return !isHung
	}
	return d.count < other.count
}

// noDirError returns an error that explains why no log directory is available for a new log, with a hint.
func (m *Manager) noDirError(id kafka.UUID) error {
	if isReserved(id) {
		return kafka.Errorf(kerr.KafkaStorageError,
			"all log directories are offline: repair or replace the disks, and restart the broker")
	}
	for _, d := range m.dirs {
		if d.id == id {
			return kafka.Errorf(kerr.KafkaStorageError,
				"the partition's log directory %s is offline: repair or replace the disk, and restart the broker",
				d.path)
		}
	}
	return kafka.Errorf(kerr.KafkaStorageError, "the partition's log directory (directory.id=%v in its "+
		"meta.properties) is not listed in log.dirs: add it again, and restart the broker", id)
}

// createIn creates a log in the log directory d: the partition directory, partition.metadata and an empty first
// segment. They are not synced until the log's first sync, because an empty log that a crash loses is recreated from
// the cluster metadata.
func (m *Manager) createIn(d *logDir, dirName string, tp kafka.TopicPartition, topicID kafka.UUID) (*Log, error) {
	if err := d.removeStaleCheckpointEntry(tp); err != nil {
		return nil, err
	}
	if err := m.renameDeferredStray(d, tp); err != nil {
		return nil, err
	}
	path := filepath.Join(d.path, dirName)
	if err := m.env.fs.MkdirAll(path, dirPerm); err != nil {
		return nil, err
	}
	if !topicID.IsZero() {
		err := checkpoint.WritePartitionMetadataUnsynced(m.env.fs, path, checkpoint.PartitionMetadata{TopicID: topicID})
		if err != nil {
			d.removeIncomplete(path)
			return nil, err
		}
	}
	l := newLog(d, tp, path, m.opts.ConfigFor(tp.Topic))
	first, err := segment.Create(l.path, 0, l.limitsLocked(), m.env.nowMs())
	if err != nil {
		d.removeIncomplete(path)
		return nil, err
	}
	l.initSegments(first, topicID)
	return l, nil
}

// removeIncomplete makes a best effort to remove the directory of a log whose creation failed. Nothing else would clean
// it up, because the topic may be deleted before the next attempt, or that attempt may pick another log directory.
func (d *logDir) removeIncomplete(path string) {
	_ = d.disk.Remove(filepath.Join(path, checkpoint.PartitionMetadataFile))
	_ = d.disk.Remove(path)
	d.dirEntries.Changed(d.disk)
}

// Delete deletes a partition's log. The partition directory is renamed immediately, so that the topic can be created
// again, and is removed after file.delete.delay.ms. Pending reads and flushes fail with KAFKA_STORAGE_ERROR. Delete
// returns nil if the node has no such partition.
func (m *Manager) Delete(tp kafka.TopicPartition) error {
	for _, f := range m.futuresOf(tp) {
		f.cancel()
	}
	m.creating.Lock()
	defer m.creating.Unlock()
	return m.delete(m.unregister(tp))
}

// delete deletes a log that is already unregistered. It does nothing if l is nil. The caller must hold m.creating.
func (m *Manager) delete(l *Log) error {
	l, path, err := m.closeAndRename(l, deleteSuffix)
	if err != nil || l == nil {
		return err
	}
	l.dir.scheduleDeletion(l.Config().FileDeleteDelayMs, func() error {
		l.discardFiles()
		return l.dir.removePartitionDir(path)
	})
	m.env.logger.Info("Deleted the log of a partition. Its files are removed after file.delete.delay.ms, or "+
		"immediately if the disk is full.", "partition", l.name, "dir", path)
	return nil
}

// MarkStray takes a partition's log out of service and renames its directory with the suffix -stray. It is used when
// the cluster metadata does not assign the partition to this node. ReportStrays logs such directories. After a
// transient error the log stays in place.
func (m *Manager) MarkStray(tp kafka.TopicPartition) error {
	if l, ok := m.Log(tp); ok && l.damage == nil && l.dir.err() == nil {
		// Sync the log now. A stray log has no entry in the recovery point checkpoint, so nothing will record which of
		// its records are on disk.
		if err := l.ioError("sync", l.syncTo(l.LogEndOffset())); err != nil {
			return err
		}
	}
	_, copied := m.Log(tp)
	var all error
	for _, f := range m.futuresOf(tp) {
		if copied {
			f.cancel()
		} else {
			all = errors.Join(all, f.remove(m.markStray))
		}
	}
	m.creating.Lock()
	defer m.creating.Unlock()
	return errors.Join(all, m.markStray(m.unregister(tp)))
}

// markStray closes a log that has already been removed from the Manager and renames its directory with the suffix
// -stray. It does nothing if l is nil. The caller must hold m.creating.
func (m *Manager) markStray(l *Log) error {
	l, path, err := m.closeAndRename(l, straySuffix)
	if err != nil || l == nil {
		return err
	}
	m.addStray(l.dir, path)
	return nil
}

// unregister removes a partition's log from the Manager and returns it, or nil if there is none.
func (m *Manager) unregister(tp kafka.TopicPartition) *Log {
	m.mu.Lock()
	defer m.mu.Unlock()
	l, ok := m.logs[tp]
	if ok {
		delete(m.logs, tp)
		l.dir.count--
	}
	return l
}

// markDeleted marks an unregistered log as deleted and schedules its removal from the checkpoints. The caller must hold
// Manager.creating.
func (l *Log) markDeleted() {
	d := l.dir
	d.staleEntries[l.tp] = true
	l.deleted.Store(true)
	d.recoveryPointsChanged.Store(true)
	d.startOffsetsChanged.Store(true)
	d.highWatermarksChanged.Store(true)
	if l.cleaned.Load() > 0 {
		d.cleanedChanged.Store(true)
		d.wakeUp()
	}
}

// closeAndRename closes a log and adds the given suffix to the name of its directory. It returns the log and the
// directory's path. It returns a nil log if the files are already removed or their log directory is offline.
func (m *Manager) closeAndRename(l *Log, suffix string) (_ *Log, path string, err error) {
	if l == nil {
		return nil, "", nil
	}
	d, tp := l.dir, l.tp
	l.markDeleted()
	l.close()
	if err := d.checkOnline(); err != nil {
		return nil, "", nil // The files of an offline directory are inaccessible, so there is nothing to do.
	}
	path = filepath.Join(d.path, suffixedDirName(tp, suffix))
	if l.cleaningStarted.Load() {
		// Before renaming the partition directory, wait for compaction to finish replacing segments, because it
		// accesses their files by path.
		l.fileOpsMu.Lock()
		defer l.fileOpsMu.Unlock()
	}
	err = l.rename(path)
	d.dirEntries.Changed(d.disk)
	if suffix == deleteSuffix && d.recordIfTransient(err) {
		if err = l.removeInPlace(); err == nil {
			return nil, "", nil
		}
	}
	if suffix == straySuffix && d.recordIfTransient(err) {
		// The rename to -stray failed because the disk is full or too many files are open. Keep the directory's current
		// name. The rename is retried when a new log for the partition needs that name.
		return l, l.Dir(), nil
	}
	if err != nil && !isNotExist(err) {
		d.fail(fmt.Errorf("delete %v: %w", tp, err))
		return nil, "", d.checkOnline()
	}
	return l, path, nil
}

// removeInPlace removes the directory of a deleted log without renaming it first, because a full disk may have no room
// for a longer name. It removes partition.metadata last. Otherwise the files left by a crash could be mistaken for the
// log of a new topic with the same name.
func (l *Log) removeInPlace() error {
	l.discardFiles()
	disk := l.dir.disk
	entries, err := disk.ReadDir(l.Dir())
	for _, e := range entries {
		if e.Name() != checkpoint.PartitionMetadataFile {
			err = errors.Join(err, disk.Remove(filepath.Join(l.Dir(), e.Name())))
		}
	}
	if err == nil {
		err = disk.SyncDir(l.Dir())
	}
	if err != nil {
		return err
	}
	if err := disk.RemoveAll(l.Dir()); err != nil {
		return err
	}
	return disk.SyncDir(l.dir.path)
}

// rename renames the partition directory to path.
func (l *Log) rename(path string) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	if path == l.Dir() {
		return nil
	}
	if err := l.dir.env.fs.Rename(l.Dir(), path); err != nil {
		return err
	}
	l.path.SetPath(path)
	l.epochs.SetPath(filepath.Join(path, leaderepoch.File))
	return nil
}

// close takes the log out of service. Callers that are waiting for a sync receive an error.
func (l *Log) close() {
	l.mu.Lock()
	l.closed.Store(true)
	l.mu.Unlock()
	if atomicptr.Load(&l.settings).hasFlushInterval() {
		l.dir.env.timedFlushes.Add(-1)
	}
	l.failWaitersOnClose()
}

// discardFiles closes the files of a deleted log. A file that is in use is closed when it is released.
func (l *Log) discardFiles() {
	for _, s := range l.segmentList() {
		s.Discard()
	}
}

package storage

import (
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"

	"github.com/twmb/franz-go/pkg/kerr"

	"moldau.dev/moldau/broker/internal/storage/checkpoint"
	"moldau.dev/moldau/broker/internal/storage/leaderepoch"
	"moldau.dev/moldau/broker/internal/storage/segment"
	"moldau.dev/moldau/internal/kafka"
)

// dirPerm is the mode of the directories we create, as Kafka's before the umask.
const dirPerm fs.FileMode = 0o755

// Create makes the log of a partition that is new on this node, or gives the one that
// is there already: INCONSISTENT_TOPIC_ID if that belongs to another topic of the same
// name. The directory is the one with the id dirID, or for the zero id and the other
// reserved ones that with the fewest logs; KAFKA_STORAGE_ERROR if it is offline,
// unknown or full, or if the log is damaged.
func (m *Manager) Create(tp kafka.TopicPartition, topicID, dirID kafka.UUID) (*Log, error) {
	m.creating.Lock()
	defer m.creating.Unlock()
	if l, err := m.existing(tp, topicID); l != nil || err != nil {
		return l, err
	}
	return m.create(tp, topicID, dirID)
}

// Resume is Create for a partition that this node may have had before. While its records may
// be in a log directory that is offline, it gives KAFKA_STORAGE_ERROR and no other log.
func (m *Manager) Resume(tp kafka.TopicPartition, topicID, dirID kafka.UUID) (*Log, error) {
	if err := m.resumeMove(tp, topicID, dirID); err != nil {
		return nil, err
	}
	m.creating.Lock()
	defer m.creating.Unlock()
	if _, ok := m.Log(tp); !ok {
		if d := m.hiding(dirID); d != nil {
			return nil, kafka.Errorf(kerr.KafkaStorageError, "the log of %v may be in log directory %s, which is offline", tp, d.path)
		}
	}
	if l, err := m.existing(tp, topicID); l != nil || err != nil {
		return l, err
	}
	for _, d := range m.dirs {
		if end := d.gone[tp]; end > 0 {
			delete(d.gone, tp)
			m.env.logger.Error("The directory of a partition that had records is gone: it begins empty",
				"partition", tp.String(), "dir", d.path, "offset", int64(end))
		}
	}
	return m.create(tp, topicID, dirID)
}

// Lost reports whether a log that was in the directory with that id is known to be gone: that
// directory is none of this node's any more, or a checkpoint tells of records whose directory is not there.
func (m *Manager) Lost(tp kafka.TopicPartition, topicID, dirID kafka.UUID) bool {
	m.creating.Lock()
	defer m.creating.Unlock()
	_, here := m.Log(tp)
	if _, aside := m.strayOf(tp, topicID); here || aside || m.hiding(dirID) != nil {
		return false
	}
	known := isReserved(dirID) && dirID != kafka.LostDirectory
	for _, d := range m.dirs {
		if d.gone[tp] > 0 {
			return true
		}
		known = known || d.id == dirID
	}
	return !known
}

// hiding returns a directory that is offline and may have the logs of the one with that id.
func (m *Manager) hiding(dirID kafka.UUID) (offline *logDir) {
	for _, d := range m.dirs {
		if d.err() != nil {
			offline = d
		} else if d.id == dirID && !isReserved(dirID) {
			return nil
		}
	}
	return offline
}

// adopt returns the log if it can be used for the topic with that id, which it takes over
// if its own is not known.
func (l *Log) adopt(topicID kafka.UUID) (*Log, error) {
	have := l.TopicID()
	switch {
	case l.damage != nil:
		return nil, l.Offline()
	case topicID.IsZero() || have == topicID:
		return l, nil
	case !l.IsOf(topicID):
		return nil, kafka.Errorf(kerr.InconsistentTopicID, "the log of %v is of topic id %v, not %v", l.tp, have, topicID)
	}
	l.topicID.Store(&topicID)
	err := checkpoint.WritePartitionMetadataUnsynced(l.dir.env.fs, l.Dir(), checkpoint.PartitionMetadata{TopicID: topicID})
	l.folderChanged()
	return l, l.ioError("write the topic id of", l.dir.postpone(err))
}

// IsOf reports whether the log can be of the topic with that id: its own is the same or
// not known, or differs in one character. Ids are random, so that this is a bit that the
// disk has flipped.
func (l *Log) IsOf(topicID kafka.UUID) bool {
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
	for _, other := range m.dirs { // No power failure may bring back a directory that was deleted elsewhere.
		if other != d && other.outdated[tp] && other.err() == nil {
			if err := other.names.Sync(other.disk, func() error { return other.disk.SyncDir(other.path) }); err != nil {
				return nil, other.trouble(fmt.Errorf("delete %v: %w", tp, err))
			}
		}
	}
	l, err := m.createIn(d, tp.String(), tp, topicID)
	if err != nil {
		return nil, d.trouble(fmt.Errorf("create %v: %w", tp, err))
	}
	return m.enlist(l)
}

// enlist takes a log into service that was created, or taken back, after the start.
func (m *Manager) enlist(l *Log) (*Log, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.closed {
		l.closed.Store(true)
		return nil, errClosed
	}
	m.logs[l.tp] = l
	l.dir.count++
	l.dir.recoveryPointsChanged.Store(true)
	l.dir.highWatermarksChanged.Store(true)
	return l, nil
}

// isReserved reports whether a directory id names no directory, so that any will do.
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
		if d.err() != nil || !isReserved(id) && d.id != id {
			continue
		}
		if best == nil || d.count < best.count {
			best = d
		}
	}
	if best == nil {
		return nil, m.noDir(id)
	}
	return best, nil
}

// noDir says why there is no directory for a log, and the hint.
func (m *Manager) noDir(id kafka.UUID) error {
	if isReserved(id) {
		return kafka.Errorf(kerr.KafkaStorageError, "all log directories are offline: repair or replace the disks, and restart the broker")
	}
	for _, d := range m.dirs {
		if d.id == id {
			return kafka.Errorf(kerr.KafkaStorageError, "the partition's log directory %s is offline: repair or replace the disk, and restart the broker", d.path)
		}
	}
	return kafka.Errorf(kerr.KafkaStorageError, "the partition's log directory, with directory.id=%v in its meta.properties, is not among log.dirs: add it again, and restart the broker", id)
}

// createIn makes the directory with partition.metadata and an empty first segment.
// Neither is synced before the first sync of the log itself: until there are
// records that must survive, the metadata log knows all of it.
func (m *Manager) createIn(d *logDir, folder string, tp kafka.TopicPartition, topicID kafka.UUID) (*Log, error) {
	if err := d.forgetDeleted(tp); err != nil {
		return nil, err
	}
	if err := m.makeWay(d, tp); err != nil {
		return nil, err
	}
	path := filepath.Join(d.path, folder)
	if err := m.env.fs.MkdirAll(path, dirPerm); err != nil {
		return nil, err
	}
	if !topicID.IsZero() {
		if err := checkpoint.WritePartitionMetadataUnsynced(m.env.fs, path, checkpoint.PartitionMetadata{TopicID: topicID}); err != nil {
			d.removeUnborn(path)
			return nil, err
		}
	}
	l := newLog(d, tp, path, m.opts.ConfigFor(tp.Topic))
	first, err := segment.Create(l.path, 0, l.limitsLocked(), m.env.nowMs())
	if err != nil {
		d.removeUnborn(path)
		return nil, err
	}
	l.begin(first, topicID)
	return l, nil
}

// removeUnborn takes back the directory of a log that could not be created, as far as the disk lets it.
// Nobody else would: the topic may be deleted before the next try, or that may choose another directory.
func (d *logDir) removeUnborn(path string) {
	_ = d.disk.Remove(filepath.Join(path, checkpoint.PartitionMetadataFile))
	_ = d.disk.Remove(path)
	d.names.Changed(d.disk)
}

// Delete removes a partition's log: its directory is renamed at once, so that the
// topic may be created again, and removed after file.delete.delay.ms. What is
// being read or waited for ends with KAFKA_STORAGE_ERROR. A partition that is not
// here is no error.
func (m *Manager) Delete(tp kafka.TopicPartition) error {
	for _, f := range m.futuresOf(tp) {
		f.cancel()
	}
	m.creating.Lock()
	defer m.creating.Unlock()
	return m.delete(m.delist(tp))
}

// delete is Delete for a log that is in no list any more; nil is none. The caller holds creating.
func (m *Manager) delete(l *Log) error {
	l, path, err := m.retire(l, deleteSuffix)
	if err != nil || l == nil {
		return err
	}
	l.dir.doom(l.Config().FileDeleteDelayMs, func() error {
		l.discardFiles()
		return l.dir.removeFolder(path)
	})
	m.env.logger.Info("Deleted the log of a partition; its files follow after file.delete.delay.ms, or at once if the disk is full", "partition", l.name, "dir", path)
	return nil
}

// SetAside takes a partition's log out of service and keeps its files in a directory ending in
// -stray: the cluster does not know the partition here. ReportStrays tells of it. After
// an error that heals the log is where it was.
func (m *Manager) SetAside(tp kafka.TopicPartition) error {
	if l, ok := m.Log(tp); ok && l.damage == nil && l.dir.err() == nil {
		// No checkpoint will tell up to where its records are on disk.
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
			all = errors.Join(all, f.remove(m.setAside))
		}
	}
	m.creating.Lock()
	defer m.creating.Unlock()
	return errors.Join(all, m.setAside(m.delist(tp)))
}

// setAside is SetAside for a log that is in no list any more; nil is none. The caller holds creating.
func (m *Manager) setAside(l *Log) error {
	l, path, err := m.retire(l, straySuffix)
	if err != nil || l == nil {
		return err
	}
	m.addStray(l.dir, path)
	return nil
}

// delist takes a partition's log out of the list and gives it, nil if there is none.
func (m *Manager) delist(tp kafka.TopicPartition) *Log {
	m.mu.Lock()
	defer m.mu.Unlock()
	l, ok := m.logs[tp]
	if ok {
		delete(m.logs, tp)
		l.dir.count--
	}
	return l
}

// leaveDir has the checkpoints forget a log that is in no list any more. The caller holds creating.
func (l *Log) leaveDir() {
	d := l.dir
	d.outdated[l.tp] = true
	l.deleted.Store(true)
	d.recoveryPointsChanged.Store(true)
	d.startOffsetsChanged.Store(true)
	d.highWatermarksChanged.Store(true)
}

// retire takes a log out of service and renames its directory. It gives nil if there is nothing left
// of it to take care of.
func (m *Manager) retire(l *Log, suffix string) (_ *Log, path string, err error) {
	if l == nil {
		return nil, "", nil
	}
	d, tp := l.dir, l.tp
	l.leaveDir()
	l.close()
	if err := d.offline(); err != nil {
		return nil, "", nil //nolint:nilerr // The files of an offline directory are out of reach: the log is gone with them.
	}
	path = filepath.Join(d.path, transitName(tp, suffix))
	if l.swaps.Load() { // One that has begun finds its files by their paths.
		l.finishing.Lock()
		defer l.finishing.Unlock()
	}
	err = l.rename(path)
	d.names.Changed(d.disk)
	if suffix == deleteSuffix && d.heals(err) {
		if err = l.removeInPlace(); err == nil {
			return nil, "", nil
		}
	}
	if suffix == straySuffix && d.heals(err) {
		return l, l.Dir(), nil // It makes way when somebody needs the name.
	}
	if err != nil && !notExist(err) {
		d.fail(fmt.Errorf("delete %v: %w", tp, err))
		return nil, "", d.offline()
	}
	return l, path, nil
}

// removeInPlace removes the directory of a deleted log under its own name, since a full disk has
// no room for a longer one. The file that tells whose log it is goes last, or what a crash
// leaves would be taken for that of the next topic with this name.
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

// rename returns the log's directory another name.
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

// close ends the log's use. Who waits for a sync gets an error.
func (l *Log) close() {
	l.mu.Lock()
	l.closed.Store(true)
	l.mu.Unlock()
	if l.settings.Load().timedFlush() {
		l.dir.env.timedFlushes.Add(-1)
	}
	l.commit.mu.Lock()
	queue := len(l.commit.waiters) > 0 && !l.commit.queued
	l.commit.queued = l.commit.queued || queue
	l.commit.mu.Unlock()
	if queue {
		l.dir.flusher.push(l)
	}
}

// discardFiles closes the files of a log that is deleted, those in use when
// they are released.
func (l *Log) discardFiles() {
	for _, s := range l.list() {
		s.Discard()
	}
}

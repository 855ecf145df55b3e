package storage

import (
	"fmt"
	"math"
	"path/filepath"
	"slices"

	"moldau.dev/moldau/internal/kafka"
)

// stray is a partition directory that was renamed with the suffix -stray because the cluster metadata did not assign
// its partition to this node. It may be the only copy of its records, so it is never removed automatically. It is
// restored if the metadata assigns the partition to this node again.
type stray struct {
	dir *logDir
	Content
}

func (m *Manager) addStray(d *logDir, path string) {
	c, err := ReadContent(m.env.fs, path)
	if err != nil {
		m.env.logger.Warn("Cannot fully read a stray partition directory", "dir", path, "error", err)
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	m.strays = append(m.strays, stray{d, c})
}

// findOrRestoreLog returns the partition's current log, or restores and returns a matching stray log. It returns nil if
// there is neither. A stray log with records replaces a current log that never held any. The caller must hold
// m.creating.
func (m *Manager) findOrRestoreLog(tp kafka.TopicPartition, topicID kafka.UUID) (*Log, error) {
	l, ok := m.Log(tp)
	if ok && !l.isUnused() {
		return l.adoptTopicID(topicID)
	}
	s, found := m.findStray(tp, topicID)
	switch {
	case !found && ok:
		return l.adoptTopicID(topicID)
	case !found:
		return nil, nil
	case ok:
		m.removeUnused(m.unregister(tp))
	}
	restored, err := m.restoreStray(s, tp)
	if err == nil {
		restored, err = m.register(restored)
	}
	if err != nil {
		return nil, err
	}
	return restored.adoptTopicID(topicID)
}

// findStray returns the non-empty stray directory for the given partition and topic ID. If there are several, it
// returns the one with the highest log end offset.
func (m *Manager) findStray(tp kafka.TopicPartition, topicID kafka.UUID) (best stray, found bool) {
	m.mu.RLock()
	defer m.mu.RUnlock()
	for _, s := range m.strays {
		if !m.closed && s.TopicID == topicID && !topicID.IsZero() && s.Partition.Partition == tp.Partition &&
			s.dir.err() == nil && s.LogEndOffset > best.LogEndOffset {
			best = s
			found = true
		}
	}
	return best, found
}

// restoreStray opens the log in a stray directory and renames the directory back to the partition's name. A stray log
// has no checkpoint entries, so all its records are verified and any gap is attributed to compaction. After an error or
// a crash the directory has one of the two names, and the operation can be repeated.
func (m *Manager) restoreStray(s stray, tp kafka.TopicPartition) (*Log, error) {
	l, err := m.load(s.dir, tp, s.Path, knownState{logStart: kafka.UnknownOffset, cleaned: math.MaxInt64})
	if err == nil {
		if err = s.dir.removeStaleCheckpointEntry(tp); err == nil {
			err = l.rename(filepath.Join(s.dir.path, tp.String()))
		}
		if err != nil {
			l.close()
			l.discardFiles()
		}
	}
	if err != nil {
		return nil, s.dir.handleError(fmt.Errorf("restore stray directory %s: %w", s.Path, err))
	}
	l.markDirChanged()
	s.dir.startOffsetsChanged.Store(true)
	m.mu.Lock()
	m.strays = slices.DeleteFunc(m.strays, func(other stray) bool { return other.Path == s.Path })
	m.mu.Unlock()
	m.env.logger.Info(
		"Restored a stray partition directory because the cluster metadata assigns the partition to this node again",
		"partition", tp.String(), "dir", l.Dir(), "logStartOffset", int64(l.LogStartOffset()),
		"logEndOffset", int64(l.LogEndOffset()))
	return l, nil
}

// renameDeferredStray adds the suffix -stray to a partition directory that could not be renamed earlier because the
// disk was full. It is called before a new log of that partition needs the directory name.
func (m *Manager) renameDeferredStray(d *logDir, tp kafka.TopicPartition) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	path := filepath.Join(d.path, tp.String())
	i := slices.IndexFunc(m.strays, func(s stray) bool { return s.Path == path })
	if i < 0 {
		return nil
	}
	strayPath := filepath.Join(d.path, suffixedDirName(tp, straySuffix))
	if err := d.disk.Rename(path, strayPath); err != nil {
		return err
	}
	d.dirEntries.Changed(d.disk)
	m.strays[i].Path = strayPath
	return nil
}

// ReportStrays logs a warning for each stray directory, with a summary of its contents. Call it after the logs of all
// partitions in the cluster metadata have been opened.
func (m *Manager) ReportStrays() {
	type replica struct {
		topicID   kafka.UUID
		partition int32
	}
	m.mu.RLock()
	strays := slices.Clone(m.strays)
	m.mu.RUnlock()
	if len(strays) == 0 {
		return
	}
	here := map[replica]string{}
	for _, l := range m.Logs() {
		here[replica{l.TopicID(), l.tp.Partition}] = l.Dir()
	}
	for _, s := range strays {
		logger := m.env.logger.With("dir", s.Path, "topic.id", s.TopicID.String(),
			"logStartOffset", int64(s.LogStartOffset),
			"logEndOffset", int64(s.LogEndOffset), "bytes", s.Bytes, "lastWritten", s.Written)
		other, ok := here[replica{s.TopicID, s.Partition.Partition}]
		if ok && !s.TopicID.IsZero() && s.LogEndOffset > 0 {
			logger.Warn("A partition has two directories with records. The stray directory is not used.",
				"other", other, "hint", "to use the stray directory instead, stop the node, move the other directory "+
					"out of the log directory, and start the node again")
			continue
		}
		logger.Warn("A partition directory is marked as stray because the cluster metadata does not assign it to " +
			"this node. It may be the only copy of its records.")
	}
}

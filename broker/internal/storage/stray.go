package storage

import (
	"fmt"
	"math"
	"path/filepath"
	"slices"

	"moldau.dev/moldau/internal/kafka"
)

// stray is a directory that was set aside, because the metadata did not know its partition on
// this node. It may be the only copy: when the metadata knows the partition again, the
// directory comes back, and nothing but a person removes it.
type stray struct {
	dir *logDir
	Content
}

func (m *Manager) addStray(d *logDir, path string) {
	c, err := ReadContent(m.env.fs, path)
	if err != nil {
		m.env.logger.Warn("Cannot read all of a directory that was set aside", "dir", path, "error", err)
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	m.strays = append(m.strays, stray{d, c})
}

// existing returns the log of a partition that is here, or that was set aside and comes back;
// nil if there is none. A log that never held a record gives way to one that did. The caller
// holds creating.
func (m *Manager) existing(tp kafka.TopicPartition, topicID kafka.UUID) (*Log, error) {
	l, ok := m.Log(tp)
	if ok && !l.neverUsed() {
		return l.adopt(topicID)
	}
	s, found := m.strayOf(tp, topicID)
	switch {
	case !found && ok:
		return l.adopt(topicID)
	case !found:
		return nil, nil
	case ok:
		m.removeUnused(m.delist(tp))
	}
	back, err := m.takeBack(s, tp)
	if err == nil {
		back, err = m.enlist(back)
	}
	if err != nil {
		return nil, err
	}
	return back.adopt(topicID)
}

// strayOf returns the directory with records that was set aside for a partition of the topic with
// that id. Of several it is the one that goes on longest.
func (m *Manager) strayOf(tp kafka.TopicPartition, topicID kafka.UUID) (best stray, found bool) {
	m.mu.RLock()
	defer m.mu.RUnlock()
	for _, s := range m.strays {
		if !m.closed && s.TopicID == topicID && !topicID.IsZero() && s.Partition.Partition == tp.Partition && s.dir.err() == nil && s.LogEndOffset > best.LogEndOffset {
			best, found = s, true
		}
	}
	return best, found
}

// takeBack opens the log in a directory that was set aside, and gives the directory its name again.
// Nobody vouches for any of its records any more, so that all are read, nor knows where
// compaction has left gaps. After an error, or a
// crash, the directory has either name, and the next attempt goes on from there.
func (m *Manager) takeBack(s stray, tp kafka.TopicPartition) (*Log, error) {
	l, err := m.load(s.dir, tp, s.Path, known{logStart: kafka.UnknownOffset, cleaned: math.MaxInt64})
	if err == nil {
		if err = s.dir.forgetDeleted(tp); err == nil {
			err = l.rename(filepath.Join(s.dir.path, tp.String()))
		}
		if err != nil {
			l.close()
			l.discardFiles()
		}
	}
	if err != nil {
		return nil, s.dir.trouble(fmt.Errorf("take %s back: %w", s.Path, err))
	}
	l.folderChanged()
	s.dir.startOffsetsChanged.Store(true)
	m.mu.Lock()
	m.strays = slices.DeleteFunc(m.strays, func(other stray) bool { return other.Path == s.Path })
	m.mu.Unlock()
	m.env.logger.Info("The cluster knows a partition again that was set aside, and its directory is back",
		"partition", tp.String(), "dir", l.Dir(), "logStartOffset", int64(l.LogStartOffset()), "logEndOffset", int64(l.LogEndOffset()))
	return l, nil
}

// makeWay returns a directory the name of one that was set aside, if a full disk had no room for that
// then, before another log takes its place.
func (m *Manager) makeWay(d *logDir, tp kafka.TopicPartition) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	path := filepath.Join(d.path, tp.String())
	i := slices.IndexFunc(m.strays, func(s stray) bool { return s.Path == path })
	if i < 0 {
		return nil
	}
	aside := filepath.Join(d.path, transitName(tp, straySuffix))
	if err := d.disk.Rename(path, aside); err != nil {
		return err
	}
	d.names.Changed(d.disk)
	m.strays[i].Path = aside
	return nil
}

// ReportStrays tells of the directories that are set aside, with what they hold. It is for when
// all partitions that the metadata knows have been resumed.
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
		logger := m.env.logger.With("dir", s.Path, "topic.id", s.TopicID.String(), "logStartOffset", int64(s.LogStartOffset),
			"logEndOffset", int64(s.LogEndOffset), "bytes", s.Bytes, "lastWritten", s.Written)
		if other, ok := here[replica{s.TopicID, s.Partition.Partition}]; ok && !s.TopicID.IsZero() && s.LogEndOffset > 0 {
			logger.Warn("A partition has two directories with records, and the one that was set aside is not used",
				"other", other, "hint", "to use it instead, stop the node, move the other one out of the log directory, and start again")
			continue
		}
		logger.Warn("The directory of a partition is set aside, since by the cluster's metadata it does not belong here; it may be the only copy of its records")
	}
}

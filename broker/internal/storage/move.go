package storage

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"

	"moldau.dev/moldau/broker/internal/storage/segment"
	"moldau.dev/moldau/internal/base/sorts"
	"moldau.dev/moldau/internal/kafka"
)

// Destination returns the ID of the log directory with the given absolute path, if the partition can be moved there. It
// returns LOG_DIR_NOT_FOUND if there is no such directory, KAFKA_STORAGE_ERROR if it is offline,
// INVALID_REPLICA_ASSIGNMENT if it is cordoned, and INVALID_TOPIC_EXCEPTION if the topic name is too long for the
// directory name of a Future.
func (m *Manager) Destination(tp kafka.TopicPartition, path string) (kafka.UUID, error) {
	d, err := m.destination(tp, path)
	if err != nil {
		return kafka.UUID{}, err
	}
	return d.id, nil
}

func (m *Manager) destination(tp kafka.TopicPartition, path string) (*logDir, error) {
	if !strings.HasPrefix(suffixedDirName(tp, futureSuffix), tp.String()+".") {
		return nil, kafka.Errorf(kerr.InvalidTopicException, "the topic name is too long for a move between log "+
			"directories: reassign the replica to another broker and back instead")
	}
	for _, d := range m.dirs {
		if absolute, err := filepath.Abs(d.path); err != nil || absolute != path {
			continue
		}
		if d.err() == nil && d.cordoned.Load() {
			return nil, kafka.Errorf(kerr.InvalidReplicaAssignment,
				"log directory %s is cordoned: choose another one, or remove it from cordoned.log.dirs", path)
		}
		return d, d.checkOnline()
	}
	return nil, kafka.Errorf(kerr.LogDirNotFound,
		"%s is not listed in log.dirs: specify the absolute path of a configured log directory", path)
}

// Move starts moving a partition's log to the log directory with the given absolute path, and cancels any move to
// another directory. It returns nil if the log is already in that directory or is being moved there. It returns the
// errors of Destination, and KAFKA_STORAGE_ERROR if the disk is full. The caller must not concurrently delete or move
// the log, or promote its Future.
//
// Differs from Kafka: a log can be moved while a third log directory is offline, so the remaining disks can be balanced
// before the failed one is replaced.
func (m *Manager) Move(tp kafka.TopicPartition, path string) (*Future, error) {
	d, err := m.destination(tp, path)
	if err != nil {
		return nil, err
	}
	current, ok := m.Log(tp)
	if !ok {
		return nil, kerr.ReplicaNotAvailable
	}
	if f := m.Future(tp); f != nil {
		if f.log.dir == d {
			return nil, nil
		}
		f.cancel()
	}
	if current.dir == d {
		return nil, nil
	}
	if err := current.ioError("move", current.syncDirEntries()); err != nil {
		// Make the source log durable before creating the future log, so that recovery never finds only the empty
		// future log.
		return nil, err
	}
	f, err := m.createFuture(d, current)
	if err != nil {
		return nil, err
	}
	err = f.log.ioError("move", f.log.syncDirEntries())
	if err != nil { // Sync the new -future directory, because nothing else records that the replica is being moved.
		f.cancel()
		return nil, err
	}
	m.env.logger.Info("Moving a partition to another log directory",
		"partition", current.name, "from", current.dir.path, "to", d.path, "bytes", current.Size())
	return f, nil
}

func (m *Manager) createFuture(d *logDir, current *Log) (*Future, error) {
	m.creating.Lock()
	defer m.creating.Unlock()
	if err := current.checkUsable(); err != nil {
		return nil, err
	}
	l, err := m.createIn(d, suffixedDirName(current.tp, futureSuffix), current.tp, current.TopicID())
	if err != nil {
		return nil, d.handleError(fmt.Errorf("move %v: %w", current.tp, err))
	}
	return m.addFuture(l, current), nil
}

func (m *Manager) loadFuture(d *logDir, tp kafka.TopicPartition, path string, k knownState) error {
	config := m.opts.ConfigFor(tp.Topic)
	k.cleanShutdown = d.clean
	l, err := loadLog(d, tp, path, config, k)
	if damage := (*segment.CorruptError)(nil); errors.As(err, &damage) {
		l = newDamagedLog(d, tp, path, config, k, err)
		err = nil
	}
	if err != nil {
		return fmt.Errorf("open the future log of %v: %w", tp, err)
	}
	m.addFuture(l, nil)
	return nil
}

func (m *Manager) addFuture(l, current *Log) *Future {
	f := &Future{manager: m, log: l, current: current}
	l.future.Store(true)
	m.mu.Lock()
	defer m.mu.Unlock()
	m.futures[l.tp] = append(m.futures[l.tp], f)
	return f
}

// resumeMove handles the future logs of a partition that were found at startup. It keeps at most one. If the partition
// has a current log, the move continues. Otherwise the future log becomes the current log.
//
// Differs from Kafka: a move between log directories that a restart interrupted continues from the current log. At
// startup, Kafka replaces the current log with a future log in the directory that the metadata assigns, even though the
// future log may be missing the last records.
func (m *Manager) resumeMove(tp kafka.TopicPartition, topicID, dirID kafka.UUID) error {
	futures := m.futuresOf(tp)
	sorts.SortFunc(futures, func(a, b *Future) int {
		return cmp.Or(cmp.Compare(b.log.LastEpoch(), a.log.LastEpoch()),
			cmp.Compare(b.log.LogEndOffset(), a.log.LogEndOffset()))
	})
	current, ok := m.Log(tp)
	var kept *Future
	for _, f := range futures {
		switch {
		case kept != nil, f.log.TopicID().IsZero(), !f.log.MatchesTopicID(topicID), ok && f.log.dir == current.dir:
			f.cancel()
			continue
		}
		kept = f
		f.current = current
	}
	if kept == nil || ok {
		return nil
	}
	// Only the future log was found. It may become the current log only if the move had finished. While any log
	// directory is offline that cannot be known, because the source log may be in that directory.
	if d := m.offlineCandidate(kafka.UnassignedDirectory); d != nil {
		return kafka.Errorf(kerr.KafkaStorageError,
			"%v was being moved, and its log may be in log directory %s, which is offline: "+
				"repair the disk and restart, or remove the directory from log.dirs", tp, d.path)
	}
	if _, err := m.pickDir(dirID); err != nil {
		return err
	}
	kept.mu.Lock()
	defer kept.mu.Unlock()
	kept.replaceCurrent()
	return kept.log.Offline()
}

// Future returns the future log of a partition that is being moved to another log directory, or nil if there is none.
// The partition must have been passed to Create or Resume.
func (m *Manager) Future(tp kafka.TopicPartition) *Future {
	for _, f := range m.futuresOf(tp) {
		if f.current != nil {
			return f
		}
	}
	return nil
}

// IsMoving reports whether a partition has a future log.
func (m *Manager) IsMoving(tp kafka.TopicPartition) bool { return len(m.futuresOf(tp)) > 0 }

// AllLogs returns a consistent snapshot of the current and future logs, in unspecified order.
func (m *Manager) AllLogs() (current, future []*Log) {
	m.mu.RLock()
	defer m.mu.RUnlock()
	for _, futures := range m.futures {
		for _, f := range futures {
			future = append(future, f.log)
		}
	}
	return slices.Collect(maps.Values(m.logs)), future
}

// AbandonedFutures returns the future logs that are the only copy of their partition on this node. Resume, Delete and
// MarkStray treat them as the partition's log.
func (m *Manager) AbandonedFutures() []*Log {
	_, future := m.AllLogs()
	return slices.DeleteFunc(future, func(l *Log) bool {
		_, ok := m.Log(l.tp)
		return ok || len(m.futuresOf(l.tp)) > 1
	})
}

func (m *Manager) futuresOf(tp kafka.TopicPartition) []*Future {
	m.mu.RLock()
	defer m.mu.RUnlock()
	return slices.Clone(m.futures[tp])
}

func (m *Manager) forgetFuturesLocked(tp kafka.TopicPartition, which func(*Future) bool) {
	m.futures[tp] = slices.DeleteFunc(m.futures[tp], which)
	if len(m.futures[tp]) == 0 {
		delete(m.futures, tp)
	}
}

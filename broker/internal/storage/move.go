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
	"moldau.dev/moldau/internal/kafka"
)

// Destination returns the id of the log directory with that absolute path, if the partition could
// move there. Errors are LOG_DIR_NOT_FOUND, KAFKA_STORAGE_ERROR if it is offline, and
// INVALID_TOPIC_EXCEPTION if the topic's name is too long for the directory of a Future.
func (m *Manager) Destination(tp kafka.TopicPartition, path string) (kafka.UUID, error) {
	d, err := m.destination(tp, path)
	if err != nil {
		return kafka.UUID{}, err
	}
	return d.id, nil
}

func (m *Manager) destination(tp kafka.TopicPartition, path string) (*logDir, error) {
	if !strings.HasPrefix(transitName(tp, futureSuffix), tp.String()+".") {
		return nil, kafka.Errorf(kerr.InvalidTopicException, "the name of the topic is too long for a move between log directories: move the replica by way of another broker")
	}
	for _, d := range m.dirs {
		if absolute, err := filepath.Abs(d.path); err == nil && absolute == path {
			return d, d.offline()
		}
	}
	return nil, kafka.Errorf(kerr.LogDirNotFound, "%s is not among log.dirs: name one of them, by its absolute path", path)
}

// Move begins to move a partition's log to the log directory with that absolute path, and cancels
// a move to another one. It gives nil if the log is there, or on its way there. Errors are those of
// Destination, and KAFKA_STORAGE_ERROR if the disk is full. Nobody may delete or move the log, or
// promote its Future, meanwhile.
//
// Differs from Kafka: logs also move while a third log directory is offline.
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
	if err := current.ioError("move", current.syncNames()); err != nil { // A start must not find the copy alone.
		return nil, err
	}
	f, err := m.createFuture(d, current)
	if err != nil {
		return nil, err
	}
	if err := f.log.ioError("move", f.log.syncNames()); err != nil { // Nothing but the directory tells a start of the move.
		f.cancel()
		return nil, err
	}
	m.env.logger.Info("Moving a partition to another log directory", "partition", current.name, "from", current.dir.path, "to", d.path, "bytes", current.Size())
	return f, nil
}

func (m *Manager) createFuture(d *logDir, current *Log) (*Future, error) {
	m.creating.Lock()
	defer m.creating.Unlock()
	if err := current.usable(); err != nil {
		return nil, err
	}
	l, err := m.createIn(d, transitName(current.tp, futureSuffix), current.tp, current.TopicID())
	if err != nil {
		return nil, d.trouble(fmt.Errorf("move %v: %w", current.tp, err))
	}
	return m.addFuture(l, current), nil
}

func (m *Manager) loadFuture(d *logDir, tp kafka.TopicPartition, path string, k known) error {
	config := m.opts.ConfigFor(tp.Topic)
	k.complete = d.clean
	l, err := loadLog(d, tp, path, config, k)
	if damage := (*segment.CorruptError)(nil); errors.As(err, &damage) {
		l, err = keepDamaged(d, tp, path, config, k, err), nil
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

// resumeMove makes sense of the future logs of a partition that a start has found. One is kept: its
// move goes on if the partition has a log, else it becomes the log.
//
// Differs from Kafka: there a future log that is in the directory which the metadata names replaces
// the partition's log at a start, although it may lack the last records.
func (m *Manager) resumeMove(tp kafka.TopicPartition, topicID, dirID kafka.UUID) error {
	futures := m.futuresOf(tp)
	slices.SortFunc(futures, func(a, b *Future) int {
		return cmp.Or(cmp.Compare(b.log.LastEpoch(), a.log.LastEpoch()), cmp.Compare(b.log.LogEndOffset(), a.log.LogEndOffset()))
	})
	current, ok := m.Log(tp)
	var kept *Future
	for _, f := range futures {
		if kept != nil || f.log.TopicID().IsZero() || !f.log.IsOf(topicID) || ok && f.log.dir == current.dir {
			f.cancel()
			continue
		}
		kept, f.current = f, current
	}
	if kept == nil || ok {
		return nil
	}
	// Only if the log is nowhere has it made way for this one, which is complete then.
	if d := m.hiding(kafka.UnassignedDirectory); d != nil {
		return kafka.Errorf(kerr.KafkaStorageError, "%v was being moved, and its log may be in log directory %s, which is offline: "+
			"repair the disk and restart, or take it out of log.dirs", tp, d.path)
	}
	if _, err := m.pickDir(dirID); err != nil {
		return err
	}
	kept.mu.Lock()
	defer kept.mu.Unlock()
	kept.takePlace()
	return kept.log.Offline()
}

// Future returns the move of a partition that was created or resumed, nil if there is none.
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

// AllLogs returns the logs and the future logs as of one moment, in no order.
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

// AbandonedFutures returns the future logs that are all there is of their partitions. Resume, Delete and
// SetAside take them for the logs.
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
	if m.futures[tp] = slices.DeleteFunc(m.futures[tp], which); len(m.futures[tp]) == 0 {
		delete(m.futures, tp)
	}
}

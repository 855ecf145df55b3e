package storage

import (
	"path/filepath"
	"slices"

	"moldau.dev/moldau/broker/internal/storage/producerstate"
	"moldau.dev/moldau/internal/kafka"
)

// DirInfo describes one log directory.
type DirInfo struct {
	Path string
	// ID is the directory ID. It is zero if the directory was not formatted.
	ID kafka.UUID
	// Err is the error that took the directory offline, or nil if it is online.
	Err error
	// Cordoned indicates that the directory receives no new logs.
	Cordoned bool
	// TotalBytes and UsableBytes are the size and the free space of the file system, or -1 if unknown. UsableBytes is 0
	// while writes fail because the disk is full.
	TotalBytes, UsableBytes int64
	// Clean indicates that the last shutdown was clean. BrokerEpoch is the broker's epoch at that shutdown, or
	// checkpoint.NoBrokerEpoch if it is unknown.
	Clean bool
	// Recovered indicates that the directory held logs and was not shut down cleanly.
	Recovered   bool
	BrokerEpoch kafka.BrokerEpoch
}

// AbsolutePath returns the name of the directory in responses and metrics. As in Kafka, it is absolute even if log.dirs
// has a relative path.
func (d DirInfo) AbsolutePath() string {
	if absolute, err := filepath.Abs(d.Path); err == nil {
		return absolute
	}
	return d.Path
}

// OnlineDirs returns the paths of the log directories that are online, in the order in which they are configured.
func (m *Manager) OnlineDirs() (paths []string) {
	for _, d := range m.dirs {
		if d.err() == nil {
			paths = append(paths, d.path)
		}
	}
	return paths
}

// Dirs describes the log directories in the order in which they are configured.
func (m *Manager) Dirs() []DirInfo {
	infos := make([]DirInfo, len(m.dirs))
	for i, d := range m.dirs {
		infos[i] = DirInfo{
			Path:        d.path,
			ID:          d.id,
			Err:         d.err(),
			Cordoned:    d.cordoned.Load(),
			TotalBytes:  -1,
			UsableBytes: -1,
			Clean:       d.clean,
			Recovered:   d.recovered,
			BrokerEpoch: d.brokerEpoch,
		}
		if d.err() != nil {
			continue
		}
		if total, usable, err := m.env.fs.DiskUsage(d.path); err == nil {
			infos[i].TotalBytes = total
			infos[i].UsableBytes = usable
		}
		if d.isFull() {
			infos[i].UsableBytes = 0
		}
	}
	return infos
}

// Cordon makes the log directories with the given paths the only cordoned ones, and returns their IDs (KIP-1066). No
// log can be moved to a cordoned directory, and new logs are created there only if there is no alternative.
func (m *Manager) Cordon(paths []string) (ids []kafka.UUID) {
	for _, d := range m.dirs {
		cordoned := slices.ContainsFunc(paths, func(path string) bool {
			return filepath.Clean(path) == filepath.Clean(d.path)
		})
		if cordoned {
			ids = append(ids, d.id)
		}
		if d.cordoned.Swap(cordoned) != cordoned {
			m.env.logger.Info("The cordon of a log directory has changed", "dir", d.path, "cordoned", cordoned)
		}
	}
	return ids
}

// OpenFiles returns the number of log files that are currently open.
func (m *Manager) OpenFiles() int { return m.env.handles.NumOpen() }

// ActiveProducers returns the producers in the log's producer state, sorted by ID.
func (l *Log) ActiveProducers() []producerstate.Entry {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.producers.ActiveProducers()
}

// OpenTransactions returns the producers that have an open transaction in this log.
func (l *Log) OpenTransactions() []producerstate.Entry {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.producers.OpenTransactions()
}

// AbortedTxn is an aborted transaction. Consumers with isolation.level=read_committed skip its records.
type AbortedTxn = producerstate.AbortedTxn

// AbortedIn returns the aborted transactions that a consumer needs in order to filter a non-empty slice, starting at
// offset from. It returns OFFSET_OUT_OF_RANGE if retention has deleted the segment since the slice was read.
func (l *Log) AbortedIn(slice *Slice, from kafka.Offset) ([]AbortedTxn, error) {
	end, err := slice.AbortedEnd()
	if err != nil {
		return nil, l.readError(err)
	}
	all, err := l.CollectAborted(from, end)
	if err == nil && slice.SegmentBase < l.segmentList()[0].BaseOffset() {
		return nil, l.notOnDisk(from)
	}
	return all, err
}

// CollectAborted returns the aborted transactions that overlap the offset range [from, upTo). It returns none for
// offsets that have been deleted.
func (l *Log) CollectAborted(from, upTo kafka.Offset) ([]AbortedTxn, error) {
	all, err := l.abortedTxns(from, upTo)
	if err == nil {
		return all, nil
	}
	err = l.retryUnderLock(func() error {
		all, err = l.abortedTxns(from, upTo)
		return err
	})
	return all, err
}

func (l *Log) abortedTxns(from, upTo kafka.Offset) ([]AbortedTxn, error) {
	var all []AbortedTxn
	list := l.segmentList()
	for _, s := range list[floorSegmentIndex(list, from):] {
		found, done, err := s.CollectAborted(all, from, upTo)
		all = found
		if err != nil || done {
			return all, err
		}
	}
	return all, nil
}

// StartVerification prepares for checking with the transaction coordinator that a producer's transaction includes this
// partition (KIP-890).
func (l *Log) StartVerification(v producerstate.Verification) (producerstate.Guard, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.producers.StartVerification(v)
}

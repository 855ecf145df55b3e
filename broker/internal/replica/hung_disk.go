package replica

import (
	"maps"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"moldau.dev/moldau/broker/internal/storage"
	"moldau.dev/moldau/internal/kafka"
)

// A file operation on a disk that hangs cannot be canceled, and it often holds the lock of its log. Three things are
// shared between the replicas of all disks, and must not wait for such an operation (ADR 30):
//
//   - The goroutine that applies metadata. It runs each call that may need a disk through awaitDisk. If that call
//     fails, the change of the partition is postponed: the partition is offline, and is retried with the newest
//     metadata. The controller is not told that the log is lost, because it is not.
//   - The fetchers. The replicas of the other disks move to spare ones (see fetchers.fetcherFor).
//   - The connections of clients. Their requests for the hung disk fail at once (see Replica.checkDisk).
//
// Differs from Kafka: a broker keeps serving the partitions of its other log directories while one disk hangs. In
// Kafka, the request handlers, the fetchers and the metadata publisher all end up waiting for that disk.

const (
	// hangCheckInterval is how often awaitDisk checks whether a disk hangs.
	hangCheckInterval = 100 * time.Millisecond
	// otherDiskTimeout is how long awaitDisk waits while another disk than that of the log hangs. The call may be
	// waiting for a lock that all disks share.
	otherDiskTimeout = time.Second
)

// errDiskHangs is the error for a partition whose work would have to wait for a disk that hangs.
var errDiskHangs = kafka.Errorf(kerr.KafkaStorageError, "a disk of this broker does not respond")

// isDiskHang reports whether err is errDiskHangs, as opposed to any other KAFKA_STORAGE_ERROR.
func isDiskHang(err error) bool { return err == errDiskHangs } //nolint:errorlint // It is never wrapped.

// diskCall describes a call of package storage that may block on a disk.
type diskCall struct {
	partition kafka.TopicPartition
	// log is the log on which the call works, or nil if it is not known.
	log *storage.Log
	// isExclusive is true if the call opens, creates or deletes a log. Package storage runs one of these at a time.
	isExclusive bool
}

// postponedWork holds the work that waits for a disk that hangs. The zero value is ready to use.
type postponedWork struct {
	mu sync.Mutex // mu guards the fields below. No other lock is acquired while it is held.
	// abandoned holds the calls that still run, although their callers have stopped waiting for them. exclusive is the
	// number of these calls that open, create or delete a log.
	abandoned map[kafka.TopicPartition]bool
	exclusive int
	// deletions holds the topic IDs of the logs that have yet to be deleted.
	deletions map[kafka.TopicPartition]kafka.UUID
}

// mayStart reports whether a call could finish without waiting for an abandoned one. A partition's call must also not
// overtake its abandoned predecessor.
func (w *postponedWork) mayStart(c diskCall) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	waitsForTurn := c.isExclusive && w.exclusive > 0
	return !w.abandoned[c.partition] && !waitsForTurn
}

// abandon records that a call is running until finished is closed.
func (w *postponedWork) abandon(c diskCall, finished <-chan struct{}) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.abandoned == nil {
		w.abandoned = map[kafka.TopicPartition]bool{}
	}
	w.abandoned[c.partition] = true
	if c.isExclusive {
		w.exclusive++
	}
	go func() {
		<-finished
		w.mu.Lock()
		defer w.mu.Unlock()
		delete(w.abandoned, c.partition)
		if c.isExclusive {
			w.exclusive--
		}
	}()
}

// awaitDisk returns the results of call. It returns errDiskHangs instead if the call has to wait for a disk that hangs.
// The call may then still run later, so it must be safe to repeat. The caller must hold m.applyMu.
func (m *Manager) awaitDisk[T any](c diskCall, call func() (T, error)) (T, error) {
	var none, result T
	var err error
	isOwnDiskHung := func() bool { return c.log != nil && c.log.IsHung() }
	if isOwnDiskHung() || !m.postponed.mayStart(c) {
		return none, errDiskHangs
	}
	finished := make(chan struct{})
	go func() {
		defer close(finished)
		result, err = call()
	}()
	for waited := hangCheckInterval; ; waited += hangCheckInterval {
		select {
		case <-finished:
			return result, err
		case <-time.After(hangCheckInterval):
		}
		hung, _ := m.options.Logs.CountHungDirs()
		mayWaitForOtherDisk := hung > 0 && waited >= otherDiskTimeout
		if isOwnDiskHung() || mayWaitForOtherDisk {
			m.postponed.abandon(c, finished)
			return none, errDiskHangs
		}
	}
}

// suspend takes the replica out of service, because it cannot begin a new leader epoch yet. Its next update does so.
func (r *Replica) suspend(wakeups *fetchWakeups) {
	r.isSuspended.Store(true)
	r.mu.Lock()
	r.core.Suspend()
	r.mu.Unlock()
	r.stopFetching()
	r.wakeAll(wakeups)
}

// checkDisk returns KAFKA_STORAGE_ERROR if the replica's disk hangs, and another disk works. A request would otherwise
// block its connection, and with it the client's requests for the other disk.
func (r *Replica) checkDisk() error {
	if !r.Log().IsHung() {
		return nil
	}
	if _, working := r.manager.options.Logs.CountHungDirs(); working == 0 {
		return nil
	}
	return errDiskHangs
}

// scheduleDeletion makes finishDeletion delete the log of a partition. A later topic with the same name gets no log
// until then, so only the first deletion counts.
func (w *postponedWork) scheduleDeletion(tp kafka.TopicPartition, topicID kafka.UUID) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.deletions == nil {
		w.deletions = map[kafka.TopicPartition]kafka.UUID{}
	}
	if _, isScheduled := w.deletions[tp]; !isScheduled {
		w.deletions[tp] = topicID
	}
}

func (w *postponedWork) allDeletions() map[kafka.TopicPartition]kafka.UUID {
	w.mu.Lock()
	defer w.mu.Unlock()
	return maps.Clone(w.deletions)
}

// finishDeletion carries out the scheduled deletion of a partition's log, if there is one. It returns only nil or
// errDiskHangs, after which the deletion is retried. The caller must hold m.applyMu.
func (m *Manager) finishDeletion(tp kafka.TopicPartition) error {
	w, logs := &m.postponed, m.options.Logs
	w.mu.Lock()
	topicID, isScheduled := w.deletions[tp]
	w.mu.Unlock()
	if !isScheduled {
		return nil
	}
	log, _ := logs.Log(tp)
	_, err := m.awaitDisk(diskCall{partition: tp, log: log, isExclusive: true}, func() (struct{}, error) {
		if log, ok := logs.Log(tp); ok && !log.MatchesTopicID(topicID) {
			return struct{}{}, nil
		}
		if err := logs.Delete(tp); err != nil {
			m.options.Logger.Error("Failed to delete the log of a removed partition",
				"partition", tp.String(), "error", err)
		}
		return struct{}{}, nil
	})
	if err != nil {
		m.offline.wake.notify()
		return err
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	delete(w.deletions, tp)
	return nil
}

// SetHungDirs tells the manager which log directories hang, by their clean paths. It does not block.
func (m *Manager) SetHungDirs(paths []string) {
	if m.options.Logs.SetHungDirs(paths) {
		m.hangsChanged.notify()
	}
}

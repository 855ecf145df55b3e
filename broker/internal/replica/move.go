package replica

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"golang.org/x/sync/errgroup"

	"moldau.dev/moldau/broker/internal/storage"
	"moldau.dev/moldau/internal/base/admission"
	"moldau.dev/moldau/internal/base/atomicptr"
	"moldau.dev/moldau/internal/base/pause"
	"moldau.dev/moldau/internal/kafka"
)

// move moves a replica to another log directory of this node (KIP-113). The log is copied to a future log while it
// stays in use, on a leader or a follower. When the future log has caught up, the new directory is reported to the
// controller, and only then are the logs swapped. Otherwise a restart could look for the log in the old directory, find
// nothing, and create an empty log (KIP-858).
//
// The equivalent in Apache Kafka is ReplicaAlterLogDirsThread.
type move struct {
	replica *Replica
	future  *storage.Future
}

// moves queues the moves of replicas between log directories that have not started yet.
type moves struct {
	mu      sync.Mutex // mu guards the fields below. No other lock is acquired while it is held.
	waiting []move
	// preferred holds the log directories that AlterReplicaLogDirs requests have chosen for replicas that this node
	// does not host yet.
	preferred map[kafka.TopicPartition]string
	wake      wakeSignal
}

func newMoves() *moves {
	return &moves{preferred: map[kafka.TopicPartition]string{}, wake: newWakeSignal()}
}

// add queues the move of a replica to another log directory, and replaces any queued move of the same partition.
func (ms *moves) add(mv move) {
	ms.mu.Lock()
	defer ms.mu.Unlock()
	ms.waiting = append(slices.DeleteFunc(ms.waiting, func(other move) bool {
		return other.replica.TopicPartition() == mv.replica.TopicPartition()
	}), mv)
	ms.wake.notify()
}

func (ms *moves) take() []move {
	ms.mu.Lock()
	defer ms.mu.Unlock()
	taken := ms.waiting
	ms.waiting = nil
	return taken
}

// maxPreferred limits how many AlterReplicaLogDirs destinations are stored for replicas that this node does not host
// yet, and may never host. At the limit, an arbitrary entry is dropped. The client can repeat its request once the
// replica exists.
const maxPreferred = 100_000

func (ms *moves) setPreferredDir(tp kafka.TopicPartition, dir string) {
	ms.mu.Lock()
	defer ms.mu.Unlock()
	for other := range ms.preferred {
		if len(ms.preferred) < maxPreferred {
			break
		}
		delete(ms.preferred, other)
	}
	ms.preferred[tp] = dir
}

// dirForNewReplica returns the log directory for a new replica. A directory requested with AlterLogDir takes precedence
// over the directory assigned in the metadata.
func (m *Manager) dirForNewReplica(tp kafka.TopicPartition, assigned kafka.UUID) kafka.UUID {
	m.moves.mu.Lock()
	dir, ok := m.moves.preferred[tp]
	delete(m.moves.preferred, tp)
	m.moves.mu.Unlock()
	if ok {
		if id, err := m.options.Logs.Destination(tp, dir); err == nil {
			return id
		}
	}
	return assigned
}

// AlterLogDir starts moving a replica to the log directory with the given absolute path, and cancels any other move of
// the replica. If this node does not host the replica, AlterLogDir returns REPLICA_NOT_AVAILABLE or
// UNKNOWN_TOPIC_OR_PARTITION, and the replica is created in that directory if it is assigned later. It returns
// KAFKA_STORAGE_ERROR while a disk hangs. Other errors come from storage.Manager.Move.
func (m *Manager) AlterLogDir(tp kafka.TopicPartition, dir string) error {
	if _, err := m.options.Logs.Destination(tp, dir); err != nil {
		return err
	}
	m.applyMu.Lock()
	defer m.applyMu.Unlock()
	r, err := m.Replica(tp)
	switch {
	case IsStorageError(err):
		return err
	case err != nil:
		m.moves.setPreferredDir(tp, dir)
		if errors.Is(err, kerr.NotLeaderForPartition) {
			return kerr.ReplicaNotAvailable
		}
		return err
	}
	if hung, _ := m.options.Logs.CountHungDirs(); hung > 0 {
		return errDiskHangs
	}
	_, err = m.awaitDisk(diskCall{partition: tp, log: r.Log(), isExclusive: true}, func() (struct{}, error) {
		// Hold the replica's write lock, so that an earlier move to another log directory cannot replace the log
		// concurrently.
		return struct{}{}, r.writeLog(func(*storage.Log) error {
			future, err := m.options.Logs.Move(tp, dir)
			if future != nil {
				m.moves.add(move{r, future})
			}
			return err
		})
	})
	return err
}

// runMoves moves the queued replicas to their new log directories, at most AlterLogDirsThreads at a time, until ctx is
// done.
func (m *Manager) runMoves(ctx context.Context) error {
	var running errgroup.Group
	running.SetLimit(max(m.options.AlterLogDirsThreads, 1))
	for {
		select {
		case <-ctx.Done():
			return running.Wait()
		case <-m.moves.wake:
		}
		for _, mv := range m.moves.take() {
			running.Go(func() error {
				mv.run(ctx)
				return nil
			})
		}
	}
}

// run moves a replica to its new log directory, and retries until it succeeds or fails permanently. If ctx is done
// first, the move resumes after the broker restarts.
func (mv move) run(ctx context.Context) {
	for {
		err := mv.try(ctx)
		if err == nil || ctx.Err() != nil || !mv.future.HandleError(err) ||
			pause.For(ctx, offlineRetryInterval) != nil {
			return
		}
	}
}

// assignmentPollInterval is how often a move between log directories checks whether the cluster metadata assigns the
// replica to the destination directory.
const assignmentPollInterval = 20 * time.Millisecond

func (mv move) try(ctx context.Context) error {
	if err := mv.catchUp(ctx); err != nil {
		return err
	}
	if err := mv.future.Sync(ctx); err != nil {
		// Sync the future log now, while producers are not blocked, because its first sync covers all records and may
		// take a long time.
		return err
	}
	m := mv.replica.manager
	if m.Image().MetadataVersion().DirectoriesSupported() {
		m.assignments.announceMove(mv)
		defer m.assignments.withdrawMove(mv)
	}
	for known := false; !known; known = mv.isAssigned() {
		_ = pause.For(ctx, assignmentPollInterval)
		if err := mv.catchUp(ctx); err != nil {
			return err
		}
	}
	err := mv.future.Sync(ctx)
	if err != nil {
		// Sync the future log again, so that little is left to sync during the final switch to it, which blocks
		// producers.
		return err
	}
	if err := mv.replaceLog(ctx); err != nil {
		return err
	}
	mv.replica.recheckWaiters()
	return nil
}

// catchUp copies records from the current log to the future log, within the throttle for log directory moves. It
// returns when the future log has caught up, although producers may have appended more records since.
func (mv move) catchUp(ctx context.Context) error {
	throttle := mv.replica.manager.throttles.alterLogDirs
	var backlog admission.Backlog
	for ctx.Err() == nil {
		if err := mv.future.Err(); err != nil {
			return err
		}
		if wait := throttle.delay(); wait > 0 && mv.future.Lag() > 0 {
			_ = pause.For(ctx, wait)
			continue
		}
		work := mv.replica.manager.options.Admission.Begin(admission.Move)
		size, caughtUp, err := mv.future.Copy()
		// A pause after the last copy would add to the records that are copied while producers are blocked.
		work.IsUrgent = caughtUp || backlog.Update(mv.future.Lag())
		work.End(ctx)
		throttle.record(size)
		if caughtUp || err != nil {
			return err
		}
	}
	return ctx.Err()
}

// isAssigned reports whether the cluster metadata already assigns the replica to the destination log directory. It also
// returns true if the metadata.version is too old to store directory assignments.
func (mv move) isAssigned() bool {
	m := mv.replica.manager
	image := m.Image()
	p := image.Partition(mv.replica.TopicPartition())
	if p == nil {
		return false
	}
	dir, _ := p.Directory(m.options.NodeID)
	return dir == mv.future.Log().DirectoryID() || !image.MetadataVersion().DirectoriesSupported()
}

// replaceLog makes the future log the replica's current log. It blocks appends but not reads, and reads in progress
// finish on the old log.
func (mv move) replaceLog(ctx context.Context) error {
	r, next := mv.replica, mv.future.Log()
	r.writeMu.Lock()
	defer r.writeMu.Unlock()
	if err := mv.future.Promote(ctx); err != nil {
		return err
	}
	next.OnChange(r.recheckWaiters)
	// Recreate the moldau.lossless marker file if it is needed, because the new log directory does not have it.
	defer r.manager.lossless.enqueueIfStale(r)
	r.mu.Lock() // Hold the lock so that the high watermark cannot change while the future log replaces the current log.
	defer r.mu.Unlock()
	next.SetHighWatermark(r.Log().HighWatermark())
	next.InheritHolds(r.Log())
	atomicptr.Store(&r.log, next)
	return nil
}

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
	"moldau.dev/moldau/internal/base/pause"
	"moldau.dev/moldau/internal/kafka"
)

// move takes a replica to another log directory of this node (KIP-113). The log is copied while
// it is used, whoever leads. When the copy has caught up the controller is told of the new
// directory, and only then the logs change places: a start must not look for the records in the
// old one, find none, and begin empty (KIP-858).
//
// In Apache Kafka: ReplicaAlterLogDirsThread.
type move struct {
	replica *Replica
	future  *storage.Future
}

// moves are those that have not begun.
type moves struct {
	mu      sync.Mutex // Guards the fields below; leaf lock.
	waiting []move
	// preferred are the log directories of replicas that are not here yet.
	preferred map[kafka.TopicPartition]string
	wake      chan struct{} // Capacity 1: something waits.
}

func newMoves() *moves {
	return &moves{preferred: map[kafka.TopicPartition]string{}, wake: make(chan struct{}, 1)}
}

// add takes the place of an earlier move of the partition.
func (ms *moves) add(mv move) {
	ms.mu.Lock()
	defer ms.mu.Unlock()
	ms.waiting = append(slices.DeleteFunc(ms.waiting, func(other move) bool { return other.replica.TopicPartition() == mv.replica.TopicPartition() }), mv)
	select {
	case ms.wake <- struct{}{}:
	default:
	}
}

func (ms *moves) take() []move {
	ms.mu.Lock()
	defer ms.mu.Unlock()
	taken := ms.waiting
	ms.waiting = nil
	return taken
}

// maxPreferred bounds the wishes for replicas that may never come. Beyond it any one is forgotten:
// who means it asks again when the replica is there.
const maxPreferred = 100_000

func (ms *moves) prefer(tp kafka.TopicPartition, dir string) {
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

// dirOfNew returns the log directory of a new replica: the one that somebody has asked for, or else
// the one that the metadata has.
func (m *Manager) dirOfNew(tp kafka.TopicPartition, assigned kafka.UUID) kafka.UUID {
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

// AlterLogDir has a replica move to the log directory with that absolute path, and no longer to
// another one. One that is not here (REPLICA_NOT_AVAILABLE, UNKNOWN_TOPIC_OR_PARTITION) is created
// there when it comes. Other errors are those of storage.Manager.Move.
func (m *Manager) AlterLogDir(tp kafka.TopicPartition, dir string) error {
	if _, err := m.options.Logs.Destination(tp, dir); err != nil {
		return err
	}
	m.applying.Lock()
	defer m.applying.Unlock()
	r, err := m.Replica(tp)
	switch {
	case StorageError(err):
		return err
	case err != nil:
		m.moves.prefer(tp, dir)
		if errors.Is(err, kerr.NotLeaderForPartition) {
			return kerr.ReplicaNotAvailable
		}
		return err
	}
	return r.write(func(*storage.Log) error { // An earlier move is not to end just now.
		future, err := m.options.Logs.Move(tp, dir)
		if future != nil {
			m.moves.add(move{r, future})
		}
		return err
	})
}

// runMoves carries moves out, some at a time, until ctx ends.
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

// run tries until the move has ended, one way or the other. The next start goes on with it if ctx
// ends before.
func (mv move) run(ctx context.Context) {
	for {
		err := mv.try(ctx)
		if err == nil || ctx.Err() != nil || !mv.future.Survives(err) || pause.For(ctx, offlineRetry) != nil {
			return
		}
	}
}

// assignmentPoll is how often a move looks whether the metadata has its directory.
const assignmentPoll = 20 * time.Millisecond

func (mv move) try(ctx context.Context) error {
	if err := mv.catchUp(ctx); err != nil {
		return err
	}
	if err := mv.future.Sync(ctx); err != nil { // Of all there is, which may take long.
		return err
	}
	m := mv.replica.manager
	if m.Image().MetadataVersion().DirectoriesSupported() {
		m.assignments.announce(mv)
		defer m.assignments.withdraw(mv)
	}
	for known := false; !known; known = mv.isAssigned() {
		_ = pause.For(ctx, assignmentPoll)
		if err := mv.catchUp(ctx); err != nil {
			return err
		}
	}
	if err := mv.future.Sync(ctx); err != nil { // So that little is left for when producers wait.
		return err
	}
	if err := mv.replaceLog(ctx); err != nil {
		return err
	}
	mv.replica.reconsider()
	return nil
}

// catchUp copies, as fast as the quota allows, until the copy has all that the log had a moment ago.
func (mv move) catchUp(ctx context.Context) error {
	throttle := mv.replica.manager.throttles.alterLogDirs
	for ctx.Err() == nil {
		if err := mv.future.Err(); err != nil {
			return err
		}
		if wait := throttle.wait(); wait > 0 && mv.future.Lag() > 0 {
			_ = pause.For(ctx, wait)
			continue
		}
		size, caughtUp, err := mv.future.Copy()
		throttle.record(size)
		if caughtUp || err != nil {
			return err
		}
	}
	return ctx.Err()
}

// isAssigned reports whether the metadata has the replica in the new directory, or knows of none.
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

// replaceLog makes the copy the replica's log. Readers go on meanwhile, and those who have the old
// log in hand finish with it.
func (mv move) replaceLog(ctx context.Context) error {
	r, next := mv.replica, mv.future.Log()
	r.writing.Lock()
	defer r.writing.Unlock()
	if err := mv.future.Promote(ctx); err != nil {
		return err
	}
	next.OnDurableEnd(r.reconsider)
	defer r.manager.lossless.check(r) // The copy has no mark yet.
	r.mu.Lock()                       // The high watermark moves under it.
	defer r.mu.Unlock()
	next.SetHighWatermark(r.Log().HighWatermark())
	r.log.Store(next)
	return nil
}

package delay

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"sync"
	"time"

	"moldau.dev/moldau/broker/internal/delay/schedule"
	"moldau.dev/moldau/broker/internal/replica"
	"moldau.dev/moldau/broker/internal/storage"
	"moldau.dev/moldau/broker/internal/storage/producerstate"
	"moldau.dev/moldau/internal/base/atomicptr"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/record"
	"moldau.dev/moldau/internal/streams/localstore"
)

// IndexDir is the name of the indexes' directory in a log directory.
const IndexDir = ".delay-index"

const (
	indexHint = "check the disk; to rebuild the index, stop the broker and delete " + IndexDir + " in its log directory"
	// readBytes is the size of one read of the log, and commitBytes is the size of the buffered changes at which
	// the index commits them.
	readBytes   = 512 << 10
	commitBytes = 4 << 20
	// minFollowerRetention is the lowest delete.retention.ms with which a follower reads the object store.
	minFollowerRetention = time.Hour
)

// errNotOnDisk means that a follower cannot build its index, and must do so when it becomes the leader.
var errNotOnDisk = errors.New("the first records of the partition are only in the object store")

// index keeps a schedule in step with a replica's log. One goroutine calls advance.
type index struct {
	service *Service
	replica *replica.Replica
	name    kafka.TopicPartition
	// position is that of the last commit, for readers that must not wait for mu.
	position atomicptr.Of[schedule.Position]
	// emptyAt is the last time at which this process has seen the index empty, and emptyIn is the leader epoch then.
	emptyAt time.Time
	emptyIn kafka.LeaderEpoch
	// mustRebuild is set if the stored index must be discarded.
	mustRebuild bool

	mu       sync.Mutex // mu guards the fields below, which are nil while the index is closed.
	store    localstore.Store
	schedule *schedule.Schedule
}

// view calls read with the schedule. If it returns an error, the caller must discard what it has read.
func (x *index) view(read func(*schedule.Schedule)) error {
	x.mu.Lock()
	defer x.mu.Unlock()
	if x.schedule == nil {
		return errors.New("the index is not loaded")
	}
	read(x.schedule)
	return x.store.Err()
}

func (x *index) closeLocked() {
	if x.store != nil {
		x.store.Close()
	}
	x.store = nil
	x.schedule = nil
	atomicptr.Store(&x.position, &schedule.Position{})
}

// openLocked makes sure that the index is open, and contains a prefix of the log.
func (x *index) openLocked(log *storage.Log) (err error) {
	if x.store != nil && x.store.Err() != nil {
		x.closeLocked()
		x.mustRebuild = true
	}
	if x.store == nil {
		if x.store, err = x.service.openStore(fmt.Sprint(x.replica.TopicID(), "-", x.name.Partition)); err != nil {
			return err
		}
		x.schedule, err = schedule.Open(x.store)
		// Compaction may have removed tombstones that the index has lost in a crash.
		mayLackTombstones := func() bool { return 0 < x.schedule.Next && x.schedule.Next < log.FirstDirtyOffset() }
		x.mustRebuild = x.mustRebuild || err != nil || mayLackTombstones()
	}
	if x.mustRebuild || !x.matches(log) {
		x.service.opts.Logger.Info("Rebuilding the index of a delay topic from its log", "partition", x.name.String())
		log.Hold(storage.Index, 0)
		if err = x.store.Clear(); err == nil {
			x.schedule, err = schedule.Open(x.store)
		}
		x.mustRebuild = err != nil
	}
	return err
}

// matches reports whether applying the rest of the log to the index leads to the right state.
func (x *index) matches(log *storage.Log) bool {
	at := x.schedule.Position
	epoch, _ := log.EpochForOffset(at.Next - 1)
	switch {
	case at.Next == 0:
		return true
	case at.Next < log.LogStartOffset(), at.Next > log.LogEndOffset(), epoch != at.Epoch:
		return false
	}
	return at.Next >= log.LocalLogStartOffset() || x.mayReadTier(log)
}

// mayReadTier reports whether the object store still has the tombstones of the records in the index. The leader
// compacts the records there. It waits for its own index, but for a follower only for delete.retention.ms.
func (x *index) mayReadTier(log *storage.Log) bool {
	_, epoch, isLeader := x.replica.Leadership()
	retentionMs := log.Config().DeleteRetentionMs
	if x.emptyAt.IsZero() {
		return false
	}
	if isLeader && epoch == x.emptyIn {
		return true
	}
	return retentionMs >= minFollowerRetention.Milliseconds() && time.Since(x.emptyAt).Milliseconds() < retentionMs/2
}

// advance applies some of the records below the last stable offset, and reports whether it has made progress.
func (x *index) advance(ctx context.Context) (hasAdvanced bool, err error) {
	select {
	case x.service.indexing <- struct{}{}:
		defer func() { <-x.service.indexing }()
	case <-ctx.Done():
		return false, ctx.Err()
	}
	x.mu.Lock()
	defer x.mu.Unlock()
	log := x.replica.Log()
	generation := log.Generation()
	if err := x.openLocked(log); err != nil {
		x.closeLocked()
		return false, fmt.Errorf("the index cannot be opened: %w: %s", err, indexHint)
	}
	if x.schedule.Next == 0 {
		atomicptr.Store(&x.position, &schedule.Position{})
		x.emptyAt = time.Now()
		_, x.emptyIn, _ = x.replica.Leadership()
		if log.HasOffloaded() && !x.mayReadTier(log) {
			log.Hold(storage.Index, log.LastStableOffset()) // Otherwise the follower would never offload again.
			return false, errNotOnDisk
		}
		log.Hold(storage.Index, 0)
	}
	end := log.LastStableOffset()
	if x.schedule.Next < end {
		hasAdvanced, err = x.readLocked(log, generation, end)
		if !hasAdvanced {
			return false, err
		}
	}
	atomicptr.Store(&x.position, new(x.schedule.Position))
	log.Hold(storage.Index, x.schedule.Next)
	return hasAdvanced, nil
}

func (x *index) readLocked(log *storage.Log, generation storage.Generation, end kafka.Offset) (bool, error) {
	got, err := x.replica.ReadStable(max(x.schedule.Next, log.LogStartOffset()), end, readBytes)
	if err != nil || got.Pending {
		return false, err
	}
	data, err := got.Records.ReadAll(nil)
	got.Records.Release()
	if err != nil {
		return false, err
	}
	next, err := x.applyLocked(data, got.Aborted)
	next = cmp.Or(next, end) // If there is no batch, compaction has removed the remaining ones.
	epoch, _ := log.EpochForOffset(next - 1)
	if err == nil && x.replica.Log().Generation() != generation {
		err = errors.New("the log was truncated during a read")
	}
	if err == nil {
		err = x.schedule.Commit(next, epoch)
	}
	if x.store.Err() != nil {
		return false, fmt.Errorf("the index has failed: %w: %s", x.store.Err(), indexHint)
	}
	if err != nil {
		x.closeLocked() // This discards the uncommitted changes.
	}
	return err == nil, err
}

// applyLocked applies some batches, and returns the offset after them, or 0 if data is empty.
func (x *index) applyLocked(data []byte, aborted []producerstate.AbortedTxn) (next kafka.Offset, _ error) {
	size := 0
	for b, err := range record.Batches(data) {
		isPartialTail := next > 0 && errors.Is(err, io.ErrUnexpectedEOF)
		if size >= commitBytes || isPartialTail {
			break
		}
		if err != nil {
			return 0, err
		}
		next = b.NextOffset()
		switch {
		case b.IsControl(), b.IsTransactional() && producerstate.IsAborted(aborted, b.ProducerID(), b.BaseOffset()):
			continue
		}
		n, err := x.schedule.Apply(b)
		if err != nil {
			return 0, err
		}
		size += n
	}
	return next, nil
}

package storage

import (
	"fmt"
	"math/rand/v2"
	"sync"
	"sync/atomic"

	"github.com/twmb/franz-go/pkg/kerr"

	"moldau.dev/moldau/broker/internal/storage/leaderepoch"
	"moldau.dev/moldau/broker/internal/storage/producerstate"
	"moldau.dev/moldau/broker/internal/storage/segment"
	"moldau.dev/moldau/internal/base/invariant"
	"moldau.dev/moldau/internal/base/vfs"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/config"
)

// Log is the log of one partition on this node. It is safe for concurrent use.
type Log struct {
	tp   kafka.TopicPartition
	name string // tp as text.
	dir  *logDir
	path *segment.Dir
	// damage is set from the beginning if the files are not what was written.
	damage error

	settings atomic.Pointer[settings]
	jitterMs atomic.Int64 // Subtracted from segment.ms for the active segment.
	topicID  atomic.Pointer[kafka.UUID]

	// Offsets that readers load without the lock; they change under it.
	logStart      atomic.Int64
	logEnd        atomic.Int64
	highWatermark atomic.Int64
	// unstable are the transactions that are open, or complete but for their markers
	// being replicated.
	unstable atomic.Pointer[producerstate.Unstable]
	// recovery is the recovery point: everything below is on disk.
	recovery atomic.Int64
	// cleaned is the offset up to which the log is compacted, 0 if it never was.
	cleaned atomic.Int64

	// segments is the list in order of offsets, never empty; replaced as a whole.
	segments atomic.Pointer[[]*segment.Segment]
	// truncations counts the beginnings and ends of truncations: odd while one is not
	// finished, also after an error.
	truncations atomic.Uint32
	// finishing is held while a truncation is finished, while files leave that it could
	// create again, while those of a cleaned segment get or change their names, and while the
	// directory of a log in use is renamed; above mu.
	finishing sync.Mutex
	// truncated are segments that a truncation has taken out of the list, and whose files are
	// still there; guarded by mu before truncations is odd, and by finishing then.
	truncated []*segment.Segment
	// leaving are segments that retention has taken out of the list, and whose files a full disk
	// has kept under their names; guarded by finishing.
	leaving []*segment.Segment
	// swaps says that a cleaning has begun since the log was opened; it is set under mu.
	swaps atomic.Bool
	// inTransit is a cleaned segment whose files wait for finishSwap; guarded by finishing.
	inTransit *segment.Cleaned
	// closed is set when the log is closed or deleted, deleted with the latter.
	closed, deleted atomic.Bool
	// future says that the log is that of a Future: it starts where the one does that it copies.
	future atomic.Bool
	// lossless is set while the directory may hold LosslessFile. See Log.IsLossless.
	lossless atomic.Bool

	mu        sync.Mutex // Guards what follows and all changes; below Manager.mu.
	producers *producerstate.Manager
	epochs    *leaderepoch.Cache // Has its own lock.
	// leaderEpoch is the newest one that the replica was told of: appends for older
	// ones come too late.
	leaderEpoch kafka.LeaderEpoch
	// settledSnapshot is the offset of the producer snapshot that was taken when
	// the log became idle, -1 without one.
	settledSnapshot kafka.Offset

	// names says whether the names in the directory are durable, directory whether its own is,
	// with partition.metadata.
	names, folder vfs.Mark
	lastFlush     atomic.Int64 // When the log was synced, or opened, ms.
	// settledEnd is the log end offset that the checkpointing task saw last.
	settledEnd atomic.Int64

	// retentionAsked says that there may be segments to delete that cannot wait for the next
	// look at all logs.
	retentionAsked atomic.Bool

	commit groupCommit

	// checkpointed is the recovery point in the directory's checkpoint file, checkpointedStart
	// the log start offset and checkpointedCleaned the cleaner's; guarded by logDir.checkpointing.
	checkpointed, checkpointedStart, checkpointedCleaned kafka.Offset
}

// TopicPartition names the partition.
func (l *Log) TopicPartition() kafka.TopicPartition { return l.tp }

// TopicID is the id of the topic, zero if it is not known.
func (l *Log) TopicID() kafka.UUID {
	if id := l.topicID.Load(); id != nil {
		return *id
	}
	return kafka.UUID{}
}

// Dir is the path of the partition's directory.
func (l *Log) Dir() string { return l.path.Path() }

// LogDir is the path of the log directory that holds the directory.
func (l *Log) LogDir() string { return l.dir.path }

// DirectoryID is the id of the log directory, zero if it has none.
func (l *Log) DirectoryID() kafka.UUID { return l.dir.id }

// Offline is KAFKA_STORAGE_ERROR if the log is damaged or its directory has failed, else
// nil.
func (l *Log) Offline() error {
	if l.damage != nil {
		return kafka.Errorf(kerr.KafkaStorageError, "the log of %v is damaged: %v", l.tp, l.damage)
	}
	return l.dir.offline()
}

// Config is the topic's configuration.
func (l *Log) Config() *config.Topic { return l.settings.Load().config }

// UpdateConfig replaces the topic's configuration. It holds for the appends that
// begin from then on, and for what is on disk.
func (l *Log) UpdateConfig(c *config.Topic) {
	s := l.dir.env.settingsFor(c)
	old := l.settings.Swap(s)
	if old == nil || old.timedFlush() != s.timedFlush() {
		switch {
		case s.timedFlush():
			l.dir.env.timedFlushes.Add(1)
		case old != nil:
			l.dir.env.timedFlushes.Add(-1)
		}
	}
	jitter := int64(0)
	if c.SegmentJitterMs > 0 {
		jitter = rand.Int64N(min(c.SegmentJitterMs, max(c.SegmentMs, 1)))
	}
	l.jitterMs.Store(jitter)
	if old != nil {
		l.syncIfDue()
		if was := old.config; was.RetentionMs != c.RetentionMs || was.RetentionBytes != c.RetentionBytes || was.Cleanup != c.Cleanup {
			l.askRetention()
		}
	}
}

// limitsLocked returns the segment's limits with this log's jitter.
func (l *Log) limitsLocked() segment.Limits {
	limits := l.settings.Load().limits
	limits.SegmentMs -= l.jitterMs.Load()
	limits.OwnerPreallocates = l.dir.env.mayRoll != nil
	return limits
}

// list returns the segments; the caller must not change the slice.
func (l *Log) list() []*segment.Segment { return *l.segments.Load() }

// active is the segment that is appended to.
func (l *Log) active() *segment.Segment {
	list := l.list()
	return list[len(list)-1]
}

// Size is the size of all segments in bytes, without the indexes.
func (l *Log) Size() int64 {
	var n int64
	for _, s := range l.list() {
		n += s.Size()
	}
	return n
}

// SegmentInfo describes one segment.
type SegmentInfo struct {
	BaseOffset kafka.Offset
	NextOffset kafka.Offset
	Size       int64
	Path       string
}

// Segments describes the segments in order.
func (l *Log) Segments() []SegmentInfo {
	list := l.list()
	infos := make([]SegmentInfo, len(list))
	for i, s := range list {
		infos[i] = SegmentInfo{BaseOffset: s.BaseOffset(), NextOffset: s.NextOffset(), Size: s.Size(), Path: s.Path()}
	}
	return infos
}

func (l *Log) String() string {
	return fmt.Sprintf("Log(%s, start=%d, high watermark=%d, end=%d)", l.Dir(), l.LogStartOffset(), l.HighWatermark(), l.LogEndOffset())
}

// checkLocked asserts what always holds; called at the end of each change.
func (l *Log) checkLocked() {
	start, high, end := l.LogStartOffset(), l.HighWatermark(), l.LogEndOffset()
	invariant.Assert(start <= high && high <= end, "%v: log start offset %d <= high watermark %d <= log end offset %d", l.tp, start, high, end)
	invariant.Assert(l.RecoveryPoint() <= end, "%v: recovery point %d <= log end offset %d", l.tp, l.RecoveryPoint(), end)
}

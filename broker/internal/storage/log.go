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
	"moldau.dev/moldau/internal/base/atomicptr"
	"moldau.dev/moldau/internal/base/invariant"
	"moldau.dev/moldau/internal/base/vfs"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/config"
)

// Log is the log of one partition on this node. It is safe for concurrent use.
type Log struct {
	tp   kafka.TopicPartition
	name string // name is tp formatted as a string.
	dir  *logDir
	path *segment.Dir
	// damage is set when the log is opened if its files are corrupt or incomplete. It never changes.
	damage error

	settings atomicptr.Of[settings]
	jitterMs atomic.Int64 // jitterMs is subtracted from segment.ms for the active segment.
	topicID  atomicptr.Of[kafka.UUID]

	// The log start offset, log end offset and high watermark can be read without a lock. They are changed while mu is
	// held, except by SetHighWatermark.
	logStart      atomic.Int64
	logEnd        atomic.Int64
	highWatermark atomic.Int64
	// unstable holds the transactions that are open, or whose markers are not yet replicated.
	unstable atomicptr.Of[producerstate.Unstable]
	// recovery is the recovery point. All records below it are on disk.
	recovery atomic.Int64
	// cleaned is the offset up to which the log is compacted, or 0 if it has never been compacted.
	cleaned atomic.Int64

	holds holds
	// pastStable is guarded by mu.
	pastStable pastStable
	// segments is the list of segments in offset order. It is never empty and is updated by copy-on-write.
	segments atomicptr.Of[[]*segment.Segment]
	// truncations is incremented at the start and at the end of each truncation. It is odd while a truncation is
	// unfinished, which includes a truncation that failed.
	truncations atomic.Uint32
	// fileOpsMu serializes the operations that remove or rename the log's files: finishing a truncation, deleting
	// segments, creating or swapping in a cleaned segment, and renaming the partition directory. It is acquired before
	// mu.
	fileOpsMu sync.Mutex
	// truncated holds the segments that a truncation has removed from the log but whose files still exist. It is
	// guarded by fileOpsMu while a truncation is in progress (the truncations counter is odd), and by mu otherwise.
	truncated []*segment.Segment
	// pendingRemoval holds the segments that have left the list and must be removed in order (see removePending).
	// It is guarded by fileOpsMu.
	pendingRemoval []*segment.Segment
	// cleaningStarted indicates that a compaction pass has started since the log was opened. It is set while mu is
	// held.
	cleaningStarted atomic.Bool
	// rewriting is true while a compaction pass or a repair runs. Only one of them may write new segments at a time.
	rewriting atomic.Bool
	// replacing is true while Manager.ReplaceRecords runs. A Future copies no records meanwhile.
	replacing atomic.Bool
	// pendingSwap holds the segments written by compaction or a repair whose temporary files have yet to be renamed or
	// removed. It is guarded by fileOpsMu.
	pendingSwap []*replacement
	// closed is set when the log is closed or deleted. deleted is set only when it is deleted.
	closed, deleted atomic.Bool
	// future indicates that this is a future log, the copy made to move a replica to another log directory. Its log
	// start offset follows that of the source log instead of retention.
	future atomic.Bool
	// lossless is true if the marker file LosslessFile may exist in the partition directory. That file states that
	// every acknowledged record is on disk. See Log.IsLossless.
	lossless atomic.Bool

	// mu guards the fields below and serializes changes to the log. It is acquired after Manager.mu.
	mu        sync.Mutex
	producers *producerstate.Manager
	epochs    *leaderepoch.Cache // epochs is the leader epoch cache. It has its own lock.
	// leaderEpoch is the latest epoch passed to Lead or Follow. Appends for older epochs are rejected.
	leaderEpoch kafka.LeaderEpoch
	// idleSnapshot is the offset of the producer snapshot that was taken when the log became idle, or -1 if there is
	// none.
	idleSnapshot kafka.Offset

	// dirEntries tracks whether the entries of the partition directory are durable. partitionDir tracks whether the
	// directory itself and its partition.metadata file are durable.
	dirEntries, partitionDir vfs.Mark
	// lastFlush is the time at which the log was last synced or opened, in Unix milliseconds.
	lastFlush atomic.Int64
	// lastSeenEnd is the log end offset at the previous periodic check for idle logs. If it is unchanged at the next
	// check, the log is idle.
	lastSeenEnd atomic.Int64

	// retentionRequested indicates that retention should run for this log without waiting for the next periodic check.
	retentionRequested atomic.Bool

	// numProducers is the last result of NumProducers.
	numProducers atomic.Int32

	commit groupCommit

	// checkpointed, checkpointedStart and checkpointedCleaned are the recovery point, log start offset and cleaner
	// offset in the directory's checkpoint files. They are guarded by logDir.checkpointing.
	checkpointed, checkpointedStart, checkpointedCleaned kafka.Offset
}

// TopicPartition returns the partition that the log stores.
func (l *Log) TopicPartition() kafka.TopicPartition { return l.tp }

// TopicID returns the topic ID, or zero if it is unknown.
func (l *Log) TopicID() kafka.UUID {
	if id := atomicptr.Load(&l.topicID); id != nil {
		return *id
	}
	return kafka.UUID{}
}

// Dir returns the path of the partition directory.
func (l *Log) Dir() string { return l.path.Path() }

// LogDir returns the path of the log directory that contains the log.
func (l *Log) LogDir() string { return l.dir.path }

// DirectoryID returns the ID of the log directory, or zero if it has none.
func (l *Log) DirectoryID() kafka.UUID { return l.dir.id }

// Offline returns KAFKA_STORAGE_ERROR if the log is damaged or its log directory has failed, and nil otherwise.
func (l *Log) Offline() error {
	if l.damage != nil {
		return kafka.Errorf(kerr.KafkaStorageError, "the log of %v is damaged: %v", l.tp, l.damage)
	}
	return l.dir.checkOnline()
}

// Config returns the topic configuration.
func (l *Log) Config() *config.Topic { return atomicptr.Load(&l.settings).config }

// Mode returns the mode of the current topic configuration.
func (l *Log) Mode() config.Mode { return atomicptr.Load(&l.settings).mode }

// UpdateConfig replaces the topic configuration. The new configuration applies to subsequent appends and to the records
// that are already stored.
func (l *Log) UpdateConfig(c *config.Topic) {
	s := l.dir.env.settingsFor(c)
	if current := atomicptr.Load(&l.settings); current != nil {
		l.holds.changeMode(current.mode, s.mode)
	}
	old := atomicptr.Swap(&l.settings, s)
	if old == nil || old.hasFlushInterval() != s.hasFlushInterval() {
		switch {
		case s.hasFlushInterval():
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
		was := old.config
		if was.RetentionMs != c.RetentionMs || was.RetentionBytes != c.RetentionBytes || was.Cleanup != c.Cleanup ||
			was.Tier.Enabled != c.Tier.Enabled || old.mode != s.mode {
			l.requestRetention()
		}
	}
}

// limitsLocked returns the limits at which the active segment is rolled, including this log's random jitter for
// segment.ms.
func (l *Log) limitsLocked() segment.Limits {
	limits := atomicptr.Load(&l.settings).limits
	limits.SegmentMs -= l.jitterMs.Load()
	limits.OwnerPreallocates = l.dir.env.mayRoll != nil
	return limits
}

// segmentList returns the log's segments. The caller must not modify the slice.
func (l *Log) segmentList() []*segment.Segment { return *atomicptr.Load(&l.segments) }

// activeSegment returns the active segment, which receives the appends.
func (l *Log) activeSegment() *segment.Segment {
	list := l.segmentList()
	return list[len(list)-1]
}

// ActiveBaseOffset returns the base offset of the active segment.
func (l *Log) ActiveBaseOffset() kafka.Offset { return l.activeSegment().BaseOffset() }

// Size returns the total size of the segments in bytes, excluding indexes.
func (l *Log) Size() int64 {
	var n int64
	for _, s := range l.segmentList() {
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

// Segments describes the log's segments in offset order.
func (l *Log) Segments() []SegmentInfo {
	list := l.segmentList()
	infos := make([]SegmentInfo, len(list))
	for i, s := range list {
		infos[i] = SegmentInfo{BaseOffset: s.BaseOffset(), NextOffset: s.NextOffset(), Size: s.Size(), Path: s.Path()}
	}
	return infos
}

func (l *Log) String() string {
	return fmt.Sprintf("Log(%s, start=%d, high watermark=%d, end=%d)",
		l.Dir(), l.LogStartOffset(), l.HighWatermark(), l.LogEndOffset())
}

// assertInvariantsLocked asserts the invariants of the log's offsets. It is called at the end of each change.
func (l *Log) assertInvariantsLocked() {
	start := l.LogStartOffset()
	high := l.HighWatermark()
	end := l.LogEndOffset()
	invariant.Assert(start <= high && high <= end, "%v: log start offset %d <= high watermark %d <= log end offset %d",
		l.tp, start, high, end)
	invariant.Assert(l.RecoveryPoint() <= end, "%v: recovery point %d <= log end offset %d",
		l.tp, l.RecoveryPoint(), end)
}

package storage

import (
	"math"
	"sync/atomic"

	"moldau.dev/moldau/broker/internal/storage/compaction"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/config"
)

// A hold keeps the records from an offset on, because another part of the broker, the holder, still needs them. Each
// holder calls Log.Hold as it makes progress. All code that removes records asks Log.Limit how far it may go, and does
// not know the holders (ADR 29).
//
// Holds are not stored on disk. When a log is opened, each holder that applies to it keeps all records until its first
// call of Hold. Backup is the exception, because a backup does not outlive the process.

// Removal is a set of ways to remove records.
type Removal uint8

const (
	// Retention deletes expired records. In a mirror, it deletes those that the source has deleted.
	Retention Removal = 1 << iota
	// Deletion advances the log start offset for any reason, including DeleteRecords.
	Deletion
	// Compaction removes records that later ones have replaced, on disk or in the object store.
	Compaction
	// LocalCompaction is what the log cleaner must ask for in addition to Compaction.
	LocalCompaction
	// Tombstones is the removal of tombstones and transaction markers by compaction, on disk or in the object store.
	Tombstones
	// LocalTombstones is what the log cleaner must ask for in addition to Tombstones.
	LocalTombstones
	// Offloading removes the segments from disk that the object store has.
	Offloading
)

// Holder identifies a part of the broker that keeps records from removal.
type Holder int8

const (
	// Upload holds the records of a tiered log that have not been uploaded.
	Upload Holder = iota
	// references holds the segments with references, which cannot be compacted. The log knows them without Hold.
	references
	// TierCleaner holds the tombstones of a tiered log that the compaction of the object store has not applied.
	TierCleaner
	// Table holds the records that are not in the topic's Iceberg table.
	Table
	// Index holds the records that the index of a delay topic has not applied.
	Index
	// Backup holds the records that a running backup has not uploaded. Its hold does not apply while the disk is full,
	// because freeing space cannot wait for a backup that may take hours.
	Backup
	numHolders
)

// holders states what each holder prevents, and how the status of compaction describes that.
var holders = [numHolders]struct {
	prevents Removal
	obstacle compaction.Obstacle
}{
	Upload:      {LocalCompaction, compaction.NotUploaded},
	references:  {LocalCompaction, compaction.NotUploaded},
	TierCleaner: {prevents: LocalTombstones},
	Table:       {Retention | Compaction, compaction.NotInTable},
	Index:       {prevents: Tombstones | Offloading},
	Backup:      {prevents: Retention | Deletion},
}

// NoLimit is the offset of a hold that keeps no records.
const NoLimit kafka.Offset = math.MaxInt64

// holds is the state of a log's holds. The zero value is that of a log that has just been opened.
type holds struct {
	// from holds the offsets that were passed to Hold.
	from [numHolders]atomic.Int64
	// hasBackup is true after the first call of Hold for Backup.
	hasBackup atomic.Bool
	// retentionTarget is the argument of SetRetentionTarget.
	retentionTarget atomic.Int64
}

// changeMode forgets the progress of a table that is enabled or disabled, because the next table starts empty.
func (h *holds) changeMode(old, next config.Mode) {
	if old.FeedsTable != next.FeedsTable {
		h.from[Table].Store(0)
		h.retentionTarget.Store(0)
	}
}

// Hold keeps the records at and above an offset for a holder, and replaces its previous hold. It does not block.
func (l *Log) Hold(holder Holder, from kafka.Offset) {
	wasHeld := l.IsRetentionHeld()
	l.holds.from[holder].Store(int64(from))
	if holder == Backup {
		l.holds.hasBackup.Store(true)
	}
	if wasHeld && !l.IsRetentionHeld() {
		l.requestRetention()
	}
}

// InheritHolds prepares a copy of a log to replace it. It takes over the hold of a backup. The other holders repeat
// their calls of Hold, and keep all records until then. Hold must not be called for Backup meanwhile.
func (l *Log) InheritHolds(original *Log) {
	if original.holds.hasBackup.Load() {
		l.Hold(Backup, kafka.Offset(original.holds.from[Backup].Load()))
	}
}

// HeldFrom returns the first offset that a holder keeps, or NoLimit. The result for Table and Backup is at least the
// log start offset.
func (l *Log) HeldFrom(holder Holder) kafka.Offset {
	from := kafka.Offset(l.holds.from[holder].Load())
	switch holder {
	case Upload, TierCleaner:
		if l.IsTiered() {
			return from
		}
	case references:
		if first, ok := l.FirstReference(); ok {
			return first
		}
	case Table:
		if l.Mode().FeedsTable {
			return max(from, l.LogStartOffset())
		}
	case Index:
		if l.Mode().FeedsIndex {
			return from
		}
	case Backup:
		if l.holds.hasBackup.Load() && !l.IsDiskFull() {
			return max(from, l.LogStartOffset())
		}
	}
	return NoLimit
}

// Limit returns the offset below which all the given removals are allowed, or NoLimit if no holder prevents them. It
// considers only holds, so the caller must still respect the high watermark or the last stable offset.
func (l *Log) Limit(what Removal) kafka.Offset {
	limit, _ := l.limit(what)
	return limit
}

// limit is like Limit, and also returns the obstacle of the holder that determines the result.
func (l *Log) limit(what Removal) (limit kafka.Offset, obstacle compaction.Obstacle) {
	limit = NoLimit
	for holder, rule := range &holders {
		if rule.prevents&what == 0 {
			continue
		}
		if from := l.HeldFrom(Holder(holder)); from < limit {
			limit = from
			obstacle = rule.obstacle
		}
	}
	return limit, obstacle
}

// SetRetentionTarget records the log start offset that retention would set without holds. Package tiering calls it for
// a tiered log.
func (l *Log) SetRetentionTarget(start kafka.Offset) { l.holds.retentionTarget.Store(int64(start)) }

// IsRetentionHeld reports whether the last retention check has found expired records that are still not in the table.
func (l *Log) IsRetentionHeld() bool {
	return kafka.Offset(l.holds.retentionTarget.Load()) > l.HeldFrom(Table)
}

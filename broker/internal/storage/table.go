package storage

import (
	"math"

	"moldau.dev/moldau/internal/kafka"
)

// With iceberg.enable=true, retention and compaction keep each record until it is in the topic's table. The progress of
// the table is not stored on disk. It is 0 when a log is opened and when iceberg.enable changes, so all records are
// kept until the next call of SetTableEnd.

// SetTableEnd reports that the topic's table has all records of the log below end.
func (l *Log) SetTableEnd(end kafka.Offset) {
	wasHeld := l.IsRetentionHeld()
	l.tableEnd.Store(int64(end))
	if wasHeld && !l.IsRetentionHeld() {
		l.requestRetention()
	}
}

// TableLimit returns the offset from which retention and compaction must keep all records for the topic's table. It is
// at least the log start offset, and math.MaxInt64 if the topic has no table.
func (l *Log) TableLimit() kafka.Offset {
	if !l.Config().Table.Enabled {
		return math.MaxInt64
	}
	return max(kafka.Offset(l.tableEnd.Load()), l.LogStartOffset())
}

// SetRetentionTarget records the log start offset that retention would set if the topic had no table. Package tiering
// calls it for a tiered log.
func (l *Log) SetRetentionTarget(start kafka.Offset) { l.retentionTarget.Store(int64(start)) }

// IsRetentionHeld reports whether the last retention check has found expired records that are still not in the table.
func (l *Log) IsRetentionHeld() bool { return kafka.Offset(l.retentionTarget.Load()) > l.TableLimit() }

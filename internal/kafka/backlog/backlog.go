// Package backlog defines the lag of a group. The metrics, the console and the command line all use it, so that they
// show the same numbers.
//
//   - A group reads a topic if it has an offset in the topic, or a member for it. All partitions of that topic count,
//     also those in which the group has no offset.
//   - The lag in a partition is the number of offsets in the log that the group has not processed. Offsets that were
//     deleted before the group reached them are counted separately.
//   - The age of the lag is that of the oldest waiting record. Transaction markers and aborted records have no age,
//     because many consumers never commit past them.
//   - A total is unknown if the lag in one of its partitions is unknown.
//
// Apache Kafka's tools show no lag for a partition without an offset, and include deleted offsets.
package backlog

// Position is the progress of a group in one partition.
type Position struct {
	// Offset is the committed offset, or the start offset of a share group. It is negative if the group has none.
	Offset int64
	// Complete is the number of offsets after Offset that a share group has acknowledged or archived.
	Complete int64
	// LogStartOffset and HighWatermark are those of the partition's leader.
	LogStartOffset, HighWatermark int64
}

// Next returns the first offset in the log that the group has not processed.
func (p Position) Next() int64 { return max(p.Offset, p.LogStartOffset) }

// Lag returns the number of offsets in the log that the group has not processed. It is an upper bound if a share group
// has completed offsets on both sides of the log's start.
func (p Position) Lag() int64 {
	return max(0, min(p.HighWatermark-p.Next(), p.HighWatermark-max(p.Offset, 0)-p.Complete))
}

// Deleted returns the number of offsets that were deleted before the group had reached them. It is 0 if the group has
// no offset.
func (p Position) Deleted() int64 {
	if p.Offset < 0 {
		return 0
	}
	return max(0, p.LogStartOffset-p.Offset)
}

// Total sums up the lags of partitions. The zero value has no partitions.
type Total struct {
	sum                  int64
	hasKnown, hasUnknown bool
}

// Add adds a lag, which is nil if it is unknown.
func (t *Total) Add(lag *int64) {
	if lag == nil {
		t.hasUnknown = true
		return
	}
	t.sum += *lag
	t.hasKnown = true
}

// Value returns the sum. It returns nil if a lag is unknown, or if none was added.
func (t Total) Value() *int64 {
	if t.hasUnknown || !t.hasKnown {
		return nil
	}
	return &t.sum
}

package connect

import "moldau.dev/moldau/internal/kafka/history"

// Checkpoint is what the other system has stored about one Kafka partition.
type Checkpoint struct {
	// TopicID is the result of SinkTask.TopicID at the time when the records were written. It may be empty if the sink
	// keeps a separate checkpoint for each ID.
	TopicID string
	// History has the records that the other system has. It is the zero value if there are none yet.
	History History
	// Unfinished is the number of offsets at the end of History whose records may be only partly stored. The sink
	// receives them again, unless they have been committed.
	Unfinished int64
}

// History identifies the records of one partition that a sink has written. The zero value has none. A History is
// comparable, and its copies are independent.
//
// An offset cannot do this, because new records reuse the offsets of those that were lost in a restore or an unclean
// leader election. A History also has the leader epochs, so the worker can find out where the topic differs from the
// other system. Store its text, which is ASCII and shorter than 1,000 bytes.
type History struct{ spans history.History }

// HistoryBefore returns the history of a sink that has stored only the offset of its next record. The worker cannot
// always tell where such a history differs from the topic, and then stops the task.
func HistoryBefore(offset int64) History {
	return History{history.At(history.Position{Epoch: history.NoEpoch, Offset: offset})}
}

// Add adds a record. A sink must also add the records that it rejects or skips.
func (h *History) Add(r *SinkRecord) { h.spans.Add(r.LeaderEpoch, r.Origin.Offset, r.Origin.Offset+1) }

// Has reports whether the record, or a later one in the same log, has been added.
func (h *History) Has(r *SinkRecord) bool { return h.spans.Has(r.LeaderEpoch, r.Origin.Offset) }

// Contains reports whether h has all records of an earlier history. If it does not, the other system has lost writes.
func (h *History) Contains(earlier *History) bool { return h.spans.Contains(&earlier.spans) }

// End returns the offset after the record with the highest leader epoch, or 0 if there is no record.
func (h *History) End() int64 { return h.spans.Last().Offset }

// String returns the same text as MarshalText, such as 0:0-120,3:120-200.
func (h History) String() string { return h.spans.String() }

// MarshalText implements encoding.TextMarshaler. It never fails.
func (h History) MarshalText() ([]byte, error) { return h.spans.MarshalText() }

// UnmarshalText implements encoding.TextUnmarshaler.
func (h *History) UnmarshalText(text []byte) error { return h.spans.UnmarshalText(text) }

package table

import (
	"encoding/json"
	"fmt"
	"maps"
	"strconv"

	"moldau.dev/moldau/internal/kafka"
)

// These keys are in the summary of each snapshot, so that they follow a rollback. They are also in the table's
// properties, which remain if another program adds its own snapshots and expires all of Moldau's.
const (
	offsetsKey        = "moldau.offsets"
	errorRowsKey      = "moldau.error-rows"
	skippedOffsetsKey = "moldau.skipped-offsets"
)

// These keys are only in the table's properties.
const (
	leaderEpochsKey = "moldau.leader-epochs"
	lastErrorKey    = "moldau.last-error"
	fenceKey        = "moldau.fence"
)

// Checkpoint records which part of the topic a snapshot contains.
type Checkpoint struct {
	// Offsets maps a partition to its first offset that is not in the table. A missing partition is at offset 0.
	Offsets map[int32]kafka.Offset
	// LeaderEpochs maps a partition to the leader epoch of the batch before that offset, if it is known.
	LeaderEpochs map[int32]kafka.LeaderEpoch
	// ErrorRows counts the records that could not be decoded, and LastError describes the newest of them.
	ErrorRows int64
	LastError string
	// SkippedOffsets counts the offsets below Offsets that had no committed record, such as transaction markers.
	SkippedOffsets int64
}

// LeaderEpoch returns a partition's entry in LeaderEpochs, or kafka.NoLeaderEpoch.
func (c Checkpoint) LeaderEpoch(partition int32) kafka.LeaderEpoch {
	if epoch, ok := c.LeaderEpochs[partition]; ok {
		return epoch
	}
	return kafka.NoLeaderEpoch
}

// Clone returns a copy whose maps may be modified.
func (c Checkpoint) Clone() Checkpoint {
	offsets, epochs := map[int32]kafka.Offset{}, map[int32]kafka.LeaderEpoch{}
	maps.Copy(offsets, c.Offsets)
	maps.Copy(epochs, c.LeaderEpochs)
	c.Offsets, c.LeaderEpochs = offsets, epochs
	return c
}

// readCheckpoint returns the checkpoint of the current snapshot.
func (m *Metadata) readCheckpoint() (c Checkpoint, _ error) {
	history := m.history()
	if len(history) == 0 {
		return c, nil
	}
	from := m.Properties
	for _, s := range history {
		if s.Summary[offsetsKey] != "" {
			from = s.Summary
			break
		}
	}
	if from[offsetsKey] == "" {
		return c, nil
	}
	if err := json.Unmarshal([]byte(from[offsetsKey]), &c.Offsets); err != nil {
		return c, fmt.Errorf("its property %s is damaged: %w", offsetsKey, err)
	}
	// Without the epochs, a truncation of the log is detected only while the log is shorter than the table.
	_ = json.Unmarshal([]byte(m.Properties[leaderEpochsKey]), &c.LeaderEpochs)
	c.ErrorRows, c.SkippedOffsets = parseCount(from[errorRowsKey]), parseCount(from[skippedOffsetsKey])
	c.LastError = m.Properties[lastErrorKey]
	return c, nil
}

// encode returns the entries for the summary of a snapshot and for the properties of the table.
func (c Checkpoint) encode() (summary, properties map[string]string) {
	c = c.Clone()                             // The clone has no nil maps, which would be encoded as null.
	offsets, _ := json.Marshal(c.Offsets)     // A map of numbers can always be encoded.
	epochs, _ := json.Marshal(c.LeaderEpochs) // The same is true here.
	summary = map[string]string{
		offsetsKey:        string(offsets),
		errorRowsKey:      strconv.FormatInt(c.ErrorRows, 10),
		skippedOffsetsKey: strconv.FormatInt(c.SkippedOffsets, 10),
	}
	properties = maps.Clone(summary)
	properties[leaderEpochsKey] = string(epochs)
	if c.LastError != "" {
		properties[lastErrorKey] = c.LastError
	}
	return summary, properties
}

// Fence returns the lowest base that the files of a new snapshot may have. See the package documentation.
func (m *Metadata) Fence() int64 { return parseCount(m.Properties[fenceKey]) }

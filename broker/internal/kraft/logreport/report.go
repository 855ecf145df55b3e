// Package logreport defines the reports that a broker sends to the controller about its logs, so that the controller
// can elect the most complete replica of a partition that has no leader (the unclean recovery of KIP-966).
//
// KIP-966 has the controller send a request to each broker. Here the reports travel in a tagged field of
// BrokerHeartbeat instead, so the controller needs no connection to the brokers. Apache Kafka's controllers ignore the
// field, and its brokers do not send it.
//
// A broker may have tens of thousands of reports, so it repeats a report only until the controller has acknowledged it.
// The broker numbers its reports from 1, and each heartbeat carries those after the last acknowledged number. The
// controller acknowledges a Batch only if it also holds the earlier reports. After a response without an
// acknowledgment, the broker starts again with all reports. That covers a new active controller, a heartbeat that
// arrives out of order, and a controller of Apache Kafka, which never acknowledges.
package logreport

import (
	"cmp"
	"fmt"

	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker/internal/base/flex"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/extension"
)

// State is the condition of a replica's log.
type State int8

// These are the states that a broker can report for a partition log. A partition leader reports only Synced, and the
// other replicas never report Synced.
const (
	// Offline means that the log cannot be opened now. It may have records.
	Offline State = iota
	// Lost means that the log no longer exists, because its disk or its directory was lost.
	Lost
	// Readable means that the replica's log is open but may be incomplete, because a crash may have truncated records
	// that the replica had acknowledged.
	Readable
	// Lossless means that the log is open, and has every record that the replica has ever acknowledged.
	Lossless
	// Synced means that the partition leader has flushed to disk all records that it had when the current partition
	// epoch began.
	Synced
)

// MaxEpochs is the maximum number of leader epochs in one Report.
const MaxEpochs = 16

// Key identifies a partition.
type Key struct {
	TopicID   kafka.UUID
	Partition int32
}

// Report describes the state of one replica's log. It becomes stale when the partition epoch changes from
// PartitionEpoch.
type Report struct {
	Key
	PartitionEpoch kafka.PartitionEpoch
	State          State
	// LogEndOffset and Epochs are set for a log that is open. Epochs holds the last MaxEpochs leader epochs that
	// have records in the log, in rising order. It is empty if the log has no records. In a Lost report, they describe
	// a log that the broker has found on another disk, if any.
	LogEndOffset kafka.Offset
	Epochs       []Epoch
}

// Epoch is a leader epoch and the offset of its first record.
type Epoch struct {
	LeaderEpoch kafka.LeaderEpoch
	StartOffset kafka.Offset
}

// IsOpen reports whether the replica's log is open, so that LogEndOffset and Epochs are valid and the replica could be
// elected.
func (r *Report) IsOpen() bool { return r.State == Readable || r.State == Lossless }

// LastEpoch returns the leader epoch of the last record, or kafka.NoLeaderEpoch if there is none.
func (r *Report) LastEpoch() kafka.LeaderEpoch { return r.epochAt(r.LogEndOffset - 1) }

// epochAt returns the leader epoch of the record at offset, or kafka.NoLeaderEpoch if it is not in the report.
func (r *Report) epochAt(offset kafka.Offset) kafka.LeaderEpoch {
	epoch := kafka.NoLeaderEpoch
	for _, e := range r.Epochs {
		if e.StartOffset <= offset {
			epoch = e.LeaderEpoch
		}
	}
	return epoch
}

// Compare returns a positive number if the log is more complete than the other one, a negative number if it is less
// complete, and 0 if both are equal. The last epoch decides, and then the log end offset. A log whose records have
// all been deleted has no last epoch, and is compared by its log end offset alone.
func (r *Report) Compare(other *Report) int {
	mine, theirs := r.LastEpoch(), other.LastEpoch()
	if mine == kafka.NoLeaderEpoch || theirs == kafka.NoLeaderEpoch {
		return cmp.Compare(r.LogEndOffset, other.LogEndOffset)
	}
	return cmp.Or(cmp.Compare(mine, theirs), cmp.Compare(r.LogEndOffset, other.LogEndOffset))
}

// Contains reports whether the log that r describes has all records of the log that other describes. Two logs that have
// a record of the same epoch at the same offset are equal up to that offset (KIP-101). If a report does not include
// that epoch, only the log end offsets are compared.
func (r *Report) Contains(other *Report) bool {
	mine, theirs := r.epochAt(other.LogEndOffset-1), other.LastEpoch()
	return r.LogEndOffset >= other.LogEndOffset &&
		(mine == theirs || mine == kafka.NoLeaderEpoch || theirs == kafka.NoLeaderEpoch)
}

// Batch holds the reports of one heartbeat.
type Batch struct {
	// Reports holds the broker's current reports whose numbers are greater than After and at most Last. If After is 0,
	// they replace all earlier reports of the broker.
	Reports     []Report
	After, Last int64
}

// Attach stores a batch in a tagged field of a broker heartbeat. The field is set even if the batch is empty, which
// tells the controller that the broker supports log reports.
func Attach(req *kmsg.BrokerHeartbeatRequest, batch Batch) {
	c := flex.Encoder(nil)
	batch.code(&c)
	req.UnknownTags.Set(extension.LogReportTag, c.Buffer())
}

// Extract returns the reports of a heartbeat. supported is false if Attach was not called for the heartbeat, as with an
// Apache Kafka broker. Extract returns an error if the field is malformed.
func Extract(req *kmsg.BrokerHeartbeatRequest) (batch Batch, supported bool, err error) {
	req.UnknownTags.Each(func(key uint32, value []byte) {
		if key == extension.LogReportTag {
			c := flex.Decoder(value)
			batch.code(&c)
			supported = true
			err = c.Err()
		}
	})
	if err != nil {
		return Batch{}, true, fmt.Errorf("decode the log reports of broker %d: %w", req.BrokerID, err)
	}
	return batch, supported, nil
}

// Acknowledge tells the broker that the controller holds all its reports up to Batch.Last of the heartbeat.
func Acknowledge(resp *kmsg.BrokerHeartbeatResponse) {
	resp.UnknownTags.Set(extension.LogReportTag, nil)
}

// IsAcknowledged reports whether Acknowledge was called for the response.
func IsAcknowledged(resp *kmsg.BrokerHeartbeatResponse) bool {
	return extension.Has(&resp.UnknownTags, extension.LogReportTag)
}

// These are the minimum sizes in bytes of an encoded report and an encoded epoch.
const (
	reportSize = 16 + 4 + 4 + 1 + 8 + 1 + 1
	epochSize  = 4 + 8
)

func (b *Batch) code(c *flex.Codec) {
	flex.Array(c, &b.Reports, reportSize, func(r *Report) {
		c.UUID(&r.TopicID)
		c.Int32(&r.Partition)
		c.Int32((*int32)(&r.PartitionEpoch))
		c.Int8((*int8)(&r.State))
		c.Int64((*int64)(&r.LogEndOffset))
		flex.Array(c, &r.Epochs, epochSize, func(e *Epoch) {
			c.Int32((*int32)(&e.LeaderEpoch))
			c.Int64((*int64)(&e.StartOffset))
		})
		c.Tags()
	})
	c.Int64(&b.After)
	c.Int64(&b.Last)
}

package replica

import (
	"errors"

	"github.com/twmb/franz-go/pkg/kerr"

	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/broker/internal/storage"
	"moldau.dev/moldau/internal/base/atomicptr"
	"moldau.dev/moldau/internal/kafka"
)

// epochRules complements config.Mode with the rules that may change only together with the leader epoch (ADR 29). The
// log rejects appends from older epochs, so no append in progress can pass a change of these rules. A value is never
// modified.
type epochRules struct {
	// lead starts a leader epoch of this node in the log, and returns its first offset. It gets the image from which
	// the rules were derived.
	lead func(*storage.Log, kafka.LeaderEpoch, *metadata.Image) (kafka.Offset, error)
	// writeErr is the error for records and deletions, and markerErr for transaction markers. nil accepts them.
	writeErr, markerErr error
	// dropsLateMarkers is true if the log has no records of local transactions that are still open.
	dropsLateMarkers bool
	// truncatesCommitted is true if a follower must obey a leader that lacks records below the follower's high
	// watermark. A failback makes the leader discard such records.
	truncatesCommitted bool
	// needsAllReplicas is true if CheckReplicated must also wait for the replicas outside the ISR.
	needsAllReplicas bool
}

// kafkaRules are the rules of a partition in Apache Kafka.
var kafkaRules = epochRules{
	lead: func(log *storage.Log, epoch kafka.LeaderEpoch, _ *metadata.Image) (kafka.Offset, error) {
		return log.Lead(epoch)
	},
}

func (r *Replica) rules() *epochRules { return atomicptr.Load(&r.currentRules) }

// CheckWritable returns an error if the partition is read-only. A caller that appends must get the leader epoch first,
// so that the log rejects the append if the partition becomes read-only in between.
func (r *Replica) CheckWritable() error { return r.rules().writeErr }

// MarkerError converts the error from appending a local transaction's marker, in case the partition has become
// read-only. The result is nil if the transaction has no records there, because an error would block the transactional
// ID.
func (r *Replica) MarkerError(err error) error {
	switch rules := r.rules(); {
	case rules == &kafkaRules || !errors.Is(err, kerr.PolicyViolation):
		return err
	case rules.dropsLateMarkers:
		return nil
	default:
		return kerr.NotLeaderForPartition
	}
}

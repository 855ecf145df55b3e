package metadata

import (
	"iter"
	"slices"

	"moldau.dev/moldau/internal/kafka"
)

// StopAdmission names the one node that the controller has allowed to stop. It is replicated, so that a new active
// controller does not admit a second node.
type StopAdmission struct {
	NodeID kafka.NodeID `json:"nodeId"`
	// Incarnation is the incarnation ID that the node had when it was admitted.
	Incarnation kafka.UUID `json:"incarnation"`
	// Terminating is set if the node itself has asked, so that it is certain to stop.
	Terminating bool `json:"terminating,omitempty"`
}

// StopAdmissionRecord returns the metadata record that stores the admission, or deletes it if a is nil.
func StopAdmissionRecord(a *StopAdmission) *ConfigRecord {
	if a == nil {
		return removeMarkRecord(stopAdmissionMark)
	}
	return markRecord(stopAdmissionMark, a)
}

// StopAdmission returns the stored admission, or nil if there is none.
func (im *Image) StopAdmission() *StopAdmission {
	a := &StopAdmission{NodeID: kafka.NoNode} // An admission that cannot be decoded names no node, and expires.
	if !im.readMark(stopAdmissionMark, a) {
		return nil
	}
	return a
}

// LaggingReplicas returns the partitions in which a broker has yet to join the ISR. It leaves out the replicas that
// cannot catch up, because the partition has no leader or the log directory is offline. It also leaves out the replicas
// that a reassignment adds or removes, because the partition does not depend on them.
func (im *Image) LaggingReplicas(id kafka.NodeID) iter.Seq[kafka.TopicPartition] {
	return func(yield func(kafka.TopicPartition) bool) {
		b := im.Broker(id)
		if b == nil {
			return
		}
		for topic := range im.Topics() {
			for index, p := range topic.Partitions() {
				dir, isReplica := p.Directory(id)
				lags := isReplica && !slices.Contains(p.ISR, id) && p.Leader != kafka.NoNode &&
					b.HasOnlineDirectory(dir) &&
					!slices.Contains(p.AddingReplicas, id) && !slices.Contains(p.RemovingReplicas, id)
				if lags && !yield(kafka.TopicPartition{Topic: topic.Name, Partition: index}) {
					return
				}
			}
		}
	}
}

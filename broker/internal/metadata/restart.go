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
	// IsPending is set if the node is not admitted yet, because demoted brokers must first join its ISRs. See
	// Image.Replaces. Another node can still be admitted, but gets no pending admission.
	IsPending bool `json:"pending,omitempty"`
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

// IsLagging reports whether a broker has a replica that has yet to join the ISR. It returns false if the replica cannot
// catch up, because the partition has no leader or the log directory is offline. It also returns false if a
// reassignment adds or removes the replica, because the partition does not depend on it.
func (p *Partition) IsLagging(b *Broker) bool {
	dir, isReplica := p.Directory(b.ID)
	return isReplica && !slices.Contains(p.ISR, b.ID) && p.Leader != kafka.NoNode && b.HasOnlineDirectory(dir) &&
		!slices.Contains(p.AddingReplicas, b.ID) && !slices.Contains(p.RemovingReplicas, b.ID)
}

// LaggingReplicas returns the partitions for which Partition.IsLagging is true. It reads all partitions.
func (im *Image) LaggingReplicas(id kafka.NodeID) iter.Seq[kafka.TopicPartition] {
	return func(yield func(kafka.TopicPartition) bool) {
		b := im.Broker(id)
		if b == nil {
			return
		}
		for topic := range im.Topics() {
			for index, p := range topic.Partitions() {
				if p.IsLagging(b) && !yield(kafka.TopicPartition{Topic: topic.Name, Partition: index}) {
					return
				}
			}
		}
	}
}

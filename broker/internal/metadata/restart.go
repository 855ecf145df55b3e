package metadata

import (
	"encoding/json"
	"iter"
	"slices"

	"moldau.dev/moldau/internal/kafka"
)

// StopAdmissionConfig is the config that stores the StopAdmission. Like a decommission, it belongs to the broker with
// the ID -1, which clients cannot see.
const StopAdmissionConfig = "moldau.stop.admission"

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
	r := &ConfigRecord{
		ResourceType: decommissionResource.Type,
		ResourceName: decommissionResource.Name,
		Name:         StopAdmissionConfig,
	}
	if a != nil {
		text, _ := json.Marshal(a) // Encoding these types cannot fail.
		r.Value = new(string(text))
	}
	return r
}

// StopAdmission returns the stored admission, or nil if there is none.
func (im *Image) StopAdmission() *StopAdmission {
	text, ok := im.Config(decommissionResource)[StopAdmissionConfig]
	if !ok {
		return nil
	}
	a := &StopAdmission{NodeID: kafka.NoNode}
	_ = json.Unmarshal([]byte(text), a) // An admission that cannot be decoded names no node, and expires as usual.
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

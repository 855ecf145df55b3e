package metadata

import "moldau.dev/moldau/internal/kafka"

// AwaitShareRecord returns the metadata record that tells the balancer to give a broker its share of the replicas.
func AwaitShareRecord(id kafka.NodeID) *ConfigRecord {
	return markRecord(awaitShareMarks.name(id), true)
}

// EndAwaitShareRecord returns the metadata record that undoes AwaitShareRecord.
func EndAwaitShareRecord(id kafka.NodeID) *ConfigRecord {
	return removeMarkRecord(awaitShareMarks.name(id))
}

// BrokersAwaitingShare returns the brokers that have not received their share of the replicas yet, sorted by ID.
func (im *Image) BrokersAwaitingShare() []kafka.NodeID { return awaitShareMarks.nodes(im) }

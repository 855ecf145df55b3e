package metadata

import (
	"time"

	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/extension/operations"
)

// DemotionRecord returns the metadata record that stores a demotion.
func DemotionRecord(d operations.Demotion) *ConfigRecord {
	return markRecord(demotionMarks.name(kafka.NodeID(d.NodeID)), d)
}

// RemoveDemotionRecord returns the metadata record that deletes the demotion of a node.
func RemoveDemotionRecord(id kafka.NodeID) *ConfigRecord {
	return removeMarkRecord(demotionMarks.name(id))
}

// IsDemoted reports whether a node is demoted. Such a node leads a partition, or the quorum, only if no other can.
func (im *Image) IsDemoted(id kafka.NodeID) bool { return demotionMarks.has(im, id) }

// DemotedNodes returns the sorted IDs of the demoted nodes.
func (im *Image) DemotedNodes() []kafka.NodeID { return demotionMarks.nodes(im) }

// Demotion returns the demotion of a node. ok is false if the node is not demoted.
func (im *Image) Demotion(id kafka.NodeID) (d operations.Demotion, ok bool) {
	d.NodeID = int32(id)
	ok = im.readMark(demotionMarks.name(id), &d)
	return d, ok
}

// Probation records that the automatic demotion of a node has ended recently. Another demotion counts as a relapse.
type Probation struct {
	Started time.Time `json:"started"`
	// Relapses is the value of the demotion that has ended.
	Relapses int `json:"relapses"`
}

// ProbationRecord returns the metadata record that stores the probation of a node, or deletes it if p is nil.
func ProbationRecord(id kafka.NodeID, p *Probation) *ConfigRecord {
	if p == nil {
		return removeMarkRecord(probationMarks.name(id))
	}
	return markRecord(probationMarks.name(id), p)
}

// NodesOnProbation returns the sorted IDs of the nodes that have a Probation.
func (im *Image) NodesOnProbation() []kafka.NodeID { return probationMarks.nodes(im) }

// Probation returns the probation of a node. ok is false if there is none.
func (im *Image) Probation(id kafka.NodeID) (p Probation, ok bool) {
	ok = im.readMark(probationMarks.name(id), &p)
	return p, ok
}

package metadata

import (
	"cmp"
	"slices"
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

// Prefers reports whether the cluster should rather depend on the node a than on the node b, which then is demoted. A
// node that is not demoted comes first. The others are ordered by their LastFault, because the node with the most
// recent fault is the most likely to be sick.
func (im *Image) Prefers(a, b kafka.NodeID) bool {
	if a == b || !im.IsDemoted(b) {
		return false
	}
	first, isDemoted := im.Demotion(a)
	if !isDemoted {
		return true
	}
	second, _ := im.Demotion(b)
	return cmp.Or(first.LastFault.Compare(second.LastFault), cmp.Compare(a, b)) < 0
}

// Replaces reports whether the broker member, which is in the ISR of a partition, can take the place of the demoted
// broker id there. That requires that it is preferred, and is not about to stop. A demoted broker without a fault is
// not replaced during a reassignment that keeps it, because the reassignment may need it in the ISR to complete.
func (im *Image) Replaces(tp kafka.TopicPartition, member, id kafka.NodeID) bool {
	if !im.Prefers(member, id) {
		return false
	}
	if a := im.StopAdmission(); a != nil && a.NodeID == member {
		return false
	}
	if p := im.Partition(tp); p != nil && p.IsReassigning() && !slices.Contains(p.RemovingReplicas, id) {
		d, _ := im.Demotion(id)
		return !d.LastFault.IsZero()
	}
	return true
}

// MarksChanged reports whether the change stores or deletes a mark, such as a demotion.
func (d *Delta) MarksChanged() bool { return slices.Contains(d.Configs(), markResource) }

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

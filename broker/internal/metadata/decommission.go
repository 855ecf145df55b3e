package metadata

import (
	"slices"
	"time"

	"moldau.dev/moldau/internal/kafka"
)

// Decommission is the durable request to remove a node from the cluster. It remains after the node has left, to keep
// the node from joining again.
type Decommission struct {
	NodeID  kafka.NodeID `json:"-"`
	Started time.Time    `json:"started"`
	// Completed is the time at which the node was unregistered. It is zero while the decommission is in progress.
	Completed time.Time `json:"completed,omitzero"`
	// Partitions is the number of replicas that the node had when the decommission began.
	Partitions int `json:"partitions,omitempty"`
	// Voter is true if the node had a vote at the start. It then asks for a vote again if the decommission is canceled.
	Voter bool `json:"voter,omitempty"`
	// Directories holds the IDs of the node's log directories and of its metadata log directory, as far as the
	// controller has learned them. They distinguish the node from a later one with the same ID.
	Directories []kafka.UUID `json:"directories,omitempty"`
}

// IsComplete reports whether the node has left the cluster.
func (d *Decommission) IsComplete() bool { return !d.Completed.IsZero() }

// AppliesTo reports whether the decommission concerns the node that has its ID and the given directories. A complete
// decommission does not apply to a node whose directories are all new.
func (d *Decommission) AppliesTo(directories ...kafka.UUID) bool {
	return !d.IsComplete() || len(d.Directories) == 0 || len(directories) == 0 ||
		slices.ContainsFunc(directories, func(dir kafka.UUID) bool { return slices.Contains(d.Directories, dir) })
}

// Record returns the metadata record that stores the decommission.
func (d *Decommission) Record() *ConfigRecord { return markRecord(decommissionMarks.name(d.NodeID), d) }

// RemoveDecommissionRecord returns the metadata record that deletes the decommission of a node.
func RemoveDecommissionRecord(id kafka.NodeID) *ConfigRecord {
	return removeMarkRecord(decommissionMarks.name(id))
}

// IsDecommissioning reports whether the decommission of a node is in progress or complete. Such a node must not receive
// new replicas or become a voter.
func (im *Image) IsDecommissioning(id kafka.NodeID) bool { return decommissionMarks.has(im, id) }

// AcceptsReplicas reports whether new replicas may be placed on a broker. That requires an uncordoned log directory,
// and that the broker is not being decommissioned.
func (im *Image) AcceptsReplicas(b *Broker) bool {
	return b.HasUncordonedDirectory() && !im.IsDecommissioning(b.ID)
}

// Decommission returns the decommission of a node, or nil if there is none. The caller may modify the result.
func (im *Image) Decommission(id kafka.NodeID) *Decommission {
	d := &Decommission{NodeID: id}
	if !im.readMark(decommissionMarks.name(id), d) {
		return nil
	}
	return d
}

// Decommissions returns the decommissions that are in progress or complete, ordered by node ID.
func (im *Image) Decommissions() []*Decommission {
	var all []*Decommission
	for _, id := range decommissionMarks.nodes(im) {
		all = append(all, im.Decommission(id))
	}
	return all
}

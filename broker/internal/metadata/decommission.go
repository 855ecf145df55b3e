package metadata

import (
	"encoding/json"
	"slices"
	"strconv"
	"strings"
	"time"

	"moldau.dev/moldau/internal/kafka"
)

// A decommission is stored as a config of the broker with the ID -1, whose name is decommissionPrefix followed by the
// node ID. Apache Kafka and Moldau 0.1 keep such a config in their snapshots and otherwise ignore it. No node has a
// negative ID, and the config APIs reject one, so a client can neither see nor change the config.
const decommissionPrefix = "moldau.decommission."

var decommissionResource = ConfigResource{Type: ResourceBroker, Name: "-1"}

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
func (d *Decommission) Record() *ConfigRecord {
	text, _ := json.Marshal(d) // Encoding fails only for a time after the year 9999.
	r := RemoveDecommissionRecord(d.NodeID)
	r.Value = new(string(text))
	return r
}

// RemoveDecommissionRecord returns the metadata record that deletes the decommission of a node.
func RemoveDecommissionRecord(id kafka.NodeID) *ConfigRecord {
	return &ConfigRecord{
		ResourceType: decommissionResource.Type,
		ResourceName: decommissionResource.Name,
		Name:         decommissionName(id),
	}
}

func decommissionName(id kafka.NodeID) string { return decommissionPrefix + strconv.Itoa(int(id)) }

// IsDecommissioning reports whether the decommission of a node is in progress or complete. Such a node must not receive
// new replicas or become a voter.
func (im *Image) IsDecommissioning(id kafka.NodeID) bool {
	configs := im.Config(decommissionResource)
	return len(configs) > 0 && configs[decommissionName(id)] != ""
}

// AcceptsReplicas reports whether new replicas may be placed on a broker. That requires an uncordoned log directory,
// and that the broker is not being decommissioned.
func (im *Image) AcceptsReplicas(b *Broker) bool {
	return b.HasUncordonedDirectory() && !im.IsDecommissioning(b.ID)
}

// Decommission returns the decommission of a node, or nil if there is none. The caller may modify the result.
func (im *Image) Decommission(id kafka.NodeID) *Decommission {
	if !im.IsDecommissioning(id) {
		return nil
	}
	d := &Decommission{NodeID: id}
	// Only Record writes the value. If a later version changes the type of a field, the other fields are still decoded.
	_ = json.Unmarshal([]byte(im.Config(decommissionResource)[decommissionName(id)]), d)
	return d
}

// Decommissions returns the decommissions that are in progress or complete, ordered by node ID.
func (im *Image) Decommissions() []*Decommission {
	var all []*Decommission
	for name := range im.Config(decommissionResource) {
		suffix, ok := strings.CutPrefix(name, decommissionPrefix)
		id, err := strconv.ParseInt(suffix, 10, 32)
		if d := im.Decommission(kafka.NodeID(id)); ok && err == nil && d != nil {
			all = append(all, d)
		}
	}
	slices.SortFunc(all, func(a, b *Decommission) int { return int(a.NodeID) - int(b.NodeID) })
	return all
}

package operations

import (
	"time"

	"moldau.dev/moldau/internal/kafka/extension/rpc"
)

// DescribeDecommissions returns the decommissions that are in progress or complete, ordered by node ID.
var DescribeDecommissions = rpc.Method[struct{}, []Decommission]{Name: "DescribeDecommissions"}

// AlterDecommissions starts and cancels decommissions. Either all changes of a request take effect or none.
var AlterDecommissions = rpc.Method[DecommissionRequest, DecommissionChanges]{Name: "AlterDecommissions"}

// DecommissionRequest selects the nodes whose decommission starts or is canceled.
type DecommissionRequest struct {
	// Start lists the nodes to decommission. It may include nodes whose decommission has started already.
	Start []int32 `json:"start,omitempty"`
	// Cancel lists the nodes that stay in the cluster, or may return to it.
	Cancel []int32 `json:"cancel,omitempty"`
	// Keep, if not empty, replaces Start and Cancel. The nodes in these ranges stay, and all others are decommissioned.
	Keep []NodeRange `json:"keep,omitempty"`
	// DryRun validates the request and returns its result, but changes nothing.
	DryRun bool `json:"dryRun,omitempty"`
}

// NodeRange holds the node IDs from First to Last, including both.
type NodeRange struct {
	First int32 `json:"first"`
	Last  int32 `json:"last"`
}

// Contains reports whether id is in the range.
func (r NodeRange) Contains(id int32) bool { return r.First <= id && id <= r.Last }

// DecommissionChanges is the result of a DecommissionRequest.
type DecommissionChanges struct {
	// Started and Canceled list the nodes for which the request changed something.
	Started  []int32 `json:"started"`
	Canceled []int32 `json:"canceled"`
	// Decommissions describes all nodes that the request asks to decommission, including those that started earlier.
	Decommissions []Decommission `json:"decommissions"`
}

// DecommissionPhase is the step that a decommission has reached.
type DecommissionPhase string

// These are the phases of a decommission, in order. A node skips the phases that do not apply to its roles.
const (
	DecommissionMovingReplicas DecommissionPhase = "moving-replicas"
	DecommissionRemovingVote   DecommissionPhase = "removing-vote"
	DecommissionUnregistering  DecommissionPhase = "unregistering"
	// DecommissionComplete means that the node has left the cluster and can be stopped.
	DecommissionComplete DecommissionPhase = "complete"
)

// Decommission describes the progress of one node's decommission.
type Decommission struct {
	NodeID  int32             `json:"nodeId"`
	Phase   DecommissionPhase `json:"phase"`
	Started time.Time         `json:"started"`
	// Completed is zero until the decommission is complete.
	Completed time.Time `json:"completed,omitzero"`
	// Voter is true while the node votes in the metadata quorum.
	Voter bool `json:"voter"`
	// Partitions is the number of replicas that the node had at the start. PartitionsLeft is the number that it still
	// has, and PartitionsMoving is the number of those that are being copied to other brokers.
	Partitions       int `json:"partitions"`
	PartitionsLeft   int `json:"partitionsLeft"`
	PartitionsMoving int `json:"partitionsMoving"`
	// BytesLeft is the amount of data that remains to be copied, or nil if it is unknown. The client computes it from
	// the sizes that the brokers report.
	BytesLeft *int64 `json:"bytesLeft"`
	// Stalls lists what keeps the decommission from completing. The controller continues when a cause disappears.
	Stalls []DecommissionStall `json:"stalls"`
}

// IsComplete reports whether the node has left the cluster.
func (d *Decommission) IsComplete() bool { return d.Phase == DecommissionComplete }

// DecommissionStall explains why a decommission cannot complete.
type DecommissionStall struct {
	Reason string `json:"reason"`
	// Hint tells the operator what to do.
	Hint string `json:"hint"`
}

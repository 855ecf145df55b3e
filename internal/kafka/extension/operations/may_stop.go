package operations

import "moldau.dev/moldau/internal/kafka/extension/rpc"

// MayStop asks whether a node can stop without making partitions or the metadata quorum unavailable. If it can, the
// controller admits the node, and admits no other node until this one is back or the admission has expired.
var MayStop = rpc.Method[MayStopArgs, StopDecision]{Name: "may-stop"}

// MayStopArgs are the arguments of MayStop.
type MayStopArgs struct {
	NodeID int32 `json:"nodeId"`
	// Terminating is set if the node itself asks, because it has been told to shut down. Only such requests can show
	// that the whole cluster is stopping.
	Terminating bool `json:"terminating,omitempty"`
	// DryRun returns the decision without admitting the node.
	DryRun bool `json:"dryRun,omitempty"`
}

// StopDecision is the result of MayStop.
type StopDecision struct {
	NodeID  int32 `json:"nodeId"`
	MayStop bool  `json:"mayStop"`
	// Obstacles describe why the node may not stop yet. The list is empty if it may stop.
	Obstacles []string `json:"obstacles"`
	// Notes describe what the controller has ignored, such as partitions that have no other replica.
	Notes []string `json:"notes"`
	// ClusterStopping is set if the node may stop because every live node is terminating.
	ClusterStopping bool `json:"clusterStopping,omitempty"`
}

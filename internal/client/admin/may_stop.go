package admin

import (
	"context"
	"fmt"

	"moldau.dev/moldau/internal/kafka/extension/operations"
)

// StopDecision says whether a node may stop, and what prevents it.
type StopDecision = operations.StopDecision

// MayStopRequest is the argument of MayStop.
type MayStopRequest struct {
	NodeID int32
	// DryRun returns the decision without admitting the node.
	DryRun bool
}

// MayStop asks the active controller whether a node can stop without making partitions or the metadata quorum
// unavailable. If it can, the controller refuses all other nodes until this node has restarted and caught up, for at
// most one minute. A refusal is not an error.
func (cl *Client) MayStop(ctx context.Context, req MayStopRequest) (_ *StopDecision, err error) {
	defer convertError(&err)
	d, err := call(ctx, cl, operations.MayStop, operations.MayStopArgs{NodeID: req.NodeID, DryRun: req.DryRun})
	if err != nil {
		return nil, fmt.Errorf("ask whether node %d may stop: %w", req.NodeID, err)
	}
	return &d, nil
}

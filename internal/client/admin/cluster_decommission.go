package admin

import (
	"context"

	"moldau.dev/moldau/internal/kafka/extension/operations"
)

// Decommissions returns the decommissions that are in progress or complete, ordered by node ID. The error matches
// operations.ErrUnsupported if the active controller cannot decommission nodes.
func (cl *Client) Decommissions(ctx context.Context) (_ []operations.Decommission, err error) {
	defer convertError(&err)
	return call(ctx, cl, operations.DescribeDecommissions, struct{}{})
}

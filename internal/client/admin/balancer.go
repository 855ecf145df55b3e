package admin

import (
	"context"

	"moldau.dev/moldau/internal/kafka/extension/operations"
)

// BalancerStatus returns the balancer's moves and what prevents further moves. The error matches
// operations.ErrUnsupported if the active controller has no balancer.
func (cl *Client) BalancerStatus(ctx context.Context) (_ *operations.BalancerStatus, err error) {
	defer convertError(&err)
	status, err := call(ctx, cl, operations.DescribeBalancer, struct{}{})
	if err != nil {
		return nil, err
	}
	return &status, nil
}

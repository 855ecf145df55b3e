package admin

import (
	"context"
	"errors"

	"github.com/twmb/franz-go/pkg/kerr"

	"moldau.dev/moldau/internal/kafka/extension/operations"
)

// Demotions returns the demoted nodes, and the symptoms on which the controller has not acted. The error matches
// rpc.ErrUnsupported if the active controller cannot demote nodes.
func (cl *Client) Demotions(ctx context.Context) (_ operations.DemotionStatus, err error) {
	defer convertError(&err)
	return call(ctx, cl, operations.DescribeDemotions, struct{}{})
}

// AlterDemotion demotes a node or ends its demotion. After a demotion, the partitions have their new leaders when it
// returns. After the end of one, the leaderships return in the background.
func (cl *Client) AlterDemotion(
	ctx context.Context, req operations.DemotionRequest,
) (_ operations.DemotionChange, err error) {
	defer convertError(&err)
	change, err := call(ctx, cl, operations.AlterDemotion, req)
	if errors.Is(err, kerr.BrokerIDNotRegistered) {
		err = withHint(err, "'moldau cluster nodes' lists the nodes")
	}
	return change, err
}

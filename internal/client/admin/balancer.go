package admin

import (
	"cmp"
	"context"

	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/internal/kafka/config"
	"moldau.dev/moldau/internal/kafka/extension/operations"
)

// BalancerStatus returns the balancer's moves and what prevents further moves. The error matches
// rpc.ErrUnsupported if the active controller has no balancer.
func (cl *Client) BalancerStatus(ctx context.Context) (_ *operations.BalancerStatus, err error) {
	defer convertError(&err)
	status, err := call(ctx, cl, operations.DescribeBalancer, struct{}{})
	if err != nil {
		return nil, err
	}
	return &status, nil
}

// PlanBalancer returns the moves that the balancer would start, and starts none of them. mode is a value of
// moldau.balancer.mode, or empty for the configured mode.
func (cl *Client) PlanBalancer(ctx context.Context, mode string) (_ *operations.BalancerPlan, err error) {
	defer convertError(&err)
	plan, err := call(ctx, cl, operations.PlanBalancer, operations.BalancerPlanRequest{Mode: mode})
	if err != nil {
		return nil, err
	}
	return &plan, nil
}

// PauseBalancer keeps the balancer from starting moves, except those of decommissions, and returns its new status. It
// requires the DESCRIBE and ALTER_CONFIGS permissions on the cluster.
func (cl *Client) PauseBalancer(ctx context.Context) (*operations.BalancerStatus, error) {
	return cl.setBalancerPaused(ctx, "true")
}

// ResumeBalancer undoes PauseBalancer, and returns the balancer's new status.
func (cl *Client) ResumeBalancer(ctx context.Context) (*operations.BalancerStatus, error) {
	return cl.setBalancerPaused(ctx, "false")
}

func (cl *Client) setBalancerPaused(ctx context.Context, value string) (_ *operations.BalancerStatus, err error) {
	defer convertError(&err)
	// A cluster without a balancer would store the setting as an unknown key.
	if _, err := cl.BalancerStatus(ctx); err != nil {
		return nil, err
	}
	defaults := ConfigResource{Type: kmsg.ConfigResourceTypeBroker}
	rejected, err := cl.alterConfigs(ctx, false, map[ConfigResource][]ConfigChange{
		defaults: {{Key: config.BalancerPausedKey, Op: kmsg.IncrementalAlterConfigOpSet, Value: &value}},
	})
	if err := cmp.Or(err, rejected[defaults]); err != nil {
		return nil, err
	}
	return cl.BalancerStatus(ctx)
}

package controller

import (
	"context" //nolint:depguard // Package rpc passes a context to each handler, but none of these waits.
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/extension/operations"
	"moldau.dev/moldau/internal/kafka/extension/rpc"
)

// callHandlers lists the private calls that the active controller serves.
var callHandlers = []rpc.Handler{
	handleCall(operations.DescribeBalancer, (*Core).DescribeBalancer),
	handleCall(operations.PlanBalancer, (*Core).PlanBalancer),
	handleCall(operations.MayStop, (*Core).MayStop),
	handleCall(operations.CheckPassword, (*Core).CheckPassword),
	handleCall(operations.AlterDecommissions, (*Core).AlterDecommissions),
	handleCall(operations.DescribeDecommissions, (*Core).DescribeDecommissions),
	handleCall(operations.AlterDemotion, (*Core).AlterDemotion),
	handleCall(operations.DescribeDemotions, (*Core).DescribeDemotions),
	handleCall(metadata.ChangeMirror, (*Core).changeMirror),
	rpc.Handle(metadata.RestoreStep, func(_ context.Context, c *call, step rpc.Raw) (rpc.Raw, error) {
		c.result = c.core.restore(step)
		if c.result.Err != nil { // The response has no field for the message.
			c.core.log.Warn("Rejected a step of the restore", "broker", c.broker, "error", c.result.Err)
		}
		return nil, c.result.Err
	}),
	rpc.Handle(metadata.ReportStoreView, func(_ context.Context, c *call, view metadata.StoreView) (rpc.Raw, error) {
		if claim, isChanged := c.core.image.StoreClaim().With(c.broker, view); isChanged {
			c.result.Records = []metadata.Record{claim.Record()}
		}
		return nil, nil
	}),
}

// call is the state of one private call. It implements rpc.Caller.
type call struct {
	core *Core
	now  time.Time
	// broker is the sender of an AllocateProducerIds request, or kafka.NoNode for other requests.
	broker kafka.NodeID
	// result is set by the handler. dispatchCall replaces its Response by the Kafka response.
	result Result
}

// AuthorizeOnCluster refuses every operation, because the Core does not know the client. A call to the controller can
// require only the permission of the API that carries it, which the node has already checked.
func (*call) AuthorizeOnCluster(kmsg.ACLOperation) error { return kerr.ClusterAuthorizationFailed }

// handleCall returns the handler that implements method with run. Unless run fails, the Response that it returns must
// have the type R.
func handleCall[Args, R any](method rpc.Method[Args, R], run func(*Core, time.Time, Args) Result) rpc.Handler {
	return rpc.Handle(method, func(_ context.Context, c *call, args Args) (response R, _ error) {
		c.result = run(c.core, c.now, args)
		if c.result.Err != nil {
			return response, c.result.Err
		}
		return c.result.Response.(R), nil
	})
}

// dispatchCall runs the private call in req. It returns false if req is an ordinary request.
func (c *Core) dispatchCall(now time.Time, broker kafka.NodeID, req kmsg.Request) (_ Result, isCall bool) {
	state := &call{core: c, now: now, broker: broker}
	resp, err := rpc.Dispatch(context.Background(), callHandlers, state, req)
	if err != nil {
		return Result{Err: err}, true
	}
	state.result.Response = resp
	return state.result, resp != nil
}

package channel

import (
	"encoding/json"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"moldau.dev/moldau/broker/internal/kraft/controller"
	"moldau.dev/moldau/broker/internal/kraft/quorum"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/extension/operations"
)

// callHandlers lists the methods of package operations that the controller implements.
var callHandlers = []callHandler{
	handleCall(operations.DescribeBalancer, (*controller.Core).DescribeBalancer),
	handleCall(operations.PlanBalancer, (*controller.Core).PlanBalancer),
	handleCall(operations.MayStop, (*controller.Core).MayStop),
	handleCall(operations.CheckPassword, (*controller.Core).CheckPassword),
	handleCall(operations.AlterDecommissions, (*controller.Core).AlterDecommissions),
	handleCall(operations.DescribeDecommissions, (*controller.Core).DescribeDecommissions),
}

// callHandler implements one method of package operations.
type callHandler struct {
	method string
	alters bool
	run    func(c *controller.Core, now time.Time, args []byte) controller.Result
}

// handleCall returns the handler that implements method with run. Unless run fails, the Response that it returns must
// be a Result.
func handleCall[Args, Result any](
	method operations.Method[Args, Result], run func(*controller.Core, time.Time, Args) controller.Result,
) callHandler {
	decodeAndRun := func(c *controller.Core, now time.Time, text []byte) controller.Result {
		var args Args
		if err := json.Unmarshal(text, &args); err != nil {
			return controller.Result{
				Err: kafka.Errorf(kerr.InvalidRequest, "The arguments of %s are malformed: %v.", method.Name, err),
			}
		}
		return run(c, now, args)
	}
	return callHandler{method.Name, method.Alters, decodeAndRun}
}

// callOperation returns the controller operation that runs a call. A method is found only in the kind of request that
// it is defined for, because the kind of request determines which permission was checked.
func callOperation(call operations.Call) quorum.Operation {
	return func(c *controller.Core, now time.Time) controller.Result {
		var result controller.Result
		for _, h := range callHandlers {
			if h.method == call.Method && h.alters == call.Alters {
				result = h.run(c, now, call.Args)
			}
		}
		if result.Err == nil {
			result.Response = call.Response(result.Response)
		}
		return result
	}
}

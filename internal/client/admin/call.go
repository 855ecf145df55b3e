package admin

import (
	"context"
	"errors"

	"moldau.dev/moldau/internal/client"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/extension/operations"
)

// call runs one of Moldau's own methods on the active controller. The error matches operations.ErrUnsupported if the
// controller does not know the method.
func call[Args, Result any](
	ctx context.Context, cl *Client, method operations.Method[Args, Result], args Args,
) (result Result, err error) {
	resp, err := cl.kgo.Request(ctx, method.NewRequest(args, cl.timeoutMillis()))
	if err != nil {
		return result, err
	}
	result, err = method.ResultOf(resp)
	if rejection, ok := errors.AsType[*kafka.Error](err); ok {
		return result, client.ExplainError(rejection.Code, rejection.Message)
	}
	if errors.Is(err, operations.ErrUnsupported) {
		return result, withHint(err, "it needs controllers that run Moldau 0.2 or later")
	}
	return result, err
}

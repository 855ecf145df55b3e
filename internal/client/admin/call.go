package admin

import (
	"context"
	"errors"

	"moldau.dev/moldau/internal/client"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/extension/rpc"
)

// call runs one of Moldau's own methods on the active controller. The error matches rpc.ErrUnsupported if the
// controller does not know the method.
func call[Args, Result any](
	ctx context.Context, cl *Client, method rpc.Method[Args, Result], args Args,
) (result Result, err error) {
	result, err = rpc.Call(ctx, rpc.WithTimeout(cl.kgo.Request, cl.timeoutMillis()), method, args)
	if rejection, ok := errors.AsType[*kafka.Error](err); ok {
		return result, client.ExplainError(rejection.Code, rejection.Message)
	}
	if errors.Is(err, rpc.ErrUnsupported) {
		return result, withHint(err, "it needs controllers that run this version of Moldau")
	}
	return result, err
}

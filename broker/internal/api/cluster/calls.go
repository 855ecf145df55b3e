package cluster

import (
	"context"
	"errors"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker/internal/api/request"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/extension/rpc"
)

// BlockingCall returns the handler of a private call for a function that blocks and does not depend on the caller.
func BlockingCall[Args, Result any](
	method rpc.Method[Args, Result], run func(context.Context, Args) (Result, error),
) rpc.Handler {
	return rpc.Handle(method, func(ctx context.Context, rc *request.Context, args Args) (result Result, err error) {
		rc.Wait(func() { result, err = run(ctx, args) })
		return result, err
	})
}

// dispatchCall responds to the private call in req. It returns nil and no error if req is an ordinary request. An error
// without a Kafka error code becomes KAFKA_STORAGE_ERROR, so that the caller sees its message.
func (h *Handlers) dispatchCall(
	ctx context.Context, rc *request.Context, req *kmsg.DescribeClusterRequest,
) (*kmsg.DescribeClusterResponse, error) {
	response, err := rpc.Dispatch(ctx, h.Calls, rc, req)
	if _, hasCode := errors.AsType[*kerr.Error](err); err != nil && !hasCode {
		err = kafka.Errorf(kerr.KafkaStorageError, "%v", err)
	}
	resp, _ := response.(*kmsg.DescribeClusterResponse)
	return resp, err
}

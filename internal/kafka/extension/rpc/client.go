package rpc

import (
	"context"
	"errors"
	"fmt"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/extension"
)

// ErrUnsupported indicates that the receiver is Apache Kafka, or a node of Moldau that does not serve the call.
var ErrUnsupported = errors.New("the broker does not support this operation")

// unsupportedByControllerError is ErrUnsupported for a call to the active controller.
type unsupportedByControllerError struct{}

func (unsupportedByControllerError) Error() string {
	return "the active controller does not support this operation"
}

func (unsupportedByControllerError) Unwrap() error { return ErrUnsupported }

// Sender sends a request to one node and waits for the response. An example is the method Request of kgo.Broker.
type Sender func(context.Context, kmsg.Request) (kmsg.Response, error)

// WithTimeout returns a Sender that limits how long the active controller may take for a call of package operations.
func WithTimeout(send Sender, timeoutMs int32) Sender {
	return func(ctx context.Context, req kmsg.Request) (kmsg.Response, error) {
		req.(kmsg.SetTimeoutRequest).SetTimeout(timeoutMs)
		return send(ctx, req)
	}
}

// Call makes a call and waits for its result. It returns the error of send unchanged, or an error of ResultOf.
func Call[Args, Result any](
	ctx context.Context, send Sender, m Method[Args, Result], args Args,
) (result Result, err error) {
	resp, err := send(ctx, newRequest(m.Name, args))
	if err != nil {
		return result, err
	}
	err = decodeResult(m.Name, resp, &result)
	return result, err
}

// NewRequest returns the request of a call. It is the first half of Call, for a caller that does not wait.
func NewRequest[Args, Result any](m Method[Args, Result], args Args) kmsg.Request {
	return newRequest(m.Name, args)
}

// ResultOf returns the result in a response. It is the second half of Call. If the receiver has refused the call or the
// call has failed, the error has the Kafka error code. It is a *kafka.Error if the API has error messages. If the
// response has no result, the error matches ErrUnsupported. A result above the limit in Table is not decoded.
func ResultOf[Args, Result any](m Method[Args, Result], resp kmsg.Response) (result Result, err error) {
	err = decodeResult(m.Name, resp, &result)
	return result, err
}

func newRequest(name string, args any) kmsg.Request {
	d := definitionOf(name)
	carrier := d.Carrier
	req := carrier.API.Request()
	req.SetVersion(carrier.Version)
	switch req := req.(type) {
	case *kmsg.ListPartitionReassignmentsRequest:
		req.Topics = []kmsg.ListPartitionReassignmentsRequestTopic{} // Null would select all topics.
	case *kmsg.DescribeClusterRequest:
		if carrier.OnControllerListener {
			req.EndpointType = kafka.EndpointController
		}
	}
	tagsOf(req).Set(carrier.Tag, d.wrap(encode(args)))
	return req
}

func decodeResult(name string, resp kmsg.Response, result any) error {
	d := definitionOf(name)
	if resp == nil || resp.Key() != d.Carrier.API.Int16() {
		return fmt.Errorf("call %s: unexpected response of type %T", name, resp)
	}
	if err := errorOf(resp); err != nil {
		return err
	}
	payload, found := extension.Field(tagsOf(resp), d.Carrier.Tag)
	if len(payload) > d.MaxResponse {
		return kafka.Errorf(kerr.MessageTooLarge, "The result of %s has %d bytes, but the limit is %d.",
			name, len(payload), d.MaxResponse)
	}
	switch {
	case found && decode(payload, result) == nil:
		return nil
	case d.Carrier.API == kmsg.DescribeCluster:
		return ErrUnsupported
	}
	return unsupportedByControllerError{}
}

func errorOf(resp kmsg.Response) error {
	switch resp := resp.(type) {
	case *kmsg.DescribeClusterResponse:
		return kafka.ResponseError(resp.ErrorCode, resp.ErrorMessage)
	case *kmsg.ListPartitionReassignmentsResponse:
		return kafka.ResponseError(resp.ErrorCode, resp.ErrorMessage)
	case *kmsg.AlterPartitionAssignmentsResponse:
		return kafka.ResponseError(resp.ErrorCode, resp.ErrorMessage)
	case *kmsg.AllocateProducerIDsResponse:
		return kerr.ErrorForCode(resp.ErrorCode)
	}
	return nil
}

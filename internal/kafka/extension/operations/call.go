// Package operations defines Moldau's own calls to the active controller, for which Kafka has no API.
//
// A call travels as JSON in a tagged field of a request that names no partitions. A call that requires the DESCRIBE
// permission on the cluster uses ListPartitionReassignments. A call that requires the ALTER permission uses
// AlterPartitionReassignments. Brokers therefore authorize and forward a call like any other admin request. A
// controller that does not know the tag, such as Apache Kafka's, changes nothing and returns an empty response.
package operations

import (
	"encoding/json"
	"errors"
	"fmt"
	"math"

	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/extension"
)

// ErrUnsupported indicates that the active controller is Apache Kafka's, or a version of Moldau without the call.
var ErrUnsupported = errors.New("the active controller does not support this operation")

// maxCallSize is the maximum size in bytes of an encoded call.
const maxCallSize = 64 << 10

// Method describes a call with arguments of type Args and a result of type Result. Both are encoded as JSON, so fields
// may be added to them in later versions.
type Method[Args, Result any] struct {
	// Name identifies the method on the wire and must never change.
	Name string
	// Alters is true if the method requires the ALTER permission, as every method that changes the cluster must.
	Alters bool
}

// NewRequest returns the request that calls the method. timeoutMillis limits how long the controller may take.
func (m Method[Args, Result]) NewRequest(args Args, timeoutMillis int32) kmsg.Request {
	payload := struct {
		Method string `json:"method"`
		Args   Args   `json:"args"`
	}{m.Name, args}
	if m.Alters {
		req := kmsg.NewPtrAlterPartitionAssignmentsRequest()
		req.TimeoutMillis = timeoutMillis
		extension.PutJSON(&req.UnknownTags, extension.OperationTag, payload)
		return req
	}
	req := kmsg.NewPtrListPartitionReassignmentsRequest()
	req.TimeoutMillis = timeoutMillis
	req.Topics = []kmsg.ListPartitionReassignmentsRequestTopic{}
	extension.PutJSON(&req.UnknownTags, extension.OperationTag, payload)
	return req
}

// ResultOf returns the result in the response to a request from NewRequest. It returns a *kafka.Error if the call was
// rejected, and ErrUnsupported if the controller does not know the method.
func (m Method[Args, Result]) ResultOf(resp kmsg.Response) (result Result, err error) {
	var code int16
	var message *string
	var tags *kmsg.Tags
	switch resp := resp.(type) {
	case *kmsg.AlterPartitionAssignmentsResponse:
		code, message, tags = resp.ErrorCode, resp.ErrorMessage, &resp.UnknownTags
	case *kmsg.ListPartitionReassignmentsResponse:
		code, message, tags = resp.ErrorCode, resp.ErrorMessage, &resp.UnknownTags
	default:
		return result, fmt.Errorf("call %s: unexpected response of type %T", m.Name, resp)
	}
	if err := kafka.ResponseError(code, message); err != nil {
		return result, err
	}
	result, ok := extension.GetJSON[Result](tags, extension.OperationTag, math.MaxInt)
	if !ok {
		return result, ErrUnsupported
	}
	return result, nil
}

// Call is a call as the controller receives it.
type Call struct {
	Method string          `json:"method"`
	Args   json.RawMessage `json:"args"`
	// Alters is true if the call arrived in a request that requires the ALTER permission.
	Alters bool `json:"-"`

	request kmsg.Request
}

// CallOf returns the call that a request carries. It returns false if the request has no well-formed call.
func CallOf(req kmsg.Request) (call Call, ok bool) {
	switch req := req.(type) {
	case *kmsg.AlterPartitionAssignmentsRequest:
		call, ok = extension.GetJSON[Call](&req.UnknownTags, extension.OperationTag, maxCallSize)
		call.Alters = true
	case *kmsg.ListPartitionReassignmentsRequest:
		call, ok = extension.GetJSON[Call](&req.UnknownTags, extension.OperationTag, maxCallSize)
	}
	call.request = req
	return call, ok
}

// Response returns the response that carries the result of the call. A nil result tells the caller that the method is
// not supported.
func (c Call) Response(result any) kmsg.Response {
	resp := c.request.ResponseKind()
	if result == nil {
		return resp
	}
	switch resp := resp.(type) {
	case *kmsg.AlterPartitionAssignmentsResponse:
		extension.PutJSON(&resp.UnknownTags, extension.OperationTag, result)
	case *kmsg.ListPartitionReassignmentsResponse:
		extension.PutJSON(&resp.UnknownTags, extension.OperationTag, result)
	}
	return resp
}

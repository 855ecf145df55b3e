// Package storetag defines the calls with which clients and brokers ask one broker about tiered storage, backups and
// Iceberg tables. Package mirrortag defines more calls of this kind.
//
// A call travels as JSON in a tagged field of DescribeCluster. A broker that does not know the tag, such as Apache
// Kafka, responds without it.
package storetag

import (
	"encoding/json"
	"errors"
	"fmt"
	"math"

	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/extension"
)

// ErrUnsupported indicates that the broker is Apache Kafka, or a version of Moldau without the call.
var ErrUnsupported = errors.New("the broker does not support this operation")

// maxCallSize is the maximum size in bytes of an encoded call.
const maxCallSize = 16 << 20

// Method describes a call with arguments of type Args and a result of type Result. Both are encoded as JSON, so later
// versions may add fields.
type Method[Args, Result any] struct {
	// Name identifies the method on the wire and must never change.
	Name string
	// Permission is the operation on the cluster that the caller must be allowed. If it is zero, the method does its
	// own authorization.
	Permission kmsg.ACLOperation
}

// NewRequest returns the request that calls the method.
func NewRequest[Args, Result any](m Method[Args, Result], args Args) *kmsg.DescribeClusterRequest {
	return newRequest(m.Name, args)
}

func newRequest(method string, args any) *kmsg.DescribeClusterRequest {
	req := kmsg.NewPtrDescribeClusterRequest()
	req.Version = req.MaxVersion()
	extension.PutJSON(&req.UnknownTags, extension.StoreTag, struct {
		Method string `json:"method"`
		Args   any    `json:"args"`
	}{method, args})
	return req
}

// ResultOf returns the result in the response to a request from NewRequest. It returns a *kafka.Error if the call
// failed, and ErrUnsupported if the broker does not know the method.
func ResultOf[Args, Result any](m Method[Args, Result], response kmsg.Response) (result Result, err error) {
	err = decodeResult(m.Name, response, &result)
	return result, err
}

func decodeResult(method string, response kmsg.Response, result any) error {
	resp, ok := response.(*kmsg.DescribeClusterResponse)
	if !ok {
		return fmt.Errorf("call %s: unexpected response of type %T", method, response)
	}
	if err := kafka.ResponseError(resp.ErrorCode, resp.ErrorMessage); err != nil {
		return err
	}
	if !extension.DecodeJSON(&resp.UnknownTags, extension.StoreTag, math.MaxInt, result) {
		return ErrUnsupported
	}
	return nil
}

// Call is a call as a broker receives it.
type Call struct {
	Method string          `json:"method"`
	Args   json.RawMessage `json:"args"`
}

// CallOf returns the call that a request carries. It returns false if the request has no well-formed call.
func CallOf(req *kmsg.DescribeClusterRequest) (Call, bool) {
	return extension.GetJSON[Call](&req.UnknownTags, extension.StoreTag, maxCallSize)
}

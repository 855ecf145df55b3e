// Package rpc implements private calls, which are the operations of Moldau for which Kafka has no API.
//
// A call travels in a tagged field of an ordinary Kafka request, and its result in the same field of the response. That
// API and tag are the call's carrier. The receiver runs the call instead of the request. Apache Kafka skips the field
// and responds without it, which the caller sees as ErrUnsupported. A tagged field that adds to an ordinary request
// is not a call, and the handler of that request authorizes it. Most such fields ask for information. One starts a
// scrub, and one asks for a login token.
//
// Table lists every call with its carrier, its permission and its size limits. A client uses Call, and a server uses
// Dispatch. To add a call:
//
//  1. Add a row to Table.
//  2. Declare a Method with the same name beside the types of its arguments and its result.
//  3. Give the server a Handler for it.
//
// TestPrivateCallsAreRefused in broker/internal/node then checks the new row on a real node.
package rpc

import (
	"bytes"
	"encoding/json"
	"fmt"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// Method declares the types of a call's arguments and result. Both are encoded as JSON unless their type is Raw, so
// later versions may add fields. The functions of this package panic if Table has no row with the method's name.
type Method[Args, Result any] struct {
	Name string
}

// Raw is an argument or a result that is sent as it is. It is not copied, so a received value shares memory with the
// request or the response. The arguments of a call on a shared carrier cannot be Raw.
type Raw []byte

// On a shared carrier, the tagged field of a request is exactly {"method":"NAME","args":ARGUMENTS}. The server compares
// these bytes instead of parsing them, so that a call costs nothing before it is authorized.
const namePrefix, argsPrefix, argsSuffix = `{"method":"`, `","args":`, "}"

// wrap returns the content of a request's tagged field for encoded arguments.
func (d *Definition) wrap(args []byte) []byte {
	if !d.Carrier.IsShared {
		return args
	}
	return slices.Concat([]byte(namePrefix+d.Name+argsPrefix), args, []byte(argsSuffix))
}

// unwrap is the inverse of wrap. It returns false if the field holds another call, or is malformed.
func (d *Definition) unwrap(payload []byte) (args []byte, ok bool) {
	if !d.Carrier.IsShared {
		return payload, true
	}
	if args, ok = bytes.CutPrefix(payload, []byte(namePrefix+d.Name+argsPrefix)); !ok {
		return nil, false
	}
	return bytes.CutSuffix(args, []byte(argsSuffix))
}

func definitionOf(name string) *Definition {
	for i := range Table {
		if Table[i].Name == name {
			return &Table[i]
		}
	}
	panic(fmt.Sprintf("the private call %q is missing from rpc.Table", name))
}

// encode returns the bytes of an argument or a result. value must be of a type for which json.Marshal cannot fail.
func encode(value any) []byte {
	if raw, ok := value.(Raw); ok {
		return raw
	}
	text, _ := json.Marshal(value)
	return text
}

// decode is the inverse of encode. target is a pointer.
func decode(payload []byte, target any) error {
	if raw, ok := target.(*Raw); ok {
		*raw = payload
		return nil
	}
	return json.Unmarshal(payload, target)
}

// tagsOf returns the tagged fields of a request or a response, or nil if its API carries no calls.
func tagsOf(message any) *kmsg.Tags {
	switch m := message.(type) {
	case *kmsg.DescribeClusterRequest:
		return &m.UnknownTags
	case *kmsg.DescribeClusterResponse:
		return &m.UnknownTags
	case *kmsg.ListPartitionReassignmentsRequest:
		return &m.UnknownTags
	case *kmsg.ListPartitionReassignmentsResponse:
		return &m.UnknownTags
	case *kmsg.AlterPartitionAssignmentsRequest:
		return &m.UnknownTags
	case *kmsg.AlterPartitionAssignmentsResponse:
		return &m.UnknownTags
	case *kmsg.AllocateProducerIDsRequest:
		return &m.UnknownTags
	case *kmsg.AllocateProducerIDsResponse:
		return &m.UnknownTags
	}
	return nil
}

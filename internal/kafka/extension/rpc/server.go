package rpc

import (
	"context"
	"encoding/json"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/internal/kafka"
)

// maxUnprivilegedArgs is the size in bytes above which only brokers and administrators may send the arguments of a
// call. Decoding them takes many times their size in memory.
const maxUnprivilegedArgs = 64 << 10

// Caller represents the sender of a request on the server. Dispatch passes it on to the handler.
type Caller interface {
	// AuthorizeOnCluster returns an error with a Kafka error code unless the sender may perform op on the cluster.
	AuthorizeOnCluster(op kmsg.ACLOperation) error
}

// Handler implements one call on a server.
type Handler struct {
	definition *Definition
	run        func(ctx context.Context, caller Caller, args []byte) (result any, err error)
}

// Handle returns the Handler that implements m with run. C must be the type of the Caller that the server passes to
// Dispatch. Unless the call's Scope is Cluster, run must authorize the caller.
func Handle[C Caller, Args, Result any](
	m Method[Args, Result], run func(context.Context, C, Args) (Result, error),
) Handler {
	return Handler{definitionOf(m.Name), func(ctx context.Context, caller Caller, payload []byte) (any, error) {
		var args Args
		if err := decode(payload, &args); err != nil {
			return nil, kafka.Errorf(kerr.InvalidRequest, "The arguments of %s are malformed: %v.", m.Name, err)
		}
		return run(ctx, caller.(C), args)
	}}
}

// Dispatch runs the call in req with one of the handlers, and returns the response. It returns nil and no error if req
// is an ordinary request. The steps are:
//
//  1. Find the handler. On a shared carrier, this reads the name of the call, but leaves the arguments encoded. A field
//     that is too large for every call of that carrier is refused unread. An unknown name gets an empty response.
//  2. Check the permission in Table, and return the error of the Caller if it is missing.
//  3. Check the size in Table, and return MESSAGE_TOO_LARGE if it is exceeded.
//  4. Decode the arguments, and return INVALID_REQUEST if they are malformed.
//  5. Run the handler, and return its error unchanged.
func Dispatch(ctx context.Context, handlers []Handler, caller Caller, req kmsg.Request) (kmsg.Response, error) {
	carrier, payload := findCarrier(handlers, req)
	if carrier == nil {
		return nil, nil
	}
	call, isCall, err := open(carrier, payload)
	if !isCall {
		return nil, err
	}
	resp := req.ResponseKind()
	for _, h := range handlers {
		d := h.definition
		isOtherMethod := carrier.IsShared && d.Name != call.Method
		if d.Carrier != carrier || isOtherMethod {
			continue
		}
		if err := authorize(d, caller, len(call.Args)); err != nil {
			return nil, err
		}
		if len(payload) > d.MaxRequest {
			return nil, tooLargeError(len(payload), d.MaxRequest)
		}
		result, err := h.run(ctx, caller, call.Args)
		if err != nil {
			return nil, err
		}
		tagsOf(resp).Set(carrier.Tag, encode(result))
		break
	}
	return resp, nil
}

// findCarrier returns a carrier that req uses and that one of the handlers serves, with the content of its tagged
// field. It returns nil if there is none.
func findCarrier(handlers []Handler, req kmsg.Request) (carrier *Carrier, payload []byte) {
	tags := tagsOf(req)
	if tags == nil {
		return nil, nil
	}
	api := kmsg.Key(req.Key())
	tags.Each(func(tag uint32, value []byte) {
		for _, h := range handlers {
			if c := h.definition.Carrier; c.Tag == tag && c.API == api {
				carrier = c
				payload = value
				return
			}
		}
	})
	return carrier, payload
}

// open splits the content of a carrier's tagged field into the name, which only a shared carrier has, and the encoded
// arguments. It returns false if the field is malformed, and also an error if the field is too large to be read.
func open(carrier *Carrier, payload []byte) (call envelope, ok bool, err error) {
	if !carrier.IsShared {
		return envelope{Args: payload}, true, nil
	}
	limit := 0
	for i := range Table {
		if d := &Table[i]; d.Carrier == carrier {
			limit = max(limit, d.MaxRequest)
		}
	}
	if len(payload) > limit {
		return call, false, tooLargeError(len(payload), limit)
	}
	ok = json.Unmarshal(payload, &call) == nil
	return call, ok, nil
}

func authorize(d *Definition, caller Caller, argsSize int) error {
	if d.Scope == Cluster && d.Permission != d.Carrier.APIPermission {
		if err := caller.AuthorizeOnCluster(d.Permission); err != nil {
			return err
		}
	}
	isPrivileged := d.Permission == clusterAction || d.Permission == alter
	hasProvedPrivilege := isPrivileged && d.Scope == Cluster
	if argsSize > maxUnprivilegedArgs && !hasProvedPrivilege {
		return caller.AuthorizeOnCluster(alter)
	}
	return nil
}

func tooLargeError(size, limit int) error {
	return kafka.Errorf(kerr.MessageTooLarge, "The call has %d bytes, but the limit is %d.", size, limit)
}

// ArgsOf returns the arguments in req, and reports whether req is a well-formed call of m within its size limit. It
// authorizes nothing. It is for code that observes requests, such as the audit trail.
func ArgsOf[Args, Result any](m Method[Args, Result], req kmsg.Request) (args Args, ok bool) {
	ok = decodeArgs(definitionOf(m.Name), req, &args)
	return args, ok
}

func decodeArgs(d *Definition, req kmsg.Request, args any) bool {
	carrier, payload := findCarrier([]Handler{{definition: d}}, req)
	if carrier == nil || len(payload) > d.MaxRequest {
		return false
	}
	call, isCall, _ := open(carrier, payload)
	isOtherMethod := carrier.IsShared && d.Name != call.Method
	return isCall && !isOtherMethod && decode(call.Args, args) == nil
}

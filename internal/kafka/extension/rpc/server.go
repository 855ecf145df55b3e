package rpc

import (
	"context"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/internal/kafka"
)

// maxUnprivilegedSize is the size in bytes above which only brokers and administrators may send a call. Decoding its
// arguments takes many times their size in memory.
const maxUnprivilegedSize = 64 << 10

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
//  1. Find the handler, without decoding or copying the tagged field. If there is none, return an empty response.
//  2. Check the permission in Table, and return the error of the Caller if it is missing.
//  3. Check the size in Table, and return MESSAGE_TOO_LARGE if it is exceeded.
//  4. Decode the arguments, and return INVALID_REQUEST if they are malformed.
//  5. Run the handler, and return its error unchanged.
func Dispatch(ctx context.Context, handlers []Handler, caller Caller, req kmsg.Request) (kmsg.Response, error) {
	carrier, payload := findCarrier(handlers, req)
	if carrier == nil {
		return nil, nil
	}
	resp := req.ResponseKind()
	for _, h := range handlers {
		args, ok := h.definition.unwrap(payload)
		if !ok || h.definition.Carrier != carrier {
			continue
		}
		if err := admit(h.definition, caller, len(payload)); err != nil {
			return nil, err
		}
		result, err := h.run(ctx, caller, args)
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

// admit checks the permission for a call, and the size of its tagged field in bytes.
func admit(d *Definition, caller Caller, size int) error {
	if d.Scope == Cluster && d.Permission != d.Carrier.APIPermission {
		if err := caller.AuthorizeOnCluster(d.Permission); err != nil {
			return err
		}
	}
	if size > d.MaxRequest {
		return kafka.Errorf(kerr.MessageTooLarge, "The call has %d bytes, but the limit is %d.", size, d.MaxRequest)
	}
	isPrivileged := d.Permission == clusterAction || d.Permission == alter
	hasProvedPrivilege := isPrivileged && d.Scope == Cluster
	if size > maxUnprivilegedSize && !hasProvedPrivilege {
		return caller.AuthorizeOnCluster(alter)
	}
	return nil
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
	encoded, ok := d.unwrap(payload)
	return ok && decode(encoded, args) == nil
}

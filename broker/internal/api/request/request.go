// Package request is what every API handler knows about the request it serves
// beside its body: who asks, over which listener, with which version, and what
// it may do.
//
// A handler is a method of its group's Handlers struct with the signature
//
//	func (h *Handlers) Metadata(ctx context.Context, rc *request.Context, req *kmsg.MetadataRequest) (*kmsg.MetadataResponse, error)
//
// It runs on the goroutine of the client's connection and may block there: the
// connection's next request is only read afterwards, as in Apache Kafka, where
// the channel is muted meanwhile. ctx ends when the node shuts down. The
// response's Version must be that of the request: start from req.ResponseKind(). An
// error refuses the request as a whole; where it stands in the response is no
// handler's business.
//
// What the client may do to the cluster as a whole is settled before, by the table
// of APIs; for a topic, a group or the like the handler asks Context.Authorize.
//
// In Apache Kafka: org.apache.kafka.common.requests.RequestContext, AuthHelper and
// Authorizer.
package request

import (
	"context"
	"errors"
	"log/slog"
	"net"
	"net/netip"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker/internal/kraft/channel"
	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/broker/internal/network"
	"moldau.dev/moldau/broker/internal/quota"
	"moldau.dev/moldau/broker/internal/quota/rate"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/protocol"
)

// Anonymous is the principal of clients of a listener without authentication.
const Anonymous = "User:ANONYMOUS"

// Context describes one request. Handlers must not keep the pointer they get after they
// have returned, but may copy what it points to: all of it stays true while the request
// waits, also if the connection's client is authenticated anew.
type Context struct {
	// Key and Version are the API key and the version the client speaks.
	Key, Version int16
	// ClientID is the client's own name for itself; empty when it sent none.
	ClientID string
	// ClientHost is the client's IP address without port, as Kafka prints it ("/127.0.0.1").
	ClientHost string
	// Principal is the authenticated user, such as User:alice.
	Principal string
	// ByToken tells that the client has logged in with a delegation token of Principal.
	ByToken bool
	// Listener is the name of the listener the client came in by, such as PLAINTEXT.
	Listener string
	// FromController tells that the listener is the controller's, not the broker's.
	FromController bool
	// Forwarded tells that the client has sent the request to a broker, which has handed it on (KIP-590).
	Forwarded bool
	// Conn is the connection the request came by.
	Conn *network.Conn
	// Node is the one that serves the request.
	Node Node
	// Waited is for how long the handler has waited for others; see Wait.
	Waited time.Duration
	// Refused is the error with which the request has failed as a whole; see Refuse.
	Refused error
}

// Node is what a request has to know of the node that serves it.
type Node struct {
	ID kafka.NodeID
	// SelfHost returns the host that a client of that listener and local address
	// reaches this node by, if it is not the advertised one; it may be nil.
	SelfHost func(listener string, local net.Addr) string
	// Authorizer decides what clients may do; nil allows everything.
	Authorizer Authorizer
	// Quotas hold clients to their quotas; nil is none.
	Quotas *quota.Manager
	// Logger is told of requests that failed; it may be nil.
	Logger *slog.Logger
}

// Endpoint gives where the client reaches a broker: what the broker advertises
// for the listener that the client came in by. ok is false if it has none.
func (rc *Context) Endpoint(b *metadata.Broker) (endpoint metadata.Endpoint, ok bool) {
	endpoint, ok = b.Endpoint(rc.Listener)
	if ok && b.ID == rc.Node.ID && rc.Node.SelfHost != nil {
		if host := rc.Node.SelfHost(rc.Listener, rc.Conn.LocalAddr()); host != "" {
			endpoint.Host = host
		}
	}
	return endpoint, ok
}

// Client gives whom quotas go by.
func (rc *Context) Client() rate.Client { return quota.ClientOf(rc.Principal, rc.ClientID) }

// Wait calls a function that waits for others, so that its time counts to no quota.
func (rc *Context) Wait(wait func()) {
	began := time.Now()
	wait()
	rc.Waited += time.Since(began)
}

// Refuse returns the response to a request that has failed as a whole. An error that tells the
// client nothing is for the log, unless it only says that the client has gone.
func (rc *Context) Refuse(req kmsg.Request, err error) kmsg.Response {
	rc.Refused = err
	if rc.Node.Logger != nil {
		level := slog.LevelDebug
		if protocol.Code(err) == kerr.UnknownServerError.Code && !errors.Is(err, context.Canceled) {
			level = slog.LevelError
		}
		rc.Node.Logger.Log(context.Background(), level, "Request failed", "api", protocol.KeyName(req.Key()), "client", rc.ClientID, "error", err)
	}
	return protocol.ErrorResponse(req, err)
}

// Handler serves one API.
type Handler func(ctx context.Context, rc *Context, req kmsg.Request) kmsg.Response

// Adapt turns a typed handler into a Handler. The request decoder guarantees
// the type, so that a mismatch is a bug of the table.
func Adapt[Req kmsg.Request, Resp kmsg.Response](serve func(context.Context, *Context, Req) (Resp, error)) Handler {
	return func(ctx context.Context, rc *Context, req kmsg.Request) kmsg.Response {
		return Answer(ctx, rc, serve, req.(Req))
	}
}

// Answer has a typed handler serve a request, and gives what the client gets.
func Answer[Req kmsg.Request, Resp kmsg.Response](
	ctx context.Context, rc *Context, serve func(context.Context, *Context, Req) (Resp, error), req Req,
) Resp {
	resp, err := serve(ctx, rc, req)
	if err != nil {
		return rc.Refuse(req, err).(Resp)
	}
	return resp
}

// Forward returns the handler of what the active controller answers, whichever node the
// client has asked. When it gives an answer, this node has seen the change.
func Forward(controller channel.Controller) Handler {
	return func(ctx context.Context, rc *Context, req kmsg.Request) kmsg.Response {
		resp, err := controller.Forward(ctx, rc.Caller(), req)
		if err != nil {
			return rc.Refuse(req, err)
		}
		return resp
	}
}

// Caller returns the client as a controller is to see it.
func (rc *Context) Caller() channel.Caller {
	addr, _ := netip.ParseAddr(strings.TrimPrefix(rc.ClientHost, "/")) // Not every network has addresses.
	return channel.Caller{Principal: rc.Principal, ByToken: rc.ByToken, ClientID: rc.ClientID, Addr: addr}
}

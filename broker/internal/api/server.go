package api

import (
	"context"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker/internal/api/request"
	"moldau.dev/moldau/broker/internal/network"
	"moldau.dev/moldau/internal/kafka/protocol"
)

// Server dispatches the requests of one listener type to their API handlers.
type Server struct {
	listener Listener
	byKey    map[int16]*API
	table    []API
	options  ServerOptions
}

// ServerOptions configures a Server.
type ServerOptions struct {
	// Node is the node information that handlers receive in the request context.
	Node request.Node
	// CountErrors, if not nil, is called with each response before it is sent. It is not called for the responses of
	// Raw handlers.
	CountErrors func(key int16, resp kmsg.Response)
}

// NewServer returns a Server for the table entries that the given listener type offers.
func NewServer(listener Listener, table []API, options ServerOptions) *Server {
	s := &Server{listener: listener, byKey: map[int16]*API{}, table: table, options: options}
	for i := range table {
		if table[i].Listeners&listener != 0 {
			s.byKey[table[i].Key.Int16()] = &table[i]
		}
	}
	return s
}

// Handle serves one request on its connection's goroutine.
func (s *Server) Handle(ctx context.Context, r *network.Request) {
	key := r.Header.Key
	api := s.byKey[key]
	if api == nil {
		s.rejectAPI(r)
		return
	}
	switch {
	case r.Header.Version < api.Min || r.Header.Version > api.Max:
		s.rejectVersion(r, api)
	case api.Raw != nil:
		api.Raw(ctx, s.context(r), r)
	default:
		s.serve(ctx, api, s.context(r), r)
	}
}

// serve decodes a request, calls its handler and sends the response.
func (s *Server) serve(ctx context.Context, api *API, rc request.Context, r *network.Request) {
	req, err := protocol.Decode(r.Header, r.Body)
	if err != nil {
		r.Close(err)
		return
	}
	decoding := time.Since(r.ReceivedAt)
	rc.IsHandshake = api.Key == kmsg.ApiVersions && r.Conn.Software().Name == ""
	resp := api.dispatch(ctx, &rc, req)
	if api.Remote {
		r.Waited = time.Since(r.ReceivedAt)
	}
	if s.options.CountErrors != nil {
		s.options.CountErrors(r.Header.Key, resp)
	}
	r.Respond(network.Response{Message: resp, Throttle: api.throttle(&rc, r, decoding, resp)})
}

// dispatch checks the cluster permission that the API requires, and then calls the handler.
func (a *API) dispatch(ctx context.Context, rc *request.Context, req kmsg.Request) kmsg.Response {
	if err := a.authorize(rc); err != nil {
		return rc.Reject(req, err)
	}
	return a.Handle(ctx, rc, req)
}

func (s *Server) context(r *network.Request) request.Context {
	rc := request.Context{
		Key:                  r.Header.Key,
		Version:              r.Header.Version,
		ClientID:             r.Header.ClientID,
		ClientHost:           r.Conn.ClientHost,
		Principal:            r.Conn.Principal(),
		TokenAuthenticated:   r.Conn.UsesDelegationToken(),
		Listener:             r.Conn.Listener,
		OnControllerListener: s.listener == Controller,
		Conn:                 r.Conn,
		Node:                 s.options.Node,
	}
	// The claim precedes the login, so it is checked here.
	if r.Conn.ClaimsBackground && rc.Node.IsService != nil && rc.Node.IsService(r.Conn) {
		r.Conn.MarkBackground()
	}
	if r.Conn.ClaimedUser.Principal != "" {
		return rc.WithUser(r.Conn.ClaimedUser)
	}
	return rc
}

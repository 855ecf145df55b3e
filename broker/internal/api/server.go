package api

import (
	"context"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker/internal/api/request"
	"moldau.dev/moldau/broker/internal/network"
	"moldau.dev/moldau/internal/kafka/protocol"
)

// Server hands requests to their APIs. It serves one kind of listener.
type Server struct {
	listener Listener
	byKey    map[int16]*API
	table    []API
	options  ServerOptions
}

// ServerOptions are what a Server needs beside the table.
type ServerOptions struct {
	// Node is what handlers are told of the node.
	Node request.Node
	// CountErrors is told of every response that is not a Raw handler's, before it is
	// sent; it may be nil.
	CountErrors func(key int16, resp kmsg.Response)
}

// NewServer returns a server of those rows of the table that the kind of
// listener offers.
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
		s.refuse(r)
		return
	}
	switch {
	case r.Header.Version < api.Min || r.Header.Version > api.Max:
		s.refuseVersion(r, api)
	case api.Raw != nil:
		api.Raw(ctx, s.context(r), r)
	default:
		s.serve(ctx, api, s.context(r), r)
	}
}

// serve decodes a request and answers.
func (s *Server) serve(ctx context.Context, api *API, rc request.Context, r *network.Request) {
	req, err := protocol.Decode(r.Header, r.Body)
	if err != nil {
		r.Close(err)
		return
	}
	decoding := time.Since(r.ReceivedAt)
	resp := api.answer(ctx, &rc, req)
	if api.Remote {
		r.Waited = time.Since(r.ReceivedAt)
	}
	if s.options.CountErrors != nil {
		s.options.CountErrors(r.Header.Key, resp)
	}
	r.Respond(network.Response{Message: resp, Throttle: api.throttle(&rc, r, decoding, resp)})
}

// answer serves a request whose client has the right that the table wants.
func (a *API) answer(ctx context.Context, rc *request.Context, req kmsg.Request) kmsg.Response {
	if err := a.authorize(rc); err != nil {
		return rc.Refuse(req, err)
	}
	return a.Handle(ctx, rc, req)
}

func (s *Server) context(r *network.Request) request.Context {
	return request.Context{
		Key: r.Header.Key, Version: r.Header.Version, ClientID: r.Header.ClientID, ClientHost: r.Conn.ClientHost,
		Principal: r.Conn.Principal(), ByToken: r.Conn.ByToken(), Listener: r.Conn.Listener, FromController: s.listener == Controller, Conn: r.Conn, Node: s.options.Node,
	}
}

package api

import (
	"context"
	"errors"
	"net/netip"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker/internal/api/request"
	"moldau.dev/moldau/broker/internal/network"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/extension"
	"moldau.dev/moldau/internal/kafka/extension/usertag"
	"moldau.dev/moldau/internal/kafka/protocol"
)

// maxUserBytes limits the payload of extension.UserTag.
const maxUserBytes = 8 << 10

// envelopeHandler serves Envelope requests by dispatching the wrapped request through the table of APIs.
type envelopeHandler struct {
	table []API
	// checkActive returns NOT_CONTROLLER if this node is not the active controller.
	checkActive func() error
}

// Envelope serves a client request that a broker has forwarded, as if the client had sent it to this controller
// (KIP-590). Errors are returned in the wrapped response. NOT_CONTROLLER is returned in the Envelope response instead,
// so that the forwarding broker sees it.
func (e *envelopeHandler) Envelope(
	ctx context.Context, rc *request.Context, req *kmsg.EnvelopeRequest,
) (*kmsg.EnvelopeResponse, error) {
	if err := e.checkActive(); err != nil {
		return nil, err
	}
	principal, byToken, err := protocol.DecodePrincipal(req.RequestPrincipal)
	if err != nil {
		return nil, kafka.Errorf(kerr.PrincipalDeserializationFailure, "The client's principal cannot be read: %v.",
			err)
	}
	host, ok := netip.AddrFromSlice(req.ClientHostAddress)
	if !ok {
		return nil, kafka.Errorf(kerr.InvalidRequest, "The client address must have 4 or 16 bytes, but has %d.",
			len(req.ClientHostAddress))
	}
	header, body, err := protocol.ParseHeader(req.RequestData)
	if err != nil { // Return UNSUPPORTED_VERSION, which makes the forwarding broker close its connection to the client.
		return nil, kafka.Errorf(kerr.UnsupportedVersion, "The enveloped request cannot be read: %v.", err)
	}
	api := e.findForwardable(header)
	if api == nil {
		return nil, kafka.Errorf(kerr.InvalidRequest, "%s version %d cannot be forwarded.",
			protocol.KeyName(header.Key), header.Version)
	}
	wrapped, err := protocol.Decode(header, body)
	if err != nil {
		return nil, kafka.Errorf(kerr.UnsupportedVersion, "The enveloped request cannot be read: %v.", err)
	}
	client := *rc
	client.Key = header.Key
	client.Version = header.Version
	client.ClientID = header.ClientID
	client.Principal = principal
	client.TokenAuthenticated = byToken
	client.ClientHost = network.ClientHost(host)
	client.User, _ = extension.GetJSON[usertag.User](&req.UnknownTags, extension.UserTag, maxUserBytes)
	client.Forwarded = true
	innerResp := api.dispatch(ctx, &client, wrapped)
	if errors.Is(client.Rejected, kerr.NotController) {
		return nil, client.Rejected
	}
	frame := protocol.AppendResponse(nil, header.CorrelationID, innerResp)
	if frame == nil {
		return nil, protocol.ErrStringTooLong
	}
	resp := req.ResponseKind().(*kmsg.EnvelopeResponse)
	resp.ResponseData = frame[4:]
	return resp, nil
}

// findForwardable returns the table entry for a request if brokers may forward it, and nil otherwise. An API can be
// forwarded if both listener types offer it and it is marked as Remote.
func (e *envelopeHandler) findForwardable(h protocol.Header) *API {
	for i := range e.table {
		a := &e.table[i]
		if a.Key.Int16() == h.Key && a.Listeners == Broker|Controller && a.Remote && h.Version >= a.Min &&
			h.Version <= a.Max {
			return a
		}
	}
	return nil
}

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
	"moldau.dev/moldau/internal/kafka/protocol"
)

// envelopes serves Envelope from the table it stands in.
type envelopes struct {
	table []API
	// active gives NOT_CONTROLLER if another controller is the active one.
	active func() error
}

// Envelope serves the request of a client that a broker has wrapped, as if the client had sent
// it to this controller (KIP-590). Errors of the request are in its own answer; but if this
// controller is not active, the broker has to know.
func (e *envelopes) Envelope(ctx context.Context, rc *request.Context, req *kmsg.EnvelopeRequest) (*kmsg.EnvelopeResponse, error) {
	if err := e.active(); err != nil {
		return nil, err
	}
	principal, byToken, err := protocol.DecodePrincipal(req.RequestPrincipal)
	if err != nil {
		return nil, kafka.Errorf(kerr.PrincipalDeserializationFailure, "The client's principal cannot be read: %v.", err)
	}
	host, ok := netip.AddrFromSlice(req.ClientHostAddress)
	if !ok {
		return nil, kafka.Errorf(kerr.InvalidRequest, "A client's address has 4 or 16 bytes, not %d.", len(req.ClientHostAddress))
	}
	header, body, err := protocol.ParseHeader(req.RequestData)
	if err != nil { // The broker closes the client's connection at this code.
		return nil, kafka.Errorf(kerr.UnsupportedVersion, "The enveloped request cannot be read: %v.", err)
	}
	api := e.find(header)
	if api == nil {
		return nil, kafka.Errorf(kerr.InvalidRequest, "%s version %d is not to be forwarded.", protocol.KeyName(header.Key), header.Version)
	}
	wrapped, err := protocol.Decode(header, body)
	if err != nil {
		return nil, kafka.Errorf(kerr.UnsupportedVersion, "The enveloped request cannot be read: %v.", err)
	}
	client := *rc
	client.Key, client.Version, client.ClientID = header.Key, header.Version, header.ClientID
	client.Principal, client.ByToken, client.ClientHost, client.Forwarded = principal, byToken, network.ClientHost(host), true
	answer := api.answer(ctx, &client, wrapped)
	if errors.Is(client.Refused, kerr.NotController) {
		return nil, client.Refused
	}
	resp := req.ResponseKind().(*kmsg.EnvelopeResponse)
	resp.ResponseData = protocol.AppendResponse(nil, header.CorrelationID, answer)[4:]
	return resp, nil
}

// find returns the row of an API that brokers forward: those that both kinds of listeners offer,
// and that controllers decide on.
func (e *envelopes) find(h protocol.Header) *API {
	for i := range e.table {
		a := &e.table[i]
		if a.Key.Int16() == h.Key && a.Listeners == Broker|Controller && a.Remote && h.Version >= a.Min && h.Version <= a.Max {
			return a
		}
	}
	return nil
}

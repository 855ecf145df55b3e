package api

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker/internal/api/request"
	"moldau.dev/moldau/broker/internal/network"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/protocol"
)

// rejectAPI closes the connection of a client that requests an API that its listener does not offer, and logs the most
// likely cause.
func (s *Server) rejectAPI(r *network.Request) {
	key := kmsg.Key(r.Header.Key)
	name := protocol.KeyName(r.Header.Key)
	offered := func(a API) bool { return a.Key == key }
	switch {
	case s.listener == Controller && slices.ContainsFunc(s.table, offered):
		r.Close(fmt.Errorf("received %s on a controller listener: "+
			"set the client's bootstrap.servers to the port of a broker listener (see listeners)", name))
	case slices.ContainsFunc(s.table, offered):
		r.Close(fmt.Errorf("received %s on a broker listener: only controllers serve this API", name))
	default:
		r.Close(fmt.Errorf("%s is not supported: clients must use only the APIs that ApiVersions lists", name))
	}
}

// rejectSASL returns ILLEGAL_SASL_STATE for an unexpected SASL request, as Apache Kafka does. A request is unexpected
// on a listener without SASL, and on an authenticated connection that needs no reauthentication.
//
// The SASL APIs are advertised even on listeners without SASL. Otherwise clients would send their credentials without a
// handshake, and report the resulting disconnect as wrong credentials.
func rejectSASL(_ context.Context, rc *request.Context, req kmsg.Request) kmsg.Response {
	reason := "the client attempted SASL authentication, but this listener does not use SASL: " +
		"set security.protocol=PLAINTEXT or SSL in the client, and remove sasl.mechanism"
	if rc.Principal != request.Anonymous {
		reason = "the client attempted SASL authentication, but is already authenticated as " + rc.Principal +
			": if it authenticates with a certificate, set security.protocol=SSL in the client"
	}
	rc.Conn.LogClientError("Rejected a SASL authentication attempt", rc.ClientID, errors.New(reason))
	if kmsg.Key(req.Key()) == kmsg.SASLAuthenticate {
		return protocol.ErrorResponse(req,
			kafka.Errorf(kerr.IllegalSaslState, "SaslAuthenticate request received after successful authentication"))
	}
	return protocol.ErrorResponse(req, kerr.IllegalSaslState)
}

// rejectVersion closes the connection of a client that uses an unsupported API version. ApiVersions is the exception,
// because clients use it to discover the supported versions. It gets a version 0 response, which every client can read.
func (s *Server) rejectVersion(r *network.Request, api *API) {
	if api.Key == kmsg.ApiVersions {
		resp := protocol.ErrorResponse(kmsg.NewPtrApiVersionsRequest(),
			kerr.UnsupportedVersion).(*kmsg.ApiVersionsResponse)
		resp.ApiKeys = append(resp.ApiKeys, keyOf(api))
		r.Respond(network.Response{Message: resp})
		return
	}
	name, version := protocol.KeyName(r.Header.Key), r.Header.Version
	if version < api.Min {
		r.Close(fmt.Errorf("the client is too old: it sends version %d of %s, and since Kafka 4.0 the oldest "+
			"supported version is %d. Upgrade the client, or configure it to use the protocol of Kafka 2.1 or newer "+
			"(api.version, broker.version.fallback, Config.Version)",
			version, name, api.Min))
		return
	}
	r.Close(fmt.Errorf("the client sends version %d of %s, but the newest supported version is %d: "+
		"enable ApiVersions negotiation in the client, or configure it to use the protocol of Kafka 4.4",
		version, name, api.Max))
}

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

// refuse ends the connection of a client that asks for an API that its listener does not
// offer, and says in the log what the client most likely is.
func (s *Server) refuse(r *network.Request) {
	key := kmsg.Key(r.Header.Key)
	name := protocol.KeyName(r.Header.Key)
	offered := func(a API) bool { return a.Key == key }
	switch {
	case s.listener == Controller && slices.ContainsFunc(s.table, offered):
		r.Close(fmt.Errorf("%s came to a controller's listener: bootstrap.servers of the client must name a broker's, by its port in listeners", name))
	case slices.ContainsFunc(s.table, offered):
		r.Close(fmt.Errorf("%s came to a broker's listener: only controllers answer it", name))
	default:
		r.Close(fmt.Errorf("%s is not supported, which ApiVersions tells every client that asks", name))
	}
}

// refuseLogin answers a client that wants to log in where nobody has to, or has a session without end, as Apache Kafka
// does. Were the API not offered, clients would send their credentials without asking, and take
// the closed connection for wrong ones.
func refuseLogin(_ context.Context, rc *request.Context, req kmsg.Request) kmsg.Response {
	reason := "it wants to log in with SASL, which this listener does not have: set security.protocol=PLAINTEXT in the client, or SSL, and remove sasl.mechanism"
	if rc.Principal != request.Anonymous {
		reason = "it wants to log in, and is " + rc.Principal + " already: set security.protocol=SSL in the client if that is by its certificate"
	}
	rc.Conn.Blame("Refusing the login of a client", rc.ClientID, errors.New(reason))
	if kmsg.Key(req.Key()) == kmsg.SASLAuthenticate {
		return protocol.ErrorResponse(req, kafka.Errorf(kerr.IllegalSaslState, "SaslAuthenticate request received after successful authentication"))
	}
	return protocol.ErrorResponse(req, kerr.IllegalSaslState)
}

// refuseVersion closes the connection of a client that speaks a version nobody
// offered it. Only ApiVersions gets an answer, in the version that every client
// can read: it is how a client finds out.
func (s *Server) refuseVersion(r *network.Request, api *API) {
	if api.Key == kmsg.ApiVersions {
		resp := protocol.ErrorResponse(kmsg.NewPtrApiVersionsRequest(), kerr.UnsupportedVersion).(*kmsg.ApiVersionsResponse)
		resp.ApiKeys = append(resp.ApiKeys, keyOf(api))
		r.Respond(network.Response{Message: resp})
		return
	}
	name, version := protocol.KeyName(r.Header.Key), r.Header.Version
	if version < api.Min {
		r.Close(fmt.Errorf("the client is too old: it sends version %d of %s, and since Kafka 4.0 the oldest is %d. "+
			"Upgrade it, or let it speak the protocol of Kafka 2.1 or newer if it has a setting for that (api.version, broker.version.fallback, Config.Version)",
			version, name, api.Min))
		return
	}
	r.Close(fmt.Errorf("the client sends version %d of %s, and the newest here is %d: it must ask with ApiVersions, or be told to speak the protocol of Kafka 4.4",
		version, name, api.Max))
}

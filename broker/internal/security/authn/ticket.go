package authn

import (
	"context"

	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker/internal/network"
	"moldau.dev/moldau/internal/kafka/extension"
	"moldau.dev/moldau/internal/kafka/protocol"
	"moldau.dev/moldau/internal/security/sasl"
)

// acceptTickets adds the private SASL mechanism with which the HTTP services of a broker log in as a user whose
// credential they do not have (ADR 22). Its only message is a single-use ticket that the broker has issued.
//
// The SASL listeners of a broker accept it, and so does the inter-broker listener with any protocol. A broker that does
// not know the mechanism rejects the handshake, so the connection never runs with the principal of its TLS certificate.
func (l *listener) acceptTickets() {
	l.mechanisms[extension.TicketMechanism] = &mechanism{name: extension.TicketMechanism}
}

func (m *mechanism) isTicket() bool { return m.name == extension.TicketMechanism }

// begin starts a SASL exchange on a connection.
func (all *Logins) begin(m *mechanism, conn *network.Conn) sasl.Exchange {
	if !m.isTicket() {
		return m.server.Begin(conn.IP())
	}
	return func(ctx context.Context, ticket []byte) sasl.Step {
		principal, err := all.o.RedeemTicket(ctx, conn, string(ticket))
		if err != nil {
			return sasl.Step{Rejection: &sasl.Rejection{
				Reason: err.Error(), Hint: "check that the brokers reach each other on inter.broker.listener.name",
			}}
		}
		return sasl.Step{Response: []byte{}, Identity: &sasl.Identity{Principal: principal}}
	}
}

// offersTicket reports whether a request is a SaslHandshake for the ticket mechanism.
func offersTicket(r *network.Request) bool {
	if kmsg.Key(r.Header.Key) != kmsg.SASLHandshake {
		return false
	}
	req, err := protocol.Decode(r.Header, r.Body)
	return err == nil && req.(*kmsg.SASLHandshakeRequest).Mechanism == extension.TicketMechanism
}

package httpgateway

import (
	"context"
	"errors"
	"time"

	"github.com/twmb/franz-go/pkg/sasl"

	"moldau.dev/moldau/broker/internal/network"
	"moldau.dev/moldau/internal/kafka/extension"
	"moldau.dev/moldau/internal/service"
)

// ticketClient is the SASL client with which the HTTP services log in to Kafka as the user of a service.Grant. Each
// login uses a new ticket, which is a single-use address token (see address_token.go). An attacker who captures the
// traffic of a connection therefore cannot reuse its ticket.
type ticketClient struct {
	gateway *Gateway
	user    httpUser
}

func (ticketClient) Name() string { return extension.TicketMechanism }

func (c ticketClient) Authenticate(context.Context, string) (sasl.Session, []byte, error) {
	ticket := c.gateway.issue(c.user)
	time.AfterFunc(service.Timeout, func() { c.gateway.tokens.valid.Delete(ticket) })
	return c, []byte(ticket), nil
}

func (ticketClient) Challenge([]byte) (done bool, response []byte, err error) { return true, nil, nil }

// RedeemTicket returns the principal of a ticket, and sets the connection's address to that user's. It implements
// authn.Options.RedeemTicket.
func (g *Gateway) RedeemTicket(ctx context.Context, conn *network.Conn, ticket string) (string, error) {
	user, err := g.verifyToken(ctx, conn.IP(), ticket)
	if err != nil {
		return "", err
	}
	if !user.IsTicket {
		return "", errors.New("the client has presented an address token in place of a ticket")
	}
	if user.Addr.IsValid() {
		conn.ClientHost = network.ClientHost(user.Addr)
	}
	return user.Principal, nil
}

package broker

import (
	"context"

	"moldau.dev/moldau/broker/internal/audit"
	"moldau.dev/moldau/broker/internal/login"
	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/internal/config"
)

// openLogins reads what SASL needs, before anything is changed on the disk.
func (n *Node) openLogins(_ context.Context, static *config.Static) (err error) {
	n.logins, err = login.Open(login.Options{
		Config: static.Broker, Image: func() *metadata.Image { return n.metadata.Image() }, Logger: n.logger, Observe: n.loginEvent,
	})
	return err
}

func (n *Node) loginEvent(e login.Event) {
	n.metrics.Login(e)
	n.audit.Login(audit.OriginOfLogin(e.Conn, e.Mechanism, e.Principal, e.ClientID), e.Err)
}

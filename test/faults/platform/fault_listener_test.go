//go:build e2e

package platform

import (
	"context"
	"errors"
	"fmt"
	"net"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/sasl/scram"

	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/base/testport"
)

// addListener follows docs/operations/listeners.md. It adds a listener to all brokers, and removes it again. One broker
// is killed meanwhile, and must open and advertise the listener when it starts.
func addListener(p *platform) {
	const protocols = "listener.security.protocol.map"
	c := p.cluster
	addresses := testport.Addresses(p.t, len(c.nodes))
	for i, n := range c.nodes {
		c.command("configs set broker %d listeners=%s,PARTNERS://%s %s=%s,PARTNERS:SASL_SSL",
			n.id, n.listeners(), addresses[i], protocols, listenerProtocols)
	}
	killNode(p)

	partner := must.Get(kgo.NewClient(kgo.SeedBrokers(addresses...),
		kgo.DialTLSConfig(trust(p.t, p.certFile("ca.pem"))),
		kgo.SASL(scram.Auth{User: operatorUser, Pass: passwordOf(operatorUser)}.AsSha512Mechanism())))(p.t)
	defer partner.Close()
	for _, n := range c.nodes {
		p.await(fmt.Sprint("the added listener of node ", n.id), func(ctx context.Context) error {
			_, err := partner.Broker(n.id).Request(ctx, kmsg.NewPtrMetadataRequest())
			return err
		})
	}
	for i, n := range c.nodes {
		c.command("configs unset broker %d listeners %s", n.id, protocols)
		p.await(fmt.Sprint("the removal of the listener of node ", n.id), func(ctx context.Context) error {
			conn, err := new(net.Dialer).DialContext(ctx, "tcp", addresses[i])
			if err == nil {
				return errors.Join(errors.New("its port is open"), conn.Close())
			}
			return nil
		})
	}
}

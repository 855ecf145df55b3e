//go:build e2e

package platform

import (
	"context"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl/scram"

	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/base/testport"
	"moldau.dev/moldau/internal/client"
)

// addListener follows docs/operations/listeners.md. It adds a listener to all brokers, reads the orders through it, and
// removes it again. One broker is killed meanwhile, and must open the listener when it starts.
func addListener(p *platform) {
	const protocols = "listener.security.protocol.map"
	c := p.cluster
	addresses := testport.Addresses(p.t, len(c.nodes))
	for i, n := range c.nodes {
		c.command("configs set broker %d listeners=%s,PARTNERS://%s %s=%s,PARTNERS:SASL_SSL",
			n.id, n.listeners(), addresses[i], protocols, listenerProtocols)
	}
	killNode(p)

	partner := must.Get(kgo.NewClient(kgo.SeedBrokers(addresses...), kgo.DialTLSConfig(trust(p.certFile("ca.pem"))),
		kgo.SASL(scram.Auth{User: operatorUser, Pass: passwordOf(operatorUser)}.AsSha512Mechanism())))
	defer partner.Close()
	p.await("the orders on the added listener", func(ctx context.Context) error {
		return client.ScanTopicTail(ctx, partner, topicOf("orders"), 1, 1<<20, func(*kgo.Record) error { return nil })
	})
	for _, n := range c.nodes {
		c.command("configs unset broker %d listeners %s", n.id, protocols)
	}
}

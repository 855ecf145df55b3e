package httpgateway

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"time"

	"moldau.dev/moldau/broker/internal/api/cluster"
	"moldau.dev/moldau/broker/internal/api/request"
	"moldau.dev/moldau/broker/internal/network/peer"
	"moldau.dev/moldau/internal/base/fair"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/extension"
	"moldau.dev/moldau/internal/kafka/extension/rpc"
	"moldau.dev/moldau/internal/service"
)

// maxIdleRelayClients is the maximum size of the pool of idle clients that forward messages to other brokers.
const maxIdleRelayClients = 8

// maxTokenChecks is the maximum number of concurrent requests to other brokers to verify an HTTP user's token.
const maxTokenChecks = 8

// relay sends messages to the HTTP gateways of other brokers. Each message in flight has its own connection, so that a
// long-polling request does not delay the others.
type relay struct {
	options     peer.Options
	idle        chan *peer.Client
	tokenChecks *fair.Pool
}

// OpenRelay prepares the gateway to send messages to other brokers. Call it before the broker accepts clients. A client
// may present a token that another broker issued, and verifying that token requires a message to that broker.
func (g *Gateway) OpenRelay(brokers peer.Options) {
	brokers.RequestTimeout = service.Timeout
	g.relay = &relay{
		options:     brokers,
		idle:        make(chan *peer.Client, maxIdleRelayClients),
		tokenChecks: fair.NewPool(fair.Limit{Name: "address token checks", Size: maxTokenChecks, Revocable: true}),
	}
}

// CloseRelay closes the connections over which the gateway forwards messages to other brokers. The caller must ensure
// that no message is being sent.
func (g *Gateway) CloseRelay() {
	for len(g.relay.idle) > 0 {
		(<-g.relay.idle).Close()
	}
}

// send sends a message to the broker with the ID to, and returns the response. The receiving broker handles the message
// in HandleRelayed.
func (r *relay) send(ctx context.Context, to int32, message []byte) ([]byte, error) {
	var client *peer.Client
	select {
	case client = <-r.idle:
	default:
		client = peer.New(r.options)
	}
	resp, err := client.Do(ctx, kafka.NodeID(to), rpc.NewRequest(cluster.Relay, message))
	if err != nil {
		client.Close()
		return nil, err
	}
	select {
	case r.idle <- client:
	default:
		client.Close()
	}
	reply, err := rpc.ResultOf(cluster.Relay, resp)
	if errors.Is(err, rpc.ErrUnsupported) {
		return nil, errors.New("the broker has no HTTP services; it may be running Apache Kafka")
	}
	return reply, err
}

// HandleRelayed responds to a message from another broker's gateway. The message is a query about an address token
// or a login token, or an HTTP request for a service. The caller must have authorized the sender as a broker.
func (g *Gateway) HandleRelayed(ctx context.Context, rc *request.Context, message []byte) ([]byte, error) {
	host := g.host.Load()
	switch {
	case rc.Listener != g.config.InterBrokerListener:
		return nil, errors.New("relayed requests are accepted only on the listener of inter.broker.listener.name")
	case bytes.HasPrefix(message, fmt.Append(nil, extension.AddressTokenPrefix, int32(g.config.NodeID), "-")):
		user, err := g.tokens.lookUp(string(message))
		if err != nil {
			return nil, err
		}
		return json.Marshal(user)
	case bytes.HasPrefix(message, []byte(loginQueryPrefix)):
		return json.Marshal(g.loginTokens.redeem(string(message[len(loginQueryPrefix):]), time.Now()))
	case host == nil:
		return nil, service.ErrNotReady
	}
	return host.HandleRelayed(ctx, message)
}

package cluster

import (
	"context"

	"github.com/twmb/franz-go/pkg/kerr"

	"moldau.dev/moldau/broker/internal/api/request"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/extension/rpc"
)

// Relay delivers a message to the HTTP services of another broker, and returns their reply.
//
// Differs from Kafka: brokers relay schema registry, REST proxy and console requests to each other in tagged field
// 20000 of DescribeCluster, which requires CLUSTER_ACTION. Apache Kafka ignores the field, and clients do not see an
// unknown API.
var Relay = rpc.Method[rpc.Raw, rpc.Raw]{Name: "relay"}

// RelayCall returns the handler of Relay. Every error of handle becomes BROKER_NOT_AVAILABLE.
func RelayCall(handle func(ctx context.Context, rc *request.Context, message []byte) ([]byte, error)) rpc.Handler {
	return rpc.Handle(Relay, func(ctx context.Context, rc *request.Context, message rpc.Raw) (rpc.Raw, error) {
		reply, err := handle(ctx, rc, message)
		if err != nil {
			return nil, kafka.Errorf(kerr.BrokerNotAvailable, "%v", err)
		}
		return reply, nil
	})
}

package client

import (
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/internal/base/pause"
)

// watchInterval is about the time in which a Moldau cluster fences a broker that hangs.
const watchInterval = 2 * time.Second

// WatchBrokers returns an option that makes a client refresh its list of brokers every few seconds.
//
// If a broker hangs or its machine fails, nothing closes the connections to it. The Kafka client then keeps sending
// requests to that broker for minutes if it is a coordinator. It abandons these requests, and looks for the new
// coordinator, as soon as a Metadata response lacks the broker.
func WatchBrokers() kgo.Opt { return kgo.WithHooks(brokerWatcher{}) }

type brokerWatcher struct{}

// OnNewClient implements kgo.HookNewClient.
func (brokerWatcher) OnNewClient(cl *kgo.Client) {
	go func() {
		for ctx := cl.Context(); pause.For(ctx, watchInterval) == nil; {
			// The client takes the brokers in turn. A request to the failed one must not delay the next one, and the
			// client's timeouts limit how many are in flight.
			go func() { _, _ = cl.Request(ctx, &kmsg.MetadataRequest{Topics: []kmsg.MetadataRequestTopic{}}) }()
		}
	}()
}

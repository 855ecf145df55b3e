package client

import (
	"context"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/internal/base/locked"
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
			refreshBrokers(cl)
		}
	}()
}

// refreshBrokers does not wait for the response. The client takes the brokers in turn. A request to the failed one must
// not delay the next one, and the client's timeouts limit how many are in flight.
func refreshBrokers(cl *kgo.Client) {
	go func() { _, _ = cl.Request(cl.Context(), &kmsg.MetadataRequest{Topics: []kmsg.MetadataRequestTopic{}}) }()
}

// SharedWatcher has the effect of WatchBrokers on many clients, which send no requests for it while the list of brokers
// stays the same. The zero value is ready for use.
type SharedWatcher struct {
	clients locked.Map[*kgo.Client, bool]
}

// Option returns the option that adds a client to the watcher until the client is closed.
func (w *SharedWatcher) Option() kgo.Opt { return kgo.WithHooks(w) }

// OnNewClient implements kgo.HookNewClient.
func (w *SharedWatcher) OnNewClient(cl *kgo.Client) {
	w.clients.Store(cl, true)
	context.AfterFunc(cl.Context(), func() { w.clients.Delete(cl) })
}

// Run refreshes each client that knows another number of brokers than reference, until ctx ends. reference must have
// the option WatchBrokers. The Kafka client does not reveal the IDs, so a client notices only at its own next Metadata
// request if one broker replaces another at the same moment.
func (w *SharedWatcher) Run(ctx context.Context, reference *kgo.Client) {
	for pause.For(ctx, watchInterval/4) == nil {
		brokers := len(reference.DiscoveredBrokers())
		for _, cl := range w.clients.Keys() {
			if known := len(cl.DiscoveredBrokers()); known > 0 && brokers > 0 && known != brokers {
				refreshBrokers(cl)
			}
		}
	}
}

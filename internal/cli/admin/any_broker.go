package admin

import (
	"context"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// nextBrokerAfter is how long requestAnyBroker waits for a response before it also tries the next broker.
const nextBrokerAfter = time.Second

// requestAnyBroker sends a read-only request to one broker after another and returns the first successful response.
// franz-go would insist on the broker that the metadata names, and without an active controller the metadata still
// names dead brokers. Requests that are still in flight end when the client is closed, at the latest.
func requestAnyBroker[Req, Resp any](ctx context.Context, client *kgo.Client, req *Req, send func(*Req, context.Context, kmsg.Requestor) (*Resp, error)) (*Resp, error) {
	type result struct {
		resp *Resp
		err  error
	}
	brokers := append(client.DiscoveredBrokers(), client.SeedBrokers()...)
	results := make(chan result, len(brokers))
	for next, failed := 0, 0; ; next++ {
		if next < len(brokers) {
			broker, reqCopy := brokers[next], *req // Copy the request, because the client sets its version.
			go func() {
				resp, err := send(&reqCopy, ctx, broker)
				results <- result{resp, err}
			}()
		}
		select {
		case a := <-results:
			if failed++; a.err == nil || failed == len(brokers) {
				return a.resp, a.err
			}
		case <-time.After(nextBrokerAfter):
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
}

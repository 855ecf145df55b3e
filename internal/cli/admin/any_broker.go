package admin

import (
	"context"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// nextBrokerAfter is how long a broker may be silent before the next one is asked as well.
const nextBrokerAfter = time.Second

// askAny returns the first answer of any broker to a request that changes nothing. The client alone
// insists on the one that the metadata name, and without a controller those name the dead.
// What is still under way ends with the client at the latest.
func askAny[Req, Resp any](ctx context.Context, client *kgo.Client, req *Req, ask func(*Req, context.Context, kmsg.Requestor) (*Resp, error)) (*Resp, error) {
	type answer struct {
		resp *Resp
		err  error
	}
	brokers := append(client.DiscoveredBrokers(), client.SeedBrokers()...)
	answers := make(chan answer, len(brokers))
	for next, failed := 0, 0; ; next++ {
		if next < len(brokers) {
			broker, own := brokers[next], *req // The client sets its version.
			go func() {
				resp, err := ask(&own, ctx, broker)
				answers <- answer{resp, err}
			}()
		}
		select {
		case a := <-answers:
			if failed++; a.err == nil || failed == len(brokers) {
				return a.resp, a.err
			}
		case <-time.After(nextBrokerAfter):
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
}

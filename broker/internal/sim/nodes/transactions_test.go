//go:build synctests

package nodes

import (
	"context"
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"moldau.dev/moldau/broker/internal/sim"
	"moldau.dev/moldau/test/harness/history"
)

const (
	paymentsTopic = "payments"
	// balancesTopic is compacted beneath its transactions.
	balancesTopic = "balances"
)

// transactions of both protocols are whole or not at all, and those left open hold nobody back for long.
func transactions(l *load) func() error {
	l.createTopic(paymentsTopic, 3, nil)
	l.createTopic(balancesTopic, 3, map[string]*string{"cleanup.policy": new("compact"), "min.cleanable.dirty.ratio": new("0.01")})
	h, timeout := history.NewTransactions(paymentsTopic, balancesTopic), sim.Pick(l.Dice, time.Second, sessionTimeout, 3*sessionTimeout)
	from := func(host int) func(...kgo.Opt) *kgo.Client {
		return func(opts ...kgo.Opt) *kgo.Client { return l.client(host, opts...) }
	}
	for _, version := range []int{1, 2} {
		a := &history.Transactor{
			History: h, Name: fmt.Sprint("transactor-v", version), Version: version, Partitions: partitions, Timeout: timeout,
			Random: l.Fork().Rand, Connect: from(l.IntN(2)),
		}
		l.repeat(a.Name, 500*time.Millisecond, func(ctx context.Context, _ sim.Dice) {
			committed, err := a.Step(ctx)
			if l.check(err); committed {
				l.succeeded(a.Name)
			}
		})
	}
	reader := l.client(1, kgo.ConsumeTopics(h.Topics()...), kgo.FetchIsolationLevel(kgo.ReadCommitted()), kgo.Rack(sim.Pick(l.Dice, "", l.brokers[0].String())))
	// Judge reports whether what was read is lost. franz-go's own alarm is false here: it passes over markers and
	// aborted records without taking their leader epoch.
	l.repeat("read_committed", 500*time.Millisecond, func(ctx context.Context, _ sim.Dice) {
		ctx, cancel := context.WithTimeout(ctx, time.Second)
		defer cancel()
		for r := range reader.PollFetches(ctx).RecordsAll() {
			l.check(h.Read(r))
			l.succeeded("read_committed")
		}
	})
	return func() error {
		var outcome history.Outcome
		l.within(timeout+2*sessionTimeout, func(*cluster) (err error) {
			ctx, cancel := context.WithTimeout(l.ctx, sessionTimeout)
			defer cancel()
			outcome, err = h.ReadOutcome(ctx, from(0))
			return err
		})
		commits, _ := h.Count()
		totals.transactions.Add(int64(commits))
		return h.Judge(outcome)
	}
}

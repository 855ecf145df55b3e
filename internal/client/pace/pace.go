// Package pace adapts the size of transactions to a produce quota.
package pace

import (
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

// Pace keeps the transactions of a producer small enough for a produce quota. A throttled transaction that is too large
// times out, and each further attempt would repeat it. A Pace must be a hook of the producer's client.
//
// The zero value has no limit until a broker throttles the producer. The limit then shrinks in proportion to the time
// that the transaction has taken, and grows again by a quarter with each full transaction that is not throttled. It
// counts input records, because state stores emit much of their output only during the commit.
//
// Only OnBrokerThrottle is safe for concurrent use.
type Pace struct {
	// limit is the number of records after which a transaction must commit, or 0.
	limit int
	// records counts the input of the current transaction, whose first record was processed at the time began.
	records int
	began   time.Time
	// throttle is the latest throttle time of the current transaction, in nanoseconds.
	throttle atomic.Int64
}

// SlowStart returns a Pace that begins with small transactions. It suits a producer that cannot keep its Pace after a
// transaction has timed out.
func SlowStart() *Pace { return &Pace{limit: 16} }

// OnBrokerThrottle implements kgo.HookBrokerThrottle.
func (p *Pace) OnBrokerThrottle(_ kgo.BrokerMetadata, throttle time.Duration, _ bool) {
	p.throttle.Store(int64(throttle))
}

// Count adds records to the current transaction.
func (p *Pace) Count(records int) {
	if p.records == 0 {
		p.began = time.Now()
	}
	p.records += records
}

// IsFull reports whether the current transaction must commit.
func (p *Pace) IsFull() bool { return p.limit > 0 && p.records >= p.limit }

// EndTransaction adapts the limit after a transaction has succeeded or failed. timeout is the transaction timeout.
func (p *Pace) EndTransaction(timeout time.Duration) {
	throttle, target := time.Duration(p.throttle.Swap(0)), timeout/8
	took := max(time.Since(p.began), throttle)
	switch {
	case p.records == 0:
	case throttle > 0 && took > target:
		p.limit = max(1, int(float64(p.records)*target.Seconds()/took.Seconds()))
	case throttle > 0 && p.limit == 0:
		p.limit = p.records
	case throttle == 0 && p.IsFull():
		p.limit += 1 + p.limit/4
	}
	p.records = 0
}

package instance

import (
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

// pace keeps the transactions of a thread small enough for a produce quota. A throttled transaction that is too large
// times out, and the next session would repeat it forever.
//
// A thread has no limit until a broker throttles its output. The limit then shrinks in proportion to the time that the
// transaction has taken, and grows again by a quarter with each full transaction that is not throttled. It counts input
// records, because the state stores emit much of the output only during the commit.
//
// Only the thread's goroutine uses a pace, except for OnBrokerThrottle.
type pace struct {
	// limit is the number of records after which a transaction must commit, or 0.
	limit int
	// records counts the input of the current transaction, whose first record was processed at the time began.
	records int
	began   time.Time
	// throttle is the latest throttle time of the current transaction, in nanoseconds.
	throttle atomic.Int64
}

// OnBrokerThrottle implements kgo.HookBrokerThrottle.
func (p *pace) OnBrokerThrottle(_ kgo.BrokerMetadata, throttle time.Duration, _ bool) {
	p.throttle.Store(int64(throttle))
}

func (p *pace) countRecord() {
	if p.records == 0 {
		p.began = time.Now()
	}
	p.records++
}

func (p *pace) isFull() bool { return p.limit > 0 && p.records >= p.limit }

// endTransaction adapts the limit after a transaction has succeeded or failed. timeout is the transaction timeout.
func (p *pace) endTransaction(timeout time.Duration) {
	throttle, target := time.Duration(p.throttle.Swap(0)), timeout/8
	took := max(time.Since(p.began), throttle)
	switch {
	case p.records == 0:
	case throttle > 0 && took > target:
		p.limit = max(1, int(float64(p.records)*target.Seconds()/took.Seconds()))
	case throttle > 0 && p.limit == 0:
		p.limit = p.records
	case throttle == 0 && p.isFull():
		p.limit += 1 + p.limit/4
	}
	p.records = 0
}

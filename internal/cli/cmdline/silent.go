package cmdline

import (
	"context"
	"errors"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

// A broker is silent if a new connection has brought nothing after patience, although others have
// answered. It is left out for shunTime.
const (
	patience = 8 * time.Second
	shunTime = 30 * time.Second
)

var errSilent = errors.New("it does not answer")

// FailFastClient is Client for commands that have to tell of a cluster while machines of it are
// paused or gone: each of those costs seconds once, and not request.timeout.ms with every request.
func (c *Connection) FailFastClient(ctx context.Context) (*kgo.Client, error) {
	s, err := c.settings()
	if err != nil {
		return nil, err
	}
	return c.Client(ctx, kgo.Dialer((&impatience{next: c.dials.dialer(s), note: c.dials.note}).dial))
}

// impatience makes silent brokers look like those that refuse connections, which clients pass over.
type impatience struct {
	next     dialContext
	note     func(address string, err error)
	answered atomic.Bool // Some broker has.
	shunned  sync.Map    // Since when, by address.
}

func (i *impatience) dial(ctx context.Context, network, address string) (net.Conn, error) {
	refusal := &net.OpError{Op: "dial", Net: network, Err: errSilent}
	if since, ok := i.shunned.Load(address); ok && time.Since(since.(time.Time)) < shunTime {
		i.note(address, refusal)
		return nil, refusal
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	silent, giveUp := context.WithCancel(context.WithoutCancel(ctx))
	context.AfterFunc(silent, cancel)
	timer := time.AfterFunc(patience, func() {
		if i.answered.Load() {
			i.shunned.Store(address, time.Now())
			giveUp()
		}
	})
	conn, err := i.next(ctx, network, address)
	if err != nil {
		if timer.Stop(); silent.Err() != nil {
			err = refusal
		}
		return nil, err
	}
	context.AfterFunc(silent, func() { _ = conn.Close() })
	return &firstAnswer{conn, i, timer}, nil
}

// firstAnswer stops the timer when a read has ended, one way or the other.
type firstAnswer struct {
	net.Conn
	of    *impatience
	timer *time.Timer
}

// Read implements net.Conn.
func (c *firstAnswer) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	if c.timer.Stop(); n > 0 {
		c.of.answered.Store(true)
	}
	return n, err
}

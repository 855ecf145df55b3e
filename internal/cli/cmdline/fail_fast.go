package cmdline

import (
	"context"
	"errors"
	"net"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"moldau.dev/moldau/internal/base/locked"
)

// A broker counts as unresponsive if a new connection receives no data within firstResponseTimeout although another
// broker has responded. The client then skips that broker for skipDuration.
const (
	firstResponseTimeout = 8 * time.Second
	skipDuration         = 30 * time.Second
)

var errUnresponsive = errors.New("the broker does not respond")

// FailFastClient is like Client, but the returned client gives up quickly on unresponsive brokers. Use it for commands
// that must work while some machines are paused or down. Each unresponsive broker delays the command once by a few
// seconds, instead of by request.timeout.ms for every request.
func (c *Connection) FailFastClient(ctx context.Context) (*kgo.Client, error) {
	s, err := c.settings()
	if err != nil {
		return nil, err
	}
	return c.Client(ctx, kgo.Dialer((&failFastDialer{next: c.dials.dialer(s), record: c.dials.record}).dial))
}

// failFastDialer reports a dial error for unresponsive brokers, so that the client moves on to another broker.
type failFastDialer struct {
	next      dialContext
	record    func(address string, err error)
	responded atomic.Bool // responded is true once any broker has responded.
	// skipped maps the address of an unresponsive broker to the time when it was detected.
	skipped locked.Map[string, time.Time]
}

func (i *failFastDialer) dial(ctx context.Context, network, address string) (net.Conn, error) {
	dialErr := &net.OpError{Op: "dial", Net: network, Err: errUnresponsive}
	if since, ok := i.skipped.Load(address); ok && time.Since(since) < skipDuration {
		i.record(address, dialErr)
		return nil, dialErr
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	unresponsive, abort := context.WithCancel(context.WithoutCancel(ctx))
	context.AfterFunc(unresponsive, cancel)
	timer := time.AfterFunc(firstResponseTimeout, func() {
		if i.responded.Load() {
			i.skipped.Store(address, time.Now())
			abort()
		}
	})
	conn, err := i.next(ctx, network, address)
	if err != nil {
		timer.Stop()
		if unresponsive.Err() != nil {
			err = dialErr
		}
		return nil, err
	}
	context.AfterFunc(unresponsive, func() { _ = conn.Close() })
	return &firstResponseConn{conn, i, timer}, nil
}

// firstResponseConn wraps a new broker connection. When the first Read returns, even with an error, it stops the timer
// that would mark the broker as unresponsive.
type firstResponseConn struct {
	net.Conn
	dialer *failFastDialer
	timer  *time.Timer
}

// Read implements net.Conn.
func (c *firstResponseConn) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	c.timer.Stop()
	if n > 0 {
		c.dialer.responded.Store(true)
	}
	return n, err
}

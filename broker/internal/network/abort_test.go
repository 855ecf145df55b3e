package network

import (
	"context"
	"errors"
	"io"
	"os"
	"testing"
	"time"

	"moldau.dev/moldau/internal/base/must"
)

// expectAborted fails the test unless the server ends the connection without a response.
func (c *client) expectAborted() {
	c.t.Helper()
	must.OK(c.t, c.SetReadDeadline(time.Now().Add(must.Timeout)))
	if n, err := io.Copy(io.Discard, c); n > 0 || errors.Is(err, os.ErrDeadlineExceeded) {
		c.t.Errorf("read %d bytes: %v", n, err)
	}
}

func TestAbortEndsOnlyTheSelectedConnections(t *testing.T) {
	eachTransport(t, func(t *testing.T, w transport) {
		started := make(chan *Request)
		s, address := w.start(t, Options{Handler: handlerFunc(func(ctx context.Context, r *Request) {
			switch string(r.Body) {
			case "block":
				started <- r
				<-t.Context().Done() // A system call ignores the context of its request.
				echo(ctx, r)
			case "park":
				r.Park()
				started <- r
			default:
				echo(ctx, r)
			}
		})})
		idle, blocked, parked := w.dial(t, address), w.dial(t, address), w.dial(t, address)
		expectOpen := func(c *client) {
			c.send(1, "echo")
			c.receive()
		}
		expectOpen(idle)
		blocked.send(1, "block")
		<-started
		s.AbortBlocked(time.Hour)
		s.AbortWaiting(time.Hour)
		s.AbortSilent(time.Hour)
		must.Eventually(t, "the server has finished the first request", func() bool { return s.Stats().InFlight == 1 })
		s.AbortBlocked(0)
		blocked.expectAborted()

		parked.send(1, "park")
		request := <-started
		defer request.RespondNothing()
		s.AbortWaiting(0)
		parked.expectAborted()

		expectOpen(idle)
		must.Eventually(t, "the listener is silent", func() bool { return len(s.SilentListeners(0)) == 1 })
		s.AbortSilent(0)
		idle.expectAborted()
	})
}

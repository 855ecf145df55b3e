package network

import (
	"context"
	"errors"
	"io"
	"strings"
	"sync"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/internal/base/testtier"
)

// fetchFrame is like frame, but builds a Fetch request.
func fetchFrame(correlationID int32, body string) []byte {
	return frameOf(kmsg.Fetch, 4, correlationID, body)
}

// suspender is a Handler that leaves Fetch requests waiting, like long polls, and responds to other requests
// immediately.
type suspender struct {
	suspended chan *Request
	forced    chan struct{}
}

func newSuspender() *suspender {
	return &suspender{make(chan *Request, 1000), make(chan struct{}, 1000)}
}

func (s *suspender) Handle(_ context.Context, r *Request) {
	if r.Header.Key != int16(kmsg.Fetch) {
		respondWith(r, string(r.Body))
		return
	}
	r.Suspend(func() { s.forced <- struct{}{} })
	s.suspended <- r
}

// A request that follows a waiting Fetch on the same connection must wait for the Fetch response, regardless of when it
// arrives.
func TestNextRequestWaitsForPendingLongPoll(t *testing.T) {
	handler := newSuspender()
	eachClient(t, Options{Handler: handler}, func(t *testing.T, c *client) {
		for round := range int32(20) {
			go func() { // The in-memory network is unbuffered, so write from another goroutine.
				_, _ = c.Write(append(frame(4*round, "before"), fetchFrame(4*round+1, "poll")...))
				_, _ = c.Write(frame(4*round+2, "next"))
				_, _ = c.Write(frame(4*round+3, "last"))
			}()
			c.expect(4*round, "before")
			r := <-handler.suspended
			select {
			case <-handler.suspended:
				t.Fatal("the next request was handled before the suspended request was completed")
			default:
			}
			respondWith(r, "polled")
			c.expect(4*round+1, "polled")
			c.expect(4*round+2, "next")
			c.expect(4*round+3, "last")
		}
	})
}

// Another goroutine may respond to a waiting request at any moment.
func TestLongPollCompletesOnAnotherGoroutine(t *testing.T) {
	eachTransport(t, func(t *testing.T, w transport) {
		handler := newSuspender()
		observer := newCounters()
		_, address := w.start(t, Options{Handler: handler, Observer: observer})
		const clients = 8
		rounds := testtier.Pick(25, 200)
		go func() {
			for range clients * rounds {
				r := <-handler.suspended
				respondWith(r, string(r.Body))
			}
		}()
		ended := make(chan struct{}, clients)
		for range clients {
			c := w.dial(t, address)
			go func() {
				defer func() { ended <- struct{}{} }()
				for id := range int32(rounds) {
					if _, err := c.Write(fetchFrame(id, "poll")); err != nil {
						t.Error(err)
						return
					}
					c.expect(id, "poll")
				}
			}()
		}
		for range clients {
			<-ended
		}
		observer.await(&observer.done, clients*rounds)
	})
}

// A large response to a client that does not read must not delay other clients.
func TestLargeUnreadResponseDoesNotDelayOtherClients(t *testing.T) {
	eachTransport(t, func(t *testing.T, w transport) {
		handler := newSuspender()
		_, address := w.start(t, Options{Handler: handler})
		large := strings.Repeat("x", 8<<20)
		slow, fast := w.dial(t, address), w.dial(t, address)
		if _, err := slow.Write(fetchFrame(1, "poll")); err != nil {
			t.Fatal(err)
		}
		respondWith(<-handler.suspended, large)
		for id := range int32(10) {
			if _, err := fast.Write(fetchFrame(id, "poll")); err != nil {
				t.Fatal(err)
			}
			respondWith(<-handler.suspended, "polled")
			fast.expect(id, "polled")
		}
		slow.expect(1, large)
		if _, err := slow.Write(fetchFrame(2, "poll")); err != nil {
			t.Fatal(err)
		}
		respondWith(<-handler.suspended, "polled")
		slow.expect(2, "polled")
	})
}

func TestShutdownForcesWaitingRequestsToComplete(t *testing.T) {
	eachTransportConcurrently(t, func(t *testing.T, w transport) {
		handler := newSuspender()
		s, address := w.start(t, Options{Handler: handler})
		c := w.dial(t, address)
		if _, err := c.Write(fetchFrame(1, "poll")); err != nil {
			t.Fatal(err)
		}
		r := <-handler.suspended
		stopped := make(chan error, 1)
		go func() { stopped <- s.Shutdown(t.Context()) }()
		<-handler.forced
		respondWith(r, "partial result")
		c.expect(1, "partial result")
		if _, err := c.Read(make([]byte, 1)); !errors.Is(err, io.EOF) {
			t.Fatal(err)
		}
		if err := <-stopped; err != nil {
			t.Fatal(err)
		}
		select {
		case <-handler.forced:
			t.Fatal("forceComplete was called after the response")
		default:
		}
	})
}

// When the client disconnects, its waiting requests must be forced to complete, including those that let later requests
// proceed (Request.Park).
func TestDisconnectForcesPipelinedLongPollsToComplete(t *testing.T) {
	requests, forced := make(chan *Request, 2), make(chan struct{}, 2)
	handler := handlerFunc(func(_ context.Context, r *Request) {
		r.Suspend(func() { forced <- struct{}{} })
		r.Park()
		requests <- r
	})
	eachClient(t, Options{Handler: handler}, func(t *testing.T, c *client) {
		c.send(1, "")
		c.send(2, "")
		first, second := <-requests, <-requests
		_ = c.Close()
		<-forced
		<-forced
		respondWith(first, "")
		respondWith(second, "")
	})
}

// If a long poll begins after its connection was closed, the server must end it immediately.
func TestLongPollOnClosedConnectionEndsImmediately(t *testing.T) {
	eachTransport(t, func(t *testing.T, w transport) {
		handler := newSuspender()
		observer := newCounters()
		began, release := make(chan struct{}), make(chan struct{})
		s, address := w.start(t,
			Options{Observer: observer, Handler: handlerFunc(func(ctx context.Context, r *Request) {
				close(began)
				<-release
				handler.Handle(ctx, r)
			})})
		c := w.dial(t, address)
		if _, err := c.Write(fetchFrame(1, "poll")); err != nil {
			t.Fatal(err)
		}
		<-began
		for _, conn := range s.openConns() {
			conn.close(ClosedIdle)
		}
		close(release)
		<-handler.forced
		respondWith(<-handler.suspended, "never read")
		observer.await(&observer.closed, 1)
		observer.await(&observer.done, 1)
	})
}

// A response to a disconnected client is dropped, and its Done callback is still called.
func TestResponseAfterCloseIsDropped(t *testing.T) {
	eachTransport(t, func(t *testing.T, w transport) {
		handler := newSuspender()
		observer := newCounters()
		_, address := w.start(t, Options{Handler: handler, Observer: observer})
		c := w.dial(t, address)
		if _, err := c.Write(fetchFrame(1, "poll")); err != nil {
			t.Fatal(err)
		}
		r := <-handler.suspended
		_ = c.Close()
		<-handler.forced
		observer.await(&observer.closed, 1)
		released := make(chan struct{})
		r.Respond(Response{Parts: []Part{{Bytes: []byte("x")}}, Done: func() { close(released) }})
		<-released
	})
}

// noopLink is a stub transport whose methods do nothing, for tests that perform no I/O on the connection.
type noopLink struct{ link }

func (noopLink) interrupt() {}
func (noopLink) schedule()  {}

// Another goroutine may close the connection just as a long poll begins. The server must still end the long poll
// immediately.
func TestLongPollEndsIfConnectionClosesConcurrently(t *testing.T) {
	for i := range testtier.Pick(3000, 30_000) {
		ctx, cancel := context.WithCancel(context.Background())
		c := &Conn{link: noopLink{}, ctx: ctx, cancel: cancel}
		r := &Request{Conn: c}
		c.head, c.tail = r, r
		forced := false
		var both sync.WaitGroup
		closing := make(chan struct{})
		both.Go(func() {
			close(closing)
			c.close(ClosedIdle)
		})
		<-closing
		for range i % 200 {
			_ = ctx.Err()
		}
		r.Suspend(func() { forced = true })
		both.Wait()
		if !forced {
			t.Fatal("the request was not force-completed")
		}
	}
}

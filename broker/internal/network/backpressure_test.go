package network

import (
	"context"
	"runtime"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/base/testtier"
)

// exceedsSocketBuffers is a size in bytes that does not fit in the client's and the server's socket buffers.
const exceedsSocketBuffers = 8 << 20

// While a client does not read its response, the server must not handle its next request, and a connection served by
// epoll must use no goroutine. The client receives all responses once it reads.
func TestNextRequestWaitsWhileClientDoesNotReadResponse(t *testing.T) {
	eachTransport(t, func(t *testing.T, w transport) {
		body := strings.Repeat("0123456789abcdef", 1<<15)
		large := []Part{{Bytes: []byte(body)}}
		handled := make(chan string, 1000)
		_, address := w.start(t, Options{Handler: handlerFunc(func(_ context.Context, r *Request) {
			handled <- string(r.Body)
			if r.Header.Key == int16(kmsg.Fetch) {
				r.Respond(Response{Parts: large})
				return
			}
			respondWith(r, string(r.Body))
		})})
		clients := testtier.Pick(10, 20)
		begin := runtime.NumGoroutine()
		var slow []*client
		for range clients {
			c := w.dial(t, address)
			c.shrinkReadBuffer()
			if _, err := c.Write(append(fetchFrame(1, "large"), frame(2, "next")...)); err != nil {
				t.Fatal(err)
			}
			slow = append(slow, c)
		}
		for range clients {
			if got := <-handled; got != "large" {
				t.Fatalf("%q was handled before the previous response was sent", got)
			}
		}
		other := w.dial(t, address)
		for id := range int32(10) {
			if _, err := other.Write(frame(id, "other")); err != nil {
				t.Fatal(err)
			}
			if got := <-handled; got != "other" {
				t.Fatalf("%q was handled before the previous response was sent", got)
			}
			other.expect(id, "other")
		}
		// A goroutine that has handed off the epoll loop exits only after it has finished its write.
		for deadline := time.Now().Add(must.Timeout); w.pollers != nil; runtime.Gosched() {
			n := runtime.NumGoroutine() - begin
			if n <= clients/2 {
				break
			}
			if time.Now().After(deadline) {
				t.Fatalf("%d goroutines for %d clients that do not read", n, clients)
			}
		}
		var reading sync.WaitGroup
		for _, c := range slow {
			reading.Go(func() {
				c.expect(1, body)
				c.expect(2, "next")
			})
		}
		reading.Wait()
	})
}

// The server must release the resources of a response that the client never reads, whatever the reason for closing the
// connection.
func TestUnreadResponseIsReleasedOnClose(t *testing.T) {
	for name, end := range map[string]func(s *Server, c *client){
		"client disconnects": func(_ *Server, c *client) { _ = c.Close() },
		"server closes the connection": func(s *Server, _ *client) {
			for _, conn := range s.openConns() {
				conn.close(ClosedIdle)
			}
		},
		"server shuts down": func(s *Server, _ *client) {
			ctx, cancel := context.WithTimeout(context.Background(), time.Millisecond)
			defer cancel()
			_ = s.Shutdown(ctx)
		},
	} {
		t.Run(name, func(t *testing.T) {
			eachTransport(t, func(t *testing.T, w transport) {
				observer := newCounters()
				released, handled := make(chan struct{}), make(chan struct{})
				s, address := w.start(t,
					Options{Observer: observer, Handler: handlerFunc(func(_ context.Context, r *Request) {
						r.Respond(Response{
							Parts: []Part{{Bytes: make([]byte, exceedsSocketBuffers)}},
							Done:  func() { close(released) },
						})
						close(handled)
					})})
				c := w.dial(t, address)
				if _, err := c.Write(fetchFrame(1, "large")); err != nil {
					t.Fatal(err)
				}
				<-handled
				end(s, c)
				<-released
				observer.await(&observer.closed, 1)
				observer.await(&observer.done, 1)
			})
		})
	}
}

// A graceful shutdown lets a slow client read its whole response.
func TestShutdownDeliversLargeResponses(t *testing.T) {
	eachTransport(t, func(t *testing.T, w transport) {
		body := strings.Repeat("x", exceedsSocketBuffers)
		handled := make(chan struct{})
		s, address := w.start(t, Options{Handler: handlerFunc(func(_ context.Context, r *Request) {
			respondWith(r, body)
			close(handled)
		})})
		c := w.dial(t, address)
		if _, err := c.Write(fetchFrame(1, "large")); err != nil {
			t.Fatal(err)
		}
		<-handled
		stopped := make(chan error, 1)
		go func() { stopped <- s.Shutdown(t.Context()) }()
		c.expect(1, body)
		if err := <-stopped; err != nil {
			t.Fatal(err)
		}
	})
}

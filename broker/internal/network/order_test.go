package network

import (
	"context"
	"errors"
	"log/slog"
	"math/rand/v2"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"moldau.dev/moldau/internal/base/capture"
	"moldau.dev/moldau/internal/base/testtier"
)

// parkingHandler passes every request to the test without responding, and lets the connection read its next request.
type parkingHandler struct{ requests chan *Request }

func (p *parkingHandler) Handle(_ context.Context, r *Request) {
	r.Park()
	p.requests <- r
}

func respondWith(r *Request, body string) {
	r.Respond(Response{Parts: []Part{{Bytes: []byte(body)}}})
}

func TestAsynchronousResponsesAreWrittenInRequestOrder(t *testing.T) {
	eachInMemoryLink(t, func(t *testing.T, l *memListener) {
		p := &parkingHandler{make(chan *Request)}
		serveOn(t, Options{Handler: p}, l)
		c := &client{t, l.dial()}
		defer c.Close()
		var parked []*Request
		for i := range int32(5) {
			c.send(i, "x")
			parked = append(parked, <-p.requests)
		}
		for _, i := range []int{3, 1, 4, 2} {
			respondWith(parked[i], string(rune('a'+i)))
		}
		_ = c.SetReadDeadline(time.Now().Add(time.Hour / 60))
		if b, err := c.tryReceive(); !errors.Is(err, os.ErrDeadlineExceeded) {
			t.Fatalf("received %q, %v before the first request was completed", b, err)
		}
		_ = c.SetReadDeadline(time.Time{})
		respondWith(parked[0], "a")
		for i := range int32(5) {
			c.expect(i, string(rune('a'+i)))
		}
	})
}

// This test mixes requests whose responses are immediate, asynchronous, delayed, throttled or omitted. Several
// goroutines complete them in any order, and some clients disconnect early.
func TestResponsesStayInOrderWhenRequestsCompleteConcurrently(t *testing.T) {
	eachTransport(t, func(t *testing.T, w transport) {
		var responders sync.WaitGroup
		handler := handlerFunc(func(_ context.Context, r *Request) {
			body := string(r.Body)
			kind := rand.IntN(7)
			if body == "last" {
				kind %= 6
			}
			switch kind {
			case 0:
				respondWith(r, body)
			case 1:
				r.Park()
				r.Release()
				responders.Go(func() { respondWith(r, body) })
			case 2:
				// Respond from another goroutine without calling Park, so the connection's next request waits for this
				// response.
				responders.Go(func() { respondWith(r, body) })
			case 3:
				r.Park()
				respondWith(r, body)
			case 4:
				// Call Park later and from another goroutine. Park lets the connection start its next request. The
				// Produce handler calls it in this way if it must wait before it can append.
				responders.Go(func() {
					runtime.Gosched()
					r.Park()
					respondWith(r, body)
				})
			case 5:
				r.Respond(Response{
					Parts:    []Part{{Bytes: []byte(body)}},
					Throttle: time.Duration(rand.IntN(100)) * time.Microsecond,
				})
			case 6:
				r.RespondNothing()
			}
		})
		s, address := w.start(t, Options{Handler: handler, Observer: newCounters()})
		var clients sync.WaitGroup
		clients.Go(func() {
			for range testtier.Pick(5, 50) {
				c := w.dial(t, address)
				for i := range int32(rand.IntN(20)) {
					c.send(i, "disconnecting")
				}
				_ = c.Close()
			}
		})
		for range 4 {
			c := w.dial(t, address)
			requests := testtier.Pick[int32](100, 500)
			clients.Go(func() {
				for i := range requests {
					c.send(i, strings.Repeat("x", rand.IntN(100)))
				}
				c.send(requests, "last")
			})
			clients.Go(func() {
				last := int32(-1)
				for last < requests {
					b, err := c.tryReceive()
					if err != nil {
						t.Error(err)
						return
					}
					id := int32(b[3]) | int32(b[2])<<8
					if id <= last {
						t.Errorf("response %d after %d", id, last)
					}
					last = id
				}
			})
		}
		clients.Wait()
		// Shut down first, because the server may still be handling requests of disconnected clients.
		if err := s.Shutdown(t.Context()); err != nil {
			t.Error(err)
		}
		responders.Wait()
	})
}

func TestInFlightRequestsPerConnectionAreLimited(t *testing.T) {
	eachInMemoryLink(t, func(t *testing.T, l *memListener) {
		p := &parkingHandler{make(chan *Request, 2*maxInFlight)}
		serveOn(t, Options{Handler: p}, l)
		c := &client{t, l.dial()}
		defer c.Close()
		var sent atomic.Int64
		go func() {
			for i := range int32(maxInFlight + 10) {
				if _, err := c.Write(frame(i, "")); err != nil {
					return
				}
				sent.Add(1)
			}
		}()
		synctest.Wait()
		if n := len(p.requests); n != maxInFlight {
			t.Fatalf("%d requests are in flight, the bound is %d", n, maxInFlight)
		}
		for i := range int32(maxInFlight + 10) {
			respondWith(<-p.requests, "")
			c.expect(i, "")
		}
	})
}

func TestQueuedMaxRequestBytesAppliesBackPressure(t *testing.T) {
	eachInMemoryLink(t, func(t *testing.T, l *memListener) {
		p := &parkingHandler{make(chan *Request, 10)}
		limits := DefaultLimits()
		limits.QueuedMaxRequestBytes = 1000
		s := serveOn(t, Options{Handler: p, Limits: limits}, l)
		a, b := &client{t, l.dial()}, &client{t, l.dial()}
		defer a.Close()
		// A request larger than queued.max.request.bytes is accepted if no other request is using memory.
		a.send(1, string(make([]byte, 5000)))
		synctest.Wait()
		go func() { _, _ = b.Write(frame(2, make([]byte, 5000))) }()
		synctest.Wait()
		if len(p.requests) != 1 {
			t.Fatalf("got %d requests, want 1", len(p.requests))
		}
		r := <-p.requests
		r.Release()
		synctest.Wait()
		if len(p.requests) != 1 {
			t.Fatal("the waiting connection did not get the released memory")
		}
		respondWith(r, "")
		a.expect(1, "")
		respondWith(<-p.requests, "")
		b.expect(2, "")

		// A connection that waits for memory does not keep the server from stopping.
		a.send(3, string(make([]byte, 5000)))
		go func() { _, _ = b.Write(frame(4, make([]byte, 5000))) }()
		synctest.Wait()
		_ = b.Close()
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		_ = s.Shutdown(ctx)
		respondWith(<-p.requests, "")
		if used, _ := s.memory.usage(); used != 0 {
			t.Errorf("got %d reserved bytes, want 0", used)
		}
	})
}

func TestThrottledConnectionIsMutedAfterResponseIsSent(t *testing.T) {
	eachInMemoryLink(t, func(t *testing.T, l *memListener) {
		serveOn(t, Options{Handler: handlerFunc(func(_ context.Context, r *Request) {
			r.Respond(Response{Parts: []Part{{Bytes: []byte("y")}}, Throttle: time.Second})
		})}, l)
		c := &client{t, l.dial()}
		defer c.Close()
		begin := time.Now()
		c.send(1, "")
		c.expect(1, "y")
		if time.Since(begin) != 0 {
			t.Error("the throttled response was delayed")
		}
		c.send(2, "")
		c.expect(2, "y")
		if d := time.Since(begin); d != time.Second {
			t.Errorf("the second request was served after %v, want 1s", d)
		}
	})
}

// If several responses throttle a connection, the longest throttle applies regardless of their order.
func TestConnectionIsMutedForLongestThrottleTime(t *testing.T) {
	for _, throttles := range [][2]time.Duration{
		{200 * time.Millisecond, time.Millisecond},
		{time.Millisecond, 200 * time.Millisecond},
	} {
		eachTransportConcurrently(t, func(t *testing.T, w transport) {
			p := &parkingHandler{make(chan *Request, 10)}
			_, address := w.start(t, Options{Handler: p})
			c := w.dial(t, address)
			c.send(1, "")
			c.send(2, "")
			first, second := <-p.requests, <-p.requests
			begin := time.Now()
			first.Respond(Response{Throttle: throttles[0]})
			second.Respond(Response{Throttle: throttles[1]})
			c.expect(1, "")
			c.expect(2, "")
			c.send(3, "")
			respondWith(<-p.requests, "")
			if d := time.Since(begin); d < 200*time.Millisecond {
				t.Errorf("the next request was served after %v with throttles of %v", d, throttles)
			}
			c.expect(3, "")
		})
	}
}

// If a handler returns without responding, the connection's next request must wait until the handler responds or calls
// Request.Park. This keeps batches in order when a Produce request must wait before it appends.
func TestNextRequestWaitsUntilHandlerAllowsPipelining(t *testing.T) {
	requests := make(chan *Request, 10)
	held := handlerFunc(func(_ context.Context, r *Request) { requests <- r })
	eachClient(t, Options{Handler: held}, func(t *testing.T, c *client) {
		for round := range int32(20) {
			go func() { // The in-memory network is unbuffered, so write from another goroutine.
				_, _ = c.Write(append(frame(3*round, "verified"), frame(3*round+1, "overtakes?")...))
				_, _ = c.Write(frame(3*round+2, "last"))
			}()
			var appended []*Request
			for range 3 {
				r := <-requests
				runtime.Gosched()
				if len(requests) > 0 {
					t.Fatal("the next request was handled before the current request was parked")
				}
				appended = append(appended, r)
				r.Release()
				r.Park()
			}
			for _, i := range []int32{1, 2, 0} {
				// Complete the requests out of order. The responses must still arrive in order.
				respondWith(appended[i], "appended")
			}
			for i := range int32(3) {
				c.expect(3*round+i, "appended")
			}
		}
	})
}

func TestHandlerCanCloseConnection(t *testing.T) {
	eachTransport(t, func(t *testing.T, w transport) {
		_, address := w.start(t, Options{
			Handler: handlerFunc(func(_ context.Context, r *Request) { r.Close(errors.New("no")) }),
		})
		c := w.dial(t, address)
		c.send(1, "")
		c.expectClosed()
	})
}

func TestResponseCleanupCallbacksAreCalledOnce(t *testing.T) {
	eachTransport(t, func(t *testing.T, w transport) {
		p := &parkingHandler{make(chan *Request, 10)}
		observer := newCounters()
		_, address := w.start(t, Options{Handler: p, Observer: observer})
		c := w.dial(t, address)
		var released, done atomic.Int64
		respond := func(r *Request) {
			r.Respond(Response{
				Parts: []Part{
					{Bytes: []byte("a"), Release: func() { released.Add(1) }},
					{Bytes: []byte("b"), Release: func() { released.Add(1) }},
				},
				Done: func() { done.Add(1) },
			})
		}
		c.send(1, "")
		respond(<-p.requests)
		c.expect(1, "ab")
		c.send(2, "")
		c.send(3, "")
		second, third := <-p.requests, <-p.requests
		_ = c.Close()
		observer.await(&observer.closed, 1)
		respond(third) // The client has disconnected, so the response is dropped.
		respond(second)
		observer.await(&observer.done, 3)
		if released.Load() != 6 || done.Load() != 3 {
			t.Errorf("released %d parts of 6, done %d times of 3", released.Load(), done.Load())
		}
	})
}

func segmentFile(t testing.TB, size int) (*os.File, []byte) {
	t.Helper()
	content := make([]byte, size)
	for i := range content {
		content[i] = byte(i * 7 / 3)
	}
	name := filepath.Join(t.TempDir(), "segment")
	if err := os.WriteFile(name, content, 0o600); err != nil {
		t.Fatal(err)
	}
	f, err := os.Open(name)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = f.Close() })
	return f, content
}

func filePartsHandler(f *os.File, size int64) Handler {
	return handlerFunc(func(_ context.Context, r *Request) {
		r.Respond(Response{Parts: []Part{
			{Bytes: []byte("<")},
			{File: f, Position: 100, Size: size},
			{Bytes: []byte("|")},
			{File: f, Position: 0, Size: 10},
			{Bytes: make([]byte, 100_000)},
			{Bytes: []byte(">")},
		}})
	})
}

func TestResponseCanIncludeFileRanges(t *testing.T) {
	eachTransport(t, func(t *testing.T, w transport) {
		f, content := segmentFile(t, 3<<20)
		for _, size := range []int64{0, 1, 1000, sendfileMin - 1, sendfileMin, stageMax + 1, 2 << 20} {
			want := "<" + string(content[100:100+size]) + "|" + string(content[:10]) + string(make([]byte, 100_000)) +
				">"
			_, address := w.start(t, Options{Handler: filePartsHandler(f, size)})
			c := w.dial(t, address)
			c.send(1, "")
			c.send(2, "")
			c.expect(1, want)
			c.expect(2, want)

			// An in-memory connection cannot use sendfile, so the server must copy the file data into the response.
			l := newMemListener()
			serveOn(t, Options{Handler: filePartsHandler(f, size)}, l)
			m := &client{t, l.dial()}
			m.send(3, "")
			m.expect(3, want)
			_ = m.Close()
		}
	})
}

func TestResponseFromTruncatedFileClosesConnection(t *testing.T) {
	eachTransport(t, func(t *testing.T, w transport) {
		f, _ := segmentFile(t, 1<<20)
		for _, size := range []int64{2 << 20, 1<<20 - 50} {
			var log capture.Buffer
			_, address := w.start(t, Options{
				Handler: filePartsHandler(f, size),
				Logger:  slog.New(slog.NewTextHandler(&log, nil)),
			})
			c := w.dial(t, address)
			c.send(1, "")
			if b, err := c.tryReceive(); err == nil {
				t.Errorf("a file that is %d bytes too short produced a response of %d bytes", size+100-1<<20, len(b))
			}
			if !strings.Contains(log.String(), "unexpected EOF") {
				t.Errorf("logged %q", log.String())
			}
		}
	})
}

func TestShutdownLetsRequestsFinish(t *testing.T) {
	eachTransport(t, func(t *testing.T, w transport) {
		p := &parkingHandler{make(chan *Request, 10)}
		s, address := w.start(t, Options{Handler: p})
		idle, busy := w.dial(t, address), w.dial(t, address)
		busy.send(1, "")
		r := <-p.requests
		done := make(chan error)
		go func() { done <- s.Shutdown(context.Background()) }()
		idle.expectClosed()
		select {
		case <-done:
			t.Fatal("Shutdown returned with a request in flight")
		default:
		}
		respondWith(r, "late")
		busy.expect(1, "late")
		busy.expectClosed()
		if err := <-done; err != nil {
			t.Error(err)
		}
	})
}

// During a shutdown, a client with unread requests must still receive the responses to its earlier requests. Closing a
// socket that has unread data would reset the connection, and the kernel would drop the undelivered responses.
func TestShutdownDeliversResponsesDespiteUnreadRequests(t *testing.T) {
	eachTransportConcurrently(t, func(t *testing.T, w transport) {
		entered, release := make(chan struct{}), make(chan struct{})
		body := strings.Repeat("x", 128<<10)
		counters := newCounters()
		s, address := w.start(t, Options{
			Observer: counters,
			Limits:   Limits{SendBufferBytes: 1 << 20},
			Handler: handlerFunc(func(_ context.Context, r *Request) {
				close(entered)
				<-release
				respondWith(r, body)
			}),
		})
		c := w.dial(t, address)
		// Shrink the client's receive buffer, so that most of the response stays in the server's socket buffer.
		c.shrinkReadBuffer()
		c.send(1, "read")
		<-entered
		c.send(2, strings.Repeat("y", 64<<10))
		// Perform only the first step of Shutdown, which stops accepting connections and reading requests.
		s.stopAccepting()
		close(release)
		counters.await(&counters.done, 1)
		c.expect(1, body)
		c.expectClosed()
	})
}

// The client's next request can arrive, or be noticed, long after the server has written the last response.
func TestDrainedConnectionStaysOpenUntilItsResponsesAreDelivered(t *testing.T) {
	eachTransportConcurrently(t, func(t *testing.T, w transport) {
		body := strings.Repeat("x", 128<<10)
		counters := newCounters()
		_, address := w.start(t, Options{
			Observer: counters,
			Limits:   Limits{SendBufferBytes: 1 << 20},
			Handler: handlerFunc(func(_ context.Context, r *Request) {
				r.Conn.Drain()
				respondWith(r, body)
			}),
		})
		slow, prompt := w.dial(t, address), w.dial(t, address)
		slow.shrinkReadBuffer()
		slow.send(1, "")
		counters.await(&counters.done, 1)
		// The second connection lingers later. When the server closes it, lingerProbe has passed for both.
		prompt.send(1, "")
		prompt.expect(1, body)
		counters.await(&counters.closed, 1)

		slow.send(2, "")
		slow.expect(1, body)
		slow.expectClosed()
	})
}

// Consumers always have a long poll open, which must not delay the shutdown.
func TestShutdownEndsLongPolls(t *testing.T) {
	eachInMemoryLink(t, func(t *testing.T, l *memListener) {
		s := serveOn(t, Options{Handler: handlerFunc(func(ctx context.Context, r *Request) {
			<-ctx.Done()
			respondWith(r, "empty")
		})}, l)
		c := &client{t, l.dial()}
		c.send(1, "")
		synctest.Wait() // Let the server read the request before Shutdown stops reading.
		done := make(chan error)
		begin := time.Now()
		go func() { done <- s.Shutdown(t.Context()) }()
		c.expect(1, "empty")
		c.expectClosed()
		if err := <-done; err != nil || time.Since(begin) > time.Second {
			t.Errorf("Shutdown returned %v after %v, want nil within 1s", err, time.Since(begin))
		}
	})
}

func TestShutdownReturnsAtContextDeadline(t *testing.T) {
	eachInMemoryLink(t, func(t *testing.T, l *memListener) {
		p := &parkingHandler{make(chan *Request, 1)}
		s := serveOn(t, Options{Handler: p}, l)
		c := &client{t, l.dial()}
		c.send(1, "")
		synctest.Wait()
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		begin := time.Now()
		if err := s.Shutdown(ctx); !errors.Is(err, context.DeadlineExceeded) || time.Since(begin) != time.Minute {
			t.Errorf("Shutdown returned %v after %v, want DeadlineExceeded after 1m", err, time.Since(begin))
		}
		c.expectClosed()
		respondWith(<-p.requests, "too late")
	})
}

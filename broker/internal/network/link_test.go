package network

import (
	"bytes"
	"context"
	"io"
	"runtime"
	"sync"
	"testing"
	"time"

	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/base/testtier"
)

func TestFragmentedFramesAreReassembled(t *testing.T) {
	eachTransport(t, func(t *testing.T, w transport) {
		_, address := w.start(t, Options{Handler: handlerFunc(echo)})
		var clients sync.WaitGroup
		for n := range 4 {
			c := w.dial(t, address)
			clients.Go(func() {
				body := bytes.Repeat([]byte{byte('a' + n)}, 3*readBufferBytes+n)
				message := append(frame(1, body), frame(2, body[:10])...)
				for len(message) > 0 {
					piece := min(len(message), 97+n)
					if _, err := c.Write(message[:piece]); err != nil {
						t.Error(err)
						return
					}
					message = message[piece:]
					runtime.Gosched()
				}
				c.expect(1, string(body))
				c.expect(2, string(body[:10]))
			})
		}
		clients.Wait()
	})
}

func TestClientHalfCloseAfterLastRequestClosesConnection(t *testing.T) {
	eachTransport(t, func(t *testing.T, w transport) {
		observer := newCounters()
		_, address := w.start(t, Options{Handler: handlerFunc(echo), Observer: observer})
		for n := 1; n <= testtier.Pick(5, 20); n++ {
			c := w.dial(t, address)
			if _, err := c.Write(frame(1, "last")); err != nil {
				t.Fatal(err)
			}
			c.closeWrite()
			b, err := io.ReadAll(c)
			if err != nil || !bytes.HasSuffix(b, []byte("last")) {
				t.Fatalf("got %q, %v, want the last response and EOF", b, err)
			}
			observer.await(&observer.closed, n)
		}
	})
}

func TestBusyClientsDoNotStarveOthers(t *testing.T) {
	eachTransport(t, func(t *testing.T, w transport) {
		_, address := w.start(t, Options{Handler: handlerFunc(echo)})
		var busy []*client
		var senders sync.WaitGroup
		for range runtime.GOMAXPROCS(0) {
			c := w.dial(t, address)
			busy = append(busy, c)
			senders.Go(func() {
				burst := bytes.Repeat(frame(1, "more"), 100)
				for {
					if _, err := c.Write(burst); err != nil {
						return
					}
				}
			})
			senders.Go(func() { _, _ = io.Copy(io.Discard, c) })
		}
		for id := range testtier.Pick[int32](3, 20) {
			c := w.dial(t, address)
			_ = c.SetDeadline(time.Now().Add(must.Timeout))
			if _, err := c.Write(frame(id, "one")); err != nil {
				t.Fatal(err)
			}
			c.expect(id, "one")
		}
		for _, c := range busy {
			_ = c.Close()
		}
		senders.Wait()
	})
}

func TestCloseAbortsBlockedWrite(t *testing.T) {
	eachTransport(t, func(t *testing.T, w transport) {
		observer := newCounters()
		s, address := w.start(t, Options{Handler: handlerFunc(func(_ context.Context, r *Request) {
			r.Respond(Response{Parts: []Part{{Bytes: make([]byte, exceedsSocketBuffers)}}})
		}), Observer: observer})
		stuck := w.dial(t, address)
		if _, err := stuck.Write(frame(1, "much")); err != nil {
			t.Fatal(err)
		}
		_, _ = io.ReadFull(stuck, make([]byte, 4)) // Wait until the server has started to write the response.
		for _, c := range s.openConns() {
			c.close(ClosedIdle)
		}
		observer.await(&observer.closed, 1)
	})
}

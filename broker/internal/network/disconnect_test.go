package network

import (
	"context"
	"io"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// If a client disconnects while its request is in progress, for example because it is killed during JoinGroup, the
// server must close the connection and cancel the request's context instead of waiting for the request.
func TestClientDisconnectCancelsRequestContext(t *testing.T) {
	eachTransportConcurrently(t, func(t *testing.T, w transport) {
		limits := DefaultLimits()
		began, ended := make(chan struct{}, 2), make(chan struct{}, 2)
		observer := newCounters()
		s, address := w.start(t,
			Options{Limits: limits, Observer: observer, Handler: handlerFunc(func(ctx context.Context, r *Request) {
				began <- struct{}{}
				<-ctx.Done()
				ended <- struct{}{}
				respondWith(r, "")
			})})
		leaving, staying := w.dial(t, address), w.dial(t, address)
		_, _ = leaving.Write(frameOf(kmsg.JoinGroup, 0, 1, ""))
		if w.pollers != nil {
			// The server must detect the disconnect even though it has not read this second request.
			leaving.send(2, "")
		}
		_, _ = staying.Write(frameOf(kmsg.JoinGroup, 0, 3, ""))
		<-began
		<-began
		// The server checks for disconnected clients 16 times per connections.max.idle.ms, so a short timeout speeds up
		// the test. The connections are no longer idle, so it does not close them.
		limits.ConnectionsMaxIdle = 3 * time.Second
		s.UpdateLimits(limits)
		_ = leaving.Close()
		<-ended
		observer.await(&observer.closed, 1)
		if n := s.Connections(); n != 1 {
			t.Errorf("got %d open connections, want 1 for the client that is still waiting", n)
		}
	})
}

// A client that does not read its response must delay the shutdown only briefly. Otherwise an orchestrator would kill
// the node during the shutdown.
func TestShutdownDoesNotWaitForClientsThatDoNotRead(t *testing.T) {
	eachInMemoryLink(t, func(t *testing.T, l *memListener) {
		s := serveOn(t, Options{Handler: handlerFunc(echo)}, l)
		stuck, slow := &client{t, l.dial()}, &client{t, l.dial()}
		defer stuck.Close()
		defer slow.Close()
		body := string(make([]byte, 10*stageMax))
		stuck.send(1, body)
		slow.send(2, body)
		synctest.Wait() // Let the server read the requests before Shutdown stops reading.
		received := make(chan bool)
		go func() {
			buf := make([]byte, stageMax/2)
			total := 0
			for total < len(body) {
				time.Sleep(500 * time.Millisecond)
				n, err := io.ReadFull(slow, buf)
				total += n
				if err != nil {
					break
				}
			}
			received <- total >= len(body)
		}()
		ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute)
		defer cancel()
		begin := time.Now()
		done := make(chan error, 1)
		go func() { done <- s.Shutdown(ctx) }()
		if !<-received {
			t.Error("a client that reads slowly did not get its response")
		}
		_ = slow.Close()
		if err := <-done; err != nil || time.Since(begin) > 30*time.Second {
			t.Errorf("Shutdown returned %v after %v, want nil within 30s", err, time.Since(begin))
		}
	})
}

func TestShutdownWaitsForAClientThatWasAlreadyBehind(t *testing.T) {
	eachInMemoryLink(t, func(t *testing.T, l *memListener) {
		s := serveOn(t, Options{Handler: handlerFunc(echo)}, l)
		c := &client{t, l.dial()}
		defer c.Close()
		body := string(make([]byte, 10*stageMax))
		c.send(1, body)
		time.Sleep(time.Minute)
		var stopping sync.WaitGroup
		defer stopping.Wait()
		stopping.Go(func() { _ = s.Shutdown(t.Context()) })
		time.Sleep(stalledGrace - time.Millisecond)
		c.expect(1, body)
	})
}

func TestClientThatKeepsReadingSlowlyDoesNotBlockShutdown(t *testing.T) {
	eachInMemoryLink(t, func(t *testing.T, l *memListener) {
		s := serveOn(t, Options{Handler: handlerFunc(echo)}, l)
		c := &client{t, l.dial()}
		var reading sync.WaitGroup
		defer reading.Wait()
		defer c.Close()
		c.send(1, string(make([]byte, 40*stageMax)))
		synctest.Wait() // Let the server read the request before Shutdown stops reading.
		reading.Go(func() {
			for err := error(nil); err == nil; time.Sleep(time.Second) {
				_, err = io.CopyN(io.Discard, c, stageMax)
			}
		})
		begin := time.Now()
		if err := s.Shutdown(t.Context()); err != nil || time.Since(begin) > 16*time.Second {
			t.Errorf("Shutdown returned %v after %v, want nil within 16s", err, time.Since(begin))
		}
	})
}

// A controller must notice at once that a broker has been killed, even though the broker's Fetch is still waiting.
func TestDisconnectIsDetectedWhileFetchBlocks(t *testing.T) {
	eachInMemoryLink(t, func(t *testing.T, l *memListener) {
		conns, release := make(chan *Conn), make(chan struct{})
		defer close(release)
		serveOn(t, Options{FetchBlocks: true, Handler: handlerFunc(func(_ context.Context, r *Request) {
			conns <- r.Conn
			<-release
			respondWith(r, "")
		})}, l)
		client := l.dial()
		_, _ = client.Write(frameOf(kmsg.Fetch, 0, 1, ""))
		conn := <-conns
		if !conn.IsOpen() {
			t.Error("the connection is not open")
		}
		_ = client.Close()
		synctest.Wait()
		if conn.IsOpen() {
			t.Error("the connection is still open after the client has closed it")
		}
	})
}

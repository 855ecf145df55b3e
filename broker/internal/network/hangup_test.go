package network

import (
	"context"
	"io"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// A client that goes while its request is worked on, as one that is killed in
// JoinGroup does, must not keep a connection and a goroutine for as long as the
// request may take. The request's context ends with it.
func TestAClientThatHangsUpEndsItsRequest(t *testing.T) {
	eachWire(t, func(t *testing.T, w wire) {
		limits := DefaultLimits()
		limits.ConnectionsMaxIdle = 3 * time.Second // The sweeper looks sixteen times as often.
		began, ended := make(chan struct{}, 2), make(chan struct{}, 2)
		observer := newCounters()
		s, address := w.start(t, Options{Limits: limits, Observer: observer, Handler: handlerFunc(func(ctx context.Context, r *Request) {
			began <- struct{}{}
			<-ctx.Done()
			ended <- struct{}{}
			answer(r, "")
		})})
		gone, stays := w.dial(t, address), w.dial(t, address)
		_, _ = gone.Write(frameOf(kmsg.JoinGroup, 0, 1, ""))
		if w.pollers != nil {
			gone.send(2, "") // What is still to be read hides nothing.
		}
		_, _ = stays.Write(frameOf(kmsg.JoinGroup, 0, 3, ""))
		<-began
		<-began
		_ = gone.Close()
		<-ended
		observer.await(&observer.closed, 1)
		if n := s.Connections(); n != 1 {
			t.Errorf("%d connections are open, want that of the client that waits", n)
		}
	})
}

// A client that does not read its response must not hold up the end for longer
// than a moment: an orchestrator would kill the node in the middle of it.
func TestShutdownDoesNotWaitForClientsThatDoNotRead(t *testing.T) {
	eachMemory(t, func(t *testing.T, l *memListener) {
		s := serveOn(t, Options{Handler: handlerFunc(echo)}, l)
		stuck, slow := &client{t, l.dial()}, &client{t, l.dial()}
		defer stuck.Close()
		defer slow.Close()
		body := string(make([]byte, 10*stageMax))
		stuck.send(1, body)
		slow.send(2, body)
		synctest.Wait() // What is not handled yet would not be.
		received := make(chan bool)
		go func() {
			buf := make([]byte, stageMax/2)
			total := 0
			for total < len(body) {
				time.Sleep(500 * time.Millisecond)
				n, err := io.ReadFull(slow, buf)
				if total += n; err != nil {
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
			t.Errorf("%v after %v", err, time.Since(begin))
		}
	})
}

// A controller must notice at once that a broker has been killed, even though the broker's Fetch is still waiting.
func TestHangUpIsVisibleWhileFetchBlocks(t *testing.T) {
	eachMemory(t, func(t *testing.T, l *memListener) {
		conns, release := make(chan *Conn), make(chan struct{})
		defer close(release)
		serveOn(t, Options{FetchBlocks: true, Handler: handlerFunc(func(_ context.Context, r *Request) {
			conns <- r.Conn
			<-release
			answer(r, "")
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

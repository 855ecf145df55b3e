package dataserver

import (
	"bytes"
	"context"
	"net"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/base/pause"
)

// Proxy forwards TCP connections to a server, and injects network faults. Its methods are safe for concurrent use.
type Proxy struct {
	// Addr is the address that clients connect to.
	Addr string

	conns        sync.Map // The keys are the open connections, to both clients and the server.
	delay        atomic.Int64
	loseResponse atomic.Bool
	isDown       atomic.Bool
	hold         atomic.Pointer[hold]
}

type hold struct {
	text     []byte
	released <-chan struct{}
}

// StartProxy starts a proxy for the server at the given address.
func StartProxy(t testing.TB, server string) *Proxy {
	t.Helper()
	listener, err := new(net.ListenConfig).Listen(t.Context(), "tcp", "127.0.0.1:0")
	must.OK(t, err)
	p := &Proxy{Addr: listener.Addr().String()}
	t.Cleanup(func() {
		_ = listener.Close()
		p.Cut()
	})
	go func() {
		for client, err := listener.Accept(); err == nil; client, err = listener.Accept() {
			upstream, err := new(net.Dialer).DialContext(t.Context(), "tcp", server)
			if err != nil {
				_ = client.Close()
				continue
			}
			p.conns.Store(client, nil)
			p.conns.Store(upstream, nil)
			go p.forward(t, upstream, client, false)
			go p.forward(t, client, upstream, true)
		}
	}()
	return p
}

func (p *Proxy) forward(t testing.TB, to, from net.Conn, isResponse bool) {
	defer p.conns.Delete(from)
	defer func() { _, _ = to.Close(), from.Close() }()
	buffer := make([]byte, 64<<10)
	for {
		n, err := from.Read(buffer)
		if err != nil || p.isDown.Load() || isResponse && p.loseResponse.CompareAndSwap(true, false) {
			return
		}
		if delay := time.Duration(p.delay.Load()); delay > 0 && pause.For(t.Context(), delay) != nil {
			return
		}
		if h := p.hold.Load(); h != nil && bytes.Contains(buffer[:n], h.text) {
			<-h.released
		}
		if _, err := to.Write(buffer[:n]); err != nil {
			return
		}
	}
}

// Cut closes all open connections. Clients can connect again at once.
func (p *Proxy) Cut() {
	for conn := range p.conns.Range {
		_ = conn.(net.Conn).Close()
	}
}

// Interrupt simulates an outage of the server. Until resume is called, each connection is closed when it carries data.
func (p *Proxy) Interrupt() (resume func()) {
	p.isDown.Store(true)
	return func() { p.isDown.Store(false) }
}

// LoseNextResponse closes the connection on which the server next sends data, and discards that data. The client
// therefore cannot know whether its request has taken effect.
func (p *Proxy) LoseNextResponse() { p.loseResponse.Store(true) }

// SetDelay delays every further piece of data in both directions.
func (p *Proxy) SetDelay(delay time.Duration) { p.delay.Store(int64(delay)) }

// HoldAt blocks each connection at its first piece of data that contains text, until resume is called or ctx is done.
func (p *Proxy) HoldAt(ctx context.Context, text string) (resume func()) {
	ctx, cancel := context.WithCancel(ctx)
	p.hold.Store(&hold{[]byte(text), ctx.Done()})
	return cancel
}

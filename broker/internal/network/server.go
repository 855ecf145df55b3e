package network

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"net"
	"net/netip"
	"sync"
	"sync/atomic"
	"time"

	"moldau.dev/moldau/internal/base/admission"
	"moldau.dev/moldau/internal/base/atomicptr"
	"moldau.dev/moldau/internal/base/backoff"
	"moldau.dev/moldau/internal/base/sorts"
)

const (
	// handlerGrace is how long Shutdown waits before it cancels the handlers' context. Short requests can finish in
	// this time, while the long polls that consumers always have open do not delay the shutdown further.
	handlerGrace = 300 * time.Millisecond
	// handlerExitTimeout is how long Shutdown waits for handlers to return after all
	// connections are closed.
	handlerExitTimeout = 5 * time.Second
	// stalledGrace is how long a graceful close waits for a client that does not read its response.
	stalledGrace = 3 * time.Second
	// slowClientGrace is how long Shutdown waits for a client that keeps reading its responses.
	slowClientGrace = 15 * time.Second
)

// ErrServerClosed is returned by Serve after Shutdown has been called.
var ErrServerClosed = errors.New("network: server closed")

// Options configures a Server.
type Options struct {
	Handler Handler
	Limits  Limits
	// Logger should be rate-limited, because clients can cause an unlimited number of log lines.
	Logger *slog.Logger
	// TLS holds the TLS settings of the encrypted listeners, by listener name.
	TLS map[string]TLS
	// CheckConnectionQuota, if not nil, counts a new connection against the quota of its IP address. It returns 0 to
	// admit the connection, or the time for which to hold the connection open before closing it.
	CheckConnectionQuota func(ip netip.Addr) time.Duration
	// WrapHandler, if not nil, returns the handler for a new connection. The result is either next, or a handler that
	// authenticates the client and then delegates to next.
	WrapHandler func(c *Conn, next Handler) Handler
	// Observer, if not nil, receives events for metrics.
	Observer Observer
	// Pollers, if not nil, serves the TCP connections and must keep running until Shutdown has returned. Connections
	// without a poller are served by their own goroutines.
	Pollers linkProvider
	// FetchBlocks must be set if the handler of Fetch requests blocks until it has a response. The controller's Fetch
	// handler does so.
	FetchBlocks bool
	// Admission, if not nil, receives the delays of producers. See Conn.MarkProducer.
	Admission *admission.Controller
}

// linkProvider supplies non-blocking I/O for connections. It is implemented by Pollers and by a fake in tests. Its
// attach method takes over a connection's I/O, or returns errors.ErrUnsupported for an unsupported connection type.
type linkProvider interface {
	attach(c *Conn, conn net.Conn) error
}

// Server serves the connections of any number of listeners.
type Server struct {
	options  Options
	started  time.Time
	limits   atomicptr.Of[Limits]
	quotas   connectionQuotas
	memory   requestMemory
	buffers  bufferPool
	requests sync.Pool
	senders  senderPool
	accepted atomic.Int64
	// held counts the rejected connections that are kept open for a while to slow down their clients.
	held atomic.Int32

	// handlers is the parent of the contexts that are passed to request handlers. It is stored in the struct because it
	// must live as long as the server.
	handlers context.Context
	cancel   context.CancelFunc
	// wg tracks the open connections and the server's background goroutines.
	wg sync.WaitGroup

	mu          sync.Mutex
	draining    bool
	stop        chan struct{} // stop is closed when the shutdown begins.
	sweeperWake chan struct{} // sweeperWake wakes the goroutine that closes idle and stalled connections.
	sweeping    bool
	listeners   map[net.Listener]struct{}
	conns       map[*Conn]struct{}
	// accepting holds the names of the listeners that are waiting for a connection, and not for a limit.
	accepting map[string]struct{}
}

// New returns a server. The server starts no goroutine until Serve is called.
func New(o Options) *Server {
	s := &Server{
		options:     o,
		started:     time.Now(),
		stop:        make(chan struct{}),
		sweeperWake: make(chan struct{}, 1),
		listeners:   make(map[net.Listener]struct{}),
		conns:       make(map[*Conn]struct{}),
		accepting:   make(map[string]struct{}),
	}
	atomicptr.Store(&s.limits, &o.Limits)
	s.quotas.init(o.Limits, s.wakeSweeper)
	s.memory.init(o.Limits.QueuedMaxRequestBytes, s.wakeSweeper)
	s.handlers, s.cancel = context.WithCancel(context.Background())
	return s
}

// UpdateLimits replaces the limits after a dynamic configuration change. Lowering a connection or memory limit does not
// close the connections that exceed it.
func (s *Server) UpdateLimits(limits Limits) {
	atomicptr.Store(&s.limits, &limits)
	s.quotas.update(limits)
	s.memory.setMax(limits.QueuedMaxRequestBytes)
	s.wakeSweeper()
}

func (s *Server) wakeSweeper() {
	select {
	case s.sweeperWake <- struct{}{}:
	default:
	}
}

// Connections returns the number of open connections.
func (s *Server) Connections() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return len(s.conns)
}

func (s *Server) maxRequestBytes() int { return atomicptr.Load(&s.limits).MaxRequestBytes }

// Serve accepts connections from l under the given listener name, and closes l before it returns. It returns
// ErrServerClosed after Shutdown, or the error if Accept fails permanently. Serve may be called concurrently for
// several listeners, including in-memory listeners.
func (s *Server) Serve(l net.Listener, name string) error {
	return s.ServeUntil(context.Background(), l, name, s.options.TLS[name])
}

// ServeUntil is like Serve for a listener that is not known when the server is created. tls is the zero value if the
// listener is not encrypted. ServeUntil also returns ErrServerClosed when ctx is done. The accepted connections then
// stay open until CloseConnections or Shutdown is called.
func (s *Server) ServeUntil(ctx context.Context, l net.Listener, name string, tls TLS) error {
	if !s.addListener(l) {
		_ = l.Close()
		return ErrServerClosed
	}
	s.quotas.addListener(name)
	defer s.quotas.removeListener(name)
	defer s.removeListener(l)
	defer context.AfterFunc(ctx, func() {
		_ = l.Close() // Ignore the error, because the only purpose is to interrupt Accept.
		s.quotas.wakeAcceptors()
	})()
	var retries backoff.Counter
	for {
		conn, err := s.accept(l, name)
		if err != nil {
			if s.isDraining() || ctx.Err() != nil {
				return ErrServerClosed
			}
			if !isTemporary(err) || !s.sleep(retries.Next(acceptBackoff)) {
				return fmt.Errorf("accept on listener %s: %w", name, err)
			}
			s.options.Logger.Warn("Failed to accept a connection, retrying", "listener", name, "error", err,
				"hint", "if there are too many open files, raise the limit (ulimit -n)")
			continue
		}
		retries.Reset()
		s.admit(ctx, conn, name, tls)
	}
}

func (s *Server) accept(l net.Listener, name string) (net.Conn, error) {
	s.mu.Lock()
	s.accepting[name] = struct{}{}
	s.mu.Unlock()
	conn, err := l.Accept()
	s.mu.Lock()
	delete(s.accepting, name)
	s.mu.Unlock()
	return conn, err
}

// SilentListeners returns the sorted names of the listeners that would accept a connection now, and on whose
// connections no bytes have been sent or received for the duration d.
func (s *Server) SilentListeners(d time.Duration) []string {
	s.mu.Lock()
	silent := maps.Clone(s.accepting)
	s.mu.Unlock()
	since := int64(time.Since(s.started) - d)
	for _, c := range s.openConns() {
		if c.lastActivity.Load() > since {
			delete(silent, c.Listener)
		}
	}
	return sorts.SortedKeys(silent)
}

// CloseConnections closes the connections of a listener that is no longer served. The requests in flight still get
// their responses, and long polls get them at once. CloseConnections does not wait for that.
func (s *Server) CloseConnections(listener string) {
	for _, c := range s.openConns() {
		if c.Listener == listener {
			c.evict(ClosedShutdown)
		}
	}
}

// admit waits until the connection limits allow a new connection, and then serves it. It closes a connection that the
// limits reject.
func (s *Server) admit(ctx context.Context, conn net.Conn, listener string, tls TLS) {
	ip := remoteIP(conn)
	if s.options.CheckConnectionQuota != nil {
		if d := s.options.CheckConnectionQuota(ip); d > 0 {
			s.closeAfterDelay(conn, listener, d)
			return
		}
	}
	start := time.Now()
	if wait := s.quotas.creationDelay(listener, start); wait > 0 {
		timer := time.NewTimer(wait)
		select {
		case <-timer.C:
		case <-s.stop:
		case <-ctx.Done():
		}
		timer.Stop()
	}
	result := s.quotas.admit(ctx, listener, ip)
	if blocked := time.Since(start); blocked > time.Millisecond && s.options.Observer != nil {
		s.options.Observer.AcceptorBlocked(listener, blocked)
	}
	switch result {
	case rejectedPerIP:
		if s.options.Observer != nil {
			s.options.Observer.ConnectionRefused(listener)
		}
		s.options.Logger.Warn("Rejected connection because its address has reached the maximum number of connections",
			"address", ip, "listener", listener,
			"hint", "raise max.connections.per.ip, or add the address to max.connections.per.ip.overrides")
		_ = conn.Close()
		return
	case rejectedOpenFiles:
		if s.options.Observer != nil {
			s.options.Observer.ConnectionRefused(listener)
		}
		s.logOpenFilesLimit("Rejected connection because the process has reached its limit on open files",
			"address", ip, "listener", listener)
		_ = conn.Close()
		return
	case quotasClosed:
		_ = conn.Close()
		return
	case admitted:
	}
	s.setSocketOptions(conn)
	if !s.addConn(newConn(s, conn, listener, ip, tls), conn) {
		_ = conn.Close()
		s.quotas.release(listener, ip)
		return
	}
	s.evictForInterBroker()
}

// maxHeld is the maximum number of rejected connections that are kept open to slow down their clients. Further rejected
// connections are closed immediately.
const maxHeld = 64

// closeAfterDelay keeps a rejected connection open for the duration d without reading it, and then closes it. The delay
// keeps the client from reconnecting immediately (KIP-612).
func (s *Server) closeAfterDelay(conn net.Conn, listener string, d time.Duration) {
	if s.options.Observer != nil {
		s.options.Observer.ConnectionRefused(listener)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.draining || s.held.Load() >= maxHeld {
		_ = conn.Close()
		return
	}
	s.held.Add(1)
	s.wg.Go(func() {
		select {
		case <-time.After(d):
		case <-s.stop:
		}
		_ = conn.Close()
		s.held.Add(-1)
	})
}

// setSocketOptions sets the socket's buffer sizes. Go enables TCP_NODELAY and keep-alive by default. Errors are
// ignored, because the connection works without these options.
func (s *Server) setSocketOptions(conn net.Conn) {
	tcp, ok := conn.(*net.TCPConn)
	if !ok {
		return
	}
	limits := atomicptr.Load(&s.limits)
	if limits.SendBufferBytes > 0 {
		_ = tcp.SetWriteBuffer(limits.SendBufferBytes)
	}
	if limits.ReceiveBufferBytes > 0 {
		_ = tcp.SetReadBuffer(limits.ReceiveBufferBytes)
	}
}

func (s *Server) addListener(l net.Listener) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.draining {
		return false
	}
	s.listeners[l] = struct{}{}
	if !s.sweeping {
		s.sweeping = true
		s.wg.Go(s.sweepIdle)
	}
	return true
}

func (s *Server) removeListener(l net.Listener) {
	_ = l.Close() // Ignore the error, because the listener may already be closed.
	s.mu.Lock()
	delete(s.listeners, l)
	s.mu.Unlock()
}

func (s *Server) isDraining() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.draining
}

// addConn starts serving the connection. It returns false if the server is shutting down.
func (s *Server) addConn(c *Conn, conn net.Conn) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.draining {
		c.cancel()
		return false
	}
	s.conns[c] = struct{}{}
	if s.options.Observer != nil {
		s.options.Observer.ConnectionOpened(c)
	}
	s.wg.Add(1)
	err := errors.ErrUnsupported
	if s.options.Pollers != nil {
		err = s.options.Pollers.attach(c, conn)
	}
	if err == nil {
		return true
	}
	if !errors.Is(err, errors.ErrUnsupported) {
		s.options.Logger.Warn(
			"Cannot register connection with epoll, serving it with dedicated goroutines at a higher CPU cost",
			"connection", c.ID, "error", err,
			"hint", "if the system is out of memory or epoll watches, raise fs.epoll.max_user_watches")
	}
	newBlockingLink(c, conn)
	return true
}

func (s *Server) removeConn(c *Conn) {
	s.mu.Lock()
	delete(s.conns, c)
	s.mu.Unlock()
	s.quotas.release(c.Listener, c.ip)
	if s.options.Observer != nil {
		s.options.Observer.ConnectionClosed(c, c.reason)
	}
	s.wg.Done()
}

// openConns returns a snapshot of the open connections.
func (s *Server) openConns() []*Conn {
	s.mu.Lock()
	defer s.mu.Unlock()
	conns := make([]*Conn, 0, len(s.conns))
	for c := range s.conns {
		conns = append(conns, c)
	}
	return conns
}

// Shutdown stops accepting connections and reading requests, lets in-flight requests finish, and closes all
// connections.
//
// After a short grace period, it cancels the handlers' context, so that blocked handlers respond with the data they
// have. It waits for asynchronous responses (see Request.Park) until ctx is done. It waits three seconds for clients
// that do not read their responses, and 15 seconds for clients that read them slowly.
//
// If ctx is done first, Shutdown closes the remaining connections, waits up to five seconds for their handlers, and
// returns ctx.Err(). Responses that handlers send later are dropped.
func (s *Server) Shutdown(ctx context.Context) error {
	s.stopAccepting()
	defer s.cancel()
	done := make(chan struct{})
	go func() {
		s.wg.Wait()
		close(done)
	}()
	grace := time.AfterFunc(handlerGrace, s.forceComplete)
	defer grace.Stop()
	if s.awaitDrained(ctx, done) {
		return nil
	}
	s.cancel()
	for _, c := range s.openConns() {
		c.close(ClosedShutdown)
	}
	timer := time.NewTimer(handlerExitTimeout)
	defer timer.Stop()
	select {
	case <-done:
	case <-timer.C:
	}
	return ctx.Err()
}

// forceComplete cancels the handlers' context and makes all waiting requests, such as long polls, respond soon.
func (s *Server) forceComplete() {
	s.cancel()
	for _, c := range s.openConns() {
		c.mu.Lock()
		c.forceCompleteLocked()
		c.mu.Unlock()
	}
}

// awaitDrained waits until all connections are closed, and returns false if ctx is done first. It also closes stalled
// connections, because the goroutine that normally does so has stopped.
func (s *Server) awaitDrained(ctx context.Context, done <-chan struct{}) bool {
	began := time.Now()
	ticker := time.NewTicker(stalledGrace / 4)
	defer ticker.Stop()
	for {
		select {
		case <-done:
			return true
		case <-ctx.Done():
			return false
		case <-ticker.C:
			switch now := time.Now(); {
			case now.Sub(began) >= slowClientGrace:
				s.closeIdle(now, 0, ClosedShutdown)
			case now.Sub(began) >= stalledGrace: // A client that stalled before the shutdown gets the whole grace too.
				s.closeIdle(now, stalledGrace, ClosedShutdown)
			}
		}
	}
}

// stopAccepting closes the listeners and lets the connections drain.
func (s *Server) stopAccepting() {
	s.mu.Lock()
	if !s.draining {
		s.draining = true
		close(s.stop)
	}
	for l := range s.listeners {
		_ = l.Close() // Ignore the error of Close, because Serve returns ErrServerClosed in any case.
	}
	s.mu.Unlock()
	s.quotas.close()
	for _, c := range s.openConns() {
		c.Drain()
	}
}

func (s *Server) newRequest() *Request {
	if r, ok := s.requests.Get().(*Request); ok {
		return r
	}
	return &Request{}
}

// recycle returns a request to the pool after it has been completed and its handler has returned.
func (s *Server) recycle(r *Request) {
	r.Release()
	*r = Request{}
	s.requests.Put(r)
}

// remoteIP returns the client's IP address with any IPv4-in-IPv6 mapping removed, or the zero Addr if the connection is
// not TCP.
func remoteIP(conn net.Conn) netip.Addr {
	if a, ok := conn.RemoteAddr().(*net.TCPAddr); ok {
		return a.AddrPort().Addr().Unmap().WithZone("")
	}
	return netip.Addr{}
}

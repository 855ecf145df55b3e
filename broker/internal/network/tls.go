package network

import (
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"iter"
	"net"
	"time"

	"moldau.dev/moldau/internal/security/ssl"
)

// TLS is how a listener encrypts.
type TLS struct {
	// Context returns the certificates as they are now. It is asked when a handshake begins.
	Context func() *ssl.Context
	// Authenticates says that the client's certificate names its principal: SSL, not SASL_SSL.
	Authenticates bool
	// Done, if not nil, is told of each handshake that has failed, or has authenticated a client. It
	// must not block.
	Done func(c *Conn, err error)
}

// refusalTime is how long a connection stays after its handshake has failed. Closed at once, with
// the client's first request unread, it would be reset, and the client not learn of the alert.
const refusalTime = 100 * time.Millisecond

// secure is the link of TLS, on top of either of the others: so pollers serve these connections
// too, and one that idles has no goroutine.
//
// crypto/tls can go on with a read that has met a temporary error, but neither with a write nor with
// a handshake. So it writes to memory (records), and the handshake is a coroutine, which begins
// with the client's first byte.
type secure struct {
	link
	conn    *Conn
	records records
	tls     *tls.Conn
	// resume and abandon are those of the handshake while it is under way.
	resume      func() (struct{}, bool)
	abandon     func()
	established bool
	// starved says that tls has nothing to give until more has come.
	starved bool
	// sealed is how many bytes of the part that is being sent are in records already.
	sealed int
	err    error // What reading gives from now on.
}

// setLink returns the connection its way to the client, before it is served for the first time.
func (c *Conn) setLink(l link) {
	if c.server.options.TLS[c.Listener].Context != nil {
		l = &secure{link: l, conn: c, starved: true, records: records{link: l, conn: c}}
	}
	c.link = l
}

func (s *secure) read(b []byte) (n int, err error) {
	s.records.wanted = len(b)
	if !s.established && s.err == nil {
		if err := s.shakeHands(); err != nil {
			return 0, err
		}
	}
	for n < len(b) && s.err == nil {
		if s.starved && s.records.fill() == errWait { //nolint:errorlint // Links return it bare.
			break
		}
		m, err := s.tls.Read(b[n:])
		n += m
		s.records.wanted -= m
		if _, s.starved = err.(starvation); err != nil && !s.starved { //nolint:errorlint // crypto/tls returns it bare.
			s.err = err
			s.conn.gone.Store(true)
		}
	}
	if s.sealed == 0 {
		_ = s.records.flush(false) // What TLS says by itself. An error comes again.
	}
	switch {
	case n > 0:
		return n, nil
	case s.err != nil:
		return 0, s.err
	default:
		return 0, errWait
	}
}

// shakeHands takes the handshake as far as it goes with what has come.
func (s *secure) shakeHands() error {
	_ = s.records.flush(false) // Reading tells if the client has gone.
	// Who goes without a word has only looked whether the port is open.
	if err := s.records.fill(); err == errWait || err != nil && s.tls == nil { //nolint:errorlint // Links return it bare.
		return err
	}
	if s.tls == nil {
		s.resume, s.abandon = iter.Pull(s.handshake)
	}
	s.standAside() // A signature takes as long as a hundred requests.
	_, waits := s.resume()
	defer s.records.flush(false) //nolint:errcheck // As above.
	if waits {
		return errWait
	}
	if l := s.conn.server.options.TLS[s.conn.Listener]; l.Done != nil && (l.Authenticates || s.err != nil) {
		l.Done(s.conn, s.err)
	}
	s.resume, s.abandon, s.starved = nil, nil, false
	if s.established = s.err == nil; !s.established {
		s.refuse()
	}
	return nil
}

// handshake yields whenever it waits for the client, and leaves its result in err.
func (s *secure) handshake(yield func(struct{}) bool) {
	listener := s.conn.server.options.TLS[s.conn.Listener]
	context := listener.Context()
	s.tls, s.records.yield = context.Accept(&s.records), yield
	s.err = s.tls.Handshake() //nolint:noctx // It never blocks, and abandon ends it.
	s.records.yield = nil
	if chain := s.tls.ConnectionState().PeerCertificates; s.err == nil && len(chain) > 0 {
		s.conn.certificates.Store(&chain)
		if current := listener.Context(); !current.SameTrust(context) { // EvictUntrusted may have run meanwhile.
			s.err = current.CheckClient(chain)
		}
	}
	if s.err != nil || !listener.Authenticates {
		return
	}
	var principal string
	if principal, s.err = context.Principal(s.tls.ConnectionState()); s.err == nil {
		s.conn.SetPrincipal(principal)
	}
}

// EvictUntrusted ends the connections of a listener whose client certificate its current trust store does not accept.
//
// Differs from Kafka: removing an authority from a trust store closes the connections of its certificates. Kafka keeps
// them open.
func (s *Server) EvictUntrusted(listener string) {
	for _, c := range s.openConns() {
		chain := c.certificates.Load()
		if c.Listener != listener || chain == nil {
			continue
		}
		if err := s.options.TLS[listener].Context().CheckClient(*chain); err != nil {
			s.options.Logger.Warn("Closing connection whose client certificate is no longer trusted",
				"error", err, "listener", listener, "principal", c.Principal(), "connection", c.ID)
			c.Evict()
		}
	}
}

// refuse ends a connection whose handshake has failed.
func (s *secure) refuse() {
	c := s.conn
	if header, ok := errors.AsType[tls.RecordHeaderError](s.err); ok && header.Conn != nil {
		// The alert internal_error, as Java sends it. Clients know it, and say that TLS is wanted.
		_, _ = s.records.Write([]byte{21, 3, 3, 0, 2, 2, 80})
	}
	c.Blame("Failed authentication: SSL handshake failed", "", fmt.Errorf("%.400s: %s", s.err.Error(), ssl.Hint(s.err)))
	s.err = errWait
	c.after(refusalTime, func() { c.close(ClosedAuthentication) })
}

// send takes bytes off p only when their records have left, or will with the next ones.
func (s *secure) send(p *Part, more bool) error {
	if p.File != nil {
		return errCopy
	}
	if s.sealed == 0 {
		s.sealed = min(len(p.Bytes), stageMax)
		s.records.reserve(withRecords(s.sealed))
		if _, err := s.tls.Write(p.Bytes[:s.sealed]); err != nil {
			return err
		}
	}
	if !more || s.sealed > inboxBytes {
		if err := s.records.flush(more || s.sealed < len(p.Bytes)); err != nil {
			return err
		}
	}
	p.Bytes, s.sealed = p.Bytes[s.sealed:], 0
	return nil
}

func (s *secure) closeWrite() error {
	if !s.established {
		return errors.ErrUnsupported // There is no answer to wait for.
	}
	s.notifyClose()
	return s.link.closeWrite()
}

// notifyClose tells the client, if there is room, that the end is meant.
func (s *secure) notifyClose() {
	if s.established && !s.conn.gone.Load() && s.tls.CloseWrite() == nil {
		_ = s.records.flush(false)
	}
}

func (s *secure) close() {
	if s.abandon != nil {
		s.abandon()
	}
	s.notifyClose()
	s.link.close()
	s.records.release(&s.records.in)
	s.records.release(&s.records.out)
}

const (
	// readAheadMax bounds what one system call reads of a connection with TLS.
	readAheadMax = 128 << 10
	// unsentMax bounds the records that wait for a client. Only one who asks for new keys again and
	// again, and does not read, gets there.
	unsentMax = 2 * stageMax
)

// withRecords is room enough for n bytes as records of TLS.
func withRecords(n int) int { return n + n/128 + 128 }

// records is the net.Conn under crypto/tls, which would make a system call for each record of
// 16 KiB: here one moves many. Its buffers are borrowed while something is in them, or awaited.
type records struct {
	link    link
	conn    *Conn
	in, out *buffer
	unread  []byte // Of in.
	unsent  Part   // Of out.
	// wanted is for how many bytes the reader has room; likely is how many seem to be there, since
	// the last read has filled its buffer.
	wanted, likely int
	err            error // The end of what comes.
	// yield waits for the client, during the handshake. It returns false if the connection ends.
	yield func(struct{}) bool
}

// fill returns nil if something is unread.
func (r *records) fill() error {
	if len(r.unread) > 0 || r.err != nil {
		return r.err
	}
	if r.in == nil {
		r.in = r.conn.server.buffers.get(min(withRecords(max(r.wanted, r.likely, inboxBytes)), readAheadMax))
	}
	n, err := r.link.read(r.in.bytes)
	if r.unread, r.likely = r.in.bytes[:n], 0; n == len(r.in.bytes) {
		r.likely = 8 * n
	}
	if err != errWait { //nolint:errorlint // Links return it bare.
		r.err = err
	}
	return err
}

// Read implements net.Conn.
func (r *records) Read(b []byte) (int, error) {
	for err := r.fill(); err != nil; err = r.fill() {
		switch {
		case err != errWait: //nolint:errorlint // Links return it bare.
			return 0, err
		case r.yield == nil:
			return 0, starvation{}
		case !r.yield(struct{}{}):
			return 0, net.ErrClosed
		}
	}
	n := copy(b, r.unread)
	if r.unread = r.unread[n:]; len(r.unread) == 0 {
		r.unread = nil
		r.release(&r.in)
	}
	return n, nil
}

// Write implements net.Conn. It sends nothing: flush does.
func (r *records) Write(b []byte) (int, error) {
	if len(r.unsent.Bytes) > unsentMax {
		return 0, io.ErrShortWrite
	}
	r.reserve(len(b))
	r.unsent.Bytes = append(r.unsent.Bytes, b...)
	return len(b), nil
}

// reserve makes room for n bytes behind what is unsent.
func (r *records) reserve(n int) {
	if unsent := r.unsent.Bytes; cap(unsent)-len(unsent) < n {
		larger := r.conn.server.buffers.get(len(unsent) + n)
		r.unsent.Bytes = append(larger.bytes[:0], unsent...)
		r.release(&r.out)
		r.out = larger
	}
}

// flush sends what was written; errWait says that it is not all.
func (r *records) flush(more bool) error {
	for len(r.unsent.Bytes) > 0 {
		if err := r.link.send(&r.unsent, more); err != nil {
			return err
		}
	}
	r.unsent.Bytes = nil
	r.release(&r.out)
	return nil
}

func (r *records) release(b **buffer) {
	if *b != nil {
		r.conn.server.buffers.put(*b)
		*b = nil
	}
}

// The rest of net.Conn. To close, and to give up waiting, is the link's business.

func (r *records) LocalAddr() net.Addr            { return r.conn.local }
func (r *records) RemoteAddr() net.Addr           { return r.conn.remote }
func (*records) Close() error                     { return nil }
func (*records) SetDeadline(time.Time) error      { return nil }
func (*records) SetReadDeadline(time.Time) error  { return nil }
func (*records) SetWriteDeadline(time.Time) error { return nil }

// starvation is errWait as the net.Error after which crypto/tls can read on.
type starvation struct{}

func (starvation) Error() string   { return errWait.Error() }
func (starvation) Timeout() bool   { return true }
func (starvation) Temporary() bool { return true }

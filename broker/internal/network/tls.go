package network

import (
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"iter"
	"net"
	"time"

	"moldau.dev/moldau/internal/base/atomicptr"
	"moldau.dev/moldau/internal/security/ssl"
)

// TLS holds the TLS settings of a listener.
type TLS struct {
	// Context returns the current certificates. It is called at the start of each handshake.
	Context func() *ssl.Context
	// Authenticates is true if the client certificate determines the principal, as with SSL but not with SASL_SSL.
	Authenticates bool
	// Done, if not nil, is called when a TLS handshake fails, or when it authenticates a client by its certificate. It
	// must not block.
	Done func(c *Conn, err error)
}

// rejectDelay is how long a connection stays open after a failed handshake. Closing it immediately, with the client's
// first request unread, would reset the connection before the client could read the TLS alert.
const rejectDelay = 100 * time.Millisecond

// tlsLink adds TLS to a connection's transport. The epoll loops can therefore serve TLS connections too, without a
// goroutine per idle connection.
//
// crypto/tls can resume a read after a temporary error, but it cannot resume a write or a handshake. Writes therefore
// go to a memory buffer (recordConn), and the handshake runs as a coroutine that starts when the client's first byte
// arrives.
type tlsLink struct {
	link
	conn    *Conn
	records recordConn
	tls     *tls.Conn
	// resume and abandon control the handshake coroutine while the handshake is in progress.
	resume      func() (struct{}, bool)
	abandon     func()
	established bool
	// needsInput is true if crypto/tls cannot return plaintext until more data arrives.
	needsInput bool
	// sealed is the number of bytes of the current response part that have already been encrypted.
	sealed int
	err    error // err is the handshake or read error that all further reads return.
}

// setLink sets the connection's transport, wrapped in TLS if the listener is encrypted. It must be called before the
// connection is first served.
func (c *Conn) setLink(l link) {
	if c.tls.Context != nil {
		l = &tlsLink{link: l, conn: c, needsInput: true, records: recordConn{link: l, conn: c}}
	}
	c.link = l
}

func (s *tlsLink) read(b []byte) (n int, err error) {
	s.records.callerSpace = len(b)
	if !s.established && s.err == nil {
		if err := s.continueHandshake(); err != nil {
			return 0, err
		}
	}
	for n < len(b) && s.err == nil {
		if s.needsInput && s.records.fill() == errWouldBlock { //nolint:errorlint // Links never wrap this error.
			break
		}
		m, err := s.tls.Read(b[n:])
		n += m
		s.records.callerSpace -= m
		_, s.needsInput = err.(wouldBlockError) //nolint:errorlint // crypto/tls does not wrap this error.
		if err != nil && !s.needsInput {
			s.err = err
			s.conn.peerClosed.Store(true)
		}
	}
	if s.sealed == 0 {
		// Send any TLS control messages that the read has produced. An error is ignored here, because the next write
		// returns it again.
		_ = s.records.flush(false)
	}
	switch {
	case n > 0:
		return n, nil
	case s.err != nil:
		return 0, s.err
	default:
		return 0, errWouldBlock
	}
}

// continueHandshake advances the handshake as far as the received data allows.
func (s *tlsLink) continueHandshake() error {
	// Send the pending handshake messages. An error is ignored here, because the next read detects a disconnected
	// client.
	_ = s.records.flush(false)
	// A client that disconnects without sending anything is a port probe, not a failed handshake.
	err := s.records.fill()
	isPortProbe := err != nil && s.tls == nil
	if err == errWouldBlock || isPortProbe { //nolint:errorlint // Links never wrap this error.
		return err
	}
	if s.tls == nil {
		s.resume, s.abandon = iter.Pull(s.handshake)
	}
	// Let another goroutine serve the other connections, because computing the signature for a TLS handshake takes as
	// long as handling a hundred requests.
	s.prepareToBlock()
	_, pending := s.resume()
	defer s.records.flush(false) //nolint:errcheck // The next read detects a disconnected client.
	if pending {
		return errWouldBlock
	}
	if l := s.conn.tls; l.Done != nil && (l.Authenticates || s.err != nil) {
		l.Done(s.conn, s.err)
	}
	s.resume = nil
	s.abandon = nil
	s.needsInput = false
	s.established = s.err == nil
	if !s.established {
		s.reject()
	}
	return nil
}

// handshake is the handshake coroutine. It yields whenever it needs data from the client, and stores its result in
// s.err.
func (s *tlsLink) handshake(yield func(struct{}) bool) {
	listener := s.conn.tls
	context := listener.Context()
	s.tls = context.Accept(&s.records)
	s.records.yield = yield
	s.err = s.tls.Handshake() //nolint:noctx // The handshake never blocks, and abandon cancels it.
	s.records.yield = nil
	if chain := s.tls.ConnectionState().PeerCertificates; s.err == nil && len(chain) > 0 {
		atomicptr.Store(&s.conn.certificates, &chain)
		current := listener.Context()
		if !current.HasSameTrustStore(context) {
			// Verify the certificate again if the trust store has changed during the handshake, because EvictUntrusted
			// may have missed this connection.
			s.err = current.CheckClient(chain)
		}
	}
	if s.err != nil || !listener.Authenticates {
		return
	}
	var principal string
	principal, s.err = context.Principal(s.tls.ConnectionState())
	if s.err == nil {
		s.conn.SetPrincipal(principal)
	}
}

// EvictUntrusted closes the connections of a listener whose client certificate is not accepted by the listener's
// current trust store.
//
// Differs from Kafka: removing a CA from a trust store closes the connections that use its certificates. Kafka keeps
// them open.
func (s *Server) EvictUntrusted(listener string) {
	for _, c := range s.openConns() {
		chain := atomicptr.Load(&c.certificates)
		if c.Listener != listener || chain == nil {
			continue
		}
		if err := c.tls.Context().CheckClient(*chain); err != nil {
			s.options.Logger.Warn("Closing connection whose client certificate is no longer trusted",
				"error", err, "listener", listener, "principal", c.Principal(), "connection", c.ID)
			c.Evict()
		}
	}
}

// reject logs a failed handshake and closes the connection after rejectDelay.
func (s *tlsLink) reject() {
	c := s.conn
	if header, ok := errors.AsType[tls.RecordHeaderError](s.err); ok && header.Conn != nil {
		// Send the TLS alert internal_error, as Kafka's Java implementation does. Clients recognize it and report that
		// the listener requires TLS.
		_, _ = s.records.Write([]byte{21, 3, 3, 0, 2, 2, 80})
	}
	if ssl.IsDisconnect(s.err) {
		c.server.options.Logger.Debug("The client closed the connection during the SSL handshake",
			"error", s.err, "listener", c.Listener, "connection", c.ID)
	} else {
		c.LogClientError("Failed authentication: SSL handshake failed",
			"", fmt.Errorf("%.400s: %s", s.err.Error(), ssl.Hint(s.err)))
	}
	s.err = errWouldBlock
	c.setTimer(rejectDelay, func() { c.close(ClosedAuthentication) })
}

// send encrypts and sends the next chunk of p. It advances p only after the TLS records have been sent, or have been
// buffered to be sent with the next chunk.
func (s *tlsLink) send(p *Part, more bool) error {
	if p.File != nil {
		return errCopyRequired
	}
	if s.sealed == 0 {
		s.sealed = min(len(p.Bytes), stageMax)
		s.records.reserve(withRecordOverhead(s.sealed))
		if _, err := s.tls.Write(p.Bytes[:s.sealed]); err != nil {
			return err
		}
	}
	if !more || s.sealed > readBufferBytes {
		if err := s.records.flush(more || s.sealed < len(p.Bytes)); err != nil {
			return err
		}
	}
	p.Bytes = p.Bytes[s.sealed:]
	s.sealed = 0
	return nil
}

func (s *tlsLink) closeWrite() error {
	if !s.established {
		// The TLS handshake has not finished, so no response was sent and the connection needs no graceful close.
		return errors.ErrUnsupported
	}
	s.notifyClose()
	return s.link.closeWrite()
}

// notifyClose sends the close_notify alert if the socket has space for it.
func (s *tlsLink) notifyClose() {
	if s.established && !s.conn.peerClosed.Load() && s.tls.CloseWrite() == nil {
		_ = s.records.flush(false)
	}
}

func (s *tlsLink) close() {
	if s.abandon != nil {
		s.abandon()
	}
	s.notifyClose()
	s.link.close()
	s.records.release(&s.records.in)
	s.records.release(&s.records.out)
}

const (
	// readAheadMax limits the bytes that one system call reads from a TLS connection.
	readAheadMax = 128 << 10
	// unsentMax limits the bytes of encrypted data that wait to be sent. Only a client that repeatedly requests TLS key
	// updates without reading the replies can reach the limit.
	unsentMax = 2 * stageMax
)

// withRecordOverhead returns an upper bound on the size of n bytes after encryption as TLS records.
func withRecordOverhead(n int) int { return n + n/128 + 128 }

// recordConn is the net.Conn that crypto/tls reads and writes. It buffers TLS records so that one system call transfers
// many of them instead of a single record of 16 KiB. It holds pooled buffers only while they contain data or a read is
// pending.
type recordConn struct {
	link    link
	conn    *Conn
	in, out *buffer
	unread  []byte // unread is the part of the input buffer that crypto/tls has not consumed yet.
	unsent  Part   // unsent is the part of the output buffer that has not been sent yet.
	// These fields determine how many bytes to read from the socket. callerSpace is the free space in the buffer that
	// receives the plaintext. expectedBytes estimates the bytes waiting in the socket. It is nonzero only if the
	// previous read filled its buffer.
	callerSpace, expectedBytes int
	err                        error // err is the error or EOF that ended the input.
	// yield suspends the handshake coroutine until more data arrives. It returns false if the connection is closing,
	// and is nil outside the handshake.
	yield func(struct{}) bool
}

// fill reads from the underlying connection if the input buffer is empty. It returns nil if unread data is available.
func (r *recordConn) fill() error {
	if len(r.unread) > 0 || r.err != nil {
		return r.err
	}
	if r.in == nil {
		r.in = r.conn.server.buffers.get(min(withRecordOverhead(max(r.callerSpace, r.expectedBytes, readBufferBytes)),
			readAheadMax))
	}
	n, err := r.link.read(r.in.bytes)
	r.unread = r.in.bytes[:n]
	r.expectedBytes = 0
	if n == len(r.in.bytes) {
		r.expectedBytes = 8 * n
	}
	if err != errWouldBlock { //nolint:errorlint // Links never wrap this error.
		r.err = err
	}
	return err
}

// Read implements net.Conn.
func (r *recordConn) Read(b []byte) (int, error) {
	for err := r.fill(); err != nil; err = r.fill() {
		switch {
		case err != errWouldBlock: //nolint:errorlint // Links never wrap this error.
			return 0, err
		case r.yield == nil:
			return 0, wouldBlockError{}
		case !r.yield(struct{}{}):
			return 0, net.ErrClosed
		}
	}
	n := copy(b, r.unread)
	r.unread = r.unread[n:]
	if len(r.unread) == 0 {
		r.unread = nil
		r.release(&r.in)
	}
	return n, nil
}

// Write implements net.Conn. It only buffers the data, which flush sends.
func (r *recordConn) Write(b []byte) (int, error) {
	if len(r.unsent.Bytes) > unsentMax {
		return 0, io.ErrShortWrite
	}
	r.reserve(len(b))
	r.unsent.Bytes = append(r.unsent.Bytes, b...)
	return len(b), nil
}

// reserve ensures that n more bytes fit in the output buffer.
func (r *recordConn) reserve(n int) {
	if unsent := r.unsent.Bytes; cap(unsent)-len(unsent) < n {
		larger := r.conn.server.buffers.get(len(unsent) + n)
		r.unsent.Bytes = append(larger.bytes[:0], unsent...)
		r.release(&r.out)
		r.out = larger
	}
}

// flush sends the buffered records. It returns errWouldBlock if some of them remain unsent.
func (r *recordConn) flush(more bool) error {
	for len(r.unsent.Bytes) > 0 {
		if err := r.link.send(&r.unsent, more); err != nil {
			return err
		}
	}
	r.unsent.Bytes = nil
	r.release(&r.out)
	return nil
}

func (r *recordConn) release(b **buffer) {
	if *b != nil {
		r.conn.server.buffers.put(*b)
		*b = nil
	}
}

// The following methods exist only to implement net.Conn. The underlying connection handles closing and deadlines.

func (r *recordConn) LocalAddr() net.Addr            { return r.conn.local }
func (r *recordConn) RemoteAddr() net.Addr           { return r.conn.remote }
func (*recordConn) Close() error                     { return nil }
func (*recordConn) SetDeadline(time.Time) error      { return nil }
func (*recordConn) SetReadDeadline(time.Time) error  { return nil }
func (*recordConn) SetWriteDeadline(time.Time) error { return nil }

// wouldBlockError is errWouldBlock as a temporary net.Error, after which crypto/tls can resume reading.
type wouldBlockError struct{}

func (wouldBlockError) Error() string   { return errWouldBlock.Error() }
func (wouldBlockError) Timeout() bool   { return true }
func (wouldBlockError) Temporary() bool { return true }

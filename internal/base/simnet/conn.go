package simnet

import (
	"errors"
	"io"
	"net"
	"sync/atomic"
	"time"
)

// Conn is one end of a connection. It is safe for concurrent use.
type Conn struct {
	network       *Network
	near, far     *Host
	local, remote *net.TCPAddr
	peer          *Conn
	in, out       *stream
	closed        atomic.Bool
}

// Read blocks until at least one byte has arrived. It returns io.EOF after the peer has closed the connection, and
// ECONNRESET after a reset.
func (c *Conn) Read(p []byte) (int, error) {
	n, err := c.in.recv(p)
	return n, c.fail("read", err)
}

// Write sends all of p, and blocks while the stream's buffer is full. It returns EPIPE after the peer has closed the
// connection, and ECONNRESET after a reset.
func (c *Conn) Write(p []byte) (int, error) {
	n, err := c.out.send(p)
	return n, c.fail("write", err)
}

func (c *Conn) fail(op string, err error) error {
	if err == nil || errors.Is(err, io.EOF) {
		return err
	}
	return &net.OpError{Op: op, Net: "tcp", Source: c.local, Addr: c.remote, Err: err}
}

// CloseWrite shuts down the writing side of the connection. The caller can still read.
func (c *Conn) CloseWrite() error {
	if c.closed.Load() {
		return c.fail("close", net.ErrClosed)
	}
	c.out.finish()
	return nil
}

// Close closes the connection. The peer can read the data that was already sent, unless this end has unread data, in
// which case the connection is reset.
func (c *Conn) Close() error {
	if !c.closed.CompareAndSwap(false, true) {
		return c.fail("close", net.ErrClosed)
	}
	c.out.closeWriter()
	if c.in.closeReader() {
		c.out.abort()
		c.in.abort()
	}
	c.forgetIfClosed()
	return nil
}

// Reset aborts the connection. Data in flight is lost, and the peer gets ECONNRESET.
func (c *Conn) Reset() {
	if !c.closed.CompareAndSwap(false, true) {
		return
	}
	c.out.abort()
	c.in.abort()
	c.out.closeWriter()
	c.in.closeReader()
	c.forgetIfClosed()
}

// forgetIfClosed removes the connection from the network once both ends are closed.
func (c *Conn) forgetIfClosed() {
	if !c.closed.Load() || !c.peer.closed.Load() {
		return
	}
	c.network.mu.Lock()
	defer c.network.mu.Unlock()
	delete(c.network.conns, c)
	delete(c.network.conns, c.peer)
}

// LocalAddr returns the local address as a *net.TCPAddr.
func (c *Conn) LocalAddr() net.Addr { return c.local }

// RemoteAddr returns the peer's address as a *net.TCPAddr.
func (c *Conn) RemoteAddr() net.Addr { return c.remote }

// SetDeadline sets the read and write deadlines.
func (c *Conn) SetDeadline(t time.Time) error {
	return errors.Join(c.SetReadDeadline(t), c.SetWriteDeadline(t))
}

// SetReadDeadline makes Read fail with os.ErrDeadlineExceeded at time t. The zero time disables the deadline.
func (c *Conn) SetReadDeadline(t time.Time) error {
	if c.closed.Load() {
		return c.fail("set", net.ErrClosed)
	}
	c.in.setReadDeadline(t)
	return nil
}

// SetWriteDeadline makes Write fail with os.ErrDeadlineExceeded at time t. The zero time disables the deadline.
func (c *Conn) SetWriteDeadline(t time.Time) error {
	if c.closed.Load() {
		return c.fail("set", net.ErrClosed)
	}
	c.out.setWriteDeadline(t)
	return nil
}

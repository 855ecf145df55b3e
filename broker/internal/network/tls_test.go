package network

import (
	"bytes"
	"context"
	"crypto/tls"
	"encoding/binary"
	"io"
	"net"
	"testing"

	"moldau.dev/moldau/internal/base/testtier"
)

// truncatingConn sends one byte at a time, and fails writes after a given number of bytes.
type truncatingConn struct {
	*net.TCPConn
	left int
	sent []byte
}

func (c *truncatingConn) Write(b []byte) (int, error) {
	for i := range b {
		c.left--
		if c.left < 0 {
			return i, io.ErrShortWrite
		}
		c.sent = append(c.sent, b[i])
		if _, err := c.TCPConn.Write(b[i : i+1]); err != nil {
			return i, err
		}
	}
	return len(b), nil
}

func dialTruncating(t testing.TB, address string, left int) *truncatingConn {
	return &truncatingConn{TCPConn: transport{}.dial(t, address).Conn.(*net.TCPConn), left: left}
}

// An incomplete handshake must not leak, whether the client disconnects or stops sending. goleak would report a leaked
// handshake coroutine.
func TestTruncatedTLSHandshakesDoNotLeakConnections(t *testing.T) {
	for _, pollers := range []*Pollers{nil, startPollers(t)} {
		w := tlsTransport(t, pollers)
		w.server.Authenticates = true
		w.client.CurvePreferences = []tls.CurveID{tls.X25519, tls.CurveP256}
		_, address := w.start(t, Options{
			Handler: handlerFunc(func(_ context.Context, r *Request) { respondWith(r, r.Conn.Principal()) }),
		})
		for _, w.client.MaxVersion = range []uint16{tls.VersionTLS12, tls.VersionTLS13} {
			var ended []*truncatingConn
			for left := 0; ; left += 1 + left/testtier.Pick(2, 8) {
				raw := dialTruncating(t, address, left)
				if conn := tls.Client(raw, w.client); conn.Handshake() == nil {
					raw.left = 1 << 20
					c := &client{t, conn}
					c.send(1, "")
					c.expect(1, "User:CN=node")
					break
				}
				if left%2 == 0 {
					_ = raw.CloseWrite()
					ended = append(ended, raw)
				}
			}
			for _, raw := range ended {
				_, _ = io.Copy(io.Discard, raw) // Wait until the server closes the connection.
			}
		}
	}
}

func TestClientCertificateDoesNotSetPrincipalWithSASL(t *testing.T) {
	w := tlsTransport(t, nil)
	_, address := w.start(t, Options{
		Handler: handlerFunc(func(_ context.Context, r *Request) { respondWith(r, r.Conn.Principal()) }),
	})
	c := w.dial(t, address)
	c.send(1, "")
	c.expect(1, anonymous)
}

// FuzzTLSHandshake replays a recorded handshake with corruptions. Its inputs are numbers instead of bytes, because the
// fuzzer would otherwise spend its time minimizing inputs whose coverage depends only on scheduling.
func FuzzTLSHandshake(f *testing.F) {
	w := tlsTransport(f, nil)
	l := newMemListener()
	rejected := make(chan struct{}, 1)
	w.server.Done = func(*Conn, error) { rejected <- struct{}{} }
	w.client.CurvePreferences = []tls.CurveID{tls.X25519}
	s, address := w.start(f, Options{
		Handler: handlerFunc(func(context.Context, *Request) { panic("a request without a handshake") }),
	})
	go s.Serve(l, "PLAINTEXT")
	recorded := dialTruncating(f, address, 1<<20)
	_ = tls.Client(recorded, w.client).Handshake()
	f.Add(uint16(0), uint32(0), uint16(0))
	f.Add(uint16(3), uint32(0xffff), uint16(100))
	f.Fuzz(func(_ *testing.T, position uint16, flipped uint32, cut uint16) {
		sent := bytes.Clone(recorded.sent)
		at := sent[int(position)%(len(sent)-4):]
		binary.LittleEndian.PutUint32(at, binary.LittleEndian.Uint32(at)^flipped)
		sent = sent[:len(sent)-int(cut)%len(sent)]
		c := l.dial()
		go io.Copy(io.Discard, c)
		go func() {
			c.Write(sent)
			c.Close()
		}()
		<-rejected
	})
}

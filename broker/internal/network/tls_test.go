package network

import (
	"bytes"
	"context"
	"crypto/tls"
	"encoding/binary"
	"io"
	"net"
	"testing"
)

// cutConn sends byte by byte, and ends after so many.
type cutConn struct {
	*net.TCPConn
	left int
	sent []byte
}

func (c *cutConn) Write(b []byte) (int, error) {
	for i := range b {
		if c.left--; c.left < 0 {
			return i, io.ErrShortWrite
		}
		c.sent = append(c.sent, b[i])
		if _, err := c.TCPConn.Write(b[i : i+1]); err != nil {
			return i, err
		}
	}
	return len(b), nil
}

func dialCut(t testing.TB, address string, left int) *cutConn {
	return &cutConn{TCPConn: wire{}.dial(t, address).Conn.(*net.TCPConn), left: left}
}

// Whether its client goes or falls silent, nothing of a handshake stays behind: goleak would
// find the coroutine.
func TestHandshakesThatAreCutAnywhere(t *testing.T) {
	for _, pollers := range []*Pollers{nil, poll(t)} {
		w := encrypted(t, pollers)
		w.server.Authenticates, w.client.CurvePreferences = true, []tls.CurveID{tls.X25519, tls.CurveP256}
		_, address := w.start(t, Options{Handler: handlerFunc(func(_ context.Context, r *Request) { answer(r, r.Conn.Principal()) })})
		for _, w.client.MaxVersion = range []uint16{tls.VersionTLS12, tls.VersionTLS13} {
			var ended []*cutConn
			for left := 0; ; left += 1 + left/8 {
				raw := dialCut(t, address, left)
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
				_, _ = io.Copy(io.Discard, raw) // Until the server closes it.
			}
		}
	}
}

func TestUnderSASLACertificateNamesNobody(t *testing.T) {
	w := encrypted(t, nil)
	_, address := w.start(t, Options{Handler: handlerFunc(func(_ context.Context, r *Request) { answer(r, r.Conn.Principal()) })})
	c := w.dial(t, address)
	c.send(1, "")
	c.expect(1, anonymous)
}

// FuzzTLSHandshake replays a handshake, damaged. It takes numbers, not bytes: the fuzzer would spend its
// time on making inputs smaller whose coverage is that of the scheduler.
func FuzzTLSHandshake(f *testing.F) {
	w, l, refused := encrypted(f, nil), newMemListener(), make(chan struct{}, 1)
	w.server.Done = func(*Conn, error) { refused <- struct{}{} }
	w.client.CurvePreferences = []tls.CurveID{tls.X25519}
	s, address := w.start(f, Options{Handler: handlerFunc(func(context.Context, *Request) { panic("a request without a handshake") })})
	go s.Serve(l, "PLAINTEXT")
	recorded := dialCut(f, address, 1<<20)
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
		<-refused
	})
}

package network

import (
	"log/slog"
	"net"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"moldau.dev/moldau/internal/base/must"
)

func TestWaitInTheSocketIsLate(t *testing.T) {
	l := must.Get(net.Listen("tcp", "127.0.0.1:0"))
	defer l.Close()
	clientSide := transport{}.dial(t, l.Addr().String())
	serverSide := must.Get(l.Accept())
	defer serverSide.Close()
	c := newMeasuringController()
	server := New(Options{Logger: slog.New(slog.DiscardHandler), Admission: c})
	s := &socket{
		conn: newConn(server, serverSide, "PLAINTEXT", remoteIP(serverSide), TLS{}),
		fd:   must.Get(duplicateFD(serverSide.(*net.TCPConn))), hasNewData: true,
	}
	defer unix.Close(s.fd)
	s.conn.role.Store(roleProducer)
	// The first sample only asks for timestamps, and the kernel enables them a little later.
	must.Eventually(t, "a request that has waited is late", func() bool {
		must.Get(clientSide.Write([]byte{1}))
		time.Sleep(time.Millisecond) // This is the wait to measure.
		new(delayMeter).beforeSlice(s)
		must.Get(serverSide.Read(make([]byte, 1)))
		return c.Stats().Late > 0
	})
}

package network

import (
	"context"
	"errors"
	"log/slog"
	"net"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"moldau.dev/moldau/internal/base/must"
)

func TestWaitInTheSocketIsLate(t *testing.T) {
	l := must.Get(net.Listen("tcp", "127.0.0.1:0"))(t)
	defer l.Close()
	clientSide := transport{}.dial(t, l.Addr().String())
	serverSide := must.Get(l.Accept())(t)
	defer serverSide.Close()
	c := newMeasuringController()
	server := New(Options{Logger: slog.New(slog.DiscardHandler), Admission: c})
	s := &socket{
		conn: newConn(server, serverSide, "PLAINTEXT", remoteIP(serverSide), TLS{}),
		fd:   must.Get(duplicateFD(serverSide.(*net.TCPConn)))(t), hasNewData: true,
	}
	defer unix.Close(s.fd)
	s.conn.role.Store(roleProducer)
	// The first sample only asks for timestamps, and the kernel enables them a little later.
	must.Eventually(t, "a request that has waited is late", func() bool {
		must.Get(clientSide.Write([]byte{1}))(t)
		time.Sleep(time.Millisecond) // This is the wait to measure.
		// Serving another client first must not hide the wait.
		var m delayMeter
		now := time.Now()
		m.beginSlice(&socket{conn: &Conn{}}, now)
		m.beginSlice(s, now.Add(time.Microsecond))
		must.Get(serverSide.Read(make([]byte, 1)))(t)
		return c.Stats().Late > 0
	})
}

func TestWaitExcludesOnlyTheTimeSlicesOfOtherClients(t *testing.T) {
	at := func(us int) time.Time { return time.UnixMicro(int64(1e6 + us)) }
	client, background := &socket{conn: &Conn{}}, &socket{conn: &Conn{}}
	background.conn.MarkBackground()
	var m delayMeter
	m.beginSlice(client, at(0))
	m.endSlice(at(900))
	m.endRound(false)
	m.beginSlice(background, at(1000))
	m.beginSlice(client, at(1200))
	m.beginSlice(client, at(1500))
	m.endSlice(at(21_500)) // The process has had no CPU during most of this slice.
	for received, wantUs := range map[int]time.Duration{400: 18_300, 950: 18_250} {
		if got := m.waitSince(at(received), at(21_500)); got != wantUs*time.Microsecond {
			t.Errorf("a request that arrived at %d µs has waited for %v, want %d µs", received, got, wantUs)
		}
	}
}

func TestWaitExcludesAllRoundsOfABurstOfOtherClients(t *testing.T) {
	began := time.Now()
	now := began
	var m delayMeter
	for range 4 {
		m.beginSlice(&socket{conn: &Conn{}}, now)
		now = now.Add(500 * time.Microsecond)
		m.endSlice(now)
		m.endRound(true)
	}
	if got := m.waitSince(began, now); got != 0 {
		t.Errorf("the request has waited for %v", got)
	}
}

// countingLink accepts all data at once.
type countingLink struct {
	link
	sent int
}

func (l *countingLink) send(p *Part, _ bool) error {
	l.sent, p.Bytes = l.sent+len(p.Bytes), nil
	return nil
}

func TestResponseOfManyPartsToBackgroundWorkTakesManyTimeSlices(t *testing.T) {
	counter := &countingLink{}
	c := &Conn{link: counter, server: New(Options{
		Logger: slog.New(slog.DiscardHandler), Admission: newMeasuringController(),
	})}
	c.MarkBackground()
	c.runState.Store(stateNotified)
	parts := slices.Repeat([]Part{{Bytes: make([]byte, backgroundChunk/2)}}, 32)
	s := sender{request: &Request{hasResponse: true, response: Response{Parts: parts}}}
	if err := s.send(c); !errors.Is(err, errWouldBlock) || counter.sent > 2*backgroundChunk {
		t.Errorf("one time slice has sent %d bytes, with the result %v", counter.sent, err)
	}
}

func TestBackgroundConnectionsAreServedLastButInEveryRound(t *testing.T) {
	var p poller
	for id := range int64(3) {
		p.queue = append(p.queue, &socket{id: id, conn: &Conn{}})
		p.queue[id].conn.MarkBackground()
	}
	producer := &socket{id: 9, conn: &Conn{}}
	var order []int64
	for range 4 {
		p.queue = append(p.queue, producer)
		p.deferBackground()
		for _, s := range p.queue {
			order = append(order, s.id)
		}
		p.queue = nil
	}
	if want := []int64{9, 0, 9, 1, 9, 2, 9}; !slices.Equal(order, want) {
		t.Errorf("the order is %v, want %v", order, want)
	}
}

func TestBackgroundConnectionReceivesAWholeFileInPieces(t *testing.T) {
	content := strings.Repeat("records", backgroundChunk)
	f := must.Get(os.Create(t.TempDir() + "/segment"))(t)
	defer f.Close()
	must.Get(f.WriteString(content))(t)
	eachTransport(t, func(t *testing.T, w transport) {
		_, address := w.start(t, Options{
			Admission: newMeasuringController(),
			Handler: handlerFunc(func(_ context.Context, r *Request) {
				r.Conn.MarkBackground()
				r.Respond(Response{Parts: []Part{{File: f, Size: int64(len(content))}}})
			}),
		})
		c := w.dial(t, address)
		for id := range int32(2) {
			c.send(id, "a")
			c.expect(id, content)
		}
	})
}

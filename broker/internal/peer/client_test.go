package peer

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"os"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/sasl/plain"

	"moldau.dev/moldau/broker/internal/peer/peertest"
	"moldau.dev/moldau/internal/base/bubble"
	"moldau.dev/moldau/internal/base/simnet"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/protocol"
)

func TestOneConnectionCarriesAllRequests(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		w := newWorld(t, Options{})
		s := w.serve("one", &peertest.Server{})
		var wg sync.WaitGroup
		for i := range int64(100) {
			wg.Go(func() { w.mustDo(i) })
		}
		wg.Wait()
		if n := s.Accepted.Load(); n != 1 {
			t.Errorf("%d connections", n)
		}
	})
}

// A response leads to the next request, as in a follower's fetches, without a goroutine
// of the caller.
func TestDoneMaySendTheNextRequest(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		w := newWorld(t, Options{})
		s := w.serve("one", &peertest.Server{})
		ended := make(chan struct{})
		next := int64(0)
		var done func(resp kmsg.Response, err error)
		done = func(resp kmsg.Response, err error) {
			if err != nil || resp.(*kmsg.AllocateProducerIDsResponse).ProducerIDStart != next {
				t.Errorf("%+v, %v", resp, err)
			}
			if next++; next == 50 {
				close(ended)
				return
			}
			if err := w.client.Send(1, request(next), done); err != nil {
				t.Error(err)
			}
		}
		if err := w.client.Send(1, request(next), done); err != nil {
			t.Fatal(err)
		}
		<-ended
		if n := s.Accepted.Load(); n != 1 {
			t.Errorf("%d connections", n)
		}
	})
}

// cutConn closes itself when so many bytes have passed, in either direction.
type cutConn struct {
	*simnet.Conn
	read, write int // Bytes left; negative is no bound.
	reset       bool
}

func (c *cutConn) end() {
	if c.reset {
		c.Reset()
	} else {
		_ = c.Close()
	}
}

func (c *cutConn) Read(p []byte) (int, error) {
	if c.read == 0 {
		c.end()
		return 0, net.ErrClosed
	}
	if c.read > 0 {
		p = p[:min(len(p), c.read)]
	}
	n, err := c.Conn.Read(p)
	if c.read > 0 {
		c.read -= n
	}
	return n, err
}

func (c *cutConn) Write(p []byte) (int, error) {
	if c.write < 0 {
		return c.Conn.Write(p)
	}
	n, err := c.Conn.Write(p[:min(len(p), c.write)])
	if c.write -= n; c.write == 0 {
		c.end()
		return n, net.ErrClosed
	}
	return n, err
}

// The connection is lost after every byte that the node reads or writes. Whatever the
// client says of the request is true, and the next one is answered.
func TestConnectionLostAtEveryByte(t *testing.T) {
	for _, reset := range []bool{false, true} {
		for _, direction := range []string{"read", "write"} {
			answered := false
			for n := 0; !answered; n++ {
				bubble.Test(t, func(t *testing.T) {
					w := newWorld(t, Options{})
					var s *peertest.Server
					s = w.serve("one", &peertest.Server{Accept: func(conn net.Conn) net.Conn {
						cut := &cutConn{Conn: conn.(*simnet.Conn), read: -1, write: -1, reset: reset}
						switch {
						case s.Accepted.Load() > 1:
						case direction == "read":
							cut.read = n
						default:
							cut.write = n
						}
						return cut
					}})
					got, _, err := w.do(7)
					seen := s.HasSeen(7)
					switch {
					case err == nil:
						answered = got == 7 && s.Accepted.Load() == 1
						if got != 7 {
							t.Errorf("%s of %d bytes: answer %d", direction, n, got)
						}
					case errors.Is(err, ErrNotDelivered) && seen:
						t.Errorf("%s of %d bytes: %v, but the node has seen it", direction, n, err)
					}
					if !answered {
						w.mustDo(8)
					}
				})
				if n > 5000 {
					t.Fatal("never answered")
				}
			}
		}
	}
}

func TestSilence(t *testing.T) {
	o := Options{RequestTimeout: 20 * time.Second, SetupTimeout: 4 * time.Second, SetupTimeoutMax: 6 * time.Second}
	t.Run("node answers nothing", func(t *testing.T) {
		bubble.Test(t, func(t *testing.T) {
			w := newWorld(t, o)
			s := w.serve("one", &peertest.Server{Handle: func(protocol.Header, kmsg.Request) kmsg.Response { return nil }})
			var waited atomic.Int32
			if err := w.client.Send(1, request(1), func(_ kmsg.Response, err error) {
				if errors.Is(err, ErrNotDelivered) || !errors.Is(err, os.ErrDeadlineExceeded) {
					t.Errorf("in flight: %v", err)
				}
				waited.Add(1)
			}); err != nil {
				t.Fatal(err)
			}
			synctest.Wait()
			_, took, err := w.do(2)
			if took != o.RequestTimeout || !errors.Is(err, ErrNotDelivered) || s.HasSeen(2) || waited.Load() != 1 {
				t.Errorf("behind it: %v after %v", err, took)
			}
		})
	})
	t.Run("node accepts and says nothing", func(t *testing.T) {
		bubble.Test(t, func(t *testing.T) {
			w := newWorld(t, o)
			w.serve("one", &peertest.Server{Accept: func(conn net.Conn) net.Conn {
				_, _ = conn.Read(make([]byte, 1000))
				_, _ = conn.Read(make([]byte, 1000))
				return nil
			}})
			if _, took, err := w.do(1); took != o.SetupTimeout || !errors.Is(err, ErrNotDelivered) {
				t.Errorf("%v after %v", err, took)
			}
		})
	})
	t.Run("nobody is there", func(t *testing.T) {
		bubble.Test(t, func(t *testing.T) {
			w := newWorld(t, o)
			w.serve("one", &peertest.Server{})
			w.net.Cut(w.net.Host("client"), w.net.Host("one"))
			for _, want := range []time.Duration{o.SetupTimeout, o.SetupTimeoutMax, o.SetupTimeoutMax} {
				if _, took, err := w.do(1); took != want || !errors.Is(err, ErrNotDelivered) {
					t.Errorf("%v after %v, want %v", err, took, want)
				}
			}
			w.net.Heal(w.net.Host("client"), w.net.Host("one"))
			w.mustDo(2)
		})
	})
	t.Run("the caller has less time", func(t *testing.T) {
		bubble.Test(t, func(t *testing.T) {
			w := newWorld(t, o)
			s := w.serve("one", &peertest.Server{Handle: func(protocol.Header, kmsg.Request) kmsg.Response { return nil }})
			for i, want := range []bool{false, true} { // The second waits behind the first.
				ctx, cancel := context.WithTimeout(t.Context(), time.Second)
				_, err := w.client.Do(ctx, 1, request(int64(i)))
				cancel()
				if !errors.Is(err, context.DeadlineExceeded) || errors.Is(err, ErrNotDelivered) != want || s.HasSeen(int64(i)) == want {
					t.Errorf("request %d: %v", i, err)
				}
			}
			time.Sleep(time.Minute)
			if s.HasSeen(1) {
				t.Error("a request was sent whose caller had gone")
			}
		})
	})
}

func TestHostileResponses(t *testing.T) {
	frame := func(size uint32, rest string) func(net.Conn, []byte) {
		return func(conn net.Conn, _ []byte) {
			_, _ = conn.Write(append(binary.BigEndian.AppendUint32(nil, size), rest...))
		}
	}
	for name, test := range map[string]struct {
		write func(conn net.Conn, frame []byte)
		want  string
	}{
		"another correlation id":     {func(conn net.Conn, frame []byte) { frame[7]++; _, _ = conn.Write(frame) }, "correlation id"},
		"another protocol":           {frame(0x48545450, "/1.1 400 Bad Request\r\n\r\n"), "claims to have 1213486160 bytes"},
		"a negative size":            {frame(1<<32-1, "abcd"), "claims to have -1 bytes"},
		"no room for an id":          {frame(3, "abc"), "ends before the correlation id"},
		"no body":                    {frame(5, "\x00\x00\x00\x02\x00"), "longer than"},
		"more than was asked for":    {func(conn net.Conn, frame []byte) { _, _ = conn.Write(append(frame, frame...)) }, "claims to have"},
		"an end within the response": {func(conn net.Conn, frame []byte) { _, _ = conn.Write(frame[:9]); _ = conn.Close() }, "ends after"},
	} {
		t.Run(name, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				w := newWorld(t, Options{})
				hostile := true
				s := w.serve("one", &peertest.Server{})
				s.Write = func(conn net.Conn, frame []byte) {
					if hostile {
						hostile = false
						test.write(conn, frame)
						return
					}
					_, _ = conn.Write(frame)
				}
				_, took, err := w.do(1)
				if err == nil || errors.Is(err, ErrNotDelivered) || !strings.Contains(err.Error(), test.want) || took > 0 {
					t.Errorf("%v after %v, want %q", err, took, test.want)
				}
				w.mustDo(2)
				if n := s.Accepted.Load(); n != 2 {
					t.Errorf("%d connections: what follows such a response cannot be trusted", n)
				}
			})
		})
	}
}

// FuzzNode has a node answer with any bytes, from the first request on or from the second,
// and fall silent. The request ends in time, and what was made of the bytes was their answer.
func FuzzNode(f *testing.F) {
	versions := (&peertest.Server{}).APIVersions(5)
	answer := kmsg.NewPtrAllocateProducerIDsResponse()
	answer.ProducerIDStart = 7
	f.Add(true, protocol.AppendResponse(protocol.AppendResponse(nil, 1, versions), 2, answer))
	f.Add(false, protocol.AppendResponse(nil, 2, answer))
	f.Add(true, protocol.AppendResponse(nil, 1, (&peertest.Server{MaxVersions: 3}).APIVersions(5)))
	f.Fuzz(func(t *testing.T, fromStart bool, bytes []byte) {
		bubble.Test(t, func(t *testing.T) {
			o := Options{RequestTimeout: time.Minute, MaxResponseBytes: 1 << 20}
			w := newWorld(t, o)
			var s *peertest.Server
			s = w.serve("one", &peertest.Server{Accept: func(conn net.Conn) net.Conn {
				if !fromStart && !s.ServeOne(conn) {
					return nil
				}
				_, _ = conn.Read(make([]byte, 1000))
				_, _ = conn.Write(bytes)
				_, _ = io.Copy(io.Discard, conn)
				return nil
			}})
			got, took, err := w.do(1)
			if took > o.RequestTimeout || err == nil && !strings.Contains(string(bytes), string(binary.BigEndian.AppendUint64(nil, uint64(got)))) {
				t.Errorf("answer %d, %v after %v", got, err, took)
			}
		})
	})
}

// What a node announces and does not send costs nothing.
func TestAnnouncedBytesCostNothing(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		w := newWorld(t, Options{RequestTimeout: time.Second})
		w.serve("one", &peertest.Server{Write: func(conn net.Conn, _ []byte) {
			_, _ = conn.Write(append(binary.BigEndian.AppendUint32(nil, 90<<20), 0, 0, 0, 2))
		}})
		if spent := bytesPerRun(5, func() {
			if _, _, err := w.do(1); !errors.Is(err, os.ErrDeadlineExceeded) {
				t.Error(err)
			}
		}); spent > 1<<20 {
			t.Errorf("%d bytes", spent)
		}
	})
}

func TestBytesNobodyAskedFor(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		w := newWorld(t, Options{})
		s := w.serve("one", &peertest.Server{})
		w.mustDo(1)
		_, _ = s.Conns()[0].Write([]byte{1})
		synctest.Wait()
		w.mustDo(2)
		if n := s.Accepted.Load(); n != 2 {
			t.Errorf("%d connections", n)
		}
	})
}

func TestRefusedConnections(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		w := newWorld(t, Options{})
		var pauses []time.Duration
		for range 7 {
			_, took, err := w.do(1)
			if !errors.Is(err, ErrNotDelivered) || !errors.Is(err, syscall.ECONNREFUSED) && !strings.Contains(err.Error(), "no such host") {
				t.Fatal(err)
			}
			pauses = append(pauses, took/time.Millisecond)
		}
		if want := []time.Duration{0, 50, 100, 200, 400, 800, 1000}; !slices.Equal(pauses, want) {
			t.Errorf("pauses %d, want %d", pauses, want)
		}
		w.serve("one", &peertest.Server{})
		w.mustDo(1)
	})
}

// Whoever sends again at once, from done, does not keep the processor busy.
func TestRepeatingIsPaced(t *testing.T) {
	for name, address := range map[string]string{"nobody listens": "one:9092", "unknown node": ""} {
		t.Run(name, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				w := newWorld(t, Options{})
				w.move(1, address)
				var attempts atomic.Int64
				var again func(kmsg.Response, error)
				again = func(_ kmsg.Response, err error) {
					if attempts.Add(1); !errors.Is(err, net.ErrClosed) && !errors.Is(err, ErrDisconnected) {
						_ = w.client.Send(1, request(1), again)
					}
				}
				again(nil, nil)
				time.Sleep(time.Minute)
				if n := attempts.Load(); n < 50 || n > 70 {
					t.Errorf("%d attempts in a minute", n)
				}
			})
		})
	}
}

// The end of a node is known at once, and an idle connection that it has closed is not
// used again.
func TestNodeRestarts(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		w := newWorld(t, Options{})
		for i := range int64(5) {
			s := w.serve("one", &peertest.Server{})
			w.mustDo(i)
			s.Handle = func(protocol.Header, kmsg.Request) kmsg.Response { go s.CloseConns(); return nil }
			if _, took, err := w.do(i); err == nil || errors.Is(err, ErrNotDelivered) || took > 0 {
				t.Errorf("in flight: %v after %v", err, took)
			}
			s.Handle = nil
			w.mustDo(i)
			s.Stop()
			synctest.Wait()
		}
	})
}

func TestNodeMoves(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		w := newWorld(t, Options{})
		before, after := w.serve("one", &peertest.Server{}), w.serve("elsewhere", &peertest.Server{})
		w.mustDo(1)
		w.move(1, "elsewhere:9092")
		w.mustDo(2)
		if !after.HasSeen(2) {
			t.Error("the request went to the old address")
		}
		w.move(1, "")
		if _, _, err := w.do(3); !errors.Is(err, ErrNotDelivered) || !errors.Is(err, errUnknownNode) {
			t.Errorf("unregistered: %v", err)
		}
		// The old machine is gone without a word: who knows ends what waits for it, be it
		// for an answer or for a connection.
		w.move(1, "one:9092")
		w.mustDo(4)
		w.net.Cut(w.net.Host("client"), w.net.Host("one"))
		for _, connected := range []bool{true, false} {
			var errs []error
			for i := range int64(2) {
				if err := w.client.Send(1, request(5+i), func(_ kmsg.Response, err error) { errs = append(errs, err) }); err != nil {
					t.Fatal(err)
				}
				synctest.Wait()
			}
			w.disconnect(1)
			w.move(1, "elsewhere:9092")
			if _, took, err := w.do(7); err != nil || took > 0 {
				t.Errorf("the new address: %v after %v", err, took)
			}
			synctest.Wait()
			if len(errs) != 2 || errors.Is(errs[0], ErrNotDelivered) == connected || !errors.Is(errs[0], ErrDisconnected) || !errors.Is(errs[1], ErrNotDelivered) {
				t.Error(errs)
			}
			w.move(1, "one:9092")
			w.disconnect(1)
		}
		w.net.Heal(w.net.Host("client"), w.net.Host("one"))
		if before.HasSeen(2) {
			t.Error("the old address was asked")
		}
	})
}

func TestDisconnectWhileBusy(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		w := newWorld(t, Options{})
		s := w.serve("one", &peertest.Server{})
		for i := range int64(3) {
			if err := w.client.Send(1, request(i), func(kmsg.Response, error) { w.disconnect(1) }); err != nil {
				t.Fatal(err)
			}
		}
		synctest.Wait()
		if s.HasSeen(1) || len(w.client.byNode) > 0 {
			t.Error("the connection is still used")
		}
	})
}

func TestIdleConnectionIsClosed(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		w := newWorld(t, Options{MaxIdle: time.Minute})
		s := w.serve("one", &peertest.Server{})
		for i := range int64(5) {
			w.mustDo(i)
			time.Sleep(time.Minute - 1)
		}
		if n := s.Accepted.Load(); n != 1 {
			t.Errorf("%d connections for requests within the time", n)
		}
		time.Sleep(time.Nanosecond)
		synctest.Wait()
		if len(w.client.byNode) > 0 {
			t.Error("the connection is still there")
		}
		w.mustDo(9)
	})
}

func TestWaitingRequestsAreBounded(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		w := newWorld(t, Options{MaxWaiting: 3})
		s := w.serve("one", &peertest.Server{Handle: func(protocol.Header, kmsg.Request) kmsg.Response { return nil }})
		ended := 0
		send := func(epoch int64) error {
			return w.client.Send(1, request(epoch), func(_ kmsg.Response, err error) {
				if err == nil || errors.Is(err, ErrNotDelivered) == s.HasSeen(epoch) {
					t.Errorf("request %d: %v", epoch, err)
				}
				ended++
			})
		}
		for i := range int64(4) { // One is in flight.
			if err := send(i); err != nil {
				t.Fatal(err)
			}
			synctest.Wait()
		}
		if err := send(4); !errors.Is(err, ErrNotDelivered) || !errors.Is(err, errTooMany) {
			t.Errorf("one too many: %v", err)
		}
		// The end of the client is the end of all.
		w.client.Close()
		if ended != 4 {
			t.Errorf("%d requests have ended", ended)
		}
		if err := send(5); !errors.Is(err, ErrNotDelivered) || !errors.Is(err, net.ErrClosed) {
			t.Errorf("after Close: %v", err)
		}
	})
}

func TestVersions(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		w := newWorld(t, Options{ClusterID: "cluster"})
		var got int16
		s := w.serve("one", &peertest.Server{MaxVersions: 3, Handle: func(h protocol.Header, req kmsg.Request) kmsg.Response {
			got = h.Version
			return req.ResponseKind()
		}})
		for _, test := range []struct{ asked, want int16 }{{18, 18}, {12, 12}} {
			req := kmsg.NewPtrFetchRequest()
			req.Version = test.asked
			if resp, err := w.client.Do(t.Context(), 1, req); err != nil || got != test.want || resp.GetVersion() != test.want {
				t.Errorf("version %d of Fetch was sent as %d: %v", test.asked, got, err)
			}
		}
		if n := s.Accepted.Load(); n != 1 {
			t.Errorf("%d connections", n)
		}
	})
	v := versions{kmsg.Fetch.Int16(): {12, 16}}
	for _, test := range []struct {
		key           kmsg.Key
		version, want int16
	}{{kmsg.Fetch, 18, 16}, {kmsg.Fetch, 13, 13}, {kmsg.Fetch, 11, -1}, {kmsg.Vote, 0, -1}} {
		req := test.key.Request()
		req.SetVersion(test.version)
		if err := v.choose(req); errors.Is(err, kerr.UnsupportedVersion) != (test.want < 0) || err == nil && req.GetVersion() != test.want {
			t.Errorf("%v version %d: %d, %v", test.key.Name(), test.version, req.GetVersion(), err)
		}
	}
}

func TestLogsInAndAgainBeforeTheSessionEnds(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		var right atomic.Bool
		var logins atomic.Int32
		w := newWorld(t, Options{SASL: plain.Auth{User: "node", Pass: "secret"}.AsMechanism()})
		s := w.serve("one", &peertest.Server{Handle: func(_ protocol.Header, req kmsg.Request) kmsg.Response {
			resp := req.ResponseKind()
			if auth, ok := resp.(*kmsg.SASLAuthenticateResponse); ok {
				logins.Add(1)
				if auth.SessionLifetimeMillis = 100_000; !right.Load() {
					auth.ErrorCode = kerr.SaslAuthenticationFailed.Code
				}
			}
			return resp
		}})
		for i, step := range []struct {
			after               time.Duration
			right               bool
			logins, connections int32
		}{{0, false, 1, 1}, {0, true, 2, 2}, {80 * time.Second, true, 2, 2}, {10 * time.Second, true, 3, 2}, {200 * time.Second, false, 4, 2}, {0, true, 5, 3}} {
			time.Sleep(step.after)
			right.Store(step.right)
			_, _, err := w.do(1)
			if refused := errors.Is(err, ErrNotDelivered) && errors.Is(err, kerr.SaslAuthenticationFailed); step.right && err != nil || !step.right && !refused {
				t.Errorf("step %d: %v", i, err)
			}
			if logins.Load() != step.logins || s.Accepted.Load() != step.connections {
				t.Errorf("step %d: %d logins on %d connections", i, logins.Load(), s.Accepted.Load())
			}
		}
	})
}

// TestRandomFaults has many callers ask two nodes whose network, processes and addresses
// fail at random. Every request ends once and in time, what is said of it is true, and
// in the end all is well.
func TestRandomFaults(t *testing.T) {
	for seed := range uint64(30) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				randomFaults(t, rand.New(rand.NewPCG(seed, 1)))
			})
		})
	}
}

func randomFaults(t *testing.T, r *rand.Rand) {
	o := Options{RequestTimeout: 5 * time.Second, SetupTimeout: time.Second, SetupTimeoutMax: 2 * time.Second, MaxIdle: 3 * time.Second, MaxWaiting: 20}
	w := newWorld(t, o)
	hosts := []string{"one", "two"}
	var servers [2]*peertest.Server
	slow := make([]atomic.Int64, 2)
	start := func(i int) {
		servers[i] = w.serve(hosts[i], &peertest.Server{Handle: func(_ protocol.Header, req kmsg.Request) kmsg.Response {
			time.Sleep(time.Duration(slow[i].Load()))
			resp := req.ResponseKind().(*kmsg.AllocateProducerIDsResponse)
			resp.ProducerIDStart = req.(*kmsg.AllocateProducerIDsRequest).BrokerEpoch
			return resp
		}})
	}
	start(0)
	start(1)
	all := append([]*peertest.Server(nil), servers[:]...)
	w.net.SetLatency(time.Millisecond)
	type outcome struct {
		ends int
		err  error
		late time.Duration
	}
	var mu sync.Mutex
	outcomes := map[int64]*outcome{}
	send := func(epoch int64, to kafka.NodeID) {
		result, began := &outcome{}, time.Now()
		mu.Lock()
		outcomes[epoch] = result
		mu.Unlock()
		done := func(resp kmsg.Response, err error) {
			mu.Lock()
			defer mu.Unlock()
			result.ends, result.err, result.late = result.ends+1, err, time.Since(began)-o.RequestTimeout
			if err == nil && resp.(*kmsg.AllocateProducerIDsResponse).ProducerIDStart != epoch {
				t.Errorf("request %d has another's answer", epoch)
			}
		}
		if err := w.client.Send(to, request(epoch), done); err != nil {
			done(nil, err)
		}
	}
	for epoch := range int64(400) {
		send(epoch, kafka.NodeID(1+r.IntN(2)))
		i := r.IntN(2)
		host := w.net.Host(hosts[i])
		switch r.IntN(25) {
		case 0:
			servers[i].Stop()
			start(i)
			all = append(all, servers[i])
		case 1:
			servers[i].CloseConns()
		case 2:
			w.net.Cut(w.net.Host("client"), host)
		case 3, 4, 5:
			w.net.Heal(w.net.Host("client"), host)
		case 6:
			slow[i].Store(int64(r.IntN(3000)) * int64(time.Millisecond))
		case 7, 8:
			slow[i].Store(0)
		case 9:
			w.move(kafka.NodeID(1+i), hosts[r.IntN(2)]+":9092")
		case 10:
			w.disconnect(kafka.NodeID(1 + i))
		case 11:
			w.move(kafka.NodeID(1+i), "")
		case 12, 13:
			w.move(kafka.NodeID(1+i), hosts[i]+":9092")
		}
		time.Sleep(time.Duration(r.IntN(200)) * time.Millisecond)
	}
	for i, host := range hosts {
		w.net.Heal(w.net.Host("client"), w.net.Host(host))
		slow[i].Store(0)
		w.move(kafka.NodeID(1+i), host+":9092")
	}
	time.Sleep(time.Minute)
	w.mustDo(1000)
	answered := 0
	mu.Lock()
	defer mu.Unlock()
	for epoch, result := range outcomes {
		seen := slices.ContainsFunc(all, func(s *peertest.Server) bool { return s.HasSeen(epoch) })
		switch {
		case result.ends != 1 || result.late > 0:
			t.Errorf("request %d has ended %d times, %v late: %v", epoch, result.ends, result.late, result.err)
		case result.err == nil:
			answered++
		case errors.Is(result.err, ErrNotDelivered) && seen:
			t.Errorf("request %d was delivered: %v", epoch, result.err)
		}
	}
	if answered < 50 {
		t.Errorf("%d of %d requests were answered", answered, len(outcomes))
	}
}

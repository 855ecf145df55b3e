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

	"moldau.dev/moldau/broker/internal/network/peer/peertest"
	"moldau.dev/moldau/internal/base/bubble"
	"moldau.dev/moldau/internal/base/simnet"
	"moldau.dev/moldau/internal/base/testtier"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/protocol"
)

func TestOneConnectionCarriesAllRequests(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		fx := newFixture(t, Options{})
		s := fx.serve("one", &peertest.Server{})
		var wg sync.WaitGroup
		for i := range int64(100) {
			wg.Go(func() { fx.mustDo(i) })
		}
		wg.Wait()
		if n := s.Accepted.Load(); n != 1 {
			t.Errorf("got %d connections, want 1", n)
		}
	})
}

// A response callback may call Send for the next request. A caller such as the replica fetcher can therefore send
// requests in a loop without its own goroutine.
func TestCallbackMaySendNextRequest(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		fx := newFixture(t, Options{})
		s := fx.serve("one", &peertest.Server{})
		ended := make(chan struct{})
		next := int64(0)
		var done func(resp kmsg.Response, err error)
		done = func(resp kmsg.Response, err error) {
			if err != nil || resp.(*kmsg.AllocateProducerIDsResponse).ProducerIDStart != next {
				t.Errorf("%+v, %v", resp, err)
			}
			next++
			if next == 50 {
				close(ended)
				return
			}
			if err := fx.client.Send(1, request(next), done); err != nil {
				t.Error(err)
			}
		}
		if err := fx.client.Send(1, request(next), done); err != nil {
			t.Fatal(err)
		}
		<-ended
		if n := s.Accepted.Load(); n != 1 {
			t.Errorf("got %d connections, want 1", n)
		}
	})
}

// cutConn closes itself after a given number of bytes has been read or written.
type cutConn struct {
	*simnet.Conn
	read, write int // How many bytes may be read and written before the connection closes. Negative means unlimited.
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
	c.write -= n
	if c.write == 0 {
		c.end()
		return n, net.ErrClosed
	}
	return n, err
}

// The connection is cut after each possible number of bytes that the node reads or writes. The client must never report
// a received request as not delivered, and the next request must succeed.
func TestClientHandlesConnectionLossAtEveryByte(t *testing.T) {
	for _, reset := range []bool{false, true} {
		for _, direction := range []string{"read", "write"} {
			succeeded := false
			for n := 0; !succeeded; n++ {
				bubble.Test(t, func(t *testing.T) {
					fx := newFixture(t, Options{})
					var s *peertest.Server
					s = fx.serve("one", &peertest.Server{Accept: func(conn net.Conn) net.Conn {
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
					got, _, err := fx.do(7)
					seen := s.HasSeen(7)
					switch {
					case err == nil:
						succeeded = got == 7 && s.Accepted.Load() == 1
						if got != 7 {
							t.Errorf("%s of %d bytes: got response %d, want 7", direction, n, got)
						}
					case errors.Is(err, ErrNotDelivered) && seen:
						t.Errorf("%s of %d bytes: %v, but the node received the request", direction, n, err)
					}
					if !succeeded {
						fx.mustDo(8)
					}
				})
				if n > 5000 {
					t.Fatal("no request succeeded")
				}
			}
		}
	}
}

func TestSentAndQueuedRequestsTimeOut(t *testing.T) {
	o := Options{RequestTimeout: 20 * time.Second, SetupTimeout: 4 * time.Second, SetupTimeoutMax: 6 * time.Second}
	t.Run("node never responds", func(t *testing.T) {
		bubble.Test(t, func(t *testing.T) {
			fx := newFixture(t, o)
			s := fx.serve("one", &peertest.Server{
				Handle: func(protocol.Header, kmsg.Request) kmsg.Response { return nil },
			})
			var waited atomic.Int32
			if err := fx.client.Send(1, request(1), func(_ kmsg.Response, err error) {
				if errors.Is(err, ErrNotDelivered) || !errors.Is(err, os.ErrDeadlineExceeded) {
					t.Errorf("in flight: %v", err)
				}
				waited.Add(1)
			}); err != nil {
				t.Fatal(err)
			}
			synctest.Wait()
			_, took, err := fx.do(2)
			if took != o.RequestTimeout || !errors.Is(err, ErrNotDelivered) || s.HasSeen(2) || waited.Load() != 1 {
				t.Errorf("queued request: %v after %v", err, took)
			}
		})
	})
	t.Run("node never completes the handshake", func(t *testing.T) {
		bubble.Test(t, func(t *testing.T) {
			fx := newFixture(t, o)
			fx.serve("one", &peertest.Server{Accept: func(conn net.Conn) net.Conn {
				_, _ = conn.Read(make([]byte, 1000))
				_, _ = conn.Read(make([]byte, 1000))
				return nil
			}})
			if _, took, err := fx.do(1); took != o.SetupTimeout || !errors.Is(err, ErrNotDelivered) {
				t.Errorf("%v after %v", err, took)
			}
		})
	})
	t.Run("node is unreachable", func(t *testing.T) {
		bubble.Test(t, func(t *testing.T) {
			fx := newFixture(t, o)
			fx.serve("one", &peertest.Server{})
			fx.net.Cut(fx.net.Host("client"), fx.net.Host("one"))
			for _, want := range []time.Duration{o.SetupTimeout, o.SetupTimeoutMax, o.SetupTimeoutMax} {
				if _, took, err := fx.do(1); took != want || !errors.Is(err, ErrNotDelivered) {
					t.Errorf("%v after %v, want %v", err, took, want)
				}
			}
			fx.net.Reconnect(fx.net.Host("client"), fx.net.Host("one"))
			fx.mustDo(2)
		})
	})
	t.Run("context expires before the request timeout", func(t *testing.T) {
		bubble.Test(t, func(t *testing.T) {
			fx := newFixture(t, o)
			s := fx.serve("one", &peertest.Server{
				Handle: func(protocol.Header, kmsg.Request) kmsg.Response { return nil },
			})
			for i, want := range []bool{false, true} { // The second request is queued behind the first.
				ctx, cancel := context.WithTimeout(t.Context(), time.Second)
				_, err := fx.client.Do(ctx, 1, request(int64(i)))
				cancel()
				if !errors.Is(err, context.DeadlineExceeded) || errors.Is(err, ErrNotDelivered) != want ||
					s.HasSeen(int64(i)) == want {
					t.Errorf("request %d: %v", i, err)
				}
			}
			time.Sleep(time.Minute)
			if s.HasSeen(1) {
				t.Error("a request was sent after its context had expired")
			}
		})
	})
}

func TestInvalidResponsesFailTheRequest(t *testing.T) {
	frame := func(size uint32, rest string) func(net.Conn, []byte) {
		return func(conn net.Conn, _ []byte) {
			_, _ = conn.Write(append(binary.BigEndian.AppendUint32(nil, size), rest...))
		}
	}
	for name, test := range map[string]struct {
		write func(conn net.Conn, frame []byte)
		want  string
	}{
		"wrong correlation ID": {func(conn net.Conn, frame []byte) {
			frame[7]++
			_, _ = conn.Write(frame)
		}, "correlation ID"},
		"HTTP response": {
			frame(0x48545450, "/1.1 400 Bad Request\r\n\r\n"), "claims to have 1213486160 bytes",
		},
		"negative size":                  {frame(1<<32-1, "abcd"), "claims to have -1 bytes"},
		"too short for a correlation ID": {frame(3, "abc"), "ends before the correlation id"},
		"no body":                        {frame(5, "\x00\x00\x00\x02\x00"), "longer than"},
		"duplicate response": {
			func(conn net.Conn, frame []byte) { _, _ = conn.Write(append(frame, frame...)) },
			"claims to have",
		},
		"truncated response": {func(conn net.Conn, frame []byte) {
			_, _ = conn.Write(frame[:9])
			_ = conn.Close()
		}, "ends after"},
	} {
		t.Run(name, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				fx := newFixture(t, Options{})
				hostile := true
				s := fx.serve("one", &peertest.Server{})
				s.Write = func(conn net.Conn, frame []byte) {
					if hostile {
						hostile = false
						test.write(conn, frame)
						return
					}
					_, _ = conn.Write(frame)
				}
				_, took, err := fx.do(1)
				if err == nil || errors.Is(err, ErrNotDelivered) || !strings.Contains(err.Error(), test.want) ||
					took > 0 {
					t.Errorf("%v after %v, want %q", err, took, test.want)
				}
				fx.mustDo(2)
				if n := s.Accepted.Load(); n != 2 {
					t.Errorf("got %d connections, want 2 because a connection is not reused after an invalid response",
						n)
				}
			})
		})
	}
}

// FuzzNode makes a node send arbitrary bytes, in response to either the first or the second request, and then stay
// silent. The request must complete in time, and a successful result must come from those bytes.
func FuzzNode(f *testing.F) {
	versions := (&peertest.Server{}).APIVersions(5)
	resp := kmsg.NewPtrAllocateProducerIDsResponse()
	resp.ProducerIDStart = 7
	f.Add(true, protocol.AppendResponse(protocol.AppendResponse(nil, 1, versions), 2, resp))
	f.Add(false, protocol.AppendResponse(nil, 2, resp))
	f.Add(true, protocol.AppendResponse(nil, 1, (&peertest.Server{MaxVersions: 3}).APIVersions(5)))
	f.Fuzz(func(t *testing.T, fromStart bool, bytes []byte) {
		bubble.Test(t, func(t *testing.T) {
			o := Options{RequestTimeout: time.Minute, MaxResponseBytes: 1 << 20}
			fx := newFixture(t, o)
			var s *peertest.Server
			s = fx.serve("one", &peertest.Server{Accept: func(conn net.Conn) net.Conn {
				if !fromStart && !s.ServeOne(conn) {
					return nil
				}
				_, _ = conn.Read(make([]byte, 1000))
				_, _ = conn.Write(bytes)
				_, _ = io.Copy(io.Discard, conn)
				return nil
			}})
			got, took, err := fx.do(1)
			if took > o.RequestTimeout ||
				err == nil &&
					!strings.Contains(string(bytes), string(binary.BigEndian.AppendUint64(nil, uint64(got)))) {
				t.Errorf("got response %d, %v after %v", got, err, took)
			}
		})
	})
}

// The client allocates no memory for response bytes that a node announces but does not send.
func TestResponseSizePrefixDoesNotCauseLargeAllocation(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		fx := newFixture(t, Options{RequestTimeout: time.Second})
		fx.serve("one", &peertest.Server{Write: func(conn net.Conn, _ []byte) {
			_, _ = conn.Write(append(binary.BigEndian.AppendUint32(nil, 90<<20), 0, 0, 0, 2))
		}})
		if spent := bytesPerRun(5, func() {
			if _, _, err := fx.do(1); !errors.Is(err, os.ErrDeadlineExceeded) {
				t.Error(err)
			}
		}); spent > 1<<20 {
			t.Errorf("allocated %d bytes, want at most 1 MiB", spent)
		}
	})
}

func TestUnsolicitedBytesCloseConnection(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		fx := newFixture(t, Options{})
		s := fx.serve("one", &peertest.Server{})
		fx.mustDo(1)
		_, _ = s.Conns()[0].Write([]byte{1})
		synctest.Wait()
		fx.mustDo(2)
		if n := s.Accepted.Load(); n != 2 {
			t.Errorf("got %d connections, want 2", n)
		}
	})
}

func TestReconnectBackoffDoublesUpToMaximum(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		fx := newFixture(t, Options{})
		var pauses []time.Duration
		for range 7 {
			_, took, err := fx.do(1)
			if !errors.Is(err, ErrNotDelivered) ||
				!errors.Is(err, syscall.ECONNREFUSED) && !strings.Contains(err.Error(), "no such host") {
				t.Fatal(err)
			}
			pauses = append(pauses, took/time.Millisecond)
		}
		if want := []time.Duration{0, 50, 100, 200, 400, 800, 1000}; !slices.Equal(pauses, want) {
			t.Errorf("pauses %d, want %d", pauses, want)
		}
		fx.serve("one", &peertest.Server{})
		fx.mustDo(1)
	})
}

// A callback that immediately resends a failed request does not cause a busy loop.
func TestImmediateRetriesAreRateLimited(t *testing.T) {
	for name, address := range map[string]string{"node is not listening": "one:9092", "unknown node": ""} {
		t.Run(name, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				fx := newFixture(t, Options{})
				fx.move(1, address)
				var attempts atomic.Int64
				var again func(kmsg.Response, error)
				again = func(_ kmsg.Response, err error) {
					attempts.Add(1)
					if !errors.Is(err, net.ErrClosed) && !errors.Is(err, ErrDisconnected) {
						_ = fx.client.Send(1, request(1), again)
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

// The client detects a stopped node immediately, and does not reuse an idle connection that the node has closed.
func TestClientReconnectsAfterNodeRestart(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		fx := newFixture(t, Options{})
		for i := range int64(5) {
			s := fx.serve("one", &peertest.Server{})
			fx.mustDo(i)
			s.Handle = func(protocol.Header, kmsg.Request) kmsg.Response {
				go s.CloseConns()
				return nil
			}
			if _, took, err := fx.do(i); err == nil || errors.Is(err, ErrNotDelivered) || took > 0 {
				t.Errorf("in flight: %v after %v", err, took)
			}
			s.Handle = nil
			fx.mustDo(i)
			s.Stop()
			synctest.Wait()
		}
	})
}

func TestClientFollowsNodeAddressChange(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		fx := newFixture(t, Options{})
		before := fx.serve("one", &peertest.Server{})
		after := fx.serve("elsewhere", &peertest.Server{})
		fx.mustDo(1)
		fx.move(1, "elsewhere:9092")
		fx.mustDo(2)
		if !after.HasSeen(2) {
			t.Error("the request went to the old address")
		}
		fx.move(1, "")
		if _, _, err := fx.do(3); !errors.Is(err, ErrNotDelivered) || !errors.Is(err, errUnknownNode) {
			t.Errorf("unregistered: %v", err)
		}
		// Simulate a host that becomes unreachable without closing its connections. Client.Disconnect must fail both
		// the requests that are waiting for a response and those that are waiting for a connection.
		fx.move(1, "one:9092")
		fx.mustDo(4)
		fx.net.Cut(fx.net.Host("client"), fx.net.Host("one"))
		for _, connected := range []bool{true, false} {
			var errs []error
			for i := range int64(2) {
				err := fx.client.Send(1, request(5+i), func(_ kmsg.Response, err error) { errs = append(errs, err) })
				if err != nil {
					t.Fatal(err)
				}
				synctest.Wait()
			}
			fx.disconnect(1)
			fx.move(1, "elsewhere:9092")
			if _, took, err := fx.do(7); err != nil || took > 0 {
				t.Errorf("the new address: %v after %v", err, took)
			}
			synctest.Wait()
			if len(errs) != 2 || errors.Is(errs[0], ErrNotDelivered) == connected ||
				!errors.Is(errs[0], ErrDisconnected) || !errors.Is(errs[1], ErrNotDelivered) {
				t.Error(errs)
			}
			fx.move(1, "one:9092")
			fx.disconnect(1)
		}
		fx.net.Reconnect(fx.net.Host("client"), fx.net.Host("one"))
		if before.HasSeen(2) {
			t.Error("a request was sent to the old address")
		}
	})
}

func TestDisconnectFromCallbackDropsQueuedRequests(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		fx := newFixture(t, Options{})
		s := fx.serve("one", &peertest.Server{})
		for i := range int64(3) {
			if err := fx.client.Send(1, request(i), func(kmsg.Response, error) { fx.disconnect(1) }); err != nil {
				t.Fatal(err)
			}
		}
		synctest.Wait()
		if s.HasSeen(1) || len(fx.client.byNode) > 0 {
			t.Error("the connection is still used")
		}
	})
}

func TestIdleConnectionIsClosed(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		fx := newFixture(t, Options{MaxIdle: time.Minute})
		s := fx.serve("one", &peertest.Server{})
		for i := range int64(5) {
			fx.mustDo(i)
			time.Sleep(time.Minute - 1)
		}
		if n := s.Accepted.Load(); n != 1 {
			t.Errorf("got %d connections for requests within the idle timeout, want 1", n)
		}
		time.Sleep(time.Nanosecond)
		synctest.Wait()
		if len(fx.client.byNode) > 0 {
			t.Error("the idle connection is still open")
		}
		fx.mustDo(9)
	})
}

func TestSendRejectsRequestsWhenQueueIsFull(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		fx := newFixture(t, Options{MaxWaiting: 3})
		s := fx.serve("one", &peertest.Server{Handle: func(protocol.Header, kmsg.Request) kmsg.Response { return nil }})
		ended := 0
		send := func(epoch int64) error {
			return fx.client.Send(1, request(epoch), func(_ kmsg.Response, err error) {
				if err == nil || errors.Is(err, ErrNotDelivered) == s.HasSeen(epoch) {
					t.Errorf("request %d: %v", epoch, err)
				}
				ended++
			})
		}
		for i := range int64(4) { // One request is in flight and three are queued.
			if err := send(i); err != nil {
				t.Fatal(err)
			}
			synctest.Wait()
		}
		if err := send(4); !errors.Is(err, ErrNotDelivered) || !errors.Is(err, errQueueFull) {
			t.Errorf("request beyond MaxWaiting: %v", err)
		}
		// Close must call the callback of every outstanding request.
		fx.client.Close()
		if ended != 4 {
			t.Errorf("%d requests have completed, want 4", ended)
		}
		if err := send(5); !errors.Is(err, ErrNotDelivered) || !errors.Is(err, net.ErrClosed) {
			t.Errorf("after Close: %v", err)
		}
	})
}

func TestClientUsesRequestVersionThatBothSidesSupport(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		fx := newFixture(t, Options{ClusterID: "cluster"})
		var got int16
		s := fx.serve("one",
			&peertest.Server{MaxVersions: 3, Handle: func(h protocol.Header, req kmsg.Request) kmsg.Response {
				got = h.Version
				return req.ResponseKind()
			}})
		for _, test := range []struct{ requested, want int16 }{{18, 18}, {12, 12}} {
			req := kmsg.NewPtrFetchRequest()
			req.Version = test.requested
			resp, err := fx.client.Do(t.Context(), 1, req)
			if err != nil || got != test.want || resp.GetVersion() != test.want {
				t.Errorf("version %d of Fetch was sent as %d: %v", test.requested, got, err)
			}
		}
		if n := s.Accepted.Load(); n != 1 {
			t.Errorf("got %d connections, want 1", n)
		}
	})
	v := supportedVersions{kmsg.Fetch.Int16(): {12, 16}}
	for _, test := range []struct {
		key           kmsg.Key
		version, want int16
	}{{kmsg.Fetch, 18, 16}, {kmsg.Fetch, 13, 13}, {kmsg.Fetch, 11, -1}, {kmsg.Vote, 0, -1}} {
		req := test.key.Request()
		req.SetVersion(test.version)
		err := v.negotiate(req)
		if errors.Is(err, kerr.UnsupportedVersion) != (test.want < 0) || err == nil && req.GetVersion() != test.want {
			t.Errorf("%v version %d: %d, %v", test.key.Name(), test.version, req.GetVersion(), err)
		}
	}
}

func TestReauthenticatesBeforeSessionExpires(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		var validPassword atomic.Bool
		var logins atomic.Int32
		fx := newFixture(t, Options{SASL: plain.Auth{User: "node", Pass: "secret"}.AsMechanism()})
		s := fx.serve("one", &peertest.Server{Handle: func(_ protocol.Header, req kmsg.Request) kmsg.Response {
			resp := req.ResponseKind()
			if auth, ok := resp.(*kmsg.SASLAuthenticateResponse); ok {
				logins.Add(1)
				auth.SessionLifetimeMillis = 100_000
				if !validPassword.Load() {
					auth.ErrorCode = kerr.SaslAuthenticationFailed.Code
				}
			}
			return resp
		}})
		for i, step := range []struct {
			after               time.Duration
			validPassword       bool
			logins, connections int32
		}{
			{0, false, 1, 1},
			{0, true, 2, 2},
			{80 * time.Second, true, 2, 2},
			{10 * time.Second, true, 3, 2},
			{200 * time.Second, false, 4, 2},
			{0, true, 5, 3},
		} {
			time.Sleep(step.after)
			validPassword.Store(step.validPassword)
			_, _, err := fx.do(1)
			rejected := errors.Is(err, ErrNotDelivered) && errors.Is(err, kerr.SaslAuthenticationFailed)
			if step.validPassword && err != nil || !step.validPassword && !rejected {
				t.Errorf("step %d: %v", i, err)
			}
			if logins.Load() != step.logins || s.Accepted.Load() != step.connections {
				t.Errorf("step %d: %d logins on %d connections", i, logins.Load(), s.Accepted.Load())
			}
		}
	})
}

// TestRequestsCompleteOnceUnderRandomFaults sends many requests to two nodes whose network, processes and addresses
// fail at random. Every request must complete once and in time, ErrNotDelivered must be accurate, and the client must
// recover at the end.
func TestRequestsCompleteOnceUnderRandomFaults(t *testing.T) {
	for seed := range testtier.Pick[uint64](5, 30) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				randomFaults(t, rand.New(rand.NewPCG(seed, 1)))
			})
		})
	}
}

func randomFaults(t *testing.T, r *rand.Rand) {
	o := Options{
		RequestTimeout:  5 * time.Second,
		SetupTimeout:    time.Second,
		SetupTimeoutMax: 2 * time.Second,
		MaxIdle:         3 * time.Second,
		MaxWaiting:      20,
	}
	fx := newFixture(t, o)
	hosts := []string{"one", "two"}
	var servers [2]*peertest.Server
	slow := make([]atomic.Int64, 2)
	start := func(i int) {
		servers[i] = fx.serve(hosts[i],
			&peertest.Server{Handle: func(_ protocol.Header, req kmsg.Request) kmsg.Response {
				time.Sleep(time.Duration(slow[i].Load()))
				resp := req.ResponseKind().(*kmsg.AllocateProducerIDsResponse)
				resp.ProducerIDStart = req.(*kmsg.AllocateProducerIDsRequest).BrokerEpoch
				return resp
			}})
	}
	start(0)
	start(1)
	all := append([]*peertest.Server(nil), servers[:]...)
	fx.net.SetLatency(time.Millisecond)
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
			result.ends = result.ends + 1
			result.err = err
			result.late = time.Since(began) - o.RequestTimeout
			if err == nil && resp.(*kmsg.AllocateProducerIDsResponse).ProducerIDStart != epoch {
				t.Errorf("request %d got the response to another request", epoch)
			}
		}
		if err := fx.client.Send(to, request(epoch), done); err != nil {
			done(nil, err)
		}
	}
	for epoch := range int64(400) {
		send(epoch, kafka.NodeID(1+r.IntN(2)))
		i := r.IntN(2)
		host := fx.net.Host(hosts[i])
		switch r.IntN(25) {
		case 0:
			servers[i].Stop()
			start(i)
			all = append(all, servers[i])
		case 1:
			servers[i].CloseConns()
		case 2:
			fx.net.Cut(fx.net.Host("client"), host)
		case 3, 4, 5:
			fx.net.Reconnect(fx.net.Host("client"), host)
		case 6:
			slow[i].Store(int64(r.IntN(3000)) * int64(time.Millisecond))
		case 7, 8:
			slow[i].Store(0)
		case 9:
			fx.move(kafka.NodeID(1+i), hosts[r.IntN(2)]+":9092")
		case 10:
			fx.disconnect(kafka.NodeID(1 + i))
		case 11:
			fx.move(kafka.NodeID(1+i), "")
		case 12, 13:
			fx.move(kafka.NodeID(1+i), hosts[i]+":9092")
		}
		time.Sleep(time.Duration(r.IntN(200)) * time.Millisecond)
	}
	for i, host := range hosts {
		fx.net.Reconnect(fx.net.Host("client"), fx.net.Host(host))
		slow[i].Store(0)
		fx.move(kafka.NodeID(1+i), host+":9092")
	}
	time.Sleep(time.Minute)
	fx.mustDo(1000)
	succeeded := 0
	mu.Lock()
	defer mu.Unlock()
	for epoch, result := range outcomes {
		seen := slices.ContainsFunc(all, func(s *peertest.Server) bool { return s.HasSeen(epoch) })
		switch {
		case result.ends != 1 || result.late > 0:
			t.Errorf("request %d completed %d times, %v late: %v", epoch, result.ends, result.late, result.err)
		case result.err == nil:
			succeeded++
		case errors.Is(result.err, ErrNotDelivered) && seen:
			t.Errorf("request %d was delivered: %v", epoch, result.err)
		}
	}
	if succeeded < 50 {
		t.Errorf("only %d of %d requests succeeded", succeeded, len(outcomes))
	}
}

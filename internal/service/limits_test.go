package service_test

import (
	"context"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"moldau.dev/moldau/internal/base/bubble"
	"moldau.dev/moldau/internal/base/fair"
	"moldau.dev/moldau/internal/kafka/config"
	"moldau.dev/moldau/internal/service"
	"moldau.dev/moldau/internal/service/conntest"
)

func newServer(t *testing.T, connections int) *service.Server {
	s := &service.Server{MaxConnections: connections, Logger: slog.New(slog.DiscardHandler), Stats: new(fair.Stats)}
	t.Cleanup(s.Close)
	return s
}

// serviceFunc adapts an http.HandlerFunc to a service.
type serviceFunc struct{ http.HandlerFunc }

func (serviceFunc) Close() {}

// newHostHandler returns the HTTP handler for the console port of a service.Host that requires no login and allows two
// concurrent requests.
func newHostHandler(t *testing.T, handler http.HandlerFunc) http.Handler {
	host := service.NewHost(service.Options{
		Config: config.HTTP{MaxRequestBytes: 1 << 20}, MaxRequests: 2,
		Services: service.Services{{Name: service.Console, Open: func(*service.Host) (service.Handler, error) {
			return serviceFunc{handler}, nil
		}}},
		Cluster: service.Cluster{UserOpts: func(context.Context, string, netip.Addr) []kgo.Opt { return nil }},
	})
	t.Cleanup(host.Close)
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { host.Serve(service.Console, w, r) })
}

// waitOrRespond responds at once, except that /wait and /stream last until their context ends.
func waitOrRespond(w http.ResponseWriter, r *http.Request) {
	switch r.URL.Path {
	case "/stream":
		service.NewStream(w).Flush()
		<-r.Context().Done()
		fmt.Fprint(w, service.Cause(r.Context(), r.Context().Err()))
	case "/wait":
		<-r.Context().Done()
		service.WriteError(w, r.Context().Err())
	}
}

func get(path string) string { return "GET " + path + " HTTP/1.1\r\nHost: x\r\n\r\n" }

func TestStalledUploadsDoNotBlockRequestsFromSameAddress(t *testing.T) {
	t.Parallel()
	port := conntest.Listen(t, newServer(t, 4), newHostHandler(t, waitOrRespond), "10.0.0.1")
	stream := conntest.Send(t, port, get("/stream"))
	conntest.Status(stream)
	for _, path := range []string{"/", "/session"} {
		for range 8 {
			stalled := conntest.Send(t, port, "POST "+path+" HTTP/1.1\r\nHost: x\r\nContent-Length: 9\r\n"+
				"Expect: 100-continue\r\n\r\n")
			if status := conntest.Status(stalled); status != http.StatusContinue {
				t.Fatalf("POST %s: got status %d, want 100", path, status)
			}
		}
	}
	// The limit is two concurrent streaming responses, and one is already open. One more stream is accepted, and the
	// next is rejected.
	for _, want := range []int{http.StatusOK, http.StatusTooManyRequests} {
		if status := conntest.Status(conntest.Send(t, port, get("/stream"))); status != want {
			t.Errorf("got status %d, want %d", status, want)
		}
	}
}

func TestRequestLimitCancelsOldestRequestOfBusiestClient(t *testing.T) {
	t.Parallel()
	s, handler := newServer(t, 8), newHostHandler(t, waitOrRespond)
	greedy := conntest.Listen(t, s, handler, "10.0.0.1")
	other := conntest.Listen(t, s, handler, "10.0.0.2")
	client := &http.Client{Transport: &http.Transport{}}
	oldest, err := client.Get("http://" + greedy + "/stream")
	if err != nil {
		t.Fatal(err)
	}
	conntest.Status(conntest.Send(t, greedy, get("/stream")))
	if status := conntest.Status(conntest.Send(t, other, get("/"))); status != http.StatusOK {
		t.Fatalf("another client: got status %d, want 200", status)
	}
	if body, _ := io.ReadAll(oldest.Body); !strings.Contains(string(body), "limit for requests and stopped") {
		t.Errorf("the oldest stream ended with %q, want a message about the request limit", body)
	}
}

func TestStalledLargeBodiesAreEvicted(t *testing.T) {
	t.Parallel()
	s, handler := newServer(t, 8), newHostHandler(t, waitOrRespond)
	greedy := conntest.Listen(t, s, handler, "10.0.0.1")
	other := conntest.Listen(t, s, handler, "10.0.0.2")
	post := func(size, sent int) string {
		return fmt.Sprintf("POST / HTTP/1.1\r\nHost: x\r\nContent-Length: %d\r\n\r\n", size) +
			strings.Repeat(" ", sent)
	}
	stopped := make(chan int, 4)
	for range 4 {
		conn := conntest.Send(t, greedy, post(1<<20, 70_000))
		go func() { stopped <- conntest.Status(conn) }()
	}
	for len(stopped) == 0 {
		// Repeat the large request until it evicts a stalled upload. The first attempts may arrive before the stalled
		// uploads have taken all memory.
		conn := conntest.Send(t, other, post(300_000, 300_000))
		if status := conntest.Status(conn); status != http.StatusOK {
			t.Fatalf("another client: got status %d, want 200", status)
		}
		conn.Close()
	}
	if status := <-stopped; status != http.StatusTooManyRequests {
		t.Errorf("stalled sender: got status %d, want 429", status)
	}
}

func TestRequestTimeoutDoesNotApplyToStreamingResponses(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		handler, bodies := newHostHandler(t, waitOrRespond), make(chan string, 2)
		for _, path := range []string{"/wait", "/stream"} {
			go func() {
				w := httptest.NewRecorder()
				handler.ServeHTTP(w, httptest.NewRequestWithContext(t.Context(), http.MethodGet, path, nil))
				bodies <- w.Body.String()
			}()
		}
		time.Sleep(2 * service.Timeout)
		if len(bodies) != 1 || !strings.Contains(<-bodies, "took longer than 30s") {
			t.Error("want exactly one request to end, with a timeout error")
		}
	})
}

func TestTotalMemoryOfIncompleteRequestHeadersIsLimited(t *testing.T) {
	t.Parallel()
	s := newServer(t, 200)
	port := conntest.Listen(t, s, http.NotFoundHandler(), "10.0.0.1")
	closed := make(chan int, 140)
	line := "a:" + strings.Repeat("x", 600) + "\n"
	for range cap(closed) { // Each of these request headers counts as 520 KB against the server's memory limit.
		conn := conntest.Send(t, port, "GET / HTTP/1.1\r\nHost: x\r\n"+strings.Repeat(line, 400))
		go func() { closed <- conntest.Status(conn) }()
	}
	<-closed
	if s.Stats.Counts()[fair.Error{Resource: "large headers", Revoked: true}] == 0 {
		t.Errorf("got counts %v, want a revoked large header", s.Stats.Counts())
	}
	if status := conntest.Status(conntest.Send(t, port, get("/?"+strings.Repeat("x", 200_000)))); status != 404 {
		t.Errorf("request with a long cursor: got status %d, want 404", status)
	}
}

func TestTotalMemoryOfUnreadResponsesIsLimited(t *testing.T) {
	t.Parallel()
	s := newServer(t, 100)
	large := make([]byte, 100<<20)
	ended := make(chan struct{}, 3)
	port := conntest.Listen(t, s, http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.Write(large)
		ended <- struct{}{}
	}), "10.0.0.1")
	for range cap(ended) {
		conntest.Send(t, port, get("/"))
	}
	<-ended
	if s.Stats.Counts()[fair.Error{Resource: "large responses", Revoked: true}] != 1 {
		t.Errorf("got counts %v, want one revoked large response", s.Stats.Counts())
	}
}

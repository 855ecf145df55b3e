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
	"moldau.dev/moldau/internal/service/servicetest"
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
		Services: service.Services{servicetest.Stub(service.Console, func(*service.Host) (service.Handler, error) {
			return serviceFunc{handler}, nil
		})},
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
	port := servicetest.Listen(t, newServer(t, 4), newHostHandler(t, waitOrRespond), "10.0.0.1")
	stream := servicetest.Send(t, port, get("/stream"))
	servicetest.Status(stream)
	for _, path := range []string{"/", "/session"} {
		for range 8 {
			stalled := servicetest.Send(t, port, "POST "+path+" HTTP/1.1\r\nHost: x\r\nContent-Length: 9\r\n"+
				"Expect: 100-continue\r\n\r\n")
			if status := servicetest.Status(stalled); status != http.StatusContinue {
				t.Fatalf("POST %s: got status %d, want 100", path, status)
			}
		}
	}
	// The limit is two concurrent streaming responses, and one is already open. One more stream is accepted, and the
	// next is rejected.
	for _, want := range []int{http.StatusOK, http.StatusTooManyRequests} {
		if status := servicetest.Status(servicetest.Send(t, port, get("/stream"))); status != want {
			t.Errorf("got status %d, want %d", status, want)
		}
	}
}

func TestRequestLimitCancelsOldestRequestOfBusiestClient(t *testing.T) {
	t.Parallel()
	s, handler := newServer(t, 8), newHostHandler(t, waitOrRespond)
	greedy := servicetest.Listen(t, s, handler, "10.0.0.1")
	other := servicetest.Listen(t, s, handler, "10.0.0.2")
	oldest, err := servicetest.Client.Get("http://" + greedy + "/stream")
	if err != nil {
		t.Fatal(err)
	}
	servicetest.Status(servicetest.Send(t, greedy, get("/stream")))
	if status := servicetest.Status(servicetest.Send(t, other, get("/"))); status != http.StatusOK {
		t.Fatalf("another client: got status %d, want 200", status)
	}
	if body, _ := io.ReadAll(oldest.Body); !strings.Contains(string(body), "limit for requests and stopped") {
		t.Errorf("the oldest stream ended with %q, want a message about the request limit", body)
	}
}

func TestStalledLargeBodiesAreEvicted(t *testing.T) {
	t.Parallel()
	s, handler := newServer(t, 8), newHostHandler(t, waitOrRespond)
	greedy := servicetest.Listen(t, s, handler, "10.0.0.1")
	other := servicetest.Listen(t, s, handler, "10.0.0.2")
	post := func(size, sent int) string {
		return fmt.Sprintf("POST / HTTP/1.1\r\nHost: x\r\nContent-Length: %d\r\n\r\n", size) +
			strings.Repeat(" ", sent)
	}
	stopped := make(chan int, 4)
	for range 4 {
		conn := servicetest.Send(t, greedy, post(1<<20, 70_000))
		go func() { stopped <- servicetest.Status(conn) }()
	}
	for len(stopped) == 0 {
		// Repeat the large request until it evicts a stalled upload. The first attempts may arrive before the stalled
		// uploads have taken all memory.
		conn := servicetest.Send(t, other, post(300_000, 300_000))
		if status := servicetest.Status(conn); status != http.StatusOK {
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
	s := newServer(t, 100)
	port := servicetest.Listen(t, s, http.NotFoundHandler(), "10.0.0.1")
	closed := make(chan int, 14)
	for range cap(closed) { // Each of these request headers counts as 5.3 MB against the server's memory limit.
		conn := servicetest.Send(t, port, "GET / HTTP/1.1\r\nHost: x\r\n"+strings.Repeat("a:\n", 50_000))
		go func() { closed <- servicetest.Status(conn) }()
	}
	<-closed
	if s.Stats.Counts()[fair.Error{Resource: "large headers", Revoked: true}] == 0 {
		t.Errorf("got counts %v, want a revoked large header", s.Stats.Counts())
	}
	if status := servicetest.Status(servicetest.Send(t, port, get("/?"+strings.Repeat("x", 200_000)))); status != 404 {
		t.Errorf("request with a long cursor: got status %d, want 404", status)
	}
}

func TestTotalMemoryOfUnreadResponsesIsLimited(t *testing.T) {
	t.Parallel()
	s := newServer(t, 100)
	large := make([]byte, 100<<20)
	ended := make(chan struct{}, 3)
	port := servicetest.Listen(t, s, http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.Write(large)
		ended <- struct{}{}
	}), "10.0.0.1")
	for range cap(ended) {
		servicetest.Send(t, port, get("/"))
	}
	<-ended
	if s.Stats.Counts()[fair.Error{Resource: "large responses", Revoked: true}] != 1 {
		t.Errorf("got counts %v, want one revoked large response", s.Stats.Counts())
	}
}

func TestOneClientCannotStarveOthersOnMonitoringEndpoints(t *testing.T) {
	t.Parallel()
	node := servicetest.Start(t, service.Services{}, 1, "moldau.http.pprof=true")[0]
	servicetest.Attack(t, node.Handler(), "/metrics", []string{
		"GET /", "GET /healthz", "GET /readyz", "GET /metrics", "GET /debug/pprof/", "GET /debug/pprof/symbol",
	})
}

func TestMetricsAndHealthEndpointsAcceptAnyHostHeader(t *testing.T) {
	t.Parallel()
	handler := servicetest.Start(t, service.Services{}, 1)[0].Handler()
	for agent, host := range map[string]string{
		"Prometheus/3.5.0": "kafka-0.kafka.prod.svc.cluster.local", "kube-probe/1.33": "10.1.2.3",
		"curl/8.5.0": "kafka", "Mozilla/5.0": "localhost",
	} {
		for _, path := range []string{"/metrics", "/healthz"} {
			w := httptest.NewRecorder()
			r := httptest.NewRequest(http.MethodGet, "http://"+host+":9080"+path, nil)
			r.Header.Set("User-Agent", agent)
			handler.ServeHTTP(w, r)
			if w.Code != http.StatusOK {
				t.Errorf("%s requested by %s at %s: got %s, want status 200", path, agent, host, w.Body)
			}
		}
	}
}

// stalledWriter simulates a client that stops reading until the test ends.
type stalledWriter struct {
	http.ResponseWriter
	stalled chan<- struct{}
	end     <-chan struct{}
}

func (w stalledWriter) Write([]byte) (int, error) {
	select {
	case w.stalled <- struct{}{}:
		<-w.end
	case <-w.end:
	}
	return 0, io.ErrClosedPipe
}

func TestSlowMetricsScrapeDoesNotBlockOtherScrapes(t *testing.T) {
	t.Parallel()
	handler := servicetest.Start(t, service.Services{}, 1)[0].Handler()
	stalled := make(chan struct{})
	scrape := func(w http.ResponseWriter) {
		handler.ServeHTTP(w, httptest.NewRequest(http.MethodGet, "/metrics", nil))
	}
	go scrape(stalledWriter{httptest.NewRecorder(), stalled, t.Context().Done()})
	<-stalled
	w := httptest.NewRecorder()
	scrape(w)
	if w.Code != http.StatusOK {
		t.Error(w.Body)
	}
}

package integration

import (
	"io"
	"net/http"
	"net/http/httptest"
	"testing"

	"moldau.dev/moldau/internal/service"
	"moldau.dev/moldau/internal/service/servicetest"
)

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

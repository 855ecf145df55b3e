package integration

import (
	"bytes"
	"errors"
	"io"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"moldau.dev/moldau/internal/base/bubble"
	"moldau.dev/moldau/internal/service"
	"moldau.dev/moldau/internal/service/servicetest"
)

// closeRecorder is a service that responds with its base URL and the request's path, and reports when it is closed.
type closeRecorder struct{ onClose func() }

func (c closeRecorder) Close() { c.onClose() }

func (closeRecorder) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	io.WriteString(w, service.BaseURL(r)+" "+r.URL.Path)
}

func TestNodeOpensCustomServiceAtStartupAndServesItsPath(t *testing.T) {
	t.Parallel()
	opened := make(chan error, 1)
	closed := false
	jobs := service.Definition{Name: "jobs", Title: "job runner", Path: "/jobs", Eager: true}
	jobs.Open = func(h *service.Host) (service.Handler, error) {
		client, err := h.NewClient()
		if err == nil {
			err = client.Ping(h.Context())
			client.Close()
		}
		opened <- err
		return closeRecorder{func() { closed = true }}, nil
	}
	node := servicetest.Start(t, service.Services{jobs}, 1)[0]
	if err := <-opened; err != nil {
		t.Fatalf("the eager service cannot reach the broker: %v", err)
	}
	w := httptest.NewRecorder()
	node.Handler().ServeHTTP(w, httptest.NewRequest(http.MethodGet, "/jobs/list", nil))
	// httptest.NewRequest uses a remote address that is not a loopback address, so the node must reject the request.
	if w.Code != http.StatusForbidden {
		t.Errorf("request from another machine: got status %d, want 403", w.Code)
	}
	browser{t, servicetest.Client}.want("GET", node.Console+"/jobs/list", "", node.Console+"/jobs /list")
	node.Stop()
	if !closed || len(opened) > 0 {
		t.Errorf("got closed=%v and %d more opens, want one open and a close", closed, len(opened))
	}
}

func TestOpeningServiceAtStartupIsRetriedAfterFailure(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		var log bytes.Buffer
		var closed []service.Name
		attempts := map[service.Name]*int{}
		define := func(name service.Name, eager bool, failures int) service.Definition {
			count := new(int)
			attempts[name] = count
			return service.Definition{Name: name, Eager: eager, Open: func(*service.Host) (service.Handler, error) {
				*count++
				if *count <= failures {
					return nil, errors.New(string(name) + " failed")
				}
				return closeRecorder{func() { closed = append(closed, name) }}, nil
			}}
		}
		host := service.NewHost(service.Options{
			Logger: slog.New(slog.NewTextHandler(&log, nil)),
			Services: service.Services{
				define("first", true, 0), define("lazy", false, 0), define("flaky", true, 2),
				define("broken", true, 1000),
			},
		})
		host.Start()
		time.Sleep(time.Hour)
		synctest.Wait()
		host.Close()
		for name, want := range map[service.Name]int{"first": 1, "lazy": 0, "flaky": 3} {
			if got := *attempts[name]; got != want {
				t.Errorf("%s: got %d attempts, want %d", name, got, want)
			}
		}
		if got := strings.Count(log.String(), "flaky failed"); got != 2 {
			t.Errorf("got %d log lines about the flaky service, want 2", got)
		}
		if want := []service.Name{"flaky", "first"}; !slices.Equal(closed, want) {
			t.Errorf("got close order %v, want %v", closed, want)
		}
	})
}

package restapi

import (
	"context"
	"errors"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"moldau.dev/moldau/connect"
	"moldau.dev/moldau/internal/base/version"
	"moldau.dev/moldau/internal/connect/api"
	"moldau.dev/moldau/internal/connect/catalog"
	"moldau.dev/moldau/internal/connect/task"
	"moldau.dev/moldau/internal/connect/worker"
	"moldau.dev/moldau/internal/schema/registryclient"
)

// These tests use a dormant worker, which needs no broker. test/interop/connect/worker covers the other responses.

// offlineHost creates clients that have no broker.
type offlineHost struct{ task.Host }

func (offlineHost) Registry(string) registryclient.Transport { return nil }

func (offlineHost) NewClient(map[string]string, ...kgo.Opt) (*kgo.Client, error) {
	return kgo.NewClient()
}

// echoRunner returns the arguments of Try as samples.
type echoRunner struct{ task.Runner }

func (echoRunner) Try(_ context.Context, spec task.Spec, limit int, wait time.Duration) ([]task.Sample, error) {
	return []task.Sample{{Topic: spec.Creator + " " + wait.String(), Partition: new(int32(limit))}}, nil
}

func newWorker(t *testing.T) *worker.Worker {
	settings, err := worker.ParseSettings(map[string]string{
		"group.id": "g", "config.storage.topic": "c", "offset.storage.topic": "o", "status.storage.topic": "s",
		"key.converter": "Plain", "value.converter": "Plain", "header.converter": "Plain",
	})
	if err != nil {
		t.Fatal(err)
	}
	return worker.New(worker.Options{
		Settings: settings, IsDormant: true, Logger: slog.New(slog.DiscardHandler), Level: new(slog.LevelVar),
		Runner:  echoRunner{&task.Local{Catalog: testCatalog(func() {}), Host: offlineHost{}}},
		Catalog: testCatalog(func() { t.Error("the worker has called a constructor in its own process") }),
	})
}

// testCatalog returns plug-ins whose constructors call construct.
func testCatalog(construct func()) catalog.Catalog {
	return catalog.Catalog{
		{Class: "test.Source", NewSource: func(*connect.Config) (connect.Source, error) {
			construct()
			return nil, nil
		}},
		{
			Class: "test.Database", Doc: "Reads tables.",
			Settings: []connect.Setting{
				{Name: "table.include.list", Aliases: []string{"table.whitelist"}}, {Name: "database.sslmode"},
			},
			NewSource: func(*connect.Config) (connect.Source, error) {
				construct()
				return unreachableSource{}, nil
			},
		},
		{Class: "test.Plain", NewConverter: func(*connect.Config, connect.ConverterOptions) (connect.Converter, error) {
			construct()
			return nil, nil
		}},
	}
}

type unreachableSource struct{ connect.Source }

func (unreachableSource) Check(context.Context) error { return errors.New("cannot connect") }

// send serves a request that has the form "METHOD PATH" or "METHOD PATH BODY".
func send(t *testing.T, handler http.Handler, request string) *httptest.ResponseRecorder {
	parts := append(strings.SplitN(request, " ", 3), "")
	r := httptest.NewRequestWithContext(t.Context(), parts[0], parts[1], strings.NewReader(parts[2]))
	if parts[2] != "" {
		r.Header.Set("Content-Type", "application/json; charset=utf-8")
	}
	response := httptest.NewRecorder()
	handler.ServeHTTP(response, r)
	return response
}

func TestResponses(t *testing.T) {
	const validate = "PUT /connector-plugins/Database/config/validate"
	handler := New(newWorker(t), Options{})
	for _, tc := range []struct {
		request string
		status  int
		body    string
	}{
		{"GET /connectors/", 200, "[]"},
		{"GET /connectors?expand=explain", 200, "{}"},
		{"GET /connectors/a%2Fb/", 404, `{"error_code":404,"message":"Connector a/b not found"}`},
		{"GET /connectors/c/tasks/x/status", 404, "HTTP 404"},
		{"GET /other", 404, "HTTP 404"},
		{"DELETE /connectors", 405, "HTTP 405"},
		{"POST /connectors", 415, "HTTP 415"},
		{`POST /connectors {"name":"c","connector.class":"Source"}`, 400, "unknown field"},
		{`POST /connectors {"name":"c","config":{"topics":["a"]}}`, 400, "topics must be a string"},
		{`POST /connectors {"name":"c"}`, 400, "connector.class"},
		{`POST /connectors {"name":"c","config":{"connector.class":"x.Oracle"}}`, 400, "on a Java worker"},
		{`PUT /connectors/c/config null`, 400, "connector.class"},
		{`PUT /connectors/c/config {"connector.class":"Source","tasks.max":0}`, 400, "at least 1"},
		{`PUT /connectors/c/config {"a":"` + strings.Repeat("x", maxBodyBytes), 413, "4 MiB"},
		// For the worker, an edit without offsets is a reset.
		{`PATCH /connectors/c/offsets {}`, 400, "offsets need to be provided"},
		{`PATCH /connectors/c/offsets {"offsets":[]}`, 400, "offsets need to be provided"},
		{`POST /connectors/c/snapshot {"action":"stop","condition":"a"}`, 400, "Only the action start"},
		{"POST /connectors/c/restart", 404, "Unknown connector: c"},
		{"GET /connectors/c/tasks/0/status", 404, "No status found for task c-0"},
		{`PUT /admin/loggers/other {"level":"ERROR"}`, 404, "Logger other not found"},
		{"GET /connector-plugins?connectorsOnly=false", 200, `"type":"header_converter"`},
		{"GET /connector-plugins?expand=description", 200, `"description":"Reads tables."`},
		{"GET /connector-plugins", 200, `"version":"` + version.Number + `"},{"class":"test.Source"`},
		{validate + ` {"name":"c","connector.class":"Database"}`, 200, "cannot connect"},
		{validate + `?offline=true {"name":"c","connector.class":"Database"}`, 200, `"error_count":0`},
		{validate + ` {"connector.class":"Database"}`, 200, `"groups":["Common",`},
		{validate + ` {"connector.class":"Database"}`, 200, `"Security","width":"NONE","display_name":"database.ssl`},
		{
			validate + ` {"connector.class":"Database","table.whitelist":"a"}`, 200,
			`"Common","width":"NONE","display_name":"table.whitelist"`,
		},
		{`PUT /admin/loggers/root {"level":"DEBUG"}`, 200, `["root"]`},
		{"GET /admin/loggers", 200, `{"root":{"level":"DEBUG","last_modified":1`},
		{`POST /moldau/try?wait=30s {}`, 400, "at most 25s"},
		{
			`POST /moldau/try?limit=3&wait=2s {"config":{"connector.class":"Source"}}`, 200,
			`{"records":[{"topic":"User:ANONYMOUS 2s","partition":3`,
		},
	} {
		if got := send(t, handler, tc.request); got.Code != tc.status || !strings.Contains(got.Body.String(), tc.body) {
			t.Errorf("%.80s: got %d %s, want %d %s", tc.request, got.Code, got.Body, tc.status, tc.body)
		}
	}
}

func TestCanceledRequestReportsTheCause(t *testing.T) {
	ctx, cancel := context.WithCancelCause(t.Context())
	cancel(errors.New("the request took too long"))
	response := httptest.NewRecorder()
	new(server).serve(response, httptest.NewRequestWithContext(ctx, http.MethodGet, "/", nil), map[string]endpoint{
		http.MethodGet: {handle: func(ctx context.Context, _ *call) (any, error) { return nil, ctx.Err() }},
	})
	if !strings.Contains(response.Body.String(), "took too long") {
		t.Errorf("the response is %s", response.Body)
	}
}

func TestUnknownKeyReturnsAWarningHeader(t *testing.T) {
	got := send(t, New(newWorker(t), Options{}),
		`PUT /connector-plugins/Source/config/validate {"name":"c","connector.class":"Source","task.max\n":"1"}`)
	if warning := got.Header().Get(api.WarningHeader); !strings.HasPrefix(warning, "task.max? is not a known setting") {
		t.Errorf("the warning is %q, and the body %s", warning, got.Body)
	}
}

func TestEachEndpointAsksForItsAccess(t *testing.T) {
	var asked Access
	denial := errors.New("denied")
	showsConfig := regexp.MustCompile(`{connector}(/config|/tasks)?$`)
	w := newWorker(t)
	handler := New(w, Options{Challenge: "Basic", Authorize: func(_ *http.Request, access Access) (string, error) {
		asked = access
		return "", denial
	}})
	for path, methods := range (&server{worker: w}).routes() {
		for method := range methods {
			asked = 0
			want, status := Write, http.StatusForbidden
			if path == "/health" {
				want, status = 0, http.StatusOK
			} else if method == http.MethodGet && showsConfig.MatchString(path) {
				want = ReadConfig
			} else if method == http.MethodGet {
				want = Read
			}
			if got := send(
				t,
				handler,
				method+" "+strings.TrimSuffix(path, "{$}"),
			); got.Code != status ||
				asked != want {
				t.Errorf("%s %s: got the status %d after asking for the access %d", method, path, got.Code, asked)
			}
		}
	}
	denial = nil
	send(t, handler, "GET /connectors?expand=info")
	if asked != ReadConfig {
		t.Errorf("a list with configurations asks for the access %d", asked)
	}
	denial = api.Errorf(http.StatusUnauthorized, "log in")
	if got := send(t, handler, "GET /"); got.Code != 401 || got.Header().Get("WWW-Authenticate") != "Basic" {
		t.Errorf("got %d with the headers %v", got.Code, got.Header())
	}
}

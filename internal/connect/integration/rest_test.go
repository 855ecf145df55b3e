package integration

import (
	"log/slog"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"

	"moldau.dev/moldau/connect"
	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/connect/catalog"
	"moldau.dev/moldau/internal/connect/restapi"
	"moldau.dev/moldau/internal/connect/task"
	"moldau.dev/moldau/internal/connect/worker"
	"moldau.dev/moldau/internal/schema/converters"
)

func TestPatchWithAnOutdatedETagIsRejected(t *testing.T) {
	f := newFixture(t)
	properties := map[string]string{"group.id": "g", "key.converter": "String", "value.converter": "String"}
	for _, kind := range []string{"config", "offset", "status"} {
		properties[kind+".storage.topic"], properties[kind+".storage.replication.factor"] = kind, "1"
	}
	properties["offset.storage.partitions"], properties["status.storage.partitions"] = "1", "1"
	plugins := append(catalog.Catalog(converters.Plugins()), connect.Plugin{
		Class: "Test", NewSource: func(*connect.Config) (connect.Source, error) { return nil, nil },
	})
	settings, err := worker.ParseSettings(properties)
	must.OK(t, err)
	w := worker.New(worker.Options{
		Settings: settings, ID: "w", Catalog: plugins, Host: f, Runner: &task.Local{Catalog: plugins, Host: f},
		Logger: slog.New(slog.DiscardHandler), Level: new(slog.LevelVar),
	})
	var running sync.WaitGroup
	t.Cleanup(running.Wait)
	running.Go(func() { _ = w.Run(t.Context()) })
	handler := restapi.New(w, restapi.Options{})
	send := func(method, path, ifMatch, body string, want int) (etag string) {
		t.Helper()
		r := httptest.NewRequestWithContext(t.Context(), method, path, strings.NewReader(body))
		r.Header = http.Header{"Content-Type": {"application/json"}, "If-Match": {ifMatch}}
		response := httptest.NewRecorder()
		handler.ServeHTTP(response, r)
		if response.Code != want {
			t.Fatalf("%s with If-Match %s: got %d %s, want %d", method, ifMatch, response.Code, response.Body, want)
		}
		return response.Header().Get("ETag")
	}

	const path = "/connectors/c/config"
	send("POST", "/connectors", "", `{"name":"c","config":{"connector.class":"Test"},"initial_state":"STOPPED"}`, 201)
	etag := send("GET", path, "", "", http.StatusOK)
	send("PATCH", path, etag, `{"a":"1"}`, http.StatusOK)
	send("PATCH", path, etag, `{"a":"2"}`, http.StatusPreconditionFailed)
	fromProxy := "W/" + strings.TrimSuffix(send("GET", path, "", "", http.StatusOK), `"`) + `-gzip"`
	send("PATCH", path, fromProxy, `{"a":"2"}`, http.StatusOK)
	send("PATCH", path, "*", `{"a":"3"}`, http.StatusOK)
}

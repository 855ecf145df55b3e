package cli_test

import (
	"fmt"
	"io"
	"net/http"
	"path/filepath"
	"strings"
	"testing"

	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/service"
	"moldau.dev/moldau/internal/service/connect"
	"moldau.dev/moldau/internal/service/servicetest"
)

func TestPatchWithAnOutdatedETagIsRejected(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	node := servicetest.Start(t, service.Services{connect.Definition(filePlugins)}, 1,
		"moldau.connect.listener=", "moldau.connect.allowed.paths="+dir)[0]
	base := node.Console + "/connect"
	send := func(method, path, ifMatch, body string, want int) (etag string) {
		t.Helper()
		r := must.Get(http.NewRequestWithContext(t.Context(), method, base+path, strings.NewReader(body)))(t)
		r.Header = http.Header{"Content-Type": {"application/json"}, "If-Match": {ifMatch}}
		response := must.Get(servicetest.Client.Do(r))(t)
		defer response.Body.Close()
		text := must.Get(io.ReadAll(response.Body))(t)
		if response.StatusCode != want {
			t.Fatalf("%s with If-Match %s: got %d %s, want %d", method, ifMatch, response.StatusCode, text, want)
		}
		return response.Header.Get("ETag")
	}

	const path = "/connectors/c/config"
	config := fmt.Sprintf(`{"connector.class":"FileStreamSource","topic":"t","file":%q}`, filepath.Join(dir, "input"))
	send("POST", "/connectors", "", `{"name":"c","config":`+config+`,"initial_state":"STOPPED"}`, http.StatusCreated)
	etag := send("GET", path, "", "", http.StatusOK)
	send("PATCH", path, etag, `{"a":"1"}`, http.StatusOK)
	send("PATCH", path, etag, `{"a":"2"}`, http.StatusPreconditionFailed)
	fromProxy := "W/" + strings.TrimSuffix(send("GET", path, "", "", http.StatusOK), `"`) + `-gzip"`
	send("PATCH", path, fromProxy, `{"a":"2"}`, http.StatusOK)
	send("PATCH", path, "*", `{"a":"3"}`, http.StatusOK)
}

package moldautest_test

import (
	"io"
	"net/http"
	"strings"
	"testing"

	"moldau.dev/moldau/moldautest"
	"moldau.dev/moldau/moldautest/registrytest"
)

func TestSchemasAreStoredInTheCluster(t *testing.T) {
	for name, cluster := range map[string]registrytest.Cluster{
		"broker":  moldautest.Start(t),
		"cluster": moldautest.StartCluster(t, 3),
	} {
		t.Run(name, func(t *testing.T) {
			first, second := registrytest.Start(t, cluster), registrytest.Start(t, cluster)
			schema := `{"schema":"\"string\""}`
			request(t, http.MethodPost, first+"/subjects/orders-value/versions", schema, `"id":1`)
			request(t, http.MethodGet, second+"/schemas/ids/1", "", `\"string\"`)
		})
	}
}

func request(t *testing.T, method, url, body, want string) {
	t.Helper()
	req, _ := http.NewRequestWithContext(t.Context(), method, url, strings.NewReader(body))
	req.Header.Set("Content-Type", "application/json")
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	if got, _ := io.ReadAll(resp.Body); !strings.Contains(string(got), want) {
		t.Errorf("%s %s: got %s, want %s", method, url, got, want)
	}
}

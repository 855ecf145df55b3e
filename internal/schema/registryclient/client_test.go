package registryclient

import (
	"errors"
	"io"
	"net/http"
	"net/http/httptest"
	"reflect"
	"strings"
	"testing"
)

// serve returns a client for a registry that has the given response for each request URI, and 404 for all others.
func serve(t *testing.T, responses map[string]string) Client {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		body, ok := responses[r.RequestURI]
		if !ok {
			w.WriteHeader(http.StatusNotFound)
			body = `{"error_code":40403,"message":"Schema not found"}`
		}
		io.WriteString(w, body)
	}))
	t.Cleanup(server.Close)
	return Client{Transport: HTTP{URL: server.URL, Do: server.Client().Do, MaxResponseSize: 1000}.Send}
}

func TestSchemaByIDResolvesCyclicReferences(t *testing.T) {
	const (
		query = qualified + "&deleted=true"
		toA   = `"references":[{"name":"A","subject":"a/1","version":1}]`
		toB   = `"references":[{"name":"B","subject":"b","version":2}]`
	)
	client := serve(t, map[string]string{
		"/schemas/ids/7" + qualified:         `{"schema":"root",` + toA + `}`,
		"/subjects/a%2F1/versions/1" + query: `{"schema":"a",` + toB + `}`,
		"/subjects/b/versions/2" + query:     `{"schema":"b",` + toA + `}`,
	})
	got, err := client.SchemaByID(t.Context(), "7", "unknown-value")
	want := Schema{
		Type: "AVRO", Text: "root",
		Imports: []Import{{Name: "B", Text: "b"}, {Name: "A", Text: "a"}},
	}
	if err != nil || !reflect.DeepEqual(got, want) {
		t.Errorf("got %+v and error %v, want %+v", got, err, want)
	}
}

func TestRejectedRequestKeepsStatusAndMessage(t *testing.T) {
	_, err := serve(t, nil).Version(t.Context(), "a", -1)
	if StatusOf(err) != http.StatusNotFound || err.Error() != "Schema not found" {
		t.Errorf("got status %d and error %v, want 404 and the message of the registry", StatusOf(err), err)
	}
}

func TestOversizedResponseIsRejected(t *testing.T) {
	client := serve(t, map[string]string{"/v1/metadata/id": "{}" + strings.Repeat(" ", 1000)})
	if _, err := client.ClusterID(t.Context()); err == nil || !strings.Contains(err.Error(), "limit of 1000 bytes") {
		t.Errorf("got %v, want an error about the size limit", err)
	}
}

func TestInvalidURLErrorOmitsPassword(t *testing.T) {
	err := HTTP{URL: "http://user:secret@bad host"}.Send(t.Context(), http.MethodGet, "/", nil, nil)
	if !errors.Is(err, ErrInvalidURL) || strings.Contains(err.Error(), "secret") {
		t.Errorf("got %v, want ErrInvalidURL", err)
	}
}

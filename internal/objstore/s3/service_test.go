package s3

import (
	"errors"
	"io"
	"io/fs"
	"net/http"
	"net/http/httptest"
	"sync/atomic"
	"testing"

	"moldau.dev/moldau/internal/objstore"
	"moldau.dev/moldau/internal/objstore/httpstore"
)

func TestWriteThatMinIODeniesIsRetried(t *testing.T) {
	for name, test := range map[string]struct {
		server            string
		denials, requests int64
		want              error
	}{
		"denied once":    {"MinIO", 1, 2, nil},
		"always denied":  {"MinIO", 100, httpstore.MaxAttempts, fs.ErrPermission},
		"another server": {"AmazonS3", 1, 1, fs.ErrPermission},
	} {
		t.Run(name, func(t *testing.T) {
			var requests atomic.Int64
			server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				if body, err := io.ReadAll(r.Body); err != nil || string(body) != "content" {
					t.Errorf("the request has the body %q and the error %v", body, err)
				}
				w.Header().Set("Server", test.server)
				if requests.Add(1) <= test.denials {
					w.WriteHeader(http.StatusForbidden)
					_, _ = io.WriteString(w, "<Error><Code>AccessDenied</Code></Error>")
				}
			}))
			defer server.Close()
			store, err := Open(objstore.Location{
				Bucket: "tier", Endpoint: server.URL, Region: "us-east-1", AccessKeyID: "id", SecretAccessKey: "key",
			})
			if err != nil {
				t.Fatal(err)
			}
			err = store.Replace(t.Context(), "key", []byte("content"))
			if !errors.Is(err, test.want) || requests.Load() != test.requests {
				t.Errorf("got %v after %d requests, want %v after %d", err, requests.Load(), test.want, test.requests)
			}
		})
	}
}

package service

import (
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"
)

// A token that expires during a request closes the Kafka connection, which a service reports as a server error.
func TestServerErrorBecomes401AfterCredentialsExpire(t *testing.T) {
	revoked := &Identity{}
	revoked.revoked.Store(true)
	for name, test := range map[string]struct {
		id     *Identity
		err    error
		status int
		body   string
	}{
		"valid":                {&Identity{expires: time.Now().Add(time.Hour)}, io.EOF, 500, "EOF"},
		"expired":              {&Identity{expires: time.Now()}, io.EOF, 401, "has expired"},
		"revoked":              {revoked, ErrNotReady, 401, "credentials"},
		"client error is kept": {revoked, Errorf(http.StatusNotFound, "missing"), 404, "missing"},
	} {
		w := httptest.NewRecorder()
		WriteError(&response{ResponseWriter: w, ctx: t.Context(), id: test.id}, test.err)
		body := w.Body.String()
		if w.Code != test.status || !strings.Contains(body, test.body) || strings.Count(body, "\n") != 1 {
			t.Errorf("%s: got status %d and body %s", name, w.Code, body)
		}
	}
}

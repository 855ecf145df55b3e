package service

import (
	"bytes"
	"context"
	"encoding/json"
	"log/slog"
	"net"
	"net/http"
	"testing"

	"moldau.dev/moldau/internal/base/must"
)

// The messages of net/http must go to the server's logger, so that they have the same format as other log lines.
func TestHTTPServerUsesConfiguredLogger(t *testing.T) {
	lines := make(chan []byte, 10)
	logger := slog.New(slog.NewJSONHandler(writerFunc(func(line []byte) { lines <- bytes.Clone(line) }), nil))
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	s := Server{MaxConnections: 1, Logger: logger}
	s.Serve(l, http.HandlerFunc(func(http.ResponseWriter, *http.Request) { panic("handler failed") }))
	defer s.Close()
	ctx, cancel := context.WithTimeout(t.Context(), must.Timeout)
	defer cancel()
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, s.URL(l.Addr()), nil)
	if err != nil {
		t.Fatal(err)
	}
	if resp, err := new(http.Transport).RoundTrip(req); err == nil {
		_ = resp.Body.Close()
		t.Fatal("got a response from a handler that panics")
	}
	select {
	case line := <-lines:
		if !json.Valid(line) {
			t.Errorf("got log line %s, want JSON", line)
		}
	case <-ctx.Done():
		t.Error("the panic was not logged")
	}
}

type writerFunc func([]byte)

func (f writerFunc) Write(p []byte) (int, error) {
	f(p)
	return len(p), nil
}

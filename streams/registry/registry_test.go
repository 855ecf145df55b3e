package registry

import (
	"context"
	"errors"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"moldau.dev/moldau/internal/base/bubble"
	"moldau.dev/moldau/internal/base/httperror"
	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/schema"
	"moldau.dev/moldau/internal/streams/freshness"
	"moldau.dev/moldau/streams"
)

type order struct{ ID string }

var orders = streams.Field{Topic: "orders"}

// wantRecordFailure fails the test unless err has the given text and lets the error policy skip the record.
func wantRecordFailure(t *testing.T, err error, text string) {
	t.Helper()
	if err == nil || !strings.Contains(err.Error(), text) || errors.Is(err, streams.ErrUnavailable) {
		t.Errorf("got %v, want a failure of the record with %q", err, text)
	}
}

func TestRegistryFailuresAreNotBlamedOnTheRecord(t *testing.T) {
	var status atomic.Int64
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.WriteHeader(int(status.Load()))
	}))
	defer server.Close()
	codec := must.Get(Avro[order](must.Get(New(Config{URL: server.URL}))(t), ""))(t)
	const unreachable = 0
	for _, code := range []int64{401, 403, 404, 429, 500, 503, unreachable} {
		status.Store(code)
		if code == unreachable {
			server.Close()
		}
		_, encodeErr := codec.Encode(nil, orders, order{})
		_, decodeErr := codec.Decode(orders, schema.AppendID(nil, 1))
		if !errors.Is(encodeErr, streams.ErrUnavailable) || !errors.Is(decodeErr, streams.ErrUnavailable) {
			t.Errorf("status %d: got %v and %v, want ErrUnavailable", code, encodeErr, decodeErr)
		}
	}
}

func TestForbiddenSchemaOfAnotherSubjectIsBlamedOnTheRecord(t *testing.T) {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path != "/subjects/orders-value/versions" {
			w.WriteHeader(http.StatusForbidden)
		}
		io.WriteString(w, "[1]")
	}))
	defer server.Close()
	codec := must.Get(Avro[order](must.Get(New(Config{URL: server.URL}))(t), ""))(t)
	_, err := codec.Decode(orders, schema.AppendID(nil, 7))
	wantRecordFailure(t, err, "schema 7 is not in the subject orders-value")
}

func TestForbiddenImportIsNotBlamedOnTheRecord(t *testing.T) {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch r.URL.Path {
		case "/subjects/orders-value/versions":
			io.WriteString(w, "[1]")
		case "/schemas/ids/7":
			io.WriteString(w, `{"schema": "\"C\"", "references": [{"name": "C", "subject": "c", "version": 1}]}`)
		default:
			w.WriteHeader(http.StatusForbidden)
		}
	}))
	defer server.Close()
	codec := must.Get(Avro[order](must.Get(New(Config{URL: server.URL}))(t), ""))(t)
	if _, err := codec.Decode(orders, schema.AppendID(nil, 7)); !errors.Is(err, streams.ErrUnavailable) {
		t.Errorf("got %v, want ErrUnavailable", err)
	}
}

func TestEachSchemaIsRequestedOnceWithCredentials(t *testing.T) {
	var requests atomic.Int64
	server := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		requests.Add(1)
		if user, password, _ := r.BasicAuth(); user != "ann" || password != "secret" {
			w.WriteHeader(http.StatusUnauthorized)
		} else if _, err := io.WriteString(w, `{"id": 1, "version": 1, "schema": "\"long\""}`); err != nil {
			t.Error(err)
		}
	}))
	defer server.Close()
	client := must.Get(New(Config{
		URL: server.URL + "/", Username: "ann", Password: "secret", HTTPClient: server.Client(),
	}))(t)
	codec := must.Get(Avro[int64](client, `"long"`))(t)
	for i := range int64(3) {
		if got := must.Get(codec.Decode(orders, must.Get(codec.Encode(nil, orders, i))(t)))(t); got != i {
			t.Errorf("got %d, want %d", got, i)
		}
	}
	if got := requests.Load(); got != 2 {
		t.Errorf("got %d requests, want one to register and one to fetch", got)
	}
}

func TestCacheIsBounded(t *testing.T) {
	var c cache[int, int]
	for i := range 2 * maxCacheEntries {
		must.Get(c.get(i, func() (int, error) { return i, nil }))(t)
	}
	if len(c.entries) != maxCacheEntries {
		t.Errorf("got %d entries, want %d", len(c.entries), maxCacheEntries)
	}
}

func TestUnknownIDIsRequestedOncePerFetch(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		client, requests := must.Get(New(Config{URL: "http://registry"}))(t), 0
		client.api.Transport = func(context.Context, string, string, []byte, any) error {
			requests++
			return &httperror.Error{Code: 40403}
		}
		codec := must.Get(Avro[order](client, ""))(t)
		fetch, wait := func() { freshness.Fetches(orders.Topic).Add(1) }, func() { time.Sleep(time.Minute) }
		for _, expire := range []func(){fetch, fetch, wait} {
			expire()
			requests = 0
			for range 10 {
				freshness.Fetches("another topic").Add(1)
				_, err := codec.Decode(orders, schema.AppendID(nil, 99))
				wantRecordFailure(t, err, "has no schema 99")
			}
			if requests != 2 {
				t.Errorf("got %d requests, want one with the subject and one without", requests)
			}
		}
	})
}

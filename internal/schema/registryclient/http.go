package registryclient

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"

	"moldau.dev/moldau/internal/base/httperror"
)

// DefaultMaxResponseSize is the default of HTTP.MaxResponseSize in bytes. It is enough for any single schema.
const DefaultMaxResponseSize = 16 << 20

// ErrOtherTopic indicates that a Transport is restricted to the schemas of one topic, and was asked for another schema.
var ErrOtherTopic = errors.New("the schema belongs to another topic")

// ErrInvalidURL indicates that HTTP.URL cannot be parsed. It does not quote the URL, which may contain a password.
var ErrInvalidURL = errors.New("the address of the registry is not a valid URL")

// HTTP sends requests to a registry over HTTP. Its method Send is a Transport.
type HTTP struct {
	// URL is the base URL of the registry, without a trailing slash. It may contain a user name and password.
	URL string
	// Do sends a request. It is the method Do of an http.Client, or a wrapper that adds credentials.
	Do func(*http.Request) (*http.Response, error)
	// MaxResponseSize limits the body of a response in bytes. Zero means DefaultMaxResponseSize.
	MaxResponseSize int64
}

// Send implements Transport. It returns the errors of h.Do unchanged.
func (h HTTP) Send(ctx context.Context, method, target string, body []byte, out any) error {
	req, err := http.NewRequestWithContext(ctx, method, h.URL+target, bytes.NewReader(body))
	if err != nil {
		return ErrInvalidURL
	}
	req.Header.Set("Content-Type", "application/vnd.schemaregistry.v1+json")
	req.Header.Set("Confluent-Accept-Unknown-Properties", "true")
	resp, err := h.Do(req)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	limit := cmp.Or(h.MaxResponseSize, DefaultMaxResponseSize)
	data, err := io.ReadAll(io.LimitReader(resp.Body, limit+1))
	if err != nil {
		return err
	}
	if int64(len(data)) > limit {
		return fmt.Errorf("the response of the schema registry is larger than the limit of %d bytes", limit)
	}
	return httperror.DecodeResponse(resp.StatusCode, data, out)
}

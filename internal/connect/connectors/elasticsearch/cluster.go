package elasticsearch

import (
	"bytes"
	"context"
	"errors"
	"net/http"
	"strings"
	"time"

	"github.com/klauspost/compress/gzip"

	"moldau.dev/moldau/connect"
	"moldau.dev/moldau/internal/connect/connectors/httpclient"
)

const (
	connectTimeout = 10 * time.Second
	// requestTimeout is longer than the minute for which the server waits for a shard.
	requestTimeout = 90 * time.Second
	maxResponse    = 32 << 20
)

// cluster sends requests to one of several nodes.
type cluster struct {
	client *httpclient.Client
	header http.Header
	urls   []string
	// current is the index of the URL in use.
	current int
	// compressor is nil if requests are not compressed.
	compressor *gzip.Writer
}

func newCluster(config *connect.Config, options httpclient.Options) (*cluster, error) {
	options.ConnectTimeout, options.Timeout, options.MaxResponse = connectTimeout, requestTimeout, maxResponse
	c := &cluster{client: httpclient.New(options), header: http.Header{"Content-Type": {"application/json"}}}
	for _, url := range config.List("connection.url") {
		if _, err := httpclient.ParseURL(url); err != nil {
			return nil, &connect.SettingError{Name: "connection.url", Err: err}
		}
		c.urls = append(c.urls, strings.TrimRight(url, "/"))
	}
	if len(c.urls) == 0 {
		return nil, connect.Invalidf("connection.url", "a URL is required")
	}
	user, password := config.String("connection.username"), config.String("connection.password")
	if (user == "") != (password == "") {
		return nil, connect.Invalidf("connection.username", "set both the user and connection.password, or neither")
	}
	if user != "" {
		c.header.Set("Authorization", httpclient.BasicAuth(user, password))
	}
	return c, nil
}

// do sends a request. If there is no response or the node is overloaded, it returns a retriable error, and sends the
// next request to another node.
func (c *cluster) do(ctx context.Context, method, path string, body []byte) (*httpclient.Response, error) {
	header := c.header
	if c.compressor != nil && len(body) > 0 {
		var compressed bytes.Buffer
		c.compressor.Reset(&compressed)
		_, _ = c.compressor.Write(body) // Writing to a buffer cannot fail.
		_ = c.compressor.Close()
		body, header = compressed.Bytes(), header.Clone()
		header.Set("Content-Encoding", "gzip")
	}
	response, err := c.client.Do(ctx, method, c.urls[c.current]+path, header, body)
	if err == nil && isTransient(response.Status) {
		err = response.Err()
	}
	if err != nil {
		c.current = (c.current + 1) % len(c.urls)
		return nil, connect.Retriable(err)
	}
	return response, nil
}

func isTransient(status int) bool {
	return status == http.StatusTooManyRequests || status == http.StatusRequestTimeout || status >= 500
}

// Check succeeds if any node responds and accepts the credentials. The user may lack the permission for the request.
func (s *sink) Check(ctx context.Context) error {
	defer s.Close() //nolint:errcheck // Close cannot fail.
	var errs []error
	for range s.cluster.urls {
		response, err := s.cluster.do(ctx, http.MethodGet, "/", nil)
		switch {
		case err != nil:
			errs = append(errs, err)
			continue
		case response.Status == http.StatusUnauthorized:
			return &connect.SettingError{Name: "connection.username", Err: response.Err()}
		case response.Status/100 == 3:
			return &connect.SettingError{Name: "connection.url", Err: response.Err()}
		}
		return nil
	}
	return &connect.SettingError{Name: "connection.url", Err: errors.Join(errs...)}
}

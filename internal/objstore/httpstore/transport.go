package httpstore

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"io"
	"net"
	"net/http"
	"time"

	"moldau.dev/moldau/internal/base/vfs"
	"moldau.dev/moldau/internal/objstore"
)

// maxIdleConnections is enough to keep the connections of 64 parallel reads and of the uploads.
const maxIdleConnections = 128

// NewTransport returns the transport for a location. It reports each transfer to objstore.ReportProgress, and has no
// timeout for a whole request, because that would cancel large uploads on slow links.
//
// It uses HTTP/1.1, because stores limit the bandwidth of each connection, and HTTP/2 would open only one.
func NewTransport(l objstore.Location) (http.RoundTripper, error) {
	config := &tls.Config{InsecureSkipVerify: l.SkipTLSVerify} //nolint:gosec // The operator has asked for it.
	if l.CAFile != "" {
		pem, err := vfs.ReadFile(vfs.Default, l.CAFile)
		if err != nil {
			return nil, fmt.Errorf("read the ca-file: %w", err)
		}
		if config.RootCAs, err = x509.SystemCertPool(); err != nil {
			config.RootCAs = x509.NewCertPool()
		}
		if !config.RootCAs.AppendCertsFromPEM(pem) {
			return nil, fmt.Errorf("the ca-file %s has no certificate in PEM format", l.CAFile)
		}
	}
	return progressTransport{&http.Transport{
		Proxy:               http.ProxyFromEnvironment,
		DialContext:         (&net.Dialer{Timeout: 5 * time.Second}).DialContext,
		TLSClientConfig:     config,
		TLSHandshakeTimeout: 10 * time.Second,
		MaxIdleConnsPerHost: maxIdleConnections,
		IdleConnTimeout:     time.Minute,
		DisableCompression:  true,
	}}, nil
}

type progressTransport struct{ http.RoundTripper }

func (t progressTransport) RoundTrip(request *http.Request) (*http.Response, error) {
	ctx := request.Context()
	if request.Body != nil && request.Body != http.NoBody {
		request = request.WithContext(ctx) // A RoundTripper must not modify its argument.
		request.Body = withProgress(ctx, request.Body)
	}
	response, err := t.RoundTripper.RoundTrip(request)
	if err == nil {
		objstore.ReportProgress(ctx)
		response.Body = withProgress(ctx, response.Body)
	}
	return response, err
}

func withProgress(ctx context.Context, body io.ReadCloser) io.ReadCloser {
	return readCloser{Closer: body, read: func(p []byte) (int, error) {
		defer objstore.ReportProgress(ctx)
		return body.Read(p)
	}}
}

// readCloser replaces the Read method of a body.
type readCloser struct {
	io.Closer
	read func([]byte) (int, error)
}

func (r readCloser) Read(p []byte) (int, error) { return r.read(p) }

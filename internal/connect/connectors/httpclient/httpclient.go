// Package httpclient sends the requests of the connectors that write to HTTP servers.
//
// A Client follows no redirect, because the new location would receive the records, and possibly credentials. Its
// errors contain neither the path nor the query of a URL, either of which may be a secret.
package httpclient

import (
	"bytes"
	"cmp"
	"context"
	"crypto/tls"
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	"maps"
	"net"
	"net/http"
	"net/url"
	"strings"
	"time"

	"moldau.dev/moldau/connect"
	"moldau.dev/moldau/internal/base/version"
	"moldau.dev/moldau/internal/security/masking"
	"moldau.dev/moldau/internal/security/ssl"
)

// Options configures a Client.
type Options struct {
	TLS *tls.Config
	// Proxy is nil if the environment variables HTTP_PROXY, HTTPS_PROXY and NO_PROXY choose the proxy.
	Proxy *url.URL
	// ConnectTimeout limits the time to open a connection, and Timeout that of a whole request. 0 is unlimited.
	ConnectTimeout, Timeout time.Duration
	// MaxResponse is the number of bytes after which the body of a response is cut off.
	MaxResponse int64
}

// Client sends HTTP requests and limits the size of the responses. It is safe for concurrent use.
type Client struct {
	client      http.Client
	maxResponse int64
}

// New returns a client. It opens no connection.
func New(o Options) *Client {
	transport := &http.Transport{
		Proxy: http.ProxyFromEnvironment, DialContext: (&net.Dialer{Timeout: o.ConnectTimeout}).DialContext,
		TLSClientConfig: o.TLS, TLSHandshakeTimeout: o.ConnectTimeout, IdleConnTimeout: 30 * time.Second,
		MaxResponseHeaderBytes: 1 << 20,
	}
	if o.Proxy != nil {
		transport.Proxy = http.ProxyURL(o.Proxy)
	}
	return &Client{maxResponse: o.MaxResponse, client: http.Client{
		Transport: transport, Timeout: o.Timeout,
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
	}}
}

// Close closes the idle connections.
func (c *Client) Close() error {
	c.client.CloseIdleConnections()
	return nil
}

// Response is a response with any status.
type Response struct {
	Status int
	Body   []byte
	// Server is the scheme, host and port of the request.
	Server string

	// authorization is the header Authorization of the request.
	authorization string
}

// Do sends one request. An error means that there was no complete response.
func (c *Client) Do(ctx context.Context, method, target string, header http.Header, body []byte) (*Response, error) {
	request, err := http.NewRequestWithContext(ctx, method, target, bytes.NewReader(body))
	if err != nil {
		return nil, errInvalidURL
	}
	request.Header.Set("User-Agent", "moldau/"+version.Number)
	maps.Copy(request.Header, header)
	request.Host = cmp.Or(header.Get("Host"), request.Host)
	r := &Response{Server: request.URL.Scheme + "://" + request.URL.Host, authorization: header.Get("Authorization")}
	response, err := c.client.Do(request)
	if err == nil {
		defer func() { _ = response.Body.Close() }() // The body was only read.
		r.Status = response.StatusCode
		r.Body, err = io.ReadAll(io.LimitReader(response.Body, c.maxResponse))
	}
	if err != nil {
		return nil, fmt.Errorf("no response from %s: %w", r.Server, explain(err))
	}
	return r, nil
}

func explain(err error) error {
	if withURL, ok := errors.AsType[*url.Error](err); ok {
		err = withURL.Err
	}
	if _, ok := errors.AsType[*tls.CertificateVerificationError](err); ok {
		return fmt.Errorf("%w; %s", err, ssl.Hint(err))
	}
	return err
}

// Err returns nil if the status is 2xx. Otherwise the error has the status and the start of the body.
func (r *Response) Err() error {
	hint := ""
	switch {
	case r.Status/100 == 2:
		return nil
	case r.Status/100 == 3:
		hint = ". Redirects are not followed, so configure the final URL"
	case r.Status == http.StatusUnauthorized, r.Status == http.StatusForbidden:
		hint = ". Check the connector's credentials and their permissions"
	}
	// A server may repeat the credentials that it rejects. The worker cannot remove them later, because it knows
	// neither an OAuth2 token nor an encoded password, and because the error may have only their beginning.
	body := string(r.Body)
	if words := strings.Fields(r.authorization); len(words) > 0 {
		body = strings.ReplaceAll(body, words[len(words)-1], masking.Mask)
	}
	return fmt.Errorf("%s responded with %d %s: %.400q%s", r.Server, r.Status, http.StatusText(r.Status), body, hint)
}

var errInvalidURL = errors.New("the value must be a URL such as https://example.com:8443/path")

// ParseURL parses an HTTP or HTTPS URL. Its error does not repeat the URL.
func ParseURL(text string) (*url.URL, error) {
	u, err := url.Parse(text)
	switch {
	case err != nil || u.Scheme != "http" && u.Scheme != "https" || u.Hostname() == "":
		return nil, errInvalidURL
	case u.User != nil:
		return nil, errors.New("the URL must not contain credentials, because it is not hidden. Use the settings for " +
			"the user and the password")
	}
	return u, nil
}

// BasicAuth returns the value of the header Authorization for a user and a password.
func BasicAuth(user, password string) string {
	return "Basic " + base64.StdEncoding.EncodeToString([]byte(user+":"+password))
}

// ProxySettings returns the settings that Proxy reads. Their names are prefix followed by host, port, user and
// password. username is an alias of user.
func ProxySettings(prefix string) []connect.Setting {
	return []connect.Setting{
		{Name: prefix + "host", Doc: "The host of an HTTP proxy. The default comes from the worker's environment."},
		{
			Name:    prefix + "port",
			Type:    connect.SettingInt,
			Default: "8080",
			Min:     -1,
			Max:     65535,
			Doc:     "The port of the proxy.",
		},
		{Name: prefix + "user", Aliases: []string{prefix + "username"}, Doc: "The user for the proxy."},
		{Name: prefix + "password", Type: connect.SettingPassword, Doc: "The password for the proxy."},
	}
}

// Proxy returns the configured proxy, or nil if there is none.
func Proxy(config *connect.Config, prefix string) *url.URL {
	host := strings.TrimPrefix(config.String(prefix+"host"), "http://")
	if host == "" {
		return nil
	}
	proxy := &url.URL{Scheme: "http", Host: net.JoinHostPort(host, config.String(prefix+"port"))}
	if user := config.String(prefix + "user"); user != "" {
		proxy.User = url.UserPassword(user, config.String(prefix+"password"))
	}
	return proxy
}

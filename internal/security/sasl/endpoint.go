package sasl

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"strings"
	"time"

	"moldau.dev/moldau/internal/security/ssl"
)

const (
	// endpointTimeout is the default for sasl.login.connect.timeout.ms and sasl.login.read.timeout.ms.
	endpointTimeout  = 10 * time.Second
	maxResponseBytes = 1 << 20
)

// endpoint is an HTTP or file URL that provides an identity provider's keys or tokens.
type endpoint struct {
	options *Options
	url     *url.URL
	client  *http.Client // client is nil for a file URL.
}

// openEndpoint returns the endpoint for a URL. It takes the TLS settings from the ssl.* options of the JAAS entry.
func openEndpoint(address string, o *Options, entry map[string]string) (*endpoint, error) {
	u, err := url.Parse(address)
	if err != nil || u.Scheme != "https" && u.Scheme != "http" && u.Scheme != "file" {
		return nil, errors.New("want an https:, http: or file: URL")
	}
	e := &endpoint{url: u, options: o}
	if u.Scheme == "file" {
		_, err := e.get()
		return e, err
	}
	connect := cmp.Or(o.OAuth.ConnectTimeout, endpointTimeout)
	read := cmp.Or(o.OAuth.ReadTimeout, endpointTimeout)
	transport := &http.Transport{
		Proxy:             http.ProxyFromEnvironment,
		DialContext:       (&net.Dialer{Timeout: connect}).DialContext,
		DisableKeepAlives: true,
	}
	if len(optionsWithPrefix(entry, "ssl.")) > 0 {
		stores, err := ssl.LoadFrom(o.Files, func(key string) string { return entry[key] })
		if err != nil {
			return nil, err
		}
		transport.TLSClientConfig = stores.ClientForHost(u.Hostname())
	}
	e.client = &http.Client{
		Transport: transport,
		Timeout:   connect + read,
		CheckRedirect: func(req *http.Request, via []*http.Request) error {
			if req.URL.Scheme != u.Scheme || via[0].Method != http.MethodGet || len(via) > 5 {
				// Do not follow this redirect, because it could downgrade from TLS or forward credentials to another
				// URL.
				return http.ErrUseLastResponse
			}
			return nil
		},
	}
	return e, nil
}

func (e *endpoint) String() string { return e.url.Redacted() }

func (e *endpoint) get() ([]byte, error) {
	if e.client == nil {
		return e.options.readFile(cmp.Or(e.url.Path, e.url.Opaque))
	}
	return e.do(&http.Request{Method: http.MethodGet, URL: e.url, Header: http.Header{}})
}

// post submits a form and returns the response body. It uses basic authentication if user is not empty.
func (e *endpoint) post(form url.Values, user, password string) ([]byte, error) {
	body := form.Encode()
	req := &http.Request{
		Method: http.MethodPost, URL: e.url, Header: http.Header{"Content-Type": {"application/x-www-form-urlencoded"}},
		Body: io.NopCloser(strings.NewReader(body)), ContentLength: int64(len(body)),
	}
	if user != "" {
		req.SetBasicAuth(user, password)
	}
	return e.do(req)
}

func (e *endpoint) do(req *http.Request) ([]byte, error) {
	req.Header.Set("Accept", "application/json")
	resp, err := e.client.Do(req)
	if err != nil {
		return nil, err
	}
	defer func() { _ = resp.Body.Close() }()
	body, err := io.ReadAll(io.LimitReader(resp.Body, maxResponseBytes+1))
	if resp.StatusCode/100 != 2 {
		errorBody := parseClaims(body) // The format of the error response is defined in RFC 6749, section 5.2.
		cause := strings.Fields(resp.Status + " " + errorBody.text("error") + " " + errorBody.text("error_description"))
		return nil, fmt.Errorf("%s responded with %.400s", e, strings.Join(cause, " "))
	}
	if len(body) > maxResponseBytes {
		return nil, fmt.Errorf("the response of %s has more than %d bytes", e, maxResponseBytes)
	}
	return body, err
}

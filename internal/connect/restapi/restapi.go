// Package restapi serves Kafka Connect's REST API for one worker. It never forwards a request to another worker. The
// caller provides the listener and the authentication.
//
// In Apache Kafka: ConnectRestServer and its resources.
package restapi

import (
	"context"
	"encoding/json"
	"errors"
	"io"
	"mime"
	"net/http"
	"net/url"
	"strings"
	"time"
	"unicode"

	"moldau.dev/moldau/internal/connect/api"
	"moldau.dev/moldau/internal/connect/worker"
)

const (
	// requestTimeout is the same as in Kafka.
	requestTimeout = 90 * time.Second
	maxBodyBytes   = 4 << 20
	// maxWarnings and maxWarningBytes keep the headers of a response within the limits of common proxies.
	maxWarnings, maxWarningBytes = 12, 250
)

// Access is the permission that a request needs.
type Access uint8

const (
	// Read allows the requests that only show the states of connectors, their offsets and the plug-ins.
	Read Access = iota + 1
	// ReadConfig allows the requests that show the configurations of connectors.
	ReadConfig
	// Write allows the requests that change something, or that run a connector with a configuration of the caller.
	Write
)

// Options holds the hooks of the server.
type Options struct {
	// Authorize returns the principal of the caller, which becomes the creator of a connector. It is called for every
	// request except GET /health. If its error is an *api.Error, the response has that status, and otherwise 403. If
	// Authorize is nil, all requests are allowed and the principal is User:ANONYMOUS.
	Authorize func(*http.Request, Access) (principal string, err error)
	// Challenge is the WWW-Authenticate header of a response with the status 401.
	Challenge string
}

// New returns the handler of all endpoints.
func New(w *worker.Worker, opts Options) http.Handler {
	s := &server{worker: w, opts: opts, mux: http.NewServeMux()}
	for path, methods := range s.routes() {
		s.mux.HandleFunc(path, func(w http.ResponseWriter, r *http.Request) { s.serve(w, r, methods) })
	}
	s.mux.HandleFunc("/", func(w http.ResponseWriter, _ *http.Request) { writeError(w, noSuchPath()) })
	return s
}

type server struct {
	worker *worker.Worker
	opts   Options
	mux    *http.ServeMux
}

// endpoint is one method of a path.
type endpoint struct {
	// access is 0 if the endpoint is public.
	access Access
	// handle returns the body of the response, or nil if there is none.
	handle func(context.Context, *call) (any, error)
	// status is the status of a successful response, unless handle changes call.status.
	status int
}

// call is a request in progress.
type call struct {
	request   *http.Request
	response  http.ResponseWriter
	principal string
	status    int
}

func noSuchPath() error { return api.Errorf(http.StatusNotFound, "HTTP 404 Not Found") }

// ServeHTTP ignores a slash at the end of the path, as Kafka does. Many tutorials post to /connectors/.
func (s *server) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if escaped, ok := strings.CutSuffix(r.URL.EscapedPath(), "/"); ok && escaped != "" {
		r = r.Clone(r.Context())
		r.URL.Path, r.URL.RawPath = strings.TrimSuffix(r.URL.Path, "/"), escaped
	}
	s.mux.ServeHTTP(w, r)
}

func (s *server) serve(w http.ResponseWriter, r *http.Request, methods map[string]endpoint) {
	method := r.Method
	if method == http.MethodHead {
		method = http.MethodGet
	}
	e, ok := methods[method]
	if !ok {
		for allowed := range methods {
			w.Header().Add("Allow", allowed)
		}
		writeError(w, api.Errorf(http.StatusMethodNotAllowed, "HTTP 405 Method Not Allowed"))
		return
	}
	c := &call{request: r, response: w, status: e.status}
	if err := s.authorize(c, e.access); err != nil {
		writeError(w, err)
		return
	}
	ctx, cancel := context.WithTimeout(r.Context(), requestTimeout)
	defer cancel()
	switch body, err := e.handle(ctx, c); {
	case errors.Is(err, context.Canceled) && ctx.Err() != nil:
		writeError(w, context.Cause(ctx))
	case err != nil:
		writeError(w, err)
	default:
		write(w, c.status, body)
	}
}

func (s *server) authorize(c *call, access Access) (err error) {
	if access == 0 || s.opts.Authorize == nil {
		c.principal = "User:ANONYMOUS"
		return nil
	}
	if c.principal, err = s.opts.Authorize(c.request, access); err == nil {
		return nil
	}
	denial := asAPIError(err, http.StatusForbidden)
	if denial.Code == http.StatusUnauthorized && s.opts.Challenge != "" {
		c.response.Header().Set("WWW-Authenticate", s.opts.Challenge)
	}
	return denial
}

// asAPIError adds the status fallback to an error, unless it has one.
func asAPIError(err error, fallback int) *api.Error {
	if e, ok := errors.AsType[*api.Error](err); ok {
		return e
	}
	return &api.Error{Code: fallback, Message: err.Error()}
}

func writeError(w http.ResponseWriter, err error) {
	e := asAPIError(err, http.StatusInternalServerError)
	write(w, e.Code, e)
}

func write(w http.ResponseWriter, status int, body any) {
	if body == nil {
		w.WriteHeader(status)
		return
	}
	var data strings.Builder
	encoder := json.NewEncoder(&data)
	encoder.SetEscapeHTML(false)
	if err := encoder.Encode(body); err != nil {
		writeError(w, err)
		return
	}
	w.Header().Set("Content-Type", "application/json")
	w.Header().Set("X-Content-Type-Options", "nosniff")
	w.WriteHeader(status)
	_, _ = io.WriteString(w, data.String()) // An error means that the client has gone.
}

// decode reads the JSON body. It requires the content type, because a web page can send a POST request without it to
// any address, without the consent of the server.
func (c *call) decode(body any) error {
	if media, _, _ := mime.ParseMediaType(c.request.Header.Get("Content-Type")); media != "application/json" {
		return api.Errorf(http.StatusUnsupportedMediaType, "HTTP 415 Unsupported Media Type")
	}
	decoder := json.NewDecoder(http.MaxBytesReader(c.response, c.request.Body, maxBodyBytes))
	decoder.DisallowUnknownFields()
	err := decoder.Decode(body)
	if _, isTooLarge := errors.AsType[*http.MaxBytesError](err); isTooLarge {
		return api.Errorf(http.StatusRequestEntityTooLarge, "The body is larger than %d MiB", maxBodyBytes>>20)
	} else if err != nil {
		return api.Errorf(http.StatusBadRequest, "The body is not valid for this request: %v", err)
	}
	return nil
}

// connector returns the name of the connector in the path.
func (c *call) connector() string { return c.request.PathValue("connector") }

// flag returns a Boolean query parameter. As in Kafka, every value except true is false.
func (c *call) flag(name string) bool {
	return strings.EqualFold(c.request.URL.Query().Get(name), "true")
}

// warn adds warnings to the headers of the response.
func (c *call) warn(warnings []string) {
	for _, warning := range warnings[:min(len(warnings), maxWarnings)] {
		c.response.Header().Add(api.WarningHeader, strings.Map(func(r rune) rune {
			if r > unicode.MaxASCII || unicode.IsControl(r) {
				return '?'
			}
			return r
		}, warning[:min(len(warning), maxWarningBytes)]))
	}
}

// stored returns the response to a request that has stored a configuration.
func (c *call) stored(result *worker.Stored, err error) (any, error) {
	if err != nil {
		return nil, err
	}
	c.warn(result.Warnings)
	if result.IsCreated {
		scheme := "http://"
		if c.request.TLS != nil {
			scheme = "https://"
		}
		c.status = http.StatusCreated
		c.response.Header().Set("Location", scheme+c.request.Host+"/connectors/"+url.PathEscape(result.Connector.Name))
	}
	return result.Connector, nil
}

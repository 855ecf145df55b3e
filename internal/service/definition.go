package service

import (
	"io"
	"net/http"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"moldau.dev/moldau/internal/base/backoff"
	"moldau.dev/moldau/internal/base/pause"
)

// Name identifies a service. It is also the name of the command that runs the service outside a node.
type Name string

// These constants name the services that the HTTP host treats specially or that other services call. A new service
// needs no constant here.
const (
	// Registry is the schema registry. Brokers also use it to validate the schema IDs of produced records. If
	// moldau.registry.url is set, its HTTP requests are proxied to that URL.
	Registry Name = "registry"
	// REST is the REST proxy.
	REST Name = "rest"
	// Console is the web console. Its port is the main port, which also serves /session and the other services.
	Console Name = "console"
	// Connect is the REST API of the Kafka Connect worker.
	Connect Name = "connect"
	// SQL is the streaming SQL engine with ksqlDB's REST API.
	SQL Name = "sql"
	// Iceberg writes the tables of topics, and serves their REST catalog.
	Iceberg Name = "iceberg"
)

// Handler serves the HTTP requests of an open service. Close is called once, after the last request has returned.
type Handler interface {
	http.Handler
	Close()
}

// Disabled is the Handler of a service that the operator has turned off. Its value is the message of each response.
type Disabled string

func (d Disabled) ServeHTTP(w http.ResponseWriter, _ *http.Request) {
	WriteError(w, Errorf(http.StatusNotFound, "%s", string(d)))
}

// Close implements Handler.
func (Disabled) Close() {}

// MetricsWriter is implemented by a Handler that has its own metrics.
type MetricsWriter interface {
	// WriteMetrics writes in the Prometheus text format. It may be called during and after Close.
	WriteMetrics(w io.Writer) error
}

// Definition describes an HTTP service to a Host, a node and the command line.
type Definition struct {
	Name Name
	// Title names the service in log lines and help texts, for example "schema registry".
	Title string
	// Path is the prefix under which the main port serves the service, for example "/registry". It is empty for the
	// console, and for a service that only has its own port.
	Path string
	// ListenerKey is the configuration key that holds the address of the service's own port. Like every key, it must
	// be declared in package config. It is empty for a service without its own port.
	ListenerKey string
	// Open creates the service's handler. The host calls it at the first request, and again at the next request if
	// it failed. Open must return soon after Host.Context ends.
	Open func(*Host) (Handler, error)
	// Eager makes Host.Start open the service without waiting for a request. A failure is logged and retried.
	Eager bool
	// NeedsNode is true if the service works only inside a broker, so that it has no command of its own.
	NeedsNode bool
	// Relayable allows other brokers to relay requests to the service. Set it only if the service keeps state that
	// exists on a single node. See Host.Forward.
	Relayable bool
	// HTTP2 is true if the service's own port also accepts HTTP/2.
	HTTP2 bool
	// IsStream, if not nil, reports whether the body of a request is unbounded. The host does not buffer such a body,
	// and the service must read it through Host.NewBody.
	IsStream func(*http.Request) bool
	// TokenPath, if not empty, is the path at which the host issues OAuth tokens that are valid only for this service.
	TokenPath string
	// ErrorBody, if not nil, converts an error to the JSON body that the service's clients expect. WriteError uses it,
	// also for the errors of the host.
	ErrorBody func(*Error) any
}

// Services lists the services of a process. They are closed in reverse order, so a service must come after the
// services that it calls.
type Services []Definition

// Has reports whether the list contains a service with the given name.
func (s Services) Has(name Name) bool {
	return slices.ContainsFunc(s, func(d Definition) bool { return d.Name == name })
}

// lazyService is a service that is opened when it is first needed.
type lazyService struct {
	Definition
	opened atomic.Pointer[Handler]
	// opening serializes opening and closing the service.
	opening sync.Mutex
}

// handler returns the service's handler, and opens the service if necessary.
func (s *lazyService) handler(h *Host) (Handler, error) {
	if handler := s.opened.Load(); handler != nil {
		return *handler, nil
	}
	s.opening.Lock()
	defer s.opening.Unlock()
	if handler := s.opened.Load(); handler != nil {
		return *handler, nil
	}
	if h.ctx.Err() != nil {
		return nil, ErrNotReady
	}
	handler, err := s.Open(h)
	if err == nil {
		s.opened.Store(&handler)
	}
	return handler, err
}

// openEagerly tries to open the service until that succeeds or the host closes.
func (s *lazyService) openEagerly(h *Host) {
	policy := backoff.Policy{Min: time.Second, Max: time.Minute}
	for retry := 0; ; retry++ {
		_, err := s.handler(h)
		if err == nil || h.ctx.Err() != nil {
			return
		}
		delay := policy.Delay(retry)
		h.Logger.Error("Cannot start an HTTP service", "service", s.Name, "error", err, "retry.in", delay.String())
		if pause.For(h.ctx, delay) != nil {
			return
		}
	}
}

func (s *lazyService) close() {
	s.opening.Lock()
	handler := s.opened.Swap(nil)
	s.opening.Unlock()
	if handler != nil {
		(*handler).Close()
	}
}

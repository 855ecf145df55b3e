package httpgateway

import (
	"bytes"
	"compress/gzip"
	"context"
	"errors"
	"io"
	"log/slog"
	"maps"
	"net"
	"net/http"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"time"

	"moldau.dev/moldau/broker/internal/metrics"
	"moldau.dev/moldau/broker/internal/metrics/health"
	"moldau.dev/moldau/broker/internal/network/listeners"
	"moldau.dev/moldau/broker/internal/security/authn"
	"moldau.dev/moldau/broker/internal/security/certs"
	"moldau.dev/moldau/internal/base/fair"
	"moldau.dev/moldau/internal/kafka/config"
	"moldau.dev/moldau/internal/service"
)

// mainListenerKey is the configuration key of the main port, which serves health checks, metrics and the console.
const mainListenerKey = "moldau.http.listener"

// profileTimeout is the maximum duration of a pprof request. A limit is needed because the client chooses the profiling
// duration.
const profileTimeout = 5 * time.Minute

// scrapeTimeout limits how long a /metrics request waits for concurrent scrapes to finish. It is shorter than the HTTP
// timeout, so that there is time left to send the response.
const scrapeTimeout = service.Timeout * 2 / 3

// indexPage is the HTML page served at / on the main HTTP port if there is no web console. Its links are relative, so
// they also work when another server mounts the handler under a path.
const indexPage = `<!DOCTYPE html>
<title>Moldau</title>
<h1>Moldau</h1>
<p>This node serves <a href="metrics">metrics</a> for Prometheus, its <a href="healthz">health</a> and its
<a href="readyz">readiness</a> here. Kafka clients use a different port.</p>
`

// consoleDisabledNote is appended to indexPage if the binary has a console that is disabled.
const consoleDisabledNote = `<p>With <code>moldau.console.enable=true</code> (in a container,
<code>KAFKA_MOLDAU_CONSOLE_ENABLE=true</code>) this port also serves the web console. Anyone who can reach this port can
then read and change everything that they could through the Kafka port.</p>
`

// Options configures a Gateway.
type Options struct {
	Static *config.Static
	// Services are the HTTP services that the program provides. A node without the broker role ignores them.
	Services service.Services
	Health   *health.Monitor
	Metrics  *metrics.Exporter
	// MaxConnections is the maximum total number of connections on all HTTP ports. It must be positive.
	MaxConnections int
	Logger         *slog.Logger
}

// Security holds the node's certificates and its authentication of Kafka clients.
type Security struct {
	Keyring *certs.Keyring
	Logins  *authn.Logins
}

// Gateway serves a node's HTTP ports. The node calls Listen, OpenRelay and StartServices in this order, and the
// corresponding Close, CloseRelay and StopServices in reverse order. The other methods are safe for concurrent use.
type Gateway struct {
	options Options
	config  *config.Broker
	server  service.Server
	// security is set by Listen.
	security Security
	// addrs maps each HTTP service to the address of its open port. The main port, which serves health checks, metrics
	// and the console, is stored under service.Console.
	addrs map[service.Name]net.Addr
	// rejections counts the HTTP connections and requests that were rejected because a resource limit was reached.
	rejections fair.Stats
	// host runs the HTTP services. It is nil until StartServices is called.
	host        atomic.Pointer[service.Host]
	relay       *relay
	tokens      addressTokens
	loginTokens loginTokens
	// startedLocalOnly is true if the services were told that no other machine can reach the node.
	startedLocalOnly atomic.Bool
}

// New returns a gateway that does not listen yet.
func New(o Options) *Gateway {
	if !o.Static.Broker.IsBroker {
		o.Services = nil
	}
	g := &Gateway{options: o, config: o.Static.Broker, addrs: map[service.Name]net.Addr{}}
	g.server = service.Server{MaxConnections: o.MaxConnections, Logger: o.Logger, Stats: &g.rejections}
	return g
}

// Listen opens the main port and the services' own ports. The services respond with 503 until StartServices. The caller
// must call Close even if Listen fails.
func (g *Gateway) Listen(ctx context.Context, security Security) error {
	g.security = security
	g.server.ClientCAs = g.clientCAs
	g.options.Metrics.Attach(func(s *metrics.Sources) { s.HTTP = &g.rejections })
	if err := g.server.EnableTLS(g.config); err != nil {
		return err
	}
	err := g.openPort(ctx, service.Console, "Health and metrics are",
		mainListenerKey, g.config.HTTPListener, g.Handler())
	if err != nil {
		return err
	}
	for _, d := range g.options.Services {
		// The address is empty for the web console, which is served on the main HTTP port and needs no port of its own.
		address := g.config.HTTP.ServiceListeners[d.ListenerKey]
		err := g.openPort(ctx, d.Name, "The "+d.Title+" is", d.ListenerKey, address, g.serviceHandler(d.Name))
		if err != nil {
			return err
		}
	}
	return nil
}

// openPort serves handler at address, unless address is empty. key is the config key that sets the address. If key is
// not set and the default port is in use, openPort logs a warning instead of failing. Log messages start with subject.
func (g *Gateway) openPort(
	ctx context.Context, name service.Name, subject, key, address string, handler http.Handler,
) error {
	if address == "" {
		return nil
	}
	logger := g.options.Logger
	sockets, err := listeners.ListenTCP(ctx, address)
	if g.options.Static.Origin(key) == "" && errors.Is(err, syscall.EADDRINUSE) {
		message := subject + " not served on the default port, which is in use. Set " + key +
			" to another one, or leave it empty."
		logger.Warn(message, "address", address) //nolint:sloglint // There is one fixed message for each service.
		return nil
	}
	if err != nil {
		return listeners.ListenError(key, address, err)
	}
	serve := g.server.Serve
	if slices.ContainsFunc(g.options.Services, func(d service.Definition) bool { return d.Name == name && d.HTTP2 }) {
		serve = g.server.ServeWithHTTP2
	}
	for _, socket := range sockets {
		serve(socket, handler)
	}
	g.addrs[name] = sockets[0].Addr()
	//nolint:sloglint // There is one fixed message for each service.
	logger.Info(subject+" served", key, sockets[0].Addr().String())
	return nil
}

// Close closes all ports and their connections.
func (g *Gateway) Close() { g.server.Close() }

// Addr returns the address of the main port, or nil if that port is not open.
func (g *Gateway) Addr() net.Addr { return g.addrs[service.Console] }

// ServiceURL returns the URL of a service's own port, or "" if the service has none.
func (g *Gateway) ServiceURL(name service.Name) string {
	if addr := g.addrs[name]; addr != nil {
		return g.server.URL(addr)
	}
	return ""
}

// Handler returns the handler of the main port.
func (g *Gateway) Handler() http.Handler {
	mux := http.NewServeMux()
	guard := service.NewGuard(g.config.HTTP, hostNames(g.config))
	handle := func(pattern string, handler http.HandlerFunc) { mux.Handle(pattern, guard.Protect(handler)) }
	handleMetrics := func(pattern string, h http.HandlerFunc) { mux.Handle(pattern, guard.ProtectMetrics(h)) }
	handleHealth := func(pattern string, check func(*health.Monitor) health.Report) {
		mux.Handle(pattern, guard.ProtectHealth(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			check(g.options.Health).ServeHTTP(w, r)
		})))
	}
	hasServices := len(g.options.Services) > 0
	mountsServices := hasServices && g.config.HTTP.ConsoleEnable
	if mountsServices {
		mux.Handle("/", g.serviceHandler(service.Console))
		mux.Handle("/debug/", http.NotFoundHandler())
	}
	if !mountsServices || !g.options.Services.Has(service.Console) {
		page := indexPage
		if hasServices && !mountsServices {
			page += consoleDisabledNote
		}
		handle("GET /{$}", func(w http.ResponseWriter, _ *http.Request) {
			w.Header().Set("Content-Type", "text/html; charset=utf-8")
			_, _ = io.WriteString(w, page) // Ignore a write error, which only means that the client has disconnected.
		})
	}
	handleHealth("GET /healthz", (*health.Monitor).Liveness)
	handleHealth("GET /readyz", (*health.Monitor).Readiness)
	handleMetrics("GET /metrics", g.serveMetrics)
	if g.config.HTTPPprof {
		for path, serve := range profileHandlers() {
			handleMetrics("GET /debug/pprof/"+path, func(w http.ResponseWriter, r *http.Request) {
				// Extend the HTTP write deadline, because profiling can take a long time. Ignore the error, which only
				// means that the ResponseWriter does not support deadlines.
				_ = http.NewResponseController(w).SetWriteDeadline(time.Now().Add(profileTimeout))
				serve(w, r)
			})
		}
	}
	return mux
}

// hostNames returns the host names of the node's listeners. HTTP requests to these hosts are allowed even if
// moldau.http.allowed.hosts does not list them.
func hostNames(b *config.Broker) []string {
	var names []string
	for _, l := range b.AdvertisedListeners {
		names = append(names, l.Host)
	}
	for _, address := range slices.AppendSeq([]string{b.HTTPListener}, maps.Values(b.HTTP.ServiceListeners)) {
		name, _, _ := config.ParseHostPort(address)
		names = append(names, name)
	}
	return names
}

// serveMetrics writes the metrics for Prometheus. The response is sent only after it is complete, so a slow client
// does not delay other scrapes.
func (g *Gateway) serveMetrics(w http.ResponseWriter, r *http.Request) {
	ctx, cancel := context.WithTimeout(r.Context(), scrapeTimeout)
	defer cancel()
	var body bytes.Buffer
	var err error
	compress := strings.Contains(r.Header.Get("Accept-Encoding"), "gzip")
	if compress {
		// The error is ignored because the compression level is a valid constant.
		compressed, _ := gzip.NewWriterLevel(&body, gzip.BestSpeed)
		if err = g.writeMetrics(ctx, compressed); err == nil {
			err = compressed.Close()
		}
	} else {
		err = g.writeMetrics(ctx, &body)
	}
	if err != nil {
		service.WriteError(w, err)
		return
	}
	w.Header().Set("Content-Type", metrics.ContentType)
	if compress {
		w.Header().Set("Content-Encoding", "gzip")
	}
	_, _ = body.WriteTo(w) // Ignore a write error, which only means that the client has disconnected.
}

func (g *Gateway) writeMetrics(ctx context.Context, w io.Writer) error {
	err := g.options.Metrics.Write(ctx, w)
	if host := g.host.Load(); err == nil && host != nil {
		return host.WriteMetrics(w)
	}
	return err
}

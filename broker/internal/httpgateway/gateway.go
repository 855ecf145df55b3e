package broker

import (
	"bytes"
	"compress/gzip"
	"context"
	"errors"
	"io"
	"net"
	"net/http"
	"net/http/pprof"
	"strings"
	"syscall"
	"time"

	"moldau.dev/moldau/broker/internal/metrics"
	"moldau.dev/moldau/internal/base/fair"
	"moldau.dev/moldau/internal/kafka/config"
	"moldau.dev/moldau/internal/service"
)

// httpPorts are the node's ports for HTTP. That of the console also has health and metrics.
type httpPorts struct {
	service.Server
	addrs map[service.Name]net.Addr
	// rejections counts what the ports and the services have rejected at their limits.
	rejections fair.Stats
}

// profileTimeout bounds a profile, which takes as long as its reader asks for.
const profileTimeout = 5 * time.Minute

// scrapeTimeout limits how long a scrape waits for other scrapes. It leaves time to send the response.
const scrapeTimeout = service.Timeout * 2 / 3

// indexPage is for people who look at the port: it says what is behind it. Its
// links hold below the path of another server too.
const indexPage = `<!DOCTYPE html>
<title>Moldau</title>
<h1>Moldau</h1>
<p>This node serves <a href="metrics">metrics</a> for Prometheus, its <a href="healthz">health</a> and its
<a href="readyz">readiness</a> here. Kafka's clients have a port of their own.</p>
`

// consoleOff follows indexPage where there could be a console.
const consoleOff = `<p>With <code>moldau.console.enable=true</code> (in a container, <code>KAFKA_MOLDAU_CONSOLE_ENABLE=true</code>) it serves its
console too. Whoever reaches this port can then read and change all that they could on the port of Kafka's clients.</p>
`

// Handler serves what the node serves on moldau.http.listener, for a program that
// has an HTTP server of its own: / says what there is, /healthz answers while the node works, /readyz
// while clients may come, /metrics is for Prometheus, and with moldau.http.pprof
// there is /debug/pprof/.
func (n *Node) Handler() http.Handler {
	mux := http.NewServeMux()
	guard := service.NewGuard(n.settings.static.Broker.HTTP, hostNames(n.settings.static.Broker))
	handle := func(pattern string, handler http.HandlerFunc) { mux.Handle(pattern, guard.Protect(handler)) }
	services := n.hasServices() && n.settings.static.Broker.HTTP.ConsoleEnable
	if services {
		mux.Handle("/", n.service(service.Console))
		mux.Handle("/debug/", http.NotFoundHandler())
	}
	if !services || !n.cfg.hooks.Services.Has(service.Console) {
		page := indexPage
		if n.hasServices() && !services {
			page += consoleOff
		}
		handle("GET /{$}", func(w http.ResponseWriter, _ *http.Request) {
			w.Header().Set("Content-Type", "text/html; charset=utf-8")
			_, _ = io.WriteString(w, page) // Whoever asked is gone otherwise.
		})
	}
	handle("GET /healthz", func(w http.ResponseWriter, r *http.Request) { writeReport(w, r, n.healthy()) })
	handle("GET /readyz", func(w http.ResponseWriter, r *http.Request) { writeReport(w, r, n.ready()) })
	handle("GET /metrics", n.serveMetrics)
	if n.settings.static.Broker.HTTPPprof {
		for path, serve := range map[string]http.HandlerFunc{
			"": pprof.Index, "profile": pprof.Profile, "symbol": pprof.Symbol, "trace": pprof.Trace,
		} {
			handle("GET /debug/pprof/"+path, func(w http.ResponseWriter, r *http.Request) {
				// Without support for deadlines there is none to get around.
				_ = http.NewResponseController(w).SetWriteDeadline(time.Now().Add(profileTimeout))
				serve(w, r)
			})
		}
	}
	return mux
}

// serveMetrics writes the metrics for Prometheus. The response is sent only after it is complete, so a slow client
// does not delay other scrapes.
func (n *Node) serveMetrics(w http.ResponseWriter, r *http.Request) {
	ctx, cancel := context.WithTimeout(r.Context(), scrapeTimeout)
	defer cancel()
	var body bytes.Buffer
	var err error
	compress := strings.Contains(r.Header.Get("Accept-Encoding"), "gzip")
	if compress {
		compressed, _ := gzip.NewWriterLevel(&body, gzip.BestSpeed) // The level exists.
		if err = n.metrics.Write(ctx, compressed); err == nil {
			err = compressed.Close()
		}
	} else {
		err = n.metrics.Write(ctx, &body)
	}
	if err != nil {
		service.WriteError(w, err)
		return
	}
	w.Header().Set("Content-Type", metrics.ContentType)
	if compress {
		w.Header().Set("Content-Encoding", "gzip")
	}
	_, _ = body.WriteTo(w) // An error means that the client is gone.
}

// serveHTTP opens the HTTP ports early on: the start may take long, and whoever watches
// is told how far it is.
func (n *Node) serveHTTP(ctx context.Context, static *config.Static) error {
	b := static.Broker
	n.http.MaxConnections, n.http.Logger, n.http.addrs = n.openFiles.http(), n.logger, map[service.Name]net.Addr{}
	n.http.Stats = &n.http.rejections
	n.metrics.Attach(func(s *metrics.Sources) { s.HTTP = &n.http.rejections })
	if err := n.http.Secure(b); err != nil {
		return err
	}
	n.onStop("http", func(context.Context) error {
		n.http.Close()
		return nil
	})
	type httpPort struct {
		service            service.Name
		what, key, address string
		handler            http.Handler
	}
	ports := []httpPort{{service.Console, "Health and metrics are", "moldau.http.listener", b.HTTPListener, n.Handler()}}
	for _, d := range n.cfg.hooks.Services {
		if b.IsBroker {
			ports = append(ports, httpPort{d.Name, "The " + d.Title + " is", d.ListenerKey, b.HTTP.ServiceListeners[d.ListenerKey], n.service(d.Name)})
		}
	}
	for _, port := range ports {
		if port.address == "" {
			continue
		}
		listeners, err := listenAll(ctx, port.address, lookupAddresses, func(ctx context.Context, address string) (net.Listener, error) {
			return (&net.ListenConfig{}).Listen(ctx, "tcp", address)
		})
		if static.Origin(port.key) == "" && errors.Is(err, syscall.EADDRINUSE) {
			n.logger.Warn(port.what+" not served on the default port, which is in use. Set "+port.key+" to another one, or to nothing.", "address", port.address) //nolint:sloglint // One of three.
			continue
		}
		if err != nil {
			return listenError(port.key, port.address, err)
		}
		for _, l := range listeners {
			n.http.Serve(l, port.handler)
		}
		n.http.addrs[port.service] = listeners[0].Addr()
		n.logger.Info(port.what+" served", port.key, listeners[0].Addr().String()) //nolint:sloglint // As above.
	}
	return nil
}

// HTTPAddr returns the address of moldau.http.listener; nil if there is none.
func (n *Node) HTTPAddr() net.Addr { return n.http.addrs[service.Console] }

// serviceURL returns the address of the own port of one of Config.Services; empty if it has none.
func (n *Node) serviceURL(service service.Name) string {
	if addr := n.http.addrs[service]; addr != nil {
		return n.http.URL(addr)
	}
	return ""
}

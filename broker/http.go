package broker

import (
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
	"moldau.dev/moldau/internal/config"
	"moldau.dev/moldau/internal/web"
)

// httpPorts are the node's ports for HTTP. That of the console also has health and metrics.
type httpPorts struct {
	web.Server
	addrs map[web.Service]net.Addr
}

// profileTimeout bounds a profile, which takes as long as its reader asks for.
const profileTimeout = 5 * time.Minute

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
	services := n.hasServices() && n.settings.static.Broker.HTTP.ConsoleEnable
	if services {
		mux.Handle("/", n.service(web.Console))
		mux.Handle("/debug/", http.NotFoundHandler())
	}
	if !services || n.cfg.Services.Console == nil {
		page := indexPage
		if n.hasServices() && !services {
			page += consoleOff
		}
		mux.HandleFunc("GET /{$}", func(w http.ResponseWriter, _ *http.Request) {
			w.Header().Set("Content-Type", "text/html; charset=utf-8")
			_, _ = io.WriteString(w, page) // Whoever asked is gone otherwise.
		})
	}
	mux.HandleFunc("GET /healthz", func(w http.ResponseWriter, r *http.Request) { writeReport(w, r, n.healthy()) })
	mux.HandleFunc("GET /readyz", func(w http.ResponseWriter, r *http.Request) { writeReport(w, r, n.ready()) })
	mux.HandleFunc("GET /metrics", n.serveMetrics)
	if n.settings.static.Broker.HTTPPprof {
		for path, serve := range map[string]http.HandlerFunc{
			"": pprof.Index, "profile": pprof.Profile, "symbol": pprof.Symbol, "trace": pprof.Trace,
		} {
			mux.HandleFunc("GET /debug/pprof/"+path, func(w http.ResponseWriter, r *http.Request) {
				// Without support for deadlines there is none to get around.
				_ = http.NewResponseController(w).SetWriteDeadline(time.Now().Add(profileTimeout))
				serve(w, r)
			})
		}
	}
	return mux
}

// serveMetrics writes the metrics for Prometheus.
func (n *Node) serveMetrics(w http.ResponseWriter, r *http.Request) {
	w.Header().Set("Content-Type", metrics.ContentType)
	var to io.Writer = w
	if strings.Contains(r.Header.Get("Accept-Encoding"), "gzip") {
		w.Header().Set("Content-Encoding", "gzip")
		compressed, _ := gzip.NewWriterLevel(w, gzip.BestSpeed) // The level exists.
		defer compressed.Close()                                //nolint:errcheck // Whoever asked is gone then.
		to = compressed
	}
	_ = n.metrics.Write(r.Context(), to) // As above.
}

// serveHTTP opens the HTTP ports early on: the start may take long, and whoever watches
// is told how far it is.
func (n *Node) serveHTTP(ctx context.Context, static *config.Static) error {
	b := static.Broker
	n.http.MaxConnections, n.http.Logger, n.http.addrs = n.openFiles.http(), n.logger, map[web.Service]net.Addr{}
	if err := n.http.Secure(b); err != nil {
		return err
	}
	n.onStop("http", func(context.Context) error {
		n.http.Close()
		return nil
	})
	for _, port := range []struct {
		service            web.Service
		what, key, address string
		wanted             bool
		handler            http.Handler
	}{
		{web.Console, "Health and metrics are", "moldau.http.listener", b.HTTPListener, true, n.Handler()},
		{web.Registry, "The schema registry is", "moldau.registry.listener", b.HTTP.RegistryListener, b.IsBroker && n.cfg.Services.Registry != nil, n.service(web.Registry)},
		{web.REST, "The REST proxy is", "moldau.rest.listener", b.HTTP.RESTListener, b.IsBroker && n.cfg.Services.REST != nil, n.service(web.REST)},
	} {
		if !port.wanted || port.address == "" {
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

// HTTPAddr gives the address of moldau.http.listener; nil if there is none.
func (n *Node) HTTPAddr() net.Addr { return n.http.addrs[web.Console] }

// URL gives the address of the own port of one of Config.Services; empty if it has none.
func (n *Node) URL(service web.Service) string {
	if addr := n.http.addrs[service]; addr != nil {
		return n.http.URL(addr)
	}
	return ""
}

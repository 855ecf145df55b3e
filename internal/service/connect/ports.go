package connect

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"net/url"
	"path"
	"slices"
	"strings"
	"syscall"

	"moldau.dev/moldau/internal/service"
)

// maxConnections limits the HTTP connections of each port.
const maxConnections = 2048

// port is one URL of the settings listeners and admin.listeners.
type port struct {
	url      *url.URL
	listener net.Listener
	server   service.Server
	// servesAPI and servesAdmin tell whether the port serves the paths outside and below /admin.
	servesAPI, servesAdmin bool
}

// ports holds the ports of a standalone worker. The first one serves the API.
type ports []*port

func (ps *ports) listen(ctx context.Context, s *settings, logger *slog.Logger) error {
	if len(s.List("listeners")) == 0 {
		return errors.New("listeners is empty: set it to a URL such as http://localhost:8083")
	}
	_, separatesAdmin := s.worker.Properties["admin.listeners"]
	for _, key := range []string{"listeners", "admin.listeners"} {
		for _, address := range s.List(key) {
			p := &port{servesAPI: key == "listeners", servesAdmin: key != "listeners" || !separatesAdmin}
			p.server.MaxConnections, p.server.Logger = maxConnections, logger
			if err := p.listen(ctx, address, keyStoreOf(s.worker.Properties, key)); err != nil {
				return fmt.Errorf("%s=%s: %w", key, address, err)
			}
			*ps = append(*ps, p)
		}
	}
	return nil
}

// keyStoreOf returns the TLS settings of the listeners in a setting. As in Kafka, the worker's own settings apply only
// if the listeners have none.
func keyStoreOf(all map[string]string, setting string) map[string]string {
	own := map[string]string{}
	for key, value := range all {
		if name, ok := strings.CutPrefix(key, setting+".https."); ok {
			own[name] = value
		}
	}
	if len(own) == 0 {
		return all
	}
	return own
}

func (p *port) listen(ctx context.Context, address string, keyStore map[string]string) (err error) {
	if p.url, err = url.Parse(address); err != nil || p.url.Scheme != "http" && p.url.Scheme != "https" {
		return errors.New("want a URL such as http://localhost:8083")
	}
	if p.url.Scheme == "https" {
		if err := p.server.UseKeyStore(keyStore); err != nil {
			return err
		}
	}
	p.listener, err = new(net.ListenConfig).Listen(ctx, "tcp", p.url.Host)
	if errors.Is(err, syscall.EADDRINUSE) {
		return fmt.Errorf("%w. Stop the worker or the node that has the port, or choose another port", err)
	}
	return err
}

// serve serves the REST API. Health checks and metrics need no login as a Kafka user.
func (ps ports) serve(host *service.Host, i *instance) {
	guard := host.Guard()
	metrics := guard.ProtectMetrics(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Type", "text/plain; version=0.0.4; charset=utf-8")
		// An error means that the client has disconnected.
		_ = writeMetrics(w, i.Worker.Health(), i.Worker.LocalTasks())
	}))
	for _, p := range ps {
		p.server.Serve(p.listener, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			isAdmin := strings.HasPrefix(path.Clean(r.URL.Path)+"/", "/admin/")
			switch route := r.Method + " " + r.URL.Path; {
			case route == "GET /metrics":
				metrics.ServeHTTP(w, r)
			case route == "GET /health":
				guard.Protect(i).ServeHTTP(w, r)
			case isAdmin && p.servesAdmin, !isAdmin && p.servesAPI:
				host.Serve(Name, w, r)
			default:
				service.WriteError(w, service.Errorf(http.StatusNotFound,
					"This port does not serve the path: see the worker's settings listeners and admin.listeners"))
			}
		}))
	}
}

// workerID returns the advertised host and port.
func (ps ports) workerID(s *settings) string {
	scheme := cmp.Or(s.String("rest.advertised.listener"), "http")
	p := ps[max(0, slices.IndexFunc(ps, func(p *port) bool { return strings.EqualFold(p.url.Scheme, scheme) }))]
	_, bound, _ := net.SplitHostPort(p.listener.Addr().String()) // The address of a TCP listener has a port.
	return net.JoinHostPort(advertisedHost(s, p.url.Hostname()),
		cmp.Or(s.worker.Properties["rest.advertised.port"], bound))
}

func (ps ports) hostNames(s *settings) (names []string) {
	for _, p := range ps {
		names = append(names, p.url.Hostname(), advertisedHost(s, p.url.Hostname()))
	}
	return names
}

func (ps ports) url() string { return ps[0].server.URL(ps[0].listener.Addr()) }

func (ps *ports) close() {
	for _, p := range *ps {
		p.server.Close()
		_ = p.listener.Close() // The server has closed the listener, unless the worker failed to start.
	}
}

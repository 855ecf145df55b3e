package httpgateway

import (
	"crypto/sha256"
	"fmt"
	"net/netip"
	"net/url"

	"moldau.dev/moldau/broker/internal/api/request"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/config"
	"moldau.dev/moldau/internal/kafka/extension/servicetag"
	"moldau.dev/moldau/internal/service"
)

// Directory implements cluster.Services. It prefers the main port, which serves all services.
func (g *Gateway) Directory(rc *request.Context, host string) servicetag.Directory {
	d := servicetag.Directory{Services: map[string]servicetag.Service{}}
	// The address stays zero on an in-memory network.
	reached, _ := netip.ParseAddrPort(rc.Conn.LocalAddr().String())
	mainURL := ""
	if g.config.HTTP.ConsoleEnable {
		mainURL = g.urlFor(service.Console, g.config.HTTPListener, host, reached.Addr().Unmap())
	}
	for _, s := range g.options.Services {
		var entry servicetag.Service
		if mainURL != "" && (s.Path != "" || s.Name == service.Console) {
			entry.URLs = append(entry.URLs, mainURL+s.Path)
		}
		own := g.urlFor(s.Name, g.config.HTTP.ServiceListeners[s.ListenerKey], host, reached.Addr().Unmap())
		if own != "" && s.Name != service.Console {
			entry.URLs = append(entry.URLs, own)
		}
		if entry.URLs == nil {
			entry.Problem = fmt.Sprintf("node %d does not serve it to this machine: set %s to an address that this "+
				"machine can reach, and set moldau.console.enable=true", g.config.NodeID, mainListenerKey)
		}
		d.Services[string(s.Name)] = entry
	}
	if stores := g.TLSContext(); stores != nil {
		for _, certificate := range stores.KeyStoreCertificates() {
			hash := sha256.Sum256(certificate.Raw)
			d.Certificates = append(d.Certificates, hash[:])
		}
	}
	return d
}

// urlFor returns the URL of a service's port for a Kafka client, or "" if the port is closed to that client. configured
// is the port's setting. The client knows this broker as host, and has connected to the local address reached.
func (g *Gateway) urlFor(name service.Name, configured, host string, reached netip.Addr) string {
	if g.addrs[name] == nil {
		return ""
	}
	bound, err := netip.ParseAddrPort(g.addrs[name].String())
	switch {
	case err != nil, bound.Addr().IsLoopback() && !reached.IsLoopback():
		return ""
	case bound.Addr().IsUnspecified(): // The listener accepts connections on every address, so host is valid.
	case bound.Addr() != reached, reached.IsLoopback() && !isLoopbackName(host):
		host, _, _ = config.ParseHostPort(configured) // Listen has parsed it.
	}
	u := url.URL{Scheme: "http", Host: kafka.HostPort(host, bound.Port())}
	if g.config.HTTP.SSLEnable {
		u.Scheme = "https"
	}
	return u.String()
}

func isLoopbackName(host string) bool {
	addr, _ := netip.ParseAddr(host) // The zero address is not a loopback address.
	return host == "localhost" || addr.IsLoopback()
}

package servicetest

import (
	"context"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/netip"
	"regexp"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"

	"moldau.dev/moldau/internal/kafka/config"
	"moldau.dev/moldau/internal/service"
	"moldau.dev/moldau/internal/service/conntest"
)

// Use low limits on connections and concurrent requests, so that a few test clients exhaust them.
const maxConnections, maxRequests = 12, 4

// AttackService runs Attack against one service, on a separate host that uses the node as its cluster. Every service
// should have a test that passes it all of its routes.
func (n *Node) AttackService(
	t *testing.T, services service.Services, target service.Name, probe string, routes []string,
) {
	t.Helper()
	seed := []kgo.Opt{kgo.SeedBrokers(n.Kafka)}
	host := service.NewHost(service.Options{
		Config: config.HTTP{MaxRequestBytes: 1 << 20}, Services: services, MaxRequests: maxRequests,
		Cluster: service.Cluster{
			ServiceOpts: seed,
			UserOpts:    func(context.Context, string, netip.Addr) []kgo.Opt { return seed },
		},
	})
	defer host.Close()
	serve := func(w http.ResponseWriter, r *http.Request) { host.Serve(target, w, r) }
	Attack(t, http.HandlerFunc(serve), probe, routes)
}

// Attack checks that no route lets one client starve another client. For each route and each kind of stall, one address
// opens more connections than the server allows. A GET of the path probe from another address must still succeed.
// Attack also checks that each route rejects a browser after DNS rebinding. Routes are patterns of http.ServeMux.
func Attack(t *testing.T, handler http.Handler, probe string, routes []string) {
	t.Helper()
	server := &service.Server{MaxConnections: maxConnections, Logger: slog.New(slog.DiscardHandler)}
	defer server.Close()
	attacker := conntest.Listen(t, server, handler, "10.0.0.1")
	victim := conntest.Listen(t, server, handler, "10.0.0.2")
	wildcard := regexp.MustCompile(`\{\w+\}`)
	for _, route := range routes {
		line := wildcard.ReplaceAllString(strings.TrimSuffix(route, "{$}"), "1") + " HTTP/1.1\r\n"
		rebound := conntest.Send(t, attacker, line+"Host: evil.test\r\nUser-Agent: Mozilla/5.0\r\n\r\n")
		if status := conntest.Status(rebound); status != http.StatusForbidden {
			t.Errorf("%s after DNS rebinding: got status %d, want 403", route, status)
		}
		_ = rebound.Close()
		for name, tail := range map[string]string{
			"body is never sent":     "Content-Length: 9\r\n\r\n",
			"response is never read": "\r\n",
		} {
			var held []net.Conn
			for range maxConnections + 1 {
				held = append(held, conntest.Send(t, attacker, line+"Host: x\r\n"+tail))
			}
			// The server accepts connections in order. Open one more connection and wait for its response, to be sure
			// that the server has accepted all the stalled ones.
			last := conntest.Send(t, attacker, "OPTIONS * HTTP/1.1\r\nHost: x\r\n\r\n")
			conntest.Status(last)
			conn := conntest.Send(t, victim, "GET "+probe+" HTTP/1.1\r\nHost: x\r\nConnection: close\r\n\r\n")
			if status := conntest.Status(conn); status != http.StatusOK {
				t.Errorf("%s whose %s: another client got status %d, want 200", route, name, status)
			}
			// Wait until the server closes the connection, which shows that the request has released its resources.
			_, _ = io.Copy(io.Discard, conn)
			for _, c := range append(held, last, conn) {
				// Reset the connections, because thousands of sockets in TIME_WAIT would use up the ports.
				_ = c.(*net.TCPConn).SetLinger(0)
				_ = c.Close()
			}
		}
	}
}

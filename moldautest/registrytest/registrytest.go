// Package registrytest runs a schema registry inside a Go test, for a broker or a cluster of package moldautest. It is
// Moldau's real registry, with the HTTP API of Confluent's Schema Registry, and stores its schemas in the topic
// _schemas.
//
//	b := moldautest.Start(t)
//	url := registrytest.Start(t, b)
//	client, err := sr.NewClient(sr.URLs(url)) // Any registry client works.
//
// The registry has its own package, so that tests without schemas do not compile its schema parsers.
package registrytest

import (
	"context"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"

	"moldau.dev/moldau/internal/kafka/config"
	"moldau.dev/moldau/internal/service"
	"moldau.dev/moldau/internal/service/registry"
)

// Cluster is the Kafka cluster of a registry. Both *moldautest.Broker and *moldautest.Cluster implement it.
type Cluster interface {
	Addrs() []string
	DialContext(ctx context.Context, network, address string) (net.Conn, error)
}

// Start starts a schema registry on a free loopback port and returns its URL, such as http://127.0.0.1:40123. The
// registry stops when the test ends. It is an ordinary client of the cluster, so injected faults affect it.
//
// The registry listens on a real socket, and therefore cannot run inside a testing/synctest bubble.
func Start(t testing.TB, cluster Cluster) (url string) {
	t.Helper()
	defaults, _, err := config.Load(config.Sources{})
	if err != nil {
		t.Fatalf("registrytest: %v", err)
	}
	opts := []kgo.Opt{kgo.SeedBrokers(cluster.Addrs()...), kgo.Dialer(cluster.DialContext)}
	host := service.NewHost(service.Options{
		Config:   defaults.Broker.HTTP,
		Services: service.Services{registry.Definition()},
		Cluster: service.Cluster{
			Brokers:     strings.Join(cluster.Addrs(), ","),
			ServiceOpts: opts,
			UserOpts:    func(context.Context, string, netip.Addr) []kgo.Opt { return opts },
		},
		Logger: slog.New(slog.NewTextHandler(t.Output(), nil)),
	})
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		host.Serve(service.Registry, w, r)
	}))
	t.Cleanup(func() {
		host.Close() // Cancel the requests first, because the server waits for them.
		server.Close()
	})
	return server.URL
}

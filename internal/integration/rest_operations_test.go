package integration

import (
	"context"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/internal/kafka/config"
	"moldau.dev/moldau/internal/service"
	"moldau.dev/moldau/internal/service/rest"
	"moldau.dev/moldau/moldautest"
)

func TestKafkaRequestTimeoutIsShorterThanHTTPTimeout(t *testing.T) {
	t.Parallel()
	broker := moldautest.Start(t, moldautest.WithTopic("orders", 1))
	short := broker.Inject(moldautest.Fault{Match: func(req kmsg.Request) bool {
		return int64(req.(kmsg.TimeoutRequest).Timeout()) < service.Timeout.Milliseconds()
	}}, "CreatePartitions", "DeleteTopics")
	seed := []kgo.Opt{kgo.SeedBrokers(broker.Addr())}
	host := service.NewHost(service.Options{
		Config: config.HTTP{MaxRequestBytes: 1 << 20}, Services: service.Services{rest.Definition()}, MaxRequests: 8,
		Cluster: service.Cluster{
			ServiceOpts: seed,
			UserOpts:    func(context.Context, string, netip.Addr) []kgo.Opt { return seed },
		},
	})
	defer host.Close()
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		host.Serve(service.REST, w, r)
	}))
	defer server.Close()

	u := clientAt(t, server.URL)
	u.want("PATCH "+v3+`/topics/orders {"partitions_count":2}`, 200)
	u.want("DELETE "+v3+"/topics/orders", 204)
	if got := short.Hits(); got != 2 {
		t.Errorf("got %d requests with a timeout below %v, want 2", got, service.Timeout)
	}
}

package cmdline

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/spf13/cobra"

	"moldau.dev/moldau/internal/base/bubble"
	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/service"
	"moldau.dev/moldau/internal/service/servicetest"
)

// whoAmI stands in for a Connect worker. It responds with the cluster ID, the principal and the request's body.
type whoAmI struct{ host *service.Host }

func (whoAmI) Close() {}

func (s whoAmI) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	service.WriteJSON(w, http.StatusOK, map[string]string{
		"kafka_cluster_id": s.host.Node.ClusterID,
		"echo":             service.IdentityOf(r).Principal + " " + string(must.Get(io.ReadAll(r.Body))),
	})
}

func whoAmIServices() service.Services {
	return service.Services{servicetest.Stub(service.Connect, func(h *service.Host) (service.Handler, error) {
		if h.Node.ID == 1 {
			return service.Disabled("use another node"), nil
		}
		return whoAmI{h}, nil
	})}
}

func workerFor(t *testing.T, broker string, stores map[string]string) *Service {
	cmd := new(cobra.Command)
	r := NewConnect(NewConnection(testEnv(io.Discard), cmd), cmd)
	r.port = "0"
	flags := []string{"-b", broker}
	for key, value := range stores {
		flags = append(flags, "-Xsecurity.protocol=SSL", "-X"+key+"="+value)
	}
	must.OK(t, cmd.ParseFlags(flags))
	return r
}

func TestOwnerOfCertificateFindsServiceAndStaysLoggedIn(t *testing.T) {
	t.Parallel()
	ca, web := servicetest.NewCA(), servicetest.NewCA().Stores("web")
	// Only the main port is open. Its certificate is from another CA, and it asks for no client certificate.
	nodes := servicetest.Start(t, whoAmIServices(), 3, append(ca.MutualTLS(), "moldau.connect.listener=",
		"listener.name.http.ssl.client.auth=none",
		"listener.name.http.ssl.keystore.key="+web["ssl.keystore.key"],
		"listener.name.http.ssl.keystore.certificate.chain="+web["ssl.keystore.certificate.chain"])...)
	r := workerFor(t, nodes[0].Kafka, ca.Stores("ana"))
	wantNode := func(n *servicetest.Node) {
		t.Helper()
		var resp struct{ Echo string }
		err := r.Send(t.Context(), http.MethodPost, "/", []byte("body"), &resp)
		if err != nil || resp.Echo != "User:CN=ana body" || r.Address() != n.Console+"/connect" {
			t.Fatalf("got %q from %s (%v), want a response from %s", resp.Echo, r.Address(), err, n.Console)
		}
	}
	must.OK(t, r.Send(t.Context(), http.MethodGet, "/", nil, nil))
	first, second := nodes[1], nodes[2]
	if !strings.HasPrefix(r.Address(), first.Console) {
		first, second = second, first
	}
	r.endpoint.token += "forgotten"
	wantNode(first)
	first.Stop()
	wantNode(second)
}

func TestSearchReportsTheCauseFirst(t *testing.T) {
	t.Parallel()
	for want, settings := range map[string][]string{
		"/connect: use another node":                     nil,
		"node 1 does not serve it to this machine: set ": {"moldau.console.enable=false"},
	} {
		node := servicetest.Start(t, whoAmIServices(), 1, append(settings, "moldau.connect.listener=")...)[0]
		err := workerFor(t, node.Kafka, nil).Send(t.Context(), http.MethodGet, "/", nil, nil)
		if lines := strings.Split(fmt.Sprint(err), "\n"); len(lines) < 2 || !strings.Contains(lines[1], want) {
			t.Errorf("got %v, want the cause %q", err, want)
		}
	}
}

func TestUnresponsiveCandidateDoesNotBlockTheNext(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		want := new(endpoint)
		got := firstOf(t.Context(), []*endpoint{nil, want}, func(ctx context.Context, e *endpoint) *endpoint {
			if e == nil {
				<-ctx.Done()
			}
			return e
		})
		if got != want {
			t.Errorf("got %v", got)
		}
	})
}

func TestLoginTokenIsNotSentOverPlainHTTPOrToOtherHosts(t *testing.T) {
	r := workerFor(t, "k:9092", servicetest.NewCA().Stores("ana"))
	s := must.Get(r.conn.settings())
	for _, test := range []struct {
		base, broker string
		isSent       bool
	}{
		{"https://k", "", true},
		{"https://listed", "k:9092", true},
		{"https://other", "", false},
		{"http://k", "", false},
		{"http://listed", "k:9092", false},
	} {
		e := &endpoint{base: test.base, broker: test.broker, needsToken: true, token: "secret", tokenUsed: time.Now()}
		req := must.Get(http.NewRequestWithContext(t.Context(), http.MethodGet, e.base, nil))
		must.Get(r.authenticate(s, e, req))
		if got := req.Header.Get("Authorization"); (got != "") != test.isSent {
			t.Errorf("%s has received %q", e.base, got)
		}
	}
}

func TestDelegationTokenIsNotSentAsPassword(t *testing.T) {
	r := workerFor(t, "localhost:9092", nil)
	r.conn.pairs = []string{
		"security.protocol=SASL_PLAINTEXT", "sasl.mechanism=SCRAM-SHA-256",
		"sasl.jaas.config=org.apache.kafka.common.security.scram.ScramLoginModule required " +
			`username="id" password="hmac" tokenauth=true;`,
	}
	e := &endpoint{base: "http://localhost", broker: "localhost:9092", token: "secret", tokenUsed: time.Now()}
	req := must.Get(http.NewRequestWithContext(t.Context(), http.MethodGet, e.base, nil))
	must.Get(r.authenticate(must.Get(r.conn.settings()), e, req))
	if got := req.Header.Get("Authorization"); got != "Bearer secret" {
		t.Errorf("the service has received %q", got)
	}
}

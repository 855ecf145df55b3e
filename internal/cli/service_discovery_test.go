package cli_test

import (
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"github.com/spf13/cobra"

	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/cli/cmdline"
	"moldau.dev/moldau/internal/service"
	"moldau.dev/moldau/internal/service/registry"
	"moldau.dev/moldau/internal/service/servicetest"
)

// whoAmI stands in for a Connect worker. It responds with the cluster ID, the principal and the request's body.
// A DELETE request makes it reject that request's login token from then on, as a restarted node does.
type whoAmI struct {
	host      *service.Host
	forgotten sync.Map
}

func (*whoAmI) Close() {}

func (s *whoAmI) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	login := r.Header.Get("Authorization")
	if _, ok := s.forgotten.Load(login); ok {
		w.WriteHeader(http.StatusUnauthorized)
		return
	}
	if r.Method == http.MethodDelete {
		s.forgotten.Store(login, true)
	}
	body, _ := io.ReadAll(r.Body) // The client notices an incomplete echo.
	service.WriteJSON(w, http.StatusOK, map[string]string{
		"kafka_cluster_id": s.host.Node.ClusterID,
		"echo":             service.IdentityOf(r).Principal + " " + string(body),
	})
}

// envWith returns an Env that has only the given environment variables, and discards its output.
func envWith(variables map[string]string) *cmdline.Env {
	env := cmdline.NewEnv(strings.NewReader(""), io.Discard, io.Discard)
	env.Getenv = func(name string) string { return variables[name] }
	return env
}

func whoAmIServices() service.Services {
	return service.Services{servicetest.Stub(service.Connect, func(h *service.Host) (service.Handler, error) {
		if h.Node.ID == 1 {
			return service.Disabled("use another node"), nil
		}
		return &whoAmI{host: h}, nil
	})}
}

func workerFor(t *testing.T, broker string, stores map[string]string) *cmdline.Service {
	cmd := new(cobra.Command)
	r := cmdline.NewConnect(cmdline.NewConnection(envWith(nil), cmd), cmd)
	r.DefaultPort = "0"
	flags := []string{"-b", broker}
	for key, value := range stores {
		flags = append(flags, "-Xsecurity.protocol=SSL", "-X"+key+"="+value)
	}
	must.OK(t, cmd.ParseFlags(flags))
	return r
}

func TestOwnerOfCertificateFindsServiceAndStaysLoggedIn(t *testing.T) {
	t.Parallel()
	ca, web := servicetest.NewCA(t), servicetest.NewCA(t).Stores("web")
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
	must.OK(t, r.Send(t.Context(), http.MethodDelete, "/", nil, nil))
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

func TestRegistryBelongsToTheGivenCluster(t *testing.T) {
	t.Parallel()
	a := servicetest.Start(t, service.Services{registry.Definition()}, 1)[0]
	// Like Apache Kafka, this broker does not say where its registry is.
	b := servicetest.Start(t, nil, 1)[0]
	// This server acts as a registry that reports no cluster ID.
	anonymous := httptest.NewServer(http.NotFoundHandler())
	defer anonymous.Close()
	fileOfA := filepath.Join(t.TempDir(), "a.properties")
	text := "bootstrap.servers=" + a.Kafka + "\nschema.registry.url=" + a.Registry
	if err := os.WriteFile(fileOfA, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	const other = "belongs to another cluster"
	for name, test := range map[string]struct {
		atDefaultPort, flags, variable, value string
		want, wantErr                         string
	}{
		"named by the broker":         {flags: "-b " + a.Kafka, want: a.Console + "/registry"},
		"default port, other cluster": {atDefaultPort: a.Registry, flags: "-b " + b.Kafka, wantErr: other},
		"default port, other cluster in the environment": {
			atDefaultPort: a.Registry, variable: cmdline.BrokersVariable, value: b.Kafka, wantErr: other,
		},
		"default port, unknown cluster": {
			atDefaultPort: anonymous.URL, flags: "-b " + b.Kafka, wantErr: "does not report",
		},
		"file": {variable: cmdline.ConfigVariable, value: fileOfA, want: a.Registry},
		"file, brokers overridden": {
			flags: "-b " + b.Kafka, variable: cmdline.ConfigVariable, value: fileOfA, wantErr: other,
		},
		"variable alone": {variable: cmdline.RegistryVariable, value: a.Registry, want: a.Registry},
		"variable, other cluster": {
			flags: "-b " + b.Kafka, variable: cmdline.RegistryVariable, value: a.Registry, wantErr: other,
		},
		"variable, unknown cluster": {
			flags: "-b " + b.Kafka, variable: cmdline.RegistryVariable, value: anonymous.URL, want: anonymous.URL,
		},
		"flag, shared by clusters": {flags: "-b " + b.Kafka + " --registry " + a.Registry, want: a.Registry},
	} {
		t.Run(name, func(t *testing.T) {
			env := envWith(map[string]string{test.variable: test.value})
			cmd := new(cobra.Command)
			r := cmdline.NewRegistry(cmdline.NewConnection(env, cmd), cmd)
			address, _ := url.Parse(test.atDefaultPort)
			r.DefaultPort = address.Port()
			if err := cmd.ParseFlags(strings.Fields(test.flags)); err != nil {
				t.Fatal(err)
			}
			err := r.Send(t.Context(), http.MethodGet, "/schemas/types", nil, new(any))
			if r.Address() != test.want || !strings.Contains(fmt.Sprint(err), test.wantErr) {
				t.Errorf("registry %q, error %v; want %q, error %q", r.Address(), err, test.want, test.wantErr)
			}
		})
	}
}

func TestServiceOfAnotherClusterGetsNoCredentials(t *testing.T) {
	t.Parallel()
	other := must.Get(url.Parse(servicetest.Start(t, service.Services{registry.Definition()}, 1)[0].Registry))(t)
	port := httptest.NewServer(&httputil.ReverseProxy{Rewrite: func(r *httputil.ProxyRequest) {
		if header := r.In.Header.Get("Authorization"); header != "" {
			t.Errorf("the other cluster has received %q", header)
		}
		r.SetURL(other)
	}})
	defer port.Close()
	cmd := new(cobra.Command)
	r := cmdline.NewRegistry(cmdline.NewConnection(envWith(nil), cmd), cmd)
	r.DefaultPort = must.Get(url.Parse(port.URL))(t).Port()
	must.OK(t, cmd.ParseFlags([]string{"-b", servicetest.Start(t, nil, 1)[0].Kafka, "-Xbasic.auth.user.info=a:b"}))
	err := r.Send(t.Context(), http.MethodGet, "/subjects", nil, nil)
	if !strings.Contains(fmt.Sprint(err), "it belongs to another cluster") {
		t.Errorf("got %v", err)
	}
}

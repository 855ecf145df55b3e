package cmdline

import (
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/spf13/cobra"

	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/service"
	"moldau.dev/moldau/internal/service/registry"
	"moldau.dev/moldau/internal/service/servicetest"
)

func TestClusterCredentialsAreSentOnlyToTrustedRegistries(t *testing.T) {
	for flags, want := range map[string]string{
		"--registry localhost:8081": "http://localhost:8081 alice:secret",

		"-b k:9092 --registry k:8081":                                               "http://k:8081 :",
		"-b k:9092 --registry https://k/":                                           "https://k alice:secret",
		"-b k:9092 -X schema.registry.url=https://r,https://s":                      "https://r :",
		"-b k:9092 --registry k:8081 -X basic.auth.credentials.source=SASL_INHERIT": "http://k:8081 alice:secret",
		"--registry localhost:8081 -X basic.auth.user.info=bob:a:b":                 "http://localhost:8081 bob:a:b",
	} {
		cmd := new(cobra.Command)
		r := NewRegistry(NewConnection(&Env{Getenv: func(string) string { return "" }}, cmd), cmd)
		if err := cmd.ParseFlags(append(strings.Fields(flags), "-Xsecurity.protocol=SASL_PLAINTEXT",
			"-Xsasl.mechanism=SCRAM-SHA-256",
			`-Xsasl.jaas.config=org.apache.kafka.common.security.scram.ScramLoginModule required username="alice" `+
				`password="secret";`)); err != nil {
			t.Fatal(err)
		}
		s, err := r.conn.settings()
		if err != nil {
			t.Fatal(err)
		}
		e, err := r.find(t.Context(), s)
		if err != nil {
			t.Fatal(err)
		}
		req, _ := http.NewRequestWithContext(t.Context(), http.MethodGet, e.base, nil)
		_, err = r.authenticate(s, e, req)
		if user, password, _ := req.BasicAuth(); err != nil || e.base+" "+user+":"+password != want {
			t.Errorf("%s: %s %s:%s (%v), want %s", flags, e.base, user, password, err, want)
		}
	}
}

func TestServiceIsLocatedAgainAfterItsNodeFails(t *testing.T) {
	node := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}))
	defer node.Close()
	cmd := new(cobra.Command)
	r := NewRegistry(NewConnection(&Env{Getenv: func(string) string { return "" }}, cmd), cmd)
	if err := cmd.ParseFlags([]string{"--registry", node.URL}); err != nil {
		t.Fatal(err)
	}
	r.endpoint = &endpoint{base: "http://127.0.0.1:0"}
	for _, wantsError := range []bool{true, false} {
		resp, err := r.Post(t.Context(), "/", nil)
		if err == nil {
			resp.Body.Close()
		}
		if (err != nil) != wantsError {
			t.Fatalf("got the error %v, want an error: %t", err, wantsError)
		}
	}
}

func TestRegistryBelongsToTheGivenCluster(t *testing.T) {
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
			atDefaultPort: a.Registry, variable: BrokersVariable, value: b.Kafka, wantErr: other,
		},
		"default port, unknown cluster": {
			atDefaultPort: anonymous.URL, flags: "-b " + b.Kafka, wantErr: "does not report",
		},
		"file": {variable: ConfigVariable, value: fileOfA, want: a.Registry},
		"file, brokers overridden": {
			flags: "-b " + b.Kafka, variable: ConfigVariable, value: fileOfA, wantErr: other,
		},
		"variable alone": {variable: RegistryVariable, value: a.Registry, want: a.Registry},
		"variable, other cluster": {
			flags: "-b " + b.Kafka, variable: RegistryVariable, value: a.Registry, wantErr: other,
		},
		"variable, unknown cluster": {
			flags: "-b " + b.Kafka, variable: RegistryVariable, value: anonymous.URL, want: anonymous.URL,
		},
		"flag, shared by clusters": {flags: "-b " + b.Kafka + " --registry " + a.Registry, want: a.Registry},
	} {
		t.Run(name, func(t *testing.T) {
			env := testEnv(io.Discard)
			env.Getenv = func(name string) string { return map[string]string{test.variable: test.value}[name] }
			cmd := new(cobra.Command)
			r := NewRegistry(NewConnection(env, cmd), cmd)
			address, _ := url.Parse(test.atDefaultPort)
			r.port = address.Port()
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
	other := must.Get(url.Parse(servicetest.Start(t, service.Services{registry.Definition()}, 1)[0].Registry))
	port := httptest.NewServer(&httputil.ReverseProxy{Rewrite: func(r *httputil.ProxyRequest) {
		if header := r.In.Header.Get("Authorization"); header != "" {
			t.Errorf("the other cluster has received %q", header)
		}
		r.SetURL(other)
	}})
	defer port.Close()
	cmd := new(cobra.Command)
	r := NewRegistry(NewConnection(testEnv(io.Discard), cmd), cmd)
	r.port = must.Get(url.Parse(port.URL)).Port()
	must.OK(t, cmd.ParseFlags([]string{"-b", servicetest.Start(t, nil, 1)[0].Kafka, "-Xbasic.auth.user.info=a:b"}))
	if err := r.Send(t.Context(), http.MethodGet, "/subjects", nil, nil); !errors.Is(err, errOtherCluster) {
		t.Errorf("got %v", err)
	}
}

func TestRedirectDoesNotLeadCredentialsToAnotherPort(t *testing.T) {
	other := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		if header := r.Header.Get("Authorization"); header != "" {
			t.Errorf("the other port has received %q", header)
		}
	}))
	defer other.Close()
	named := httptest.NewServer(http.RedirectHandler(other.URL, http.StatusTemporaryRedirect))
	defer named.Close()
	cmd := new(cobra.Command)
	r := NewRegistry(NewConnection(testEnv(io.Discard), cmd), cmd)
	must.OK(t, cmd.ParseFlags([]string{"--registry", named.URL, "-Xbasic.auth.user.info=a:b"}))
	must.OK(t, r.Send(t.Context(), http.MethodGet, "/subjects", nil, nil))
}

package cmdline

import (
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/spf13/cobra"

	"moldau.dev/moldau/internal/base/must"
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

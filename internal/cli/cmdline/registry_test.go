package cmdline

import (
	"net/http"
	"strings"
	"testing"

	"github.com/spf13/cobra"
)

func TestWhichRegistryGetsTheLoginOfTheCluster(t *testing.T) {
	for flags, want := range map[string]string{
		"":                                "http://localhost:8081 alice:secret",
		"-b k:9092":                       "http://k:8081 :",
		"-b k:9092 --registry https://k/": "https://k alice:secret",
		"-b k:9092 -X schema.registry.url=https://r,https://s":    "https://r :",
		"-b k:9092 -X basic.auth.credentials.source=SASL_INHERIT": "http://k:8081 alice:secret",
		"-X basic.auth.user.info=bob:a:b":                         "http://localhost:8081 bob:a:b",
	} {
		cmd := new(cobra.Command)
		r := NewRegistry(NewConnection(&Env{Getenv: func(string) string { return "" }}, cmd), cmd)
		if err := cmd.ParseFlags(append(strings.Fields(flags), "-Xsecurity.protocol=SASL_PLAINTEXT", "-Xsasl.mechanism=SCRAM-SHA-256",
			`-Xsasl.jaas.config=org.apache.kafka.common.security.scram.ScramLoginModule required username="alice" password="secret";`)); err != nil {
			t.Fatal(err)
		}
		s, err := r.conn.settings()
		if err != nil {
			t.Fatal(err)
		}
		req, _ := http.NewRequestWithContext(t.Context(), http.MethodGet, r.base(s), nil)
		err = r.logIn(s, req)
		if user, password, _ := req.BasicAuth(); err != nil || r.base(s)+" "+user+":"+password != want {
			t.Errorf("%s: %s %s:%s (%v), want %s", flags, r.base(s), user, password, err, want)
		}
	}
}

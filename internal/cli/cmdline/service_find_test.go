package cmdline

import (
	"context"
	"net/http"
	"testing"
	"time"

	"github.com/spf13/cobra"

	"moldau.dev/moldau/internal/base/bubble"
	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/security/ssl"
)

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
	ana := must.Get(must.Get(ssl.NewCA("test", time.Hour))(t).Issue(ssl.Subject{Name: "ana"}, time.Hour))(t)
	conn := connect(t, "-b", "k:9092", "-Xsecurity.protocol=SSL", "-Xssl.keystore.type=PEM",
		"-Xssl.keystore.key="+string(ana.PEM()), "-Xssl.keystore.certificate.chain="+string(ana.CertificatePEM()))
	r := NewConnect(conn, new(cobra.Command))
	s := must.Get(r.conn.settings())(t)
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
		req := must.Get(http.NewRequestWithContext(t.Context(), http.MethodGet, e.base, nil))(t)
		must.Get(r.authenticate(s, e, req))(t)
		if got := req.Header.Get("Authorization"); (got != "") != test.isSent {
			t.Errorf("%s has received %q", e.base, got)
		}
	}
}

func TestDelegationTokenIsNotSentAsPassword(t *testing.T) {
	r := NewConnect(connect(t, "-b", "localhost:9092"), new(cobra.Command))
	r.conn.pairs = []string{
		"security.protocol=SASL_PLAINTEXT", "sasl.mechanism=SCRAM-SHA-256",
		"sasl.jaas.config=org.apache.kafka.common.security.scram.ScramLoginModule required " +
			`username="id" password="hmac" tokenauth=true;`,
	}
	e := &endpoint{base: "http://localhost", broker: "localhost:9092", token: "secret", tokenUsed: time.Now()}
	req := must.Get(http.NewRequestWithContext(t.Context(), http.MethodGet, e.base, nil))(t)
	must.Get(r.authenticate(must.Get(r.conn.settings())(t), e, req))(t)
	if got := req.Header.Get("Authorization"); got != "Bearer secret" {
		t.Errorf("the service has received %q", got)
	}
}
